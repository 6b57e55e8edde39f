"""Test the warning about a child that an operator keeps writing, and the many repeated writes that are no loop."""

import itertools
import logging
import secrets

import pytest

import opkit
from opkit._runtime.observers import child_loops

pytestmark = pytest.mark.rule("7.41")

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
    assert "changing: spec.template.metadata.annotations.checksum. " in warning and "create_only" in warning
    assert not op.list("events")


@pytest.mark.parametrize("path", ["metadata.name", "spec.template.spec.containers[0].image"])
def test_job_that_every_run_replaces_is_reported_once(start, loops, path):
    runs = itertools.count()

    def children(spec):
        token = min(next(runs), 40)  # each deletion triggers the next run, so the test must end the loop
        child = job(template={"spec": {"containers": [{"name": "main", "image": "a"}], "restartPolicy": "Never"}})
        if path == "metadata.name":
            child["metadata"]["name"] = f"setup-{token}"
        else:
            child["spec"]["template"]["spec"]["containers"][0]["image"] = f"work:{token}"
        return [opkit.recreate(child)]

    op = start(children, owns=["jobs.batch"])
    for _ in range(40):
        op.modify_status(("jobs", op.list("jobs")[0].name), {"active": 1})
        op.advance(1)
    (warning,) = loops()
    assert "Job default/setup" in warning and f"changing: {path}. " in warning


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


def test_occasional_edit_does_not_hide_a_random_checksum(start, loops):
    op = start(lambda spec: [deployment(checksum=secrets.token_hex())])
    for size in range(2, 8):
        op.modify((APPS, "shop"), {"spec": {"size": size}})
        for _ in range(10):
            report_progress(op)
    assert len(loops()) == 1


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
    assert "Secret default/admin" in warning and "changing: data.password. " in warning
    assert "hush" not in warning and "aHVz" not in warning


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
    assert "its manifest differs" in warning and "annotations.checksum" in warning


@pytest.mark.parametrize("every", [1, 15, 60])
@pytest.mark.parametrize("requeue_after", [None, 10])
def test_fight_names_the_field_and_its_manager(start, loops, every, requeue_after):
    op = start(lambda spec: [deployment()], requeue_after=requeue_after)
    scale(op, 10, every)
    (warning,) = loops()
    assert "the field manager someone-else" in warning and "changing: spec.replicas. Leave" in warning


