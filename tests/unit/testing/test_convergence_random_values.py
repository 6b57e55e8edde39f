"""Test that `check_converges` accepts values that differ in each run of a test, and still finds bugs beside them."""

import contextlib
import itertools
import secrets
import zlib

import pytest

import opkit

APPS = "apps.v1.example.com"
OWNED = ["secrets", "services", "configmaps", "jobs.batch"]
JOB = {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "task:1"}]}}}


def manifest(kind, name, namespace="default", **parts):
    version = "batch/v1" if kind == "Job" else "v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, **parts}


def password(name):
    return manifest("Secret", name, stringData={"password": secrets.token_hex()})


def service(name, **port):
    return manifest("Service", name, spec={"type": "NodePort", "ports": [{"port": 80, **port}]})


def generated_job(name):
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"generateName": f"{name}-"}, "spec": JOB}


@pytest.fixture
def start(event_injector):
    def start(handler):
        """Add two objects at once, so that a kill between them changes the UIDs."""
        registry = opkit.Registry()
        opkit.reconcile(APPS, owns=OWNED, cross_namespace=True, registry=registry)(handler)
        op = event_injector(registry)
        for name, port in (("a", 30001), ("b", 30002)):
            op.add("apps", name, spec={"port": port})
        return op

    return start


CHILDREN = {
    "create-only": lambda name, uid: opkit.create_only(manifest("Secret", name, stringData={"a": "b"})),
    "password": lambda name, uid: opkit.create_only(password(name)),
    "service": lambda name, uid: service(name),
    "job": lambda name, uid: opkit.create_only(manifest("Job", name, spec=JOB)),
    "cross-namespace": lambda name, uid: manifest("ConfigMap", name, "kube-system"),
    "UID in a name": lambda name, uid: manifest("ConfigMap", f"{name}-{uid[:8]}"),
    "UID in a key": lambda name, uid: manifest("ConfigMap", name, data={uid: name}),
    "encoded UID": lambda name, uid: manifest("Secret", name, stringData={"owner": uid}),
    "hashed UID": lambda name, uid: manifest("ConfigMap", name, data={"hash": str(zlib.crc32(uid.encode()))}),
}


@pytest.mark.parametrize("child", CHILDREN)
@pytest.mark.full(keep=2)
def test_a_child_with_random_values_converges(start, child):
    async def reconcile(name, uid, cluster):
        await cluster.sync([CHILDREN[child](name, uid)])

    op = start(reconcile)
    op.check_converges()
    assert {call.outcome for call in op.calls()} == {"success"}


@pytest.mark.full
def test_copies_of_allocated_values_and_external_ids_converge(start):
    numbers = itertools.count(1)

    async def reconcile(name, cluster, external, patch):
        (stored,) = await cluster.sync([service(name)])
        patch.status["url"] = f"{stored.spec['clusterIP']}:{stored.spec['ports'][0]['nodePort']}"
        patch.status["version"] = stored.metadata["resourceVersion"]
        await external.create_once("token", lambda token: token)
        await external.create_once("id", lambda token: next(numbers))

    op = start(reconcile)
    op.check_converges()
    assert set(op.get("apps", "b").status) == {"url", "version", "token", "id"}


@pytest.mark.full
def test_steps_follow_generated_names(start):
    async def reconcile(name, body, cluster, secondary, patch):
        jobs = secondary("jobs") or [await cluster.create(generated_job(name), owner=body)]
        patch.status.update(job=jobs[0].name, done=opkit.is_ready(jobs[0]))

    op = start(reconcile)
    op.settle()
    op.make_ready(("jobs", op.get("apps", "b").status["job"]))
    op.check_converges()
    assert [app.status["done"] for app in op.list("apps")] == [False, True]


def test_steps_follow_uids_inside_values(start):
    async def reconcile(name, uid, spec, cluster):
        await cluster.sync([manifest("ConfigMap", name)] if spec.get("confirm") != f"drop-{uid}" else [])

    op = start(reconcile)
    op.modify(("apps", "b"), {"spec": {"confirm": f"drop-{op.get('apps', 'b').uid}"}})
    op.check_converges()
    assert [child.name for child in op.list("configmaps")] == ["a"]


