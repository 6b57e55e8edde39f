"""A served resource in an operator: what its controllers, its finalizers and its writes have in common."""

import asyncio

import opkit
from opkit import Settings
from opkit._core.config.settings import OnLeave

OURS = "example.com/cleanup"


async def cleanup():
    pass


async def gone():
    pass


def keeping():
    settings = Settings()
    settings.finalizers.on_leave = OnLeave.KEEP
    return settings


def test_only_what_was_ours_is_seen_again_for_its_deletion(webapps):
    """An object that never matched, or has lost our finalizer, goes without a word."""
    op = webapps(label_selector="on=yes", delete=gone, finalizers=[cleanup], settings=keeping())
    never = op.add("webapps", "never", labels={"on": "no"}, finalizers=["other.io/keep"])
    left = op.add("webapps", "left", labels={"on": "yes"})
    op.settle()
    op.modify(left, {"metadata": {"labels": {"on": "no"}}})
    op.settle()
    assert op.get(left).metadata["finalizers"] == [OURS]
    before = len(op.calls("gone"))
    op.delete(never)
    op.settle()
    op.modify(never, {"metadata": {"finalizers": []}})
    op.settle()
    assert len(op.calls("gone")) == before and not op.calls(ref=never)
    op.delete(left)
    op.settle()
    assert [call.handler for call in op.calls(ref=left)][-2:] == ["cleanup", "gone"]


def test_writes_of_one_object_at_the_same_time_end_each_by_itself(webapps):
    """Whatever the order of their answers: none of them is taken for news."""

    async def reconcile(cluster, name):
        await asyncio.gather(
            *(cluster.patch("webapps", name, None, {"metadata": {"labels": {f"n{n}": "x"}}}) for n in range(3))
        )

    op = webapps(reconcile, strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION)
    op.fail("patch", "webapps").delay(5)
    web = op.add("webapps", "shop")
    op.settle()
    assert len(op.calls()) == 1 and sorted(op.get(web).labels) == ["n0", "n1", "n2"]
    op.modify(web, {"metadata": {"labels": {"theirs": "x"}}})
    op.settle()
    assert len(op.calls()) == 2


def test_an_object_that_has_left_while_another_led_is_let_go_of_afterwards(webapps):
    """The other one may not have come to it."""
    op = webapps(label_selector="on=yes", finalizers=[cleanup])
    web = op.add("webapps", "shop", labels={"on": "yes"})
    op.settle()
    op.lose_leadership()
    op.modify(web, {"metadata": {"labels": {"on": "no"}}})
    op.settle()
    assert op.get(web).metadata["finalizers"] == [OURS]
    op.gain_leadership()
    op.settle()
    assert not op.get(web).metadata.get("finalizers")


def test_the_lead_is_nothing_to_resources_that_nobody_leaves(webapps):
    """Without selectors or finalizers there is nothing to look for."""
    op = webapps()
    op.add("webapps", "shop")
    op.settle()
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    assert len(op.calls()) == 2


def test_a_trigger_may_be_for_one_controller(event_injector, registry):
    """Or for all of them; one that nobody has is for none."""
    for name in ("one", "two"):

        async def reconcile():
            pass

        opkit.reconcile("example.com", "v1", "webapps", controller=name, registry=registry)(reconcile)
    op = event_injector(registry)
    web = op.add("webapps", "shop")
    op.settle()
    for controller, runs in (("one", ["one"]), (None, ["one", "two"]), ("three", [])):
        before = len(op.calls())
        assert op.trigger(web, controller=controller) is bool(runs)
        op.settle()
        assert sorted(call.controller for call in op.calls()[before:]) == runs
