"""Test a served resource's controllers, finalizers and writes in a running operator."""

import asyncio

import opkit
from opkit import OnLeave, Settings

OURS = "example.com/cleanup"


async def cleanup():
    pass


async def gone():
    pass


def keeping():
    settings = Settings()
    settings.finalizers.on_leave = OnLeave.KEEP
    return settings


def test_only_objects_with_our_finalizer_are_handled_on_deletion(webapps):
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


def test_concurrent_own_writes_trigger_no_reconcile(webapps):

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


def test_new_leader_removes_finalizers_from_objects_that_left_the_selector(webapps):
    settings = Settings()
    settings.finalizers.on_leave = "detach"
    op = webapps(label_selector="on=yes", finalizers=[cleanup], settings=settings)
    web = op.add("webapps", "shop", labels={"on": "yes"})
    op.settle()
    op.lose_leadership()
    op.modify(web, {"metadata": {"labels": {"on": "no"}}})
    op.settle()
    assert op.get(web).metadata["finalizers"] == [OURS]
    op.gain_leadership()
    op.settle()
    assert not op.get(web).metadata.get("finalizers")


def test_leadership_change_works_without_selectors_or_finalizers(webapps):
    op = webapps()
    op.add("webapps", "shop")
    op.settle()
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    assert len(op.calls()) == 2


def test_trigger_can_target_one_controller(event_injector, registry):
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
