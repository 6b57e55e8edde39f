"""Test that a run whose fields the API server drops is reported as failed, and scheduled as a successful one."""

import pydantic
import pytest

import opkit
from tests.support.internals import SimulatedCluster
from tests.unit.sharedqueue.group import Group

SHOPS = "shops.v1.example.com"
CRD = ("customresourcedefinitions", "shops.example.com")
ANY = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
TEXT = {"type": "string"}


def struct(**fields):
    return {"type": "object", "properties": fields}


def array(items):
    return {"type": "array", "items": items}


HEALTH = {"observedGeneration": {"type": "integer"}, "conditions": array(ANY)}
OLD = struct(phase=TEXT, disk=struct(size=TEXT), disks=array(struct(size=TEXT)), **HEALTH)


def version(part=OLD, name="v1", *, has_subresource=True, is_stored=True):
    schema = {"openAPIV3Schema": struct(spec=part, status=part)}
    subresources = {"subresources": {"status": {}}} if has_subresource else {}
    return {"name": name, "served": True, "storage": is_stored, "schema": schema, **subresources}


def add_shop(op, *versions, **parts):
    names = {"kind": "Shop", "plural": "shops"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": list(versions or [version()])}
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    op.apply({**head, "metadata": {"name": CRD[1]}, "spec": spec})
    op.advance(60)
    return op.add(SHOPS, "shop", spec={}, **parts)


def ready(body):
    return next((one for one in body.get("status", {}).get("conditions", ()) if one["type"] == "Ready"), {})


def was_ever_ready(op):
    return any(ready(write.body).get("status") == "True" for write in op.writes() if isinstance(write.body, dict))


def create_volume(status, patch, conditions):
    if "volume" not in status:
        patch.status.update(phase="Created", volume="vol-1")
    conditions.set("Ready", True, "Created")


# What the handler sets, and the field that is dropped.
FIELDS = {
    "field": ({"volume": "vol-1"}, "volume"),
    "zero": ({"slot": 0}, "slot"),
    "map": ({"volume": {"id": "vol-1"}}, "volume"),
    "nested": ({"disk": {"size": "1", "id": "vol-1"}}, "disk.id"),
    "in an item": ({"disks": [{"size": "1"}, {"size": "2", "id": "vol-1"}]}, "disks.id"),
}


@pytest.mark.parametrize("case", FIELDS)
@pytest.mark.parametrize("part", ["spec", "status"])
@pytest.mark.parametrize("has_subresource", [True, False])
@pytest.mark.parametrize("options", [{"health": True}, {"error_condition": "Ready"}, {}], ids=str)
@pytest.mark.full(keep=12)
def test_the_run_fails_once_and_is_never_ready(event_injector, registry, case, part, has_subresource, options):
    fields, dropped = FIELDS[case]

    @opkit.reconcile(SHOPS, registry=registry, **options)
    async def reconcile(patch, conditions):
        patch[part] = fields
        conditions.set("Ready", True, "Created")

    op = event_injector(registry)
    shop = add_shop(op, version(has_subresource=has_subresource))
    op.advance(3600)
    # As after a success, health=True repeats a run that has changed the spec.
    is_repeated = "health" in options and has_subresource and part == "spec" and "." in dropped
    assert [call.outcome for call in op.calls()] == ["failure"] * (2 if is_repeated else 1)
    message = f"the API server drops {part}.{dropped} from shops.example.com"
    assert message in str(op.calls()[0].error) and not was_ever_ready(op)
    assert [event["reason"] for event in op.list("events") if message in event["message"]] == ["ReconcileFailed"]
    if options:
        assert ready(op.get(shop))["status"] == "False" and message in ready(op.get(shop))["message"]


@pytest.mark.parametrize(
    "status", [OLD, struct(phase=TEXT), struct(conditions=array(ANY))], ids=["health", "no health", "conditions"]
)
@pytest.mark.parametrize("has_subresource", [True, False])
@pytest.mark.parametrize("is_shared", [False, True])
def test_a_lost_id_costs_one_volume(event_injector, registry, status, has_subresource, is_shared):
    @opkit.reconcile(SHOPS, health=True, registry=registry)
    def reconcile(patch, conditions):
        patch.status["volume"] = "vol-1"
        conditions.set("Ready", True, "Created")

    with Group(registry) if is_shared else event_injector(registry) as op:
        if is_shared:
            op.start("worker")
        # Without a subresource, a worker's first status is a new generation, which causes a run in any case.
        add_shop(op, version(status, has_subresource=has_subresource), status={"phase": "New", "conditions": []})
        op.advance(3600)
        assert len(op.calls()) == 1


@pytest.mark.parametrize("has_subresource", [True, False])
def test_the_handler_keeps_its_schedule(event_injector, registry, has_subresource):
    @opkit.reconcile(SHOPS, error_condition="Ready", registry=registry)
    def renew(patch):
        patch.status.update(phase="Renewed", note="not in the CRD")
        return opkit.success(requeue_after=600)

    op = event_injector(registry)
    shop = add_shop(op, version(has_subresource=has_subresource))
    op.advance(3300)
    assert ([call.attempt for call in op.calls()], op.get(shop).status["phase"]) == ([1] * 6, "Renewed")


def test_the_run_uses_up_no_attempt(event_injector, registry):
    opkit.reconcile(SHOPS, health=True, retry=opkit.Retry(attempts=1), registry=registry)(create_volume)
    op = event_injector(registry)
    shop = add_shop(op)
    op.advance(10)
    assert [(one["type"], one["status"]) for one in op.get(shop).status["conditions"]] == [("Ready", "False")]


def test_a_handler_that_takes_one_step_in_each_run_continues(event_injector, registry):
    @opkit.reconcile(SHOPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, secondary, cluster, patch):
        patch.status["note"] = "not in the CRD"
        if name := next((name for name in "ab" if secondary("configmaps", name) is None), None):
            await cluster.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}, owner=body)

    op = event_injector(registry)
    add_shop(op)
    op.advance(60)
    assert [child.name for child in op.list("configmaps")] == ["a", "b"]


