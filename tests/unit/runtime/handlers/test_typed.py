"""Test typed handler arguments and objects that fail validation."""

from typing import Annotated

import pydantic
import pytest
from pydantic import BaseModel, Field

import opkit


class WebAppSpec(BaseModel):
    replicas: Annotated[int, Field(le=100)] = 1
    image: str
    free: dict = {}


class WebAppStatus(BaseModel):
    ready: int = 0


@opkit.resource("example.com", "v1", "webapps", crd=True, registry=opkit.Registry())
class WebApp(opkit.Object):
    spec: WebAppSpec
    status: WebAppStatus | None = None


FITS = {"image": "nginx", "replicas": 2}


@pytest.fixture
def typed(registry, event_injector):
    """Return a factory for an operator with typed handlers and a schemaless CRD."""

    def make(reconcile, *, finalizer=None, delete=None, **options):
        opkit.reconcile("example.com", "v1", "webapps", registry=registry, **options)(reconcile)
        if finalizer is not None:
            opkit.finalizer("example.com", "v1", "webapps", registry=registry)(finalizer)
        if delete is not None:
            opkit.delete("example.com", "v1", "webapps", registry=registry)(delete)
        return event_injector(registry)

    return make


def test_annotated_arguments_are_parsed_into_models(typed):
    seen = []

    async def reconcile(webapp: WebApp, spec: WebAppSpec, status: WebAppStatus, body, labels):
        seen.append(
            (webapp.spec is spec, spec.replicas, status, webapp.name, webapp.namespace, webapp.labels is labels)
        )
        seen.append((webapp.uid == body.uid, webapp["spec"], webapp.body is body, webapp.metadata is body.meta))

    op = typed(reconcile)
    op.add("webapps", "shop", spec=FITS, labels={"a": "b"})
    op.drain()
    assert seen == [
        (True, 2, WebAppStatus(), "shop", "default", True),
        (True, FITS, True, True),
    ]


def test_mutating_a_model_does_not_affect_the_cache(typed):

    def reconcile(spec: WebAppSpec):
        spec.free["deep"]["a"] = 2
        spec.replicas = 50

    op = typed(reconcile)
    op.add("webapps", "shop", spec={**FITS, "free": {"deep": {"a": 1}}})
    op.drain()
    op.trigger(("webapps", "shop"))
    op.drain()
    assert op.get("webapps", "shop")["spec"]["free"] == {"deep": {"a": 1}}
    assert [call.outcome for call in op.calls()] == ["success", "success"]


def test_invalid_object_is_skipped_and_reported_once_per_generation(typed):
    called = []

    async def reconcile(spec: WebAppSpec):
        called.append(spec.replicas)

    op = typed(reconcile)
    op.add("webapps", "shop", spec={"replicas": 1000})
    op.add("webapps", "other", spec=FITS)
    op.advance(600)
    assert called == [2] and [call.name for call in op.calls()] == ["other"]
    (event,) = op.list("events")
    assert (event["reason"], event["type"]) == ("ValidationFailed", "Warning")
    assert event["message"] == "spec.replicas: Input should be less than or equal to 100 (+1 more)"
    assert op.metric("opkit_objects_invalid", resource="webapps.example.com") == 1
    op.modify(("webapps", "shop"), {"spec": {"replicas": 2000}})
    op.advance(600)
    assert [event["count"] for event in op.list("events")] == [2]
    op.modify(("webapps", "shop"), {"spec": {**FITS, "replicas": 3}})
    op.drain()
    assert called == [2, 3]
    assert op.metric("opkit_objects_invalid", resource="webapps.example.com") == 0


def test_on_invalid_handler_is_called_for_an_invalid_object(typed):
    called = []

    async def reconcile(spec: WebAppSpec):
        raise AssertionError("the object does not fit")

    async def explain(errors, spec, patch):
        called.append((errors, spec))
        patch.status["phase"] = "Invalid"
        return opkit.success(requeue_after=60)

    op = typed(reconcile, on_invalid=explain)
    op.add("webapps", "shop", spec={"replicas": 1000})
    op.advance(61)
    errors = (("spec.replicas", "Input should be less than or equal to 100"), ("spec.image", "Field required"))
    assert called == [(errors, {"replicas": 1000})] * 2
    assert op.get("webapps", "shop")["status"] == {"phase": "Invalid"}
    assert op.list("events") == []


