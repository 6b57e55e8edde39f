"""Check that any printable operator name works for Leases, Events and field managers."""

import pytest

import opkit
from opkit._core.config.operator_name import lease_name, reporting_component


@pytest.mark.parametrize("mode", ["single", "sharded"])
@pytest.mark.parametrize("name", ["Shop Operator", "example.com/shop", "Shop_1", "a/b/c-", "商店", "s " * 50])
@pytest.mark.full(keep=2)
def test_any_name_leads_and_posts_events(replicas, name, mode):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webs", registry=registry)
    async def reconcile(event, patch):
        event("Scaled up", "to 3")
        patch.status["phase"] = "done"

    settings = opkit.Settings(name=name)
    settings.leader_election.mode = mode
    group = replicas(registry, settings=settings, n=2)
    web = group.add("webs", "one")
    group.advance(30)
    assert f"{name}/reconcile" in [entry["manager"] for entry in group.get(web).metadata["managedFields"]]
    (event,) = [one for one in group.list("events") if one["reason"] == "Scaled up"]
    assert event["source"]["component"] == event.metadata["managedFields"][0]["manager"] == name


def test_derived_names_are_stable_and_valid_names_stay():
    assert lease_name("shop.example.com") == "shop.example.com"
    assert lease_name("Shop Operator") == "shop-operator-df7eeecc" != lease_name("shop operator")
    assert reporting_component("example.com/Shop_1") == "example.com/Shop_1"
    assert reporting_component("Shop Operator") == "shop-operator"


def test_a_name_that_cannot_be_a_field_manager_is_rejected():
    with pytest.raises(ValueError, match="only printable characters"):
        opkit.Settings(name="shop\n").check()