@pytest.mark.parametrize("options", [{"health": True}, {"error_condition": "Ready"}], ids=str)
@pytest.mark.parametrize("has_subresource", [True, False])
def test_the_first_run_after_an_update_of_the_crd_succeeds(event_injector, registry, options, has_subresource):
    opkit.reconcile(SHOPS, registry=registry, **options)(create_volume)
    op = event_injector(registry)
    shop = add_shop(op, version(has_subresource=has_subresource))
    op.advance(10)
    op.modify(CRD, {"spec": {"versions": [version(ANY, has_subresource=has_subresource)]}})
    op.trigger(shop)
    op.advance(10)
    assert (op.get(shop).status["volume"], ready(op.get(shop))["status"]) == ("vol-1", "True")
    assert op.calls()[-1].outcome == "success"


def test_a_crd_that_loses_a_field_is_noticed_at_once(event_injector, registry):
    opkit.reconcile(SHOPS, health=True, registry=registry)(create_volume)
    op = event_injector(registry)
    add_shop(op, version(ANY))
    op.advance(10)
    op.modify(CRD, {"spec": {"versions": [version()]}})
    blog = op.add(SHOPS, "blog", spec={})
    op.advance(10)
    assert "drops status.volume" in ready(op.get(blog))["message"]


def test_a_field_that_only_the_storage_version_lacks_is_dropped(event_injector, registry):
    opkit.reconcile(SHOPS, health=True, registry=registry)(create_volume)
    op = event_injector(registry)
    shop = add_shop(op, version(OLD, "v1beta1"), version(ANY, is_stored=False))
    op.advance(10)
    assert "drops status.volume" in ready(op.get(shop))["message"] and not was_ever_ready(op)


@pytest.mark.parametrize(("status", "is_ready"), [(OLD, False), (ANY, True)], ids=["lacks it", "has it"])
def test_without_a_published_schema_the_response_decides(event_injector, registry, monkeypatch, status, is_ready):
    async def forbid(self, resource):
        raise opkit.Forbidden("no access to /openapi/v3")

    monkeypatch.setattr(SimulatedCluster, "schema", forbid)
    opkit.reconcile(SHOPS, health=True, registry=registry)(create_volume)
    op = event_injector(registry)
    shop = add_shop(op, version(status))
    op.advance(10)
    assert (ready(op.get(shop))["status"], was_ever_ready(op)) == (str(is_ready), is_ready)


class Status(pydantic.BaseModel):
    phase: str = "Pending"
    volume: str | None = None


def edit_model(patch):
    patch.edit_status(Status).volume = "vol-1"


def assign_model(patch):
    patch.status = Status(volume="vol-1")


@pytest.mark.parametrize("reconcile", [edit_model, assign_model])
@pytest.mark.parametrize("has_subresource", [True, False])
def test_the_other_fields_are_stored(event_injector, registry, reconcile, has_subresource):
    opkit.reconcile(SHOPS, registry=registry)(reconcile)
    op = event_injector(registry)
    shop = add_shop(op, version(has_subresource=has_subresource))
    op.advance(60)
    (call,) = op.calls()
    assert "drops status.volume" in str(call.error) and op.get(shop).status == {"phase": "Pending"}