@pytest.mark.rule("18.4")
def test_finalizer_and_delete_handler_get_none_for_an_invalid_object(typed):
    called = []

    async def reconcile(spec: WebAppSpec): ...

    async def cleanup(spec: WebAppSpec | None, webapp: WebApp | None, name):
        called.append(("cleanup", spec, webapp, name))

    async def delete(spec: WebAppSpec | None):
        called.append(("delete", spec))

    op = typed(reconcile, finalizer=cleanup, delete=delete)
    op.add("webapps", "shop", spec={"replicas": 1000})
    op.drain()
    op.delete(("webapps", "shop"))
    op.drain()
    assert called == [("cleanup", None, None, "shop"), ("delete", None)]


@pytest.mark.rule("18.4")
def test_invalid_status_does_not_block_the_reconcile(typed):
    seen = []

    async def reconcile(webapp: WebApp, status: WebAppStatus):
        seen.append((webapp.status, status, webapp.spec.replicas))

    op = typed(reconcile)
    op.add("webapps", "shop", spec=FITS, status={"ready": "all of them"})
    op.drain()
    assert seen == [(WebAppStatus(), WebAppStatus(), 2)]


@pytest.mark.rule("18.5")
def test_model_is_written_as_a_diff(typed):

    async def reconcile(webapp: WebApp, patch):
        patch.status = WebAppStatus(ready=webapp.spec.replicas)

    op = typed(reconcile)
    op.add("webapps", "shop", spec=FITS, status={"ready": 1, "foreign": "x"})
    op.drain()
    assert op.get("webapps", "shop")["status"] == {"ready": 2, "foreign": "x"}
    version = op.get("webapps", "shop")["metadata"]["resourceVersion"]
    op.trigger(("webapps", "shop"))
    op.drain()
    assert op.get("webapps", "shop")["metadata"]["resourceVersion"] == version


@pytest.mark.full(keep=2)
@pytest.mark.rule("18.5")
@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("first, last", [(1, 2), (2, 3), (2, 1)])
def test_a_model_can_be_changed_after_its_assignment(typed, first, last, fails):
    def reconcile(patch):
        patch.status = status = WebAppStatus(ready=first)
        patch.status["note"] = "kept"
        status.ready = last
        if fails:
            raise opkit.TemporaryError("not yet")

    op = typed(reconcile)
    op.add("webapps", "shop", spec=FITS, status={"ready": 1})
    op.drain()
    assert op.get("webapps", "shop")["status"] == {"ready": last, "note": "kept"}


class NestedStatus(WebAppStatus):
    counts: dict[str, int] = {}


@pytest.mark.parametrize("first", [1, 2], ids=["unchanged", "changed"])
@pytest.mark.parametrize(
    "edit, expected",
    [
        (lambda patch: patch.status.update(counts={"b": 1}), {"ready": 5, "counts": {"a": 1, "b": 1}}),
        (lambda patch: patch.status.update(ready=6), {"ready": 6, "counts": {"a": 1}}),
        (lambda patch: patch.update(status={"ready": 7}), {"ready": 7, "counts": {}}),
        (lambda patch: patch.clear(), {"ready": 1, "counts": {}}),
    ],
)
@pytest.mark.full(keep=3)
def test_direct_edits_of_the_patch_take_precedence_over_its_model(typed, first, edit, expected):
    def reconcile(patch):
        patch.status = status = NestedStatus(ready=first)
        status.ready, status.counts["a"] = 5, 1
        edit(patch)

    op = typed(reconcile)
    op.add("webapps", "shop", spec=FITS, status={"ready": 1, "counts": {}})
    op.drain()
    assert op.get("webapps", "shop")["status"] == expected


