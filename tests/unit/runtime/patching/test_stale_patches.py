"""Test that a handler's patch undoes no change that another client makes during the run."""

import asyncio
import dataclasses
import json

import pydantic
import pytest
from kubernetes.client import V1Deployment, V1EnvVar

import opkit
from tests.unit.runtime.patching.test_rejected_status import ANY, DBS, definition

pytestmark = pytest.mark.rule("7.34")


class Status(pydantic.BaseModel):
    parents: list[str] = []
    phase: str = "Pending"
    snapshot: str | None = None


@dataclasses.dataclass
class PlainStatus:
    phase: str = "Pending"
    snapshot: str | None = None


@pytest.fixture(params=["cached", "lagging", "no subresource", "error condition"])
def start(request, event_injector, registry, tmp_path):
    """Return a function that starts a handler for a new object, and returns while it runs."""

    def start(handler, **parts):
        crd = definition(has_subresource=request.param != "no subresource")
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = ANY
        (tmp_path / "crd.json").write_text(json.dumps(crd))
        error_condition = "Synced" if request.param == "error condition" else None
        opkit.reconcile(DBS, registry=registry, error_condition=error_condition)(handler)
        op = event_injector(registry, crds=[tmp_path / "crd.json"])
        db = op.add("dbs", "a", **parts)
        op.advance(0.5)
        if request.param != "cached":
            op.watch("dbs").hold()
        return op, db

    return start


def with_ours(part):
    return sorted({*part.get("parents", []), "ours"})


async def attach(body, status, patch, conditions):
    await asyncio.sleep(1)
    patch.status.update(parents=with_ours(status), snapshot="s1", observedGeneration=body.metadata["generation"])
    conditions.set("Ready", True, "Attached")


def test_a_typed_spec_keeps_a_new_image(event_injector, registry):
    pytest.importorskip("kubernetes", minversion="37")

    @opkit.reconcile(V1Deployment, registry=registry)
    async def reconcile(workload: V1Deployment, patch):
        await asyncio.sleep(1)
        workload.spec.template.spec.containers[0].env = [V1EnvVar(name="REVISION", value="1")]
        patch.spec = workload.spec

    def template(image):
        return {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "a", "image": image}]}}

    op = event_injector(registry)
    web = op.add("deployments", "a", spec={"selector": {"matchLabels": {"app": "a"}}, "template": template("web:1")})
    op.advance(0.5)
    op.modify(web, {"spec": {"template": template("web:2")}})
    op.settle()
    (container,) = op.get(web).spec["template"]["spec"]["containers"]
    assert (container["image"], container["env"]) == ("web:2", [{"name": "REVISION", "value": "1"}])


@pytest.mark.rule("7.35")
def test_a_changed_status_list_waits_for_the_next_run_and_so_does_success(start):
    op, db = start(attach)
    op.modify_status(db, {"parents": ["theirs"]})
    op.advance(0.55)
    assert op.get(db).status == {"parents": ["theirs"], "snapshot": "s1"}
    op.advance(5)
    assert op.get(db).status["parents"] == ["ours", "theirs"]
    assert [condition["status"] for condition in op.get(db).status["conditions"]] == ["True"]
    first, second = op.calls()
    assert isinstance(first.error, opkit.Conflict) and "status.parents" in str(first.error)
    assert (second.attempt, second.outcome) == (1, "success")
    assert op.list("events") == []


@pytest.mark.parametrize("may_get", [True, False])
def test_changes_to_other_fields_cause_no_second_run(start, may_get):
    async def reconcile(patch):
        await asyncio.sleep(1)
        patch.spec["parents"] = ["ours"]
        patch.status["parents"] = ["ours"]

    op, db = start(reconcile)
    if not may_get:
        op.fail("get", "dbs").times(100, status=403)
    op.modify_status(db, {"others": ["theirs"], "parents": []})
    op.advance(5)
    assert [call.outcome for call in op.calls()] == ["success"]
    assert op.get(db).status == {"others": ["theirs"], "parents": ["ours"]}


def test_own_writes_are_no_conflict_and_need_no_read(start):
    async def reconcile(name, cluster, patch):
        await asyncio.sleep(1)
        await cluster.patch_status(DBS, name, None, {"steps": ["started"]})
        patch.spec["parents"] = ["ours"]
        patch.status["steps"] = ["started", "done"]

    op, db = start(reconcile)
    op.fail("get", "dbs").times(100, status=500)
    op.advance(5)
    assert [call.outcome for call in op.calls()] == ["success"]
    assert op.get(db).status == {"steps": ["started", "done"]}


