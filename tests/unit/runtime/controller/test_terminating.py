"""Test controllers with `terminating=True`."""

import asyncio

import pytest

import opkit

WEBAPPS = "webapps.v1.example.com"
THEIRS = ["other.io/hold"]
CHILD = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "child"}}


def add_and_delete(op, propagation="background", finalizers=THEIRS):
    meta = {"name": "a", "finalizers": finalizers}
    webapp = op.add({"apiVersion": "example.com/v1", "kind": "WebApp", "metadata": meta})
    op.advance(5)
    op.delete(webapp, propagation)
    op.advance(5)
    return webapp


def test_the_handler_sees_a_deletion_and_can_requeue(registry, start):
    seen = []

    @opkit.reconcile(WEBAPPS, terminating=True, registry=registry)
    async def reconcile(meta):
        seen.append(bool(meta.deletion_timestamp))
        return opkit.success(requeue_after=30) if len(seen) == 2 else None

    op = start(registry)
    webapp = add_and_delete(op)
    op.advance(40)
    assert (seen, op.get(webapp).meta["finalizers"]) == ([False, True, True], THEIRS)


def test_changes_restarts_resyncs_and_when_apply(webapps):
    op = webapps(terminating=True, resync=100, when=lambda body: not body.spec.get("paused"))
    webapp = add_and_delete(op)
    op.modify(webapp, {"spec": {"size": 2}})
    op.drain()
    op.restart()
    op.advance(120)
    assert len(op.calls()) == 5
    op.modify(webapp, {"spec": {"paused": True}})
    op.advance(300)
    assert len(op.calls()) == 5


@pytest.mark.parametrize("finalizers", [[], THEIRS])
def test_finalizers_follow_even_a_failed_handler(webapps, finalizers):
    seen = []

    async def reconcile(meta, patch):
        if meta.deletion_timestamp:
            seen.append("handler")
            patch.status["phase"] = "Draining"
            raise opkit.TemporaryError("busy", delay=20)

    async def cleanup(status):
        seen.append(status["phase"])

    op = webapps(reconcile, finalizers=[cleanup], terminating=True, error_condition="Ready")
    webapp = add_and_delete(op, finalizers=finalizers)
    assert (seen, op.exists(webapp)) == (["handler", "Draining"], bool(finalizers))
    op.advance(20)
    assert seen[2:] == ["handler"] * len(finalizers)


def test_no_child_is_created_against_the_garbage_collector(webapps):
    async def reconcile(cluster):
        await cluster.sync([{**CHILD, "metadata": {"name": "slow", "finalizers": THEIRS}}, CHILD])

    op = webapps(reconcile, owns=["secrets"], terminating=True)
    add_and_delete(op, "foreground")
    op.advance(600)
    assert not op.exists("secrets", "child") and len(op.calls()) < 20


def test_no_child_is_created_after_a_cleanup(webapps):
    async def reconcile(cluster):
        await cluster.sync([CHILD])

    async def cleanup(cluster):
        await cluster.sync([])

    op = webapps(reconcile, finalizers=[cleanup], owns=["secrets"], terminating=True)
    webapp = add_and_delete(op)
    op.restart()
    op.settle()
    assert (op.exists("secrets", "child"), op.get(webapp).meta["finalizers"]) == (False, THEIRS)


def test_no_external_resource_is_created(webapps):
    created = []

    async def reconcile(meta, external):
        if meta.deletion_timestamp:
            await external.create_once("id", created.append)

    op = webapps(reconcile, terminating=True)
    add_and_delete(op)
    assert not created and "is being deleted" in str(op.calls()[-1].error)


def test_the_object_may_vanish_during_the_run(webapps, caplog):
    async def reconcile(meta, patch, cluster):
        if meta.deletion_timestamp:
            await asyncio.sleep(10)
            patch.status["phase"] = "Drained"
            await cluster.sync([CHILD])

    op = webapps(reconcile, owns=["secrets"], terminating=True)
    op.modify(add_and_delete(op), {"metadata": {"finalizers": None}})
    op.advance(60)
    assert (len(op.calls()), list(op.list("secrets")), "failed" in caplog.text) == (2, [], False)
