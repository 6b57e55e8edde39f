"""Test children that are applied one at a time and then synced together, with named kinds and with `owns="*"`."""

import pytest

import opkit
from tests.support.drift_cases import deployment
from tests.unit.runtime.dynamic.bundles import BUNDLES, CONFIG, SECRET, SHOP, named

pytestmark = pytest.mark.rule("13.15", "13.36")

SERVER = deployment()
WEB = ("deployments.apps", SERVER["metadata"]["name"])
SETTINGS = ("configmaps", "settings")


@pytest.fixture(params=[["deployments.apps", "configmaps", "secrets"], "*"], ids=["named", "any"])
def owns(request):
    return request.param


def in_steps(registry, owns, wrap=lambda child: child):
    @opkit.reconcile(BUNDLES, owns=owns, registry=registry)
    async def reconcile(body, spec, cluster):
        for step in spec["applied"]:
            stored = await cluster.apply(step, owner=body, force=True)
            if stored["kind"] == "Deployment" and not opkit.is_ready(stored):
                return
        await cluster.sync(map(wrap, spec["listed"]))

    return named(registry)


def roll_out(op):
    """Do what the Deployment controller would, once for the new Deployment and once for the marks of `sync`."""
    for _ in range(2):
        op.advance(5)
        op.make_ready(WEB)
    op.advance(5)


@pytest.mark.parametrize("wrap", [lambda child: child, opkit.retain, opkit.recreate], ids=["plain", "kept", "replaced"])
def test_a_step_stays_ready_once_it_is_synced(registry, start, owns, wrap):
    op = start(in_steps(registry, owns, wrap))
    op.add(*SHOP, spec={"applied": [SERVER], "listed": [SERVER, CONFIG]})
    roll_out(op)
    before = op.get(WEB)
    op.modify(SHOP, {"spec": {"listed": [SERVER, CONFIG, SECRET]}})
    op.advance(5)
    assert op.get(WEB) == before and opkit.is_ready(before)
    assert op.exists("secrets", "key")
    assert not any(call.error for call in op.calls())


def test_finished_steps_need_no_write_after_a_restart(registry, event_injector, owns):
    op = event_injector(in_steps(registry, owns))
    op.add(*SHOP, spec={"applied": [SERVER, CONFIG], "listed": [SERVER, CONFIG]})
    roll_out(op)
    count = len(op.writes())
    op.restart()
    op.settle()
    assert len(op.writes()) == count


def test_a_dropped_step_is_pruned_although_its_last_write_was_an_apply(registry, start, owns):
    op = start(in_steps(registry, owns))
    op.add(*SHOP, spec={"applied": [CONFIG], "listed": [CONFIG]})
    op.advance(5)
    blue = {**CONFIG, "data": {"color": "blue"}}
    op.modify(SHOP, {"spec": {"applied": [blue, SERVER], "listed": [blue, SERVER]}})
    op.advance(5)
    assert op.get(SETTINGS)["data"] == {"color": "blue"}
    op.modify(SHOP, {"spec": {"applied": [], "listed": []}})
    op.advance(5)
    assert not op.exists(SETTINGS)


@pytest.mark.parametrize("was_listed", [False, True])
def test_a_child_that_is_applied_but_not_listed_is_never_pruned(registry, start, owns, was_listed):
    op = start(in_steps(registry, owns))
    op.add(*SHOP, spec={"applied": [CONFIG], "listed": [CONFIG] if was_listed else []})
    op.advance(5)
    uid = op.get(SETTINGS).uid
    for applied in ([CONFIG], []):
        op.modify(SHOP, {"spec": {"applied": applied, "listed": [SECRET]}})
        op.advance(5)
        assert op.get(SETTINGS).uid == uid
    assert not any(call.error for call in op.calls())


def test_an_apply_can_mark_a_synced_child_to_be_kept(event_injector, registry, owns):
    op = event_injector(in_steps(registry, owns))
    op.add(*SHOP, spec={"applied": [], "listed": [CONFIG]})
    op.settle()
    kept = {**CONFIG, "metadata": {**CONFIG["metadata"], "annotations": {"opkit/keep": "true"}}}
    op.modify(SHOP, {"spec": {"applied": [kept, SERVER]}})
    op.settle()
    op.delete(SHOP)
    op.settle()

    assert op.get(SETTINGS).annotations["opkit/keep"] == "true"