@pytest.mark.parametrize("way", ["conditions", "patch"])
@pytest.mark.parametrize("has_subresource", [True, False])
def test_a_condition_still_guards_an_action(event_injector, registry, way, has_subresource):
    volumes = []

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(status, patch, conditions):
        if not any(condition["type"] == "Provisioned" for condition in status.get("conditions", ())):
            volumes.append(None)
        patch.status["volume"] = "vol-1"
        if way == "patch":
            patch.status["conditions"] = [{"type": type_, "status": "True"} for type_ in ("Provisioned", "Ready")]
        else:
            conditions.set("Provisioned", True, "Created")
            conditions.set("Ready", True, "Created")
        return opkit.success(requeue_after=60)

    op = event_injector(registry)
    shop = add_shop(op, version(has_subresource=has_subresource))
    op.advance(600)
    assert (len(volumes), was_ever_ready(op)) == (1, False)
    assert "drops status.volume" in ready(op.get(shop))["message"]


@pytest.mark.parametrize("other", ["handler", "rejection", "outage"])
def test_another_failure_of_the_run_is_retried(event_injector, registry, other):
    @opkit.reconcile(SHOPS, error_condition="Ready", registry=registry)
    def reconcile(patch):
        patch.spec["volume"] = "vol-1"
        patch.status["phase"] = 1 if other == "rejection" else "Created"
        if other == "handler":
            raise opkit.TemporaryError("not yet", delay=5)

    op = event_injector(registry)
    add_shop(op)
    if other == "outage":
        op.fail("patch_status", SHOPS).once(status=503)
    op.advance(10)
    assert len(op.calls()) > 1 and "drops" not in str(op.calls()[0].error)


def test_a_rejected_error_condition_causes_no_retry(event_injector, registry):
    opkit.reconcile(SHOPS, error_condition="Ready", registry=registry)(edit_model)
    op = event_injector(registry)
    add_shop(op, version(struct(phase=TEXT, conditions=array(ANY) | {"maxItems": 0})))
    op.advance(3600)
    (call,) = op.calls()
    assert "drops status.volume" in str(call.error)


def test_a_finalizer_still_finishes(event_injector, registry, caplog):
    opkit.reconcile(SHOPS, error_condition="Ready", registry=registry)(lambda: None)
    opkit.finalizer(SHOPS, name="example.com/clean", registry=registry)(edit_model)
    op = event_injector(registry)
    shop = add_shop(op)
    op.settle()
    op.delete(shop)
    op.advance(60)
    assert (op.exists(shop), len(op.calls("edit_model"))) == (False, 1) and "drops status.volume" in caplog.text


def test_a_builtin_kind_drops_the_fields_that_it_lacks(webapps):
    def reconcile(conditions):
        conditions.set("Ready", True, "Up")

    op = webapps(reconcile, resource=("v1", "configmaps"))
    op.add("configmaps", "a")
    op.advance(600)
    (call,) = op.calls()
    assert "the API server drops status from configmaps" in str(call.error)


def test_the_fields_of_a_secret_are_not_dropped(webapps, outcomes):
    def reconcile(patch):
        patch["stringData"] = {"password": "generated"}

    op = webapps(reconcile, resource=("v1", "secrets"))
    op.add("secrets", "login")
    op.advance(60)
    assert set(outcomes(op)) == {"success"}


def test_a_field_that_admission_removes_is_not_dropped(event_injector, registry, outcomes):
    @opkit.mutate(SHOPS, registry=registry)
    def strip(spec, annotations, patch):
        if "phase" in spec:
            patch.spec["phase"] = patch.metadata.annotations["example.com/draft"] = None

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(patch):
        patch.spec["phase"] = patch.metadata.annotations["example.com/draft"] = "Draft"

    op = event_injector(registry)
    shop = add_shop(op)
    op.advance(60)
    assert (op.get(shop).spec, outcomes(op, "reconcile")) == ({}, ["success"])


def test_a_removal_and_the_fields_that_opkit_adds_are_not_dropped(event_injector, registry, outcomes):
    @opkit.reconcile(SHOPS, health=True, registry=registry)
    def reconcile(patch, conditions):
        patch.status.update(phase="Up", note=None, volume={"id": None})
        conditions.set("Ready", True, "Up")

    op = event_injector(registry)
    shop = add_shop(op, version(struct(phase=TEXT, conditions=array(struct(type=TEXT, status=TEXT)))))
    op.advance(10)
    assert (ready(op.get(shop))["status"], outcomes(op)) == ("True", ["success"])
