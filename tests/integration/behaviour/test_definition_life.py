"""Test name conflicts, versions and subresources of CRDs."""

import pytest

from tests.support.client import eventually, unique

from .conftest import Collection
from .definitions import CRDS, SCALE, definition, version


@pytest.fixture
def group():
    """Return a unique API group."""
    return unique("life") + ".dev"


@pytest.fixture
def define(api, group):
    """Return a function that creates a CRD and waits until it is served."""

    def make(plural, kind, *versions, **options):
        api.post(CRDS, definition(plural, kind, *versions, group=group, **options)).ok(201)
        eventually(lambda: api.get(f"/apis/{group}/{versions[0]['name']}/{plural}").status == 200)
        return f"{CRDS}/{plural}.{group}"

    return make


def spec(**fields):
    return {"type": "object", "properties": fields}


def conditions(body):
    found = body.get("status", {}).get("conditions") or ()
    return {item["type"]: (item["status"], item["reason"]) for item in found}


@pytest.mark.parametrize(
    ("names", "reason"),
    [
        pytest.param({"kind": "Thing"}, "KindConflict", id="kind"),
        pytest.param({"listKind": "ThingList"}, "ListKindConflict", id="list-kind"),
        pytest.param({"singular": "thing"}, "SingularConflict", id="singular"),
        pytest.param({"shortNames": ["th"]}, "ShortNamesConflict", id="short-name"),
    ],
)
def test_crd_with_a_conflicting_name_is_served_once_the_name_is_free(api, group, define, names, reason):
    first = define("things", "Thing", version("v1"), short_names=["th"])
    body = definition("others", "Other", version("v1"), group=group)
    body["spec"]["names"] |= names
    api.post(CRDS, body).ok(201)
    path = f"{CRDS}/others.{group}"
    eventually(lambda: "NamesAccepted" in conditions(api.get(path).ok(200)))
    eventually(lambda: "Established" in conditions(api.get(path).ok(200)))
    later = api.get(path).ok(200)
    assert conditions(later) == {"NamesAccepted": ("False", reason), "Established": ("False", "NotAccepted")}
    assert later["status"]["acceptedNames"]["plural"] == "others"
    assert api.get(f"/apis/{group}/v1/others").status == 404
    api.delete(first).ok(200)
    # kube-apiserver serves it when its names are accepted, slightly before it is Established.
    eventually(lambda: api.get(f"/apis/{group}/v1/others").status == 200)
    eventually(lambda: conditions(api.get(path).ok(200))["Established"] == ("True", "InitialNamesAccepted"))


def test_version_cannot_be_removed_while_in_stored_versions(api, define):
    path = define("things", "Thing", version("v1"), version("v2", storage=False))
    moved = {"spec": {"versions": [version("v1", storage=False), version("v2")]}}
    assert api.patch(path, moved).ok(200)["status"]["storedVersions"] == ["v1", "v2"]
    without = {"spec": {"versions": [version("v2")]}}
    status = api.patch(path, without).refused(422, reason="Invalid")
    assert status["details"]["causes"][0]["field"] == "status.storedVersions[0]"
    assert api.patch(path, {"status": {"storedVersions": ["v2"]}}).ok(200)["status"]["storedVersions"] == ["v1", "v2"]
    api.patch(f"{path}/status", {"status": {"storedVersions": ["v2"]}}).ok(200)
    assert api.patch(path, without).ok(200)["status"]["storedVersions"] == ["v2"]


def test_each_version_defaults_and_prunes_by_its_own_schema(api, group, define, namespace):
    first = version("v1", spec=spec(a={"type": "string", "default": "one"}, b={"type": "integer"}))
    second = version("v2", spec=spec(a={"type": "string", "default": "two"}, c={"type": "integer"}), storage=False)
    define("things", "Thing", first, second)
    old, new = (Collection(api, "things", "Thing", namespace, name, group) for name in ("v1", "v2"))
    assert new.create("a", {"b": 1})["spec"] == {"a": "two"}
    assert old.patch("a", {"spec": {"b": 5}})["spec"] == {"a": "two", "b": 5}
    assert new.get("a")["spec"] == {"a": "two"}
    assert old.get("a")["spec"] == {"a": "two", "b": 5}