def test_injected_field_in_a_list_is_named_without_the_items_key(start, loops):
    kind = "mutatingwebhookconfigurations.admissionregistration.k8s.io"
    client = {"service": {"name": "agent", "namespace": "default"}, "caBundle": ""}
    hook = {"name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "clientConfig": client}
    hooks = manifest("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "agent", webhooks=[hook])
    op = start(lambda spec: [hooks], owns=[kind], cross_namespace=True)
    for _ in range(10):
        op.modify((kind, "agent"), {"webhooks": [{**hook, "clientConfig": {**client, "caBundle": "Y2E="}}]})
        op.advance(1)
    (warning,) = loops()
    assert "changing: webhooks[0].clientConfig.caBundle. " in warning and "someone-else" in warning


def test_fight_over_an_atomic_list_is_reported(start, loops):
    account = manifest("v1", "ServiceAccount", "puller", imagePullSecrets=[{"name": "ours"}])
    op = start(lambda spec: [account], owns=["serviceaccounts"])
    for _ in range(10):
        op.modify(("serviceaccounts", "puller"), {"imagePullSecrets": [{"name": "ours"}, {"name": "platform"}]})
        op.advance(1)
    (warning,) = loops()
    assert "changing: imagePullSecrets. " in warning and "platform" not in warning


def test_keys_cannot_forge_a_log_line_or_flood_it(start, loops):
    keys = ["a\nERROR forged", "b" * 1000, *"cdefgh"]
    gadget = manifest("example.com/v1", "Gadget", "web", spec=dict.fromkeys(keys, 1))
    op = start(lambda spec: [gadget], owns=["gadgets.v1.example.com"])
    for _ in range(10):
        op.modify(("gadgets", "web"), {"spec": dict.fromkeys(keys, 2)})
        op.advance(1)
    (warning,) = loops()
    assert "spec.a\\nERROR" in warning and "and 3 more" in warning and len(warning) < 600


@pytest.mark.parametrize("has_owner", [True, False])
@pytest.mark.parametrize("every", [30, 900])
@pytest.mark.parametrize("field", ["replicas", "minReadySeconds"])
def test_scheduled_apply_of_an_unwatched_kind_is_a_loop_only_if_it_reverts(
    event_injector, registry, loops, has_owner, every, field
):
    @opkit.reconcile(APPS, registry=registry)
    def reconcile(cluster, body):
        cluster.apply(deployment(), owner=body if has_owner else None, force=True)
        return opkit.success(every)

    op = event_injector(registry)
    op.add(APPS, "shop")
    op.advance(1)
    for value in range(2, 14):
        op.modify(WEB, {"spec": {field: value}})
        op.advance(every)
    assert len(loops()) == (field == "replicas")


def test_two_owners_that_apply_one_object_are_reported(event_injector, registry, loops):
    @opkit.reconcile(APPS, owns=["deployments.apps"], registry=registry)
    async def reconcile(cluster, spec):
        await cluster.apply(deployment(spec["size"]), force=True)
        return opkit.success(20)

    op = event_injector(registry)
    for size in (1, 2):
        op.add(APPS, f"shop-{size}", spec={"size": size})
        op.advance(10)
    op.advance(300)
    assert len(loops()) == 2 and "another owner" in loops()[0]


@pytest.mark.parametrize("ttl", [0, 600])
@pytest.mark.parametrize("wrap", [opkit.create_only, dict])
def test_expiring_job_is_reported(start, loops, ttl, wrap):
    op = start(lambda spec: [wrap(job(ttlSecondsAfterFinished=ttl))], owns=["jobs.batch"])
    for _ in range(10):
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
    for minutes in range(0, 100, 2):
        op.advance(120)
        assert len(loops()) == (0 if minutes < 18 else 10 if minutes < 78 else 20)
        for name in names:
            op.modify(("configmaps", name), {"data": {"mode": "theirs"}})


def test_loop_is_found_when_more_children_loop_than_are_recorded(start, loops, monkeypatch):
    monkeypatch.setattr(child_loops, "_MAX_CHILDREN", 2)

    def children(spec):
        return [deployment(), *(manifest("v1", "ConfigMap", name, data={"a": secrets.token_hex()}) for name in "abcd")]

    op = start(children, owns=["deployments.apps", "configmaps"])
    for _ in range(20):
        report_progress(op)
    assert len(loops()) == 2


@pytest.mark.parametrize("part", ["spec", "labels", "annotations"])
def test_edits_of_the_owner_are_no_loop(start, loops, part):
    op = start(lambda spec: [deployment(checksum=secrets.token_hex())])
    for number in range(40):
        edit = {"edit": str(number)}
        op.modify_status(WEB, {"collisionCount": number})
        op.modify((APPS, "shop"), {"spec": edit} if part == "spec" else {"metadata": {part: edit}})
        op.advance(1)
    assert op.get(*WEB).metadata["generation"] > 40 and not loops()


def test_edits_of_a_reference_are_no_loop(event_injector, registry, loops):
    @opkit.reconcile(APPS, owns=["deployments.apps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([deployment(**(await cluster.get("configmaps", "base"))["data"])])

    @opkit.references("configmaps", of=APPS, registry=registry)
    def settings():
        return "base"

    op = event_injector(registry)
    op.add(manifest("v1", "ConfigMap", "base", data={"edit": "none"}))
    op.add(APPS, "shop")
    op.drain()
    for number in range(40):
        op.modify_status(WEB, {"collisionCount": number})
        op.modify(("configmaps", "base"), {"data": {"edit": str(number)}})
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


@pytest.mark.parametrize("is_deleted_by_handler", [True, False])
@pytest.mark.parametrize("pods", ["pods", opkit.watch("pods", metadata_only=True)], ids=["whole", "metadata"])
def test_pool_that_replaces_finished_pods_is_no_loop(event_injector, registry, loops, is_deleted_by_handler, pods):
    @opkit.reconcile(APPS, owns=[pods, "configmaps"], registry=registry)
    async def reconcile(cluster):
        pod = manifest("v1", "Pod", "worker", spec=POD)
        pod["metadata"]["labels"] = {"task": secrets.token_hex(8)}
        (stored,) = await cluster.sync([opkit.create_only(pod)])
        members = manifest("v1", "ConfigMap", "members", data={"worker": stored.metadata["uid"]})
        await cluster.sync([members], group="members")
        if is_deleted_by_handler and stored.status.get("phase") == "Succeeded":
            await cluster.delete("pods", "worker")

    op = event_injector(registry)
    op.add(APPS, "shop")
    uids = set()
    for _ in range(30):
        op.advance(3)
        uids.add(op.get("pods", "worker").metadata["uid"])
        op.modify_status(("pods", "worker"), {"phase": "Succeeded"})
        if not is_deleted_by_handler:
            op.delete(("pods", "worker"))
    assert len(uids) == 30 and not loops()


def test_occasional_repairs_are_no_loop(start, loops):
    op = start(lambda spec: [deployment()], requeue_after=600)
    scale(op, 20, 300)
    for _ in range(20):
        op.delete(WEB)
        op.advance(300)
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


@pytest.mark.parametrize("kind", ["Secret", "ConfigMap"])
@pytest.mark.parametrize("is_immutable", [False, True])
@pytest.mark.parametrize("edits", [0, 4])
def test_a_secret_is_reported_at_its_second_unexplained_change(start, loops, kind, is_immutable, edits):
    def children(spec):
        login = manifest("v1", kind, "login", immutable=is_immutable, data={"password": passwords[-1]})
        return [opkit.recreate(login), deployment()]

    def change_password():
        passwords.append(secrets.token_hex(4))
        report_progress(op)

    passwords = ["0000"]
    op = start(children, owns=["deployments.apps", f"{kind.lower()}s"])
    for size in range(2, 2 + edits):
        passwords.append(f"{size:04}")
        op.modify((APPS, "shop"), {"spec": {"size": size}})
        op.advance(0.1)
    change_password()
    assert not loops()
    change_password()
    assert ["default/login" in text and "data.password" in text for text in loops()] == [True] * (kind == "Secret")