@pytest.mark.rule("7.28", "7.35")
@pytest.mark.parametrize("is_kept", [False, True])
@pytest.mark.full(keep=2)
def test_a_spec_is_never_half_written(start, is_kept):
    received = []

    async def reconcile(body, patch):
        received.append(body)
        await asyncio.sleep(1)
        patch.spec.update(parents=with_ours(body.spec), mode="attached")
        patch.metadata.annotations["attached"] = "yes"
        patch.status.update(snapshot="s1", observedGeneration=1)

    op, db = start(reconcile)
    if is_kept:
        op.fail("patch", "dbs").once(status=503)
        op.advance(0.55)
    op.modify(db, {"spec": {"parents": ["theirs"]}})
    op.advance(20)
    between = received[1]
    assert (between.spec, between.annotations) == ({"parents": ["theirs"]}, {})
    assert between.status["snapshot"] == "s1" and "observedGeneration" not in between.status
    assert op.get(db).spec == {"parents": ["ours", "theirs"], "mode": "attached"}


def test_removing_a_list_keeps_a_new_item(start):
    async def reconcile(spec, patch):
        await asyncio.sleep(1)
        patch.spec["parents"] = [parent for parent in spec["parents"] if parent != "ours"] or None

    op, db = start(reconcile, spec={"parents": ["ours"]})
    op.modify(db, {"spec": {"parents": ["ours", "theirs"]}})
    op.advance(5)
    assert op.get(db).spec == {"parents": ["theirs"]}


def test_conditions_in_the_patch_are_a_list_like_any_other(start):
    async def reconcile(status, patch):
        await asyncio.sleep(1)
        patch.status["conditions"] = [*status.get("conditions", []), {"type": "Ours", "status": "True"}]

    op, db = start(reconcile)
    op.modify_status(db, {"conditions": [{"type": "Theirs", "status": "True"}]})
    op.advance(5)
    assert [condition["type"] for condition in op.get(db).status["conditions"]] == ["Theirs", "Ours"]


@pytest.mark.parametrize("model", [Status, PlainStatus])
@pytest.mark.parametrize("is_assigned", [False, True])
@pytest.mark.full(keep=4)
def test_a_models_defaults_yield_without_a_second_run(start, model, is_assigned):
    async def reconcile(patch):
        await asyncio.sleep(1)
        if is_assigned:
            patch.status = model(snapshot="s1")
        else:
            patch.edit_status(model).snapshot = "s1"

    op, db = start(reconcile)
    op.modify_status(db, {"phase": "Running", "parents": ["theirs"]})
    op.advance(5)
    assert op.get(db).status == {"phase": "Running", "parents": ["theirs"], "snapshot": "s1"}
    assert [call.outcome for call in op.calls()] == ["success"]


class Counts(pydantic.BaseModel):
    ours: int = 0
    theirs: int = 0


class Shared(pydantic.BaseModel):
    names: dict[str, int] = {}
    counts: Counts | None = None


@pytest.mark.parametrize("counts", [{"counts": {"theirs": 1}}, {}])
@pytest.mark.full(keep=2)
def test_assigning_a_map_or_model_in_edit_status_keeps_concurrent_changes_to_its_other_fields(start, counts):
    async def reconcile(patch):
        await asyncio.sleep(1)
        status = patch.edit_status(Shared)
        status.names |= {"ours": 1}
        status.counts = status.counts or Counts()
        status.counts.ours = 0

    op, db = start(reconcile, status={"names": {"theirs": 1, "gone": 1}, **counts})
    op.modify_status(db, {"names": {"theirs": 2, "gone": None}, "counts": {"ours": 5, "theirs": 2}})
    op.advance(5)
    assert op.get(db).status == {"names": {"ours": 1, "theirs": 2}, "counts": {"ours": 0, "theirs": 2}}
    assert [call.outcome for call in op.calls()] == ["success"]


def test_a_model_inside_the_patch_keeps_concurrent_changes_to_its_other_fields(start):
    async def reconcile(spec: Shared, patch):
        await asyncio.sleep(1)
        spec.names["ours"] = 1
        patch.spec.update(names=spec.names, counts=spec.counts.model_copy(update={"ours": 1}))

    op, db = start(reconcile, spec={"names": {"theirs": 1}, "counts": {}})
    op.modify(db, {"spec": {"names": {"theirs": 2}, "counts": {"theirs": 2}}})
    op.advance(0.55)
    assert op.get(db).spec == {"names": {"ours": 1, "theirs": 2}, "counts": {"ours": 1, "theirs": 2}}


def test_a_field_that_the_handler_sets_wins(start):
    async def reconcile(patch):
        await asyncio.sleep(1)
        patch.status = Status(phase="Pending")

    op, db = start(reconcile)
    op.modify_status(db, {"phase": "Running"})
    op.advance(5)
    assert op.get(db).status["phase"] == "Pending"