@pytest.mark.parametrize("blocks", [False, True])
def test_cluster_returns_typed_objects_for_a_resource_class(typed, blocks):
    seen = []
    child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "child"}}

    def record(webapp, found, others):
        seen.append((type(found), found.spec.replicas, [one.name for one in others], found["apiVersion"]))

    async def reconcile(webapp: WebApp, cluster, event):
        record(webapp, await cluster.get(WebApp, "shop"), await cluster.list(WebApp))
        await cluster.apply(child, owner=webapp)
        event("Seen", "It is there.", about=webapp)

    def reconcile_in_a_thread(webapp: WebApp, cluster, event):
        record(webapp, cluster.get(WebApp, "shop"), cluster.list(WebApp))
        cluster.apply(child, owner=webapp)
        event("Seen", "It is there.", about=webapp)

    op = typed(reconcile_in_a_thread if blocks else reconcile)
    op.add("webapps", "shop", spec=FITS)
    op.drain()
    assert seen == [(WebApp, 2, ["shop"], "example.com/v1")]
    assert op.get("configmaps", "child")["metadata"]["ownerReferences"][0]["name"] == "shop"
    assert [event["involvedObject"]["name"] for event in op.list("events")] == ["shop"]


def test_models_are_serialized_in_requests(typed):

    async def reconcile(webapp: WebApp, cluster, secondary):
        other = {"apiVersion": "example.com/v1", "kind": "Webapp", "metadata": {"name": "other"}}
        if webapp.name == "shop":
            await cluster.create({**other, "spec": WebAppSpec(image="nginx")})
            await cluster.patch(WebApp, "other", None, {"spec": WebAppSpec(image="apache", replicas=3)})
            await cluster.patch_status(WebApp, "other", None, WebAppStatus(ready=1))
            with pytest.raises(TypeError, match="a WebApp can't be sent as a whole"):
                await cluster.replace(webapp)
            with pytest.raises(AttributeError, match=r"assign to the handler's patch\.status"):
                webapp.status = WebAppStatus()

    op = typed(reconcile)
    op.add(WebApp, "shop", spec=WebAppSpec(image="nginx"))
    op.drain()
    other = op.get(WebApp, "other")
    assert (other["spec"], other["status"]) == ({"image": "apache", "replicas": 3, "free": {}}, {"ready": 1})
    assert {call.outcome for call in op.calls()} == {"success"}


def test_secondary_returns_typed_objects(registry, event_injector):
    seen = []

    @opkit.reconcile("v1", "configmaps", owns=[WebApp], registry=registry)
    async def reconcile(secondary):
        seen.append([type(one) for one in secondary(WebApp)])

    op = event_injector(registry)
    owner = op.add("configmaps", "shop")
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "shop", "uid": owner.uid, "controller": True}
    op.add(WebApp, "shop", spec=FITS, metadata={"ownerReferences": [reference]})
    op.drain()
    assert seen[-1] == [WebApp]


def test_validator_that_raises_is_reported_as_a_validation_failure(typed, caplog):

    class Strange(BaseModel):
        names: list[str] = []

        @pydantic.field_validator("names")
        @classmethod
        def check(cls, value):
            return value[:1] or value[7]

    async def reconcile(spec: Strange): ...

    async def cleanup(spec: Strange | None):
        assert spec is None

    op = typed(reconcile, finalizer=cleanup)
    shop = op.add("webapps", "shop", spec={"names": []})
    op.drain()
    (event,) = op.list("events")
    assert event["message"].startswith("spec: IndexError (for details")
    assert "return value[:1] or value[7]" in caplog.text
    op.delete(shop)
    op.drain()
    assert not op.exists(shop)


def test_mapper_gets_a_typed_object(registry, event_injector):
    seen = []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(): ...

    @opkit.secondary(WebApp, of="configmaps", registry=registry)
    def owner(webapp: WebApp | None):
        seen.append(webapp and webapp.spec.image)
        return []

    op = event_injector(registry)
    op.add("webapps", "shop", spec=FITS)
    op.drain()
    assert seen == ["nginx"]


def test_crd_is_generated_from_the_resource_class(registry, event_injector):

    @opkit.reconcile(WebApp, registry=registry)
    async def reconcile(): ...

    op = event_injector(registry)
    with pytest.raises(opkit.Invalid, match=r"spec.replicas in body should be less than or equal to 100"):
        op.add("webapps", "shop", spec={**FITS, "replicas": 1000})
    assert op.add("webapps", "shop", spec={"image": "nginx"}) is not None
    assert op.get("webapps", "shop")["spec"] == {"image": "nginx", "replicas": 1, "free": {}}
