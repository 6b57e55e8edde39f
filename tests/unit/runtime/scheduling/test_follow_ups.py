"""Test the run that follows the creation of a child that the handler had found absent."""

import asyncio

import pytest

import opkit


def child(name=None):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name} if name else {"generateName": "c-"}}


@pytest.fixture
def run(event_injector, registry):
    """Return a function that lets a handler reconcile one object for a minute."""

    def start(handler):
        opkit.reconcile("apps.v1.example.com", owns=["configmaps"], registry=registry)(handler)
        op = event_injector(registry)
        op.add("apps", "a")
        op.advance(60)
        return op

    return start


READS = {
    "secondary by name": lambda cluster, secondary, name: secondary("configmaps", name),
    "secondary": lambda cluster, secondary, name: name in [found.name for found in secondary("configmaps")],
    "get": lambda cluster, secondary, name: cluster.get("configmaps", name, missing_ok=True),
    "list": lambda cluster, secondary, name: cluster.list("configmaps", "default", None, f"metadata.name={name}"),
}
WRITES = {
    "create": lambda cluster, body, name: cluster.create(child(name), owner=body),
    "apply": lambda cluster, body, name: cluster.apply(child(name), owner=body),
    "sync": lambda cluster, body, name: cluster.sync([child(name)], group=name),
    "create_only": lambda cluster, body, name: cluster.sync([opkit.create_only(child(name))], group=name),
}


@pytest.mark.parametrize("read", READS)
@pytest.mark.parametrize("write", WRITES)
@pytest.mark.full(keep=3)
def test_each_step_is_followed_by_one_run(run, read, write):
    def reconcile(body, cluster, secondary):
        for name in ("first", "second", "third"):
            if not READS[read](cluster, secondary, name):
                WRITES[write](cluster, body, name)
                return

    op = run(reconcile)
    assert [call.outcome for call in op.calls()] == ["success"] * 4
    assert op.exists("configmaps", "third")


@pytest.mark.parametrize("write", ["apply", "sync", "create_only"])
def test_a_step_that_adopts_an_orphan_is_followed(run, write):
    def reconcile(body, cluster, secondary, patch):
        if secondary("configmaps", "first") is None:
            WRITES[write](cluster, body, "first")
        else:
            patch.status["done"] = True

    op = run(reconcile)
    op.delete(("apps", "a"), propagation="orphan")
    op.advance(60)
    app = op.add("apps", "a")
    op.advance(60)
    assert op.get(app).status == {"done": True}


def test_every_repair_of_a_generated_child_is_followed(run):
    async def reconcile(body, cluster, secondary):
        if not secondary("configmaps"):
            await cluster.create(child(), owner=body)

    op = run(reconcile)
    for _ in range(12):
        op.delete(("configmaps", op.list("configmaps")[0].name))
        op.drain()
    assert len(op.calls()) == 2 * 13


def test_other_writes_trigger_nothing(run):
    async def reconcile(body, cluster, secondary):
        secondary("configmaps", "unowned")
        await cluster.list("configmaps", "default", label_selector="other")
        await cluster.list("configmaps", "kube-public")
        await cluster.sync([child("synced"), opkit.create_only(child("once"))])
        secondary("configmaps")
        await cluster.apply(child("unowned"))
        await cluster.apply(child("synced") | {"data": {"new": "value"}}, manager="other")

    assert [call.outcome for call in run(reconcile).calls()] == ["success"]


@pytest.mark.parametrize(("is_generated", "runs"), [(True, 2), (False, 10)])
def test_a_new_child_in_every_run_is_no_loop(run, caplog, is_generated, runs):
    async def reconcile(body, cluster, secondary):
        count = len(secondary("configmaps"))
        await cluster.create(child(None if is_generated else f"c{count}"), owner=body)
        return opkit.success(requeue_after=50)

    assert len(run(reconcile).calls()) == runs + 1
    assert caplog.text.count("without converging") == 1


def test_creating_and_deleting_in_turn_is_no_loop(run):
    async def reconcile(body, cluster, secondary):
        if secondary("configmaps", "c"):
            await cluster.delete("configmaps", "c")
        else:
            await cluster.create(child("c"), owner=body)

    assert len(run(reconcile).calls()) == 10 + 9


def test_a_failure_keeps_its_backoff(run):
    async def reconcile(body, cluster, secondary):
        secondary("configmaps")
        await cluster.create(child(), owner=body)
        raise opkit.TemporaryError("not yet", delay=100)

    assert len(run(reconcile).calls()) == 1


@pytest.mark.parametrize("interval", [0.7, 60])
@pytest.mark.parametrize("style", ["generated", "fixed", "graceful", "synced", "kept", "deleted by others"])
@pytest.mark.parametrize("resource", ["pods", pytest.param("jobs", marks=pytest.mark.full)])
@pytest.mark.full(keep=2)
def test_a_pool_that_replaces_finished_children_is_no_loop(event_injector, registry, caplog, resource, style, interval):
    def runner(name):
        meta = {"generateName": "ci-"} if style in ("generated", "kept", "deleted by others") else {"name": name}
        meta["finalizers"] = ["example.com/kubelet"] if style == "graceful" else []
        pod = {"containers": [{"name": "main", "image": "work:1"}], "restartPolicy": "Never"}
        if resource == "pods":
            return {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": pod}
        return {"apiVersion": "batch/v1", "kind": "Job", "metadata": meta, "spec": {"template": {"spec": pod}}}

    def active(children):
        return {found.name for found in children if not finished.items() <= found.status.items()}

    finished = {"phase": "Succeeded"} if resource == "pods" else {"succeeded": 1}

    @opkit.reconcile("apps.v1.example.com", owns=[resource], registry=registry)
    async def reconcile(body, cluster, secondary, patch):
        await asyncio.sleep(1)
        live = active(secondary(resource))
        done = {found.name for found in secondary(resource)} - live
        patch.status["replicas"] = len(live)
        if style == "synced":
            await cluster.sync(map(runner, sorted(set("abcd") - done)))
            return
        for name in () if style == "kept" else done:
            await cluster.delete(resource, name, missing_ok=True)
        for name in sorted(set("abcd") - live - done)[: 4 - len(live)]:
            await cluster.create(runner(name), owner=body)

    op = event_injector(registry)
    pool = op.add("apps", "ci")
    op.settle()
    for step in range(45):
        for found in op.list(resource):
            if found.metadata.get("deletionTimestamp"):
                op.modify((resource, found.name), {"metadata": {"finalizers": None}})
        for name in sorted(active(op.list(resource)))[:1] if step < 40 else ():
            op.delete((resource, name)) if style == "deleted by others" else op.modify_status(
                (resource, name), finished
            )
        op.advance(interval)
    op.settle()
    assert op.get(pool).status["replicas"] == 4
    assert "without converging" not in caplog.text


def test_a_loop_is_stopped_although_its_children_terminate_slowly(run, caplog):
    async def reconcile(body, cluster, secondary):
        if not (found := secondary("configmaps", "c")):
            await cluster.create(child() | {"metadata": {"name": "c", "finalizers": ["example.com/x"]}}, owner=body)
        elif not found.metadata.get("deletionTimestamp"):
            await cluster.delete("configmaps", "c")

    op = run(reconcile)
    for _ in range(9):
        op.modify(("configmaps", "c"), {"metadata": {"finalizers": None}})
        op.advance(30)
    assert not op.get("configmaps", "c").metadata.get("deletionTimestamp")
    assert "without converging" in caplog.text
