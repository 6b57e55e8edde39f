"""Test finalizers and deletions across restarts, concurrent writes and upgrades."""

import pytest

import opkit

WEBAPPS = ("example.com", "v1", "webapps")


def test_two_quick_events_attach_one_finalizer(registry, event_injector):

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(requeue, trigger):
        if opkit.Trigger.REQUEUE not in trigger:
            requeue()

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def cleanup():
        return None

    op = event_injector(registry)
    web = op.add("webapps", "shop")
    with op.burst():
        op.modify(web, {"spec": {"size": 1}})
        op.modify(web, {"spec": {"size": 2}})
    op.settle()
    assert op.get(web)["metadata"]["finalizers"] == ["example.com/cleanup"]
    assert len(op.writes(web)) == 1


@pytest.mark.rule("8.15")
def test_legacy_finalizer_is_run_and_removed_but_never_attached(registry, event_injector):
    cleaned = []

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        return None

    @opkit.finalizer(*WEBAPPS, registry=registry, name="example.com/new")
    async def cleanup(name):
        cleaned.append(("new", name))

    @opkit.finalizer(*WEBAPPS, registry=registry, name="old.example.org/fin", when=lambda body: False)
    async def legacy(name):
        cleaned.append(("old", name))

    op = event_injector(registry)
    old = op.add("webapps", "old", finalizers=["old.example.org/fin"])
    young = op.add("webapps", "young")
    op.settle()
    assert op.get(young)["metadata"]["finalizers"] == ["example.com/new"]
    op.delete(old)
    op.delete(young)
    op.settle()
    assert not op.exists(old) and not op.exists(young)
    assert ("old", "old") in cleaned and ("old", "young") not in cleaned


def test_object_terminating_at_startup_is_only_finalized(registry, event_injector):
    held = {}

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(uid):
        held[uid] = object()

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def cleanup(uid):
        held.pop(uid, None)

    op = event_injector(registry)
    web = op.add("webapps", "shop", finalizers=["example.com/cleanup"])
    op.delete(web)
    op.settle()
    assert not held and not op.exists(web)
    assert [call.handler for call in op.calls()] == ["cleanup"]


def test_existing_objects_are_reconciled_at_startup(webapps):

    async def reconcile():
        return None

    op = webapps(reconcile)
    gone = op.add("webapps", "a")
    op.add("webapps", "b")
    op.settle()
    op.restart(kill=True)
    op.delete(gone)
    op.settle()
    assert [call.name for call in op.calls()] == ["a", "b", "b"]