@pytest.mark.kube_version("==1.37")
def test_deprecated_version_returns_a_warning(api, group, define):
    first = {**version("v1"), "deprecated": True}
    second = {**version("v2", storage=False), "deprecated": True, "deprecationWarning": "use v3"}
    define("things", "Thing", first, second, version("v3", storage=False))
    assert api.get(f"/apis/{group}/v1/things").warnings == [f"{group}/v1 Thing is deprecated; use {group}/v3 Thing"]
    assert api.get(f"/apis/{group}/v2/things").warnings == ["use v3"]
    assert api.get(f"/apis/{group}/v3/things").warnings == []


STATUS = {
    "n": {"type": "integer", "minimum": 1},
    "d": {"type": "string", "default": "x"},
    "replicas": {"type": "integer"},
}


@pytest.fixture
def scaled(api, group, define, namespace):
    """Return a resource with a status schema, a name length limit and a scale subresource."""
    made = version("v1", spec=spec(replicas={"type": "integer"}, a={"type": "string"}))
    properties = made["schema"]["openAPIV3Schema"]["properties"]
    properties |= {"status": spec(**STATUS), "metadata": spec(name={"type": "string", "maxLength": 4})}
    define("things", "Thing", {**made, "subresources": {"status": {}, "scale": SCALE}})
    return Collection(api, "things", "Thing", namespace, group=group)


def causes(status):
    return [(cause["field"], cause["message"]) for cause in status["details"]["causes"]]


@pytest.mark.kube_version("==1.37")
def test_status_is_validated_only_on_the_status_subresource(api, scaled):
    assert "status" not in scaled.create("a", {}, status={"n": "wrong"})
    path = scaled.at("a", "status")
    status = api.patch(path, {"status": {"n": 0}}).refused(422, reason="Invalid")
    assert causes(status) == [("status.n", "Invalid value: 0: n in body should be greater than or equal to 1")]
    assert api.patch(path, {"status": {"n": 1, "unknown": 1}}).ok(200)["status"] == {"n": 1, "d": "x"}


@pytest.mark.kube_version("==1.37")
def test_name_length_limit_also_applies_to_generated_names(api, scaled):
    for metadata in ({"name": "longer"}, {"generateName": "long-"}):
        status = api.post(scaled.path, {**scaled.body("x", {}), "metadata": metadata}).refused(422, reason="Invalid")
        assert causes(status) == [("metadata.name", "Too long: may not be more than 4 bytes")]


@pytest.mark.parametrize(
    ("replicas", "text"),
    [(-1, "should be a non-negative integer"), (2**31, "should be less than or equal to 2147483647")],
)
def test_scale_replicas_are_validated_on_every_write(api, scaled, replicas, text):
    body = scaled.body("a", {"replicas": replicas})
    status = api.post(scaled.path, body).refused(422, reason="Invalid")
    assert causes(status) == [(".spec.replicas", f"Invalid value: {replicas}: {text}")]
    scaled.create("a", {"replicas": 1})
    api.patch(scaled.at("a"), {"spec": {"replicas": replicas}}).refused(422, reason="Invalid")


@pytest.mark.kube_version("==1.37")
def test_only_selectable_fields_work_in_field_selectors(api, group, define, namespace):
    made = version("v1", spec=spec(a={"type": "string"}, b={"type": "integer"}, c={"type": "string"}))
    define("things", "Thing", {**made, "selectableFields": [{"jsonPath": ".spec.a"}, {"jsonPath": ".spec.b"}]})
    things = Collection(api, "things", "Thing", namespace, group=group)
    things.create("one", {"a": "x", "b": 1})
    things.create("two", {"a": "y"})
    assert things.names(fieldSelector="spec.a=x") == ["one"]
    assert things.names(fieldSelector="spec.a!=x,spec.b=") == ["two"]
    assert things.names(fieldSelector="spec.b=1,metadata.name=one") == ["one"]
    status = api.get(things.path, fieldSelector="spec.c=x").refused(400, reason="BadRequest")
    assert status["message"] == "field label not supported: spec.c"
