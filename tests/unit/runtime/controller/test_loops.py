"""Test the warning about a child that an operator keeps writing, and the many repeated writes that are no loop."""

import asyncio
import itertools
import logging
import secrets

import pydantic
import pytest

import opkit
from opkit._runtime.controller import loops as detector

APPS = "apps.v1.example.com"
WEB = ("deployments", "web")
POD = {"containers": [{"name": "main", "image": "work:1"}]}


@pytest.fixture
def registry():
    registry = opkit.Registry()
    return registry


@pytest.fixture
def loops(caplog):
    """Return a function that returns the logged warnings about loops."""
    caplog.set_level(logging.WARNING)
    return lambda: [message for message in caplog.messages if "is in a loop" in message]


@pytest.fixture
def start(event_injector, registry):
    """Return a function that starts an operator with one App, whose handler syncs what a function returns."""

    def start(children, owns=("deployments.apps",), requeue_after=None, **options):
        @opkit.reconcile(APPS, owns=list(owns), registry=registry, **options)
        async def reconcile(spec, cluster, patch):
            await cluster.sync(children(spec))
            patch.status["run"] = secrets.token_hex()
            return opkit.success(requeue_after)

        op = event_injector(registry)
        op.add(APPS, "shop", spec={"size": 1})
        op.drain()
        return op

    return start


def manifest(api, kind, name, **rest):
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name}, **rest}


def deployment(replicas=1, **annotations):
    template = {"metadata": {"labels": {"app": "web"}, "annotations": annotations}, "spec": POD}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    return manifest("apps/v1", "Deployment", "web", spec=spec)


def job(**spec):
    return manifest("batch/v1", "Job", "setup", spec={"template": {"spec": {**POD, "restartPolicy": "Never"}}, **spec})


_ticks = itertools.count(1)


def report_progress(op, after=1.0):
    """Change the Deployment's status, as its controller does."""
    op.advance(after)
    op.modify_status(WEB, {"collisionCount": next(_ticks)})
    op.drain()


def scale(op, times, every):
    for _ in range(times):
        op.modify(WEB, {"spec": {"replicas": 7}})
        op.advance(every)


@pytest.mark.parametrize("requeue_after", [None, 2.5, 600])
def test_random_checksum_is_reported_once(start, loops, requeue_after):
    op = start(lambda spec: [deployment(checksum=secrets.token_hex())], requeue_after=requeue_after)
    for _ in range(100):
        report_progress(op)
    (warning,) = loops()
    assert "Deployment default/web: its manifest differs" in warning
    assert "changing: spec.template.metadata.annotations.checksum." in warning and "create_only" in warning
    assert not op.list("events")


@pytest.mark.parametrize("plural", ["pods", "jobs"])
def test_pool_with_new_names_is_no_loop(start, loops, plural):
    wanted = {"number": 0}

    def children(spec):
        child = job() if plural == "jobs" else manifest("v1", "Pod", "", spec=POD)
        return [opkit.create_only({**child, "metadata": {"name": f"worker-{wanted['number']}"}})]

    op = start(children, owns=["pods", "jobs.batch"])
    status = {"phase": "Succeeded"} if plural == "pods" else {"conditions": [{"type": "Complete", "status": "True"}]}
    for number in range(30):
        wanted["number"] = number + 1
        op.modify_status((plural, f"worker-{number}"), status)
        op.advance(1)
    assert [child.name for child in op.list(plural)] == ["worker-30"] and not loops()


def test_random_checksum_is_reported_although_its_pods_are_mapped(start, registry, loops):
    opkit.secondary("pods", of=APPS, registry=registry)(lambda labels: labels.get("shop"))
    op = start(lambda spec: [deployment(checksum=secrets.token_hex())])
    for number in range(20):
        report_progress(op)
        op.add({**manifest("v1", "Pod", "", spec=POD), "metadata": {"name": f"p{number}", "labels": {"shop": "shop"}}})
    assert len(loops()) == 1