@pytest.mark.rule("7.10")
@pytest.mark.parametrize("has_labels", [False, True])
@pytest.mark.parametrize("is_kept", [False, True])
@pytest.mark.full(keep=4)
def test_a_resource_version_guards_the_status(start, has_labels, is_kept):
    async def reconcile(meta, status, patch, conditions):
        if status["count"] % 2:
            return
        await asyncio.sleep(1)
        patch.metadata["resourceVersion"] = meta["resourceVersion"]
        patch.status["count"] = status["count"] + 1
        conditions.set(f"Saw{status['count']}", False, "Counted")
        if has_labels:
            patch.metadata.labels["count"] = str(status["count"])

    op, db = start(reconcile, status={"count": 0})
    if is_kept:
        op.fail("patch", "dbs").unreachable(3)
        op.fail("patch_status", "dbs").unreachable(3)
        op.advance(0.55)
    op.modify_status(db, {"count": 10})
    op.advance(300)
    assert op.get(db).status["count"] == 11
    assert [condition["type"] for condition in op.get(db).status["conditions"]] == ["Saw10"]


@pytest.mark.parametrize("is_permanent", [False, True])
@pytest.mark.full(keep=2)
def test_the_handler_runs_again_whatever_it_has_asked_for(start, is_permanent):
    async def reconcile(status, patch):
        await asyncio.sleep(1)
        patch.status["parents"] = with_ours(status)
        if is_permanent:
            raise opkit.PermanentError("not attached")
        return opkit.success(requeue_after=3600)

    op, db = start(reconcile)
    for number in range(12):
        op.modify_status(db, {"parents": [f"theirs-{number}"]})
        op.advance(0.5)
    op.advance(60)
    assert op.get(db).status["parents"] == ["ours", "theirs-11"]


async def detach(status, patch):
    await asyncio.sleep(1)
    patch.status["parents"] = [parent for parent in status["parents"] if parent != "ours"]


@pytest.mark.rule("8.9")
@pytest.mark.parametrize("is_kept", [False, True])
def test_a_finalizer_is_called_again(webapps, is_kept):
    op = webapps(finalizers=[detach])
    shop = op.add("webapps", "shop", status={"parents": ["ours"]})
    op.modify(shop, {"metadata": {"finalizers": ["example.com/detach", "example.org/theirs"]}})
    op.delete(shop)
    op.advance(0.5)
    if is_kept:
        op.fail("patch_status", "webapps").once(status=503)
        op.fail("patch", "webapps").once(status=503)
        op.advance(0.55)
    op.modify_status(shop, {"parents": ["ours", "theirs"]})
    op.advance(20)
    assert op.get(shop).status == {"parents": ["theirs"]}
    assert op.get(shop).metadata["finalizers"] == ["example.org/theirs"]


@pytest.mark.rule("8.9")
def test_a_finalizer_that_outdates_its_own_resource_version_blocks_no_deletion(webapps):
    async def cleanup(name, meta, cluster, patch):
        await cluster.patch_status("webapps", name, None, {"seen": meta["resourceVersion"]})
        patch.metadata["resourceVersion"] = meta["resourceVersion"]
        patch.status["phase"] = "Gone"

    op = webapps(finalizers=[cleanup])
    shop = op.add("webapps", "shop")
    op.delete(shop)
    op.drain()
    assert not op.exists(shop)


@pytest.mark.rule("7.28")
def test_a_kept_patch_is_sent_after_the_last_finalizer_of_ours(webapps):
    op = webapps(finalizers=[detach])
    shop = op.add("webapps", "shop", status={"parents": ["ours", "theirs"]})
    op.modify(shop, {"metadata": {"finalizers": ["example.com/detach", "example.org/theirs"]}})
    op.fail("patch_status", "webapps").times(3, status=503)
    op.delete(shop)
    op.advance(60)
    assert op.get(shop).status == {"parents": ["theirs"]}
    assert len(op.calls("detach")) == 1


def test_a_delete_handler_keeps_the_edit_with_which_an_object_left_its_selector(webapps):
    async def leave(spec, patch):
        patch.spec["parents"] = [parent for parent in spec["parents"] if parent != "ours"]

    op = webapps(delete=leave, label_selector="on=yes")
    shop = op.add("webapps", "shop", labels={"on": "yes"}, spec={"parents": ["ours"]})
    op.drain()
    op.modify(shop, {"metadata": {"labels": {"on": "no"}}, "spec": {"parents": ["ours", "theirs"]}})
    op.settle()
    assert op.get(shop).spec == {"parents": ["theirs"]}
