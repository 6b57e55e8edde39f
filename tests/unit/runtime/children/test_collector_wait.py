"""Test the children that a finalizer creates while the garbage collector processes their owner."""

import asyncio
import contextlib
import logging

import pytest

import opkit

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")
JOB = ("jobs", "backup")
BLOCKER = ("configmaps", "blocker")
SLOW = {"metadata": {"finalizers": ["example.org/slow"]}}
NO_FINALIZERS = {"metadata": {"finalizers": None}}


def job(**meta):
    pod = {"restartPolicy": "Never", "containers": [{"name": "dump", "image": "dump:1"}]}
    spec = {"template": {"spec": pod}}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "backup", **meta}, "spec": spec}


def blocker():
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "blocker"}}


def reference(owner):
    return {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner.name, "uid": owner.uid}


WRITES = {
    "sync": lambda cluster, body, child: cluster.sync([child], group="backup"),
    "create_only": lambda cluster, body, child: cluster.sync([opkit.create_only(child)], group="backup"),
    "apply": lambda cluster, body, child: cluster.apply(child, owner=body),
    "create": lambda cluster, body, child: cluster.create(child, owner=body),
}


@pytest.fixture
def finalizer(registry):
    """Declare a controller with one child, and return the decorator for its finalizer."""

    @opkit.reconcile(*APPS, owns=["jobs.batch", "configmaps"], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync([blocker()])

    return opkit.finalizer(*APPS, name="example.com/backup", registry=registry)


def declare_backup(finalizer, write=WRITES["create_only"]):
    """Declare a finalizer that waits for its Job, and return the set that collects the Job's UIDs."""
    started = set()

    @finalizer
    async def back_up(cluster, body):
        with contextlib.suppress(opkit.AlreadyExists):
            written = await write(cluster, body, job())
            started.add((written[0] if isinstance(written, list) else written).uid)
        return opkit.success(requeue_after=None if opkit.is_ready(await cluster.get("jobs.batch", "backup")) else 5)

    return started


def add_and_delete(op, propagation="foreground"):
    op.add(*APP, spec={})
    op.settle()
    op.modify(BLOCKER, SLOW)
    op.delete(APP, propagation=propagation)
    op.advance(20)


def unblock(op):
    op.modify(BLOCKER, NO_FINALIZERS)
    op.drain()


def finish(op):
    op.make_ready(JOB)
    op.settle()
    assert (op.list("apps"), op.list("jobs")) == ([], [])


@pytest.mark.parametrize("write", WRITES)
def test_the_job_starts_once_after_the_other_children(event_injector, registry, finalizer, write, caplog):
    caplog.set_level(logging.INFO)
    started = declare_backup(finalizer, WRITES[write])
    op = event_injector(registry)
    add_and_delete(op)
    op.advance(200)
    assert not started
    assert caplog.text.count("back_up waits, because the garbage collector would delete the new Job backup") == 1
    unblock(op)
    finish(op)
    assert len(started) == 1
    assert "failed" not in caplog.text
    assert {call.attempt for call in op.calls()} == {1}


@pytest.mark.opkit_faults
@pytest.mark.full
def test_no_fault_starts_a_second_job(event_injector, registry):
    @opkit.reconcile(*APPS, owns=["jobs.batch"], registry=registry)
    async def reconcile():
        pass  # with a delayed watch, it would create a collected child again

    started = declare_backup(opkit.finalizer(*APPS, registry=registry))
    op = event_injector(registry)
    owner = reference(op.get(op.add(*APP, spec={}))) | {"blockOwnerDeletion": True}
    op.modify(op.add(*BLOCKER), {"metadata": SLOW["metadata"] | {"ownerReferences": [owner]}})
    op.settle()
    op.delete(APP, propagation="foreground")
    op.advance(20)
    unblock(op)
    finish(op)
    assert len(started) == 1


def test_the_deletion_may_start_at_the_owners_owner(event_injector, registry, finalizer):
    started = declare_backup(finalizer)
    op = event_injector(registry)
    top = op.add("secrets", "top")
    op.add(*APP, spec={})
    op.modify(APP, {"metadata": {"ownerReferences": [reference(op.get(top)) | {"blockOwnerDeletion": True}]}})
    op.settle()
    op.modify(BLOCKER, SLOW)
    op.delete(top, propagation="foreground")
    op.advance(20)
    unblock(op)
    finish(op)
    assert len(started) == 1
    assert not op.exists(top)


@pytest.mark.parametrize("write", WRITES)
def test_an_unseen_change_to_foreground_restarts_the_job_once(event_injector, registry, finalizer, write):
    started = declare_backup(finalizer, WRITES[write])
    op = event_injector(registry)
    add_and_delete(op, "background")
    op.watch("apps").hold()
    op.delete(APP, propagation="foreground")
    op.advance(20)
    op.watch("apps").release()
    unblock(op)
    finish(op)
    assert len(started) == 2


def test_the_job_is_not_orphaned(event_injector, registry, finalizer):
    declare_backup(finalizer)
    op = event_injector(registry, collect_garbage=False)
    add_and_delete(op, "orphan")
    assert not op.exists(JOB)
    op.modify(APP, {"metadata": {"finalizers": ["example.com/backup"]}})
    op.drain()
    assert op.exists(JOB)


def test_a_synchronous_handler_does_not_go_on_without_its_job(event_injector, registry, finalizer):
    steps = []

    @finalizer
    def back_up(cluster, body, patch):
        patch.status["phase"] = "BackingUp"
        with contextlib.suppress(Exception):
            cluster.create(job(name=None, generateName="backup-", ownerReferences=[reference(body)]))
            steps.append("back up")
        steps.append("erase")

    op = event_injector(registry)
    add_and_delete(op)
    assert op.get(APP).status["phase"] == "BackingUp"
    unblock(op)
    assert steps == ["back up", "erase"]


@pytest.mark.parametrize("detaches", [False, True])
def test_a_handler_that_catches_everything_keeps_its_finalizer(event_injector, registry, finalizer, detaches):
    @finalizer
    async def back_up(cluster, body):
        await asyncio.gather(cluster.apply(job(), owner=body), return_exceptions=True)
        if detaches:
            await cluster.detach_finalizer("example.com/backup")

    op = event_injector(registry)
    add_and_delete(op)
    assert "example.com/backup" in op.get(APP)["metadata"]["finalizers"]
    unblock(op)
    assert not op.exists(APP)


@pytest.mark.parametrize("write", WRITES)
def test_a_write_to_an_existing_child_does_not_wait(event_injector, registry, finalizer, write):
    @finalizer
    async def release(cluster, body):
        with contextlib.suppress(opkit.AlreadyExists):
            await WRITES[write](cluster, body, blocker())
        await cluster.patch(*BLOCKER, None, NO_FINALIZERS)

    op = event_injector(registry)
    add_and_delete(op)
    assert not op.exists(APP)


@pytest.mark.parametrize("wrap", [dict, opkit.create_only])
def test_children_without_an_owner_reference_do_not_wait(event_injector, registry, finalizer, wrap):
    @finalizer
    async def back_up(cluster):
        jobs = await cluster.sync([opkit.retain(wrap(job())), wrap(job(namespace="vault"))], group="backup")
        return opkit.success(requeue_after=None if opkit.is_ready(jobs[0]) else 5)

    op = event_injector(registry)
    op.add("namespaces", "vault")
    add_and_delete(op)
    assert len(op.list("jobs")) == 2
    op.make_ready(JOB)
    unblock(op)
    op.settle()
    assert [kept.namespace for kept in op.list("jobs")] == ["default"]


def test_a_long_wait_gets_a_warning_whose_remedy_works(event_injector, registry, finalizer):
    started = declare_backup(finalizer)
    op = event_injector(registry)
    add_and_delete(op)
    op.advance(600)
    (warning,) = [event for event in op.list("events") if event["reason"] == "DependentsRemain"]
    assert warning["message"].endswith("kubectl delete apps.example.com a -n default --cascade=background")
    op.delete(APP, propagation="background")
    op.drain()
    finish(op)
    assert len(started) == 1