def test_fight_with_the_handlers_own_patch_is_reported(event_injector, registry, loops):
    @opkit.reconcile(APPS, owns=["deployments.apps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([deployment()])
        await cluster.patch("deployments.apps", "web", None, {"spec": {"replicas": 2}})

    op = event_injector(registry)
    op.add(APPS, "shop")
    for _ in range(20):
        report_progress(op)
    (warning,) = loops()
    assert "spec.replicas" in warning and "patch" in warning


def test_child_that_is_created_and_pruned_in_turn_is_reported(start, loops):
    runs = itertools.count()
    config = manifest("v1", "ConfigMap", "flag")
    op = start(lambda spec: [deployment(), config if next(runs) % 2 else None], owns=["deployments.apps", "configmaps"])
    for _ in range(20):
        report_progress(op)
    (warning,) = loops()
    assert "ConfigMap default/flag: it keeps being deleted" in warning


def test_scheduled_job_with_a_ttl_is_no_loop(start, loops):
    due = []
    op = start(lambda spec: [due.pop()] if due else [], owns=["jobs.batch"], requeue_after=3600)
    for _ in range(20):
        due.append(job(ttlSecondsAfterFinished=0))
        op.advance(3601)
        op.delete(("jobs", "setup"))
        op.drain()
    assert not loops()


def test_timestamp_is_reported_although_runs_within_a_second_agree(start, loops):
    clock = {"second": 0}
    op = start(lambda spec: [deployment(rendered=str(clock["second"]))])
    for clock["second"] in range(30):
        report_progress(op, 0.5)
        report_progress(op, 0.5)
    assert len(loops()) == 1


def test_random_password_is_reported_without_its_value(start, loops):
    def children(spec):
        return [deployment(), manifest("v1", "Secret", "admin", stringData={"password": "hush" + secrets.token_hex()})]

    op = start(children, owns=["deployments.apps", "secrets"])
    for _ in range(20):
        report_progress(op)
    (warning,) = loops()
    assert "Secret default/admin" in warning and "changing: data.password." in warning
    assert "hush" not in warning and "aHVz" not in warning


def test_secret_field_of_a_model_is_counted_like_any_value(event_injector, registry, loops):
    class Spec(pydantic.BaseModel):
        token: pydantic.SecretStr

    @opkit.reconcile(APPS, owns=["deployments.apps"], registry=registry)
    async def reconcile(spec: Spec, cluster):
        await cluster.sync([deployment(token=spec.token)])

    op = event_injector(registry)
    op.add(APPS, "shop", spec={"token": "hunter2-hunter2"})
    op.drain()
    scale(op, 12, 1)
    assert len(loops()) == 1 and {call.outcome for call in op.calls()} == {"success"}


def test_occasional_updates_during_long_runs_are_no_loop(event_injector, registry, caplog):
    @opkit.reconcile(APPS, registry=registry, strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION)
    async def reconcile():
        await asyncio.sleep(15)

    op = event_injector(registry)
    shop = op.add(APPS, "shop")
    for number in range(40):
        op.advance(10)
        op.modify_status(shop, {"heartbeat": number})
    assert len(op.calls()) > 20 and "seems to trigger itself" not in caplog.text


def test_replacement_in_every_run_is_reported(event_injector, registry, loops):
    @opkit.reconcile(APPS, owns=["deployments.apps"], registry=registry)
    async def reconcile(cluster, body):
        if len(op.calls()) < 30:
            if await cluster.get(*WEB, missing_ok=True):
                await cluster.delete(*WEB)
            await cluster.create(deployment(checksum=secrets.token_hex()), owner=body)

    op = event_injector(registry)
    op.add(APPS, "shop")
    report_progress(op)
    op.advance(60)
    (warning,) = loops()
    assert "its manifest differs" in warning


@pytest.mark.parametrize("every", [1, 15])
@pytest.mark.parametrize("requeue_after", [None, 10])
def test_fight_names_the_field(start, loops, every, requeue_after):
    op = start(lambda spec: [deployment()], requeue_after=requeue_after)
    scale(op, 12, every)
    (warning,) = loops()
    assert "keeps changing what the handler applies" in warning and "changing: spec.replicas." in warning


def test_injected_field_in_a_list_is_named_without_the_items_key(start, loops):
    kind = "mutatingwebhookconfigurations.admissionregistration.k8s.io"
    client = {"service": {"name": "agent", "namespace": "default"}, "caBundle": ""}
    hook = {"name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": client}
    hooks = manifest("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "agent", webhooks=[hook])
    op = start(lambda spec: [hooks], owns=[kind], cross_namespace=True)
    for _ in range(12):
        op.modify((kind, "agent"), {"webhooks": [{**hook, "clientConfig": {**client, "caBundle": "Y2E="}}]})
        op.advance(1)
    (warning,) = loops()
    assert "changing: webhooks[0].clientConfig.caBundle." in warning


def test_fight_over_an_atomic_list_is_reported(start, loops):
    account = manifest("v1", "ServiceAccount", "puller", imagePullSecrets=[{"name": "ours"}])
    op = start(lambda spec: [account], owns=["serviceaccounts"])
    for _ in range(12):
        op.modify(("serviceaccounts", "puller"), {"imagePullSecrets": [{"name": "ours"}, {"name": "platform"}]})
        op.advance(1)
    (warning,) = loops()
    assert "changing: imagePullSecrets." in warning and "platform" not in warning


def test_keys_cannot_forge_a_log_line_or_flood_it(start, loops):
    keys = ["a\nERROR forged", "b" * 1000, *"cdefgh"]
    gadget = manifest("example.com/v1", "Gadget", "web", spec=dict.fromkeys(keys, 1))
    op = start(lambda spec: [gadget], owns=["gadgets.v1.example.com"])
    for _ in range(12):
        op.modify(("gadgets", "web"), {"spec": dict.fromkeys(keys, 2)})
        op.advance(1)
    (warning,) = loops()
    assert "spec.a\\nERROR" in warning and "and 3 more" in warning and len(warning) < 600


@pytest.mark.parametrize("ttl", [0, 20])
@pytest.mark.parametrize("wrap", [opkit.create_only, dict])
def test_expiring_job_is_reported(start, loops, ttl, wrap):
    op = start(lambda spec: [wrap(job(ttlSecondsAfterFinished=ttl))], owns=["jobs.batch"])
    for _ in range(12):
        op.make_ready(("jobs", "setup"))
        op.advance(ttl)
        op.delete(("jobs", "setup"))
        op.advance(3)
    (warning,) = loops()
    assert "Job default/setup" in warning and "ttlSecondsAfterFinished" in warning


def test_fleet_in_a_loop_has_a_bounded_log(event_injector, registry, loops):
    @opkit.reconcile(APPS, owns=["configmaps"], registry=registry)
    async def reconcile(name, cluster):
        await cluster.sync([manifest("v1", "ConfigMap", name, data={"mode": "ours"})])

    op = event_injector(registry)
    names = [op.add(APPS, f"shop-{number}").name for number in range(15)]
    for step in range(20):
        op.advance(20)
        assert len(loops()) == (0 if step < 12 else 10)
        for name in names:
            op.modify(("configmaps", name), {"data": {"mode": "theirs"}})


def test_children_with_new_names_use_bounded_memory_and_hide_no_loop(start, loops, monkeypatch):
    monkeypatch.setattr(detector, "_MAX_COUNTS", 5)
    task = {"number": 0}

    def children(spec):
        return [deployment(checksum=secrets.token_hex()), manifest("v1", "ConfigMap", f"task-{task['number']}")]

    op = start(children, owns=["deployments.apps", "configmaps"])
    for task["number"] in range(20):
        report_progress(op)
    (controller,) = op._process.operator._internals.resource("apps").controllers
    assert len(controller.loops._counts) == 5
    (warning,) = loops()
    assert "Deployment default/web" in warning


def test_edits_of_the_owner_are_no_loop(start, loops):
    op = start(lambda spec: [deployment(checksum=secrets.token_hex())])
    for number in range(40):
        op.modify_status(WEB, {"collisionCount": number})
        op.modify((APPS, "shop"), {"spec": {"edit": number}})
        op.advance(1)
    assert op.get(*WEB).metadata["generation"] > 40 and not loops()


def test_scheduled_rotation_is_no_loop(start, loops):
    token = {"serial": 0}
    op = start(lambda spec: [deployment(token=str(token["serial"]))], requeue_after=10)
    for token["serial"] in range(40):
        report_progress(op, 10)
    assert op.get(*WEB).metadata["generation"] >= 40 and not loops()


def test_resync_that_changes_a_child_is_no_loop(start, loops):
    op = start(lambda spec: [deployment(token=secrets.token_hex())], resync=10)
    op.advance(600)
    assert op.get(*WEB).metadata["generation"] > 40 and not loops()


@pytest.mark.parametrize(("steps", "settles"), [(10, True), (5, False)])
def test_repeated_rollouts_in_steps_are_no_loop(start, loops, steps, settles):
    rollout = {"step": 0}
    op = start(lambda spec: [deployment(rollout["step"], version=str(spec["size"]))])
    for size in range(2, 12):
        rollout["step"] = 0
        op.modify((APPS, "shop"), {"spec": {"size": size}})
        op.drain()
        for rollout["step"] in range(1, steps + 1):
            report_progress(op)
        if settles:
            report_progress(op, 0)
    assert op.get(*WEB).metadata["generation"] > 50 and not loops()


def test_occasional_repairs_are_no_loop(start, loops):
    op = start(lambda spec: [deployment()], requeue_after=600)
    scale(op, 20, 60)
    for _ in range(20):
        op.delete(WEB)
        op.advance(60)
    assert op.get(*WEB).spec["replicas"] == 1 and not loops()


def test_retries_are_no_loop(event_injector, registry, loops):
    @opkit.reconcile(APPS, owns=["deployments.apps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([deployment(attempt=secrets.token_hex())])
        if len(op.calls()) < 20:
            raise opkit.TemporaryError("not yet", delay=1)

    op = event_injector(registry)
    op.add(APPS, "shop")
    op.advance(60)
    assert op.get(*WEB).metadata["generation"] > 15 and not loops()