@pytest.mark.full
def test_a_password_that_is_generated_again_is_reported(start):
    async def reconcile(name, cluster):
        await cluster.sync([password(name)])

    op = start(reconcile)
    with pytest.raises(AssertionError, match=r"Secret a: data\.password has another value"):
        op.check_converges()
    op.check_converges(ignore=["data.password"])


@pytest.mark.full
def test_a_child_that_gets_a_new_name_after_each_restart_is_reported(start):
    async def reconcile(cluster, memo):
        await cluster.sync([manifest("ConfigMap", memo.setdefault("child", secrets.token_hex(8)))])

    with pytest.raises(AssertionError, match=r"ConfigMap \w+ should not exist"):
        start(reconcile).check_converges()


def test_the_result_of_a_step_that_cannot_be_replayed_is_not_taken_for_random(start):
    async def reconcile(uid, cluster, patch):
        (job,) = await cluster.sync([opkit.create_only(manifest("Job", uid[:8], spec=JOB))])
        patch.status["done"] = opkit.is_ready(job)

    op = start(reconcile)
    op.settle()
    op.make_ready(("jobs", op.get("apps", "b").uid[:8]))
    with pytest.raises(AssertionError, match=r"App b: status\.done is False instead of True"):
        op.check_converges()


def test_a_counter_outside_the_cluster_is_reported(start):
    runs = itertools.count()
    op = start(lambda patch: patch.status.update(runs=next(runs)))
    with pytest.raises(AssertionError, match=r"status\.runs"):
        op.check_converges()


@pytest.mark.full
def test_a_duplicate_with_a_generated_name_is_reported(start):
    async def reconcile(name, cluster):
        await cluster.create(generated_job(name))

    with pytest.raises(AssertionError, match=r"Job a-\* \(number 2\) should not exist"):
        start(reconcile).check_converges()


@pytest.mark.parametrize("field", ["targetPort", "nodePort"])
@pytest.mark.full(keep=1)
def test_a_missed_change_is_reported_beside_random_values(start, field):
    async def reconcile(name, uid, spec, status, trigger, cluster, patch):
        if not status or opkit.Trigger.MODIFIED in trigger:
            stored, _ = await cluster.sync([service(name, **{field: spec["port"]}), opkit.create_only(password(name))])
            patch.status["url"] = f"{stored.spec['clusterIP']}:{spec['port']}/{uid}"

    op = start(reconcile)
    op.settle()
    op.modify(("apps", "b"), {"spec": {"port": 30003}})
    with pytest.raises(AssertionError) as failure:
        op.check_converges()
    assert f"Service b: spec.ports.0.{field} is 30002 instead of 30003" in str(failure.value)
    assert "App b: status.url is '<IP of Service b>:30002/<UID of App b>'" in str(failure.value)
    assert "data.password" not in str(failure.value)


def test_the_result_of_an_injected_fault_is_not_taken_for_random(start):
    async def reconcile(name, cluster, patch):
        patch.status["ready"] = False
        with contextlib.suppress(opkit.ApiError):
            await cluster.list("pods", namespace="default")
            patch.status["ready"] = True

    op = start(reconcile)
    op.fail("list", "pods").once()
    with pytest.raises(AssertionError, match=r"status\.ready is True instead of False"):
        op.check_converges()


def test_the_order_of_a_list_is_compared(start):
    op = start(lambda status, patch: patch.status.update(members=status.get("members", ["x", "y"])[::-1]))
    with pytest.raises(AssertionError, match=r"status\.members"):
        op.check_converges()


@pytest.mark.parametrize("faulty", ["one.example.com", "two.example.com"])
@pytest.mark.full(keep=1)
def test_kinds_with_the_same_name_are_compared_separately(event_injector, faulty):
    registry = opkit.Registry()
    groups = ["one.example.com", "two.example.com"]

    async def reconcile(body, status, patch):
        if body["apiVersion"] == f"{faulty}/v1":
            patch.status["runs"] = status.get("runs", 0) + 1

    for group in groups:
        opkit.reconcile(f"apps.v1.{group}", registry=registry)(reconcile)
    op = event_injector(registry)
    for group in groups:
        op.add(f"apps.v1.{group}", "a")
    with pytest.raises(AssertionError, match=r"status\.runs"):
        op.check_converges()
