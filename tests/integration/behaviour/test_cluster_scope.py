"""Test that every write drops `metadata.namespace` from a cluster-scoped object."""

import pytest

from tests.support.client import unique

from .conftest import Collection

APPLY = "application/apply-patch+yaml"


@pytest.fixture(params=["planets", "namespaces", "clusterroles"])
def objects(request, api, planets):
    return {
        "planets": planets,
        "namespaces": Collection(api, "namespaces", "Namespace", None, group=""),
        "clusterroles": Collection(api, "clusterroles", "ClusterRole", None, group="rbac.authorization.k8s.io"),
    }[request.param]


def skip_namespaces_on_old_servers(objects):
    """Skip a test if the server takes the name in a Namespace's URL for the namespace of the request."""
    if objects.kind == "Namespace" and objects.api.minor < 24:
        pytest.skip("before 1.24, the server rejects an update of a Namespace that names another namespace")


@pytest.mark.parametrize("place", ["default", "missing", "Not a name"])
def test_create_drops_the_namespace(objects, place):
    name = unique("scoped")
    assert "namespace" not in objects.create(name, metadata={"namespace": place})["metadata"]
    assert "namespace" not in objects.get(name)["metadata"]


def test_update_drops_the_namespace(api, objects):
    skip_namespaces_on_old_servers(objects)
    body = objects.create(name := unique("scoped"))
    body["metadata"] |= {"namespace": "default", "annotations": {"a": "b"}}
    meta = api.request("PUT", objects.at(name), body).ok(200)["metadata"]
    assert "namespace" not in meta and meta["annotations"] == {"a": "b"}


@pytest.mark.parametrize(
    ("type", "patch"),
    [
        ("application/merge-patch+json", {"metadata": {"namespace": "default"}}),
        ("application/json-patch+json", [{"op": "add", "path": "/metadata/namespace", "value": "default"}]),
    ],
    ids=["merge", "json"],
)
def test_a_patch_of_the_namespace_changes_nothing(api, objects, type, patch):
    skip_namespaces_on_old_servers(objects)
    before = objects.create(name := unique("scoped"))
    assert api.request("PATCH", objects.at(name), patch, type=type).ok(200) == before


def test_a_status_update_drops_the_namespace(api):
    namespaces = Collection(api, "namespaces", "Namespace", None, group="")
    skip_namespaces_on_old_servers(namespaces)
    body = namespaces.create(name := unique("scoped"))
    body["metadata"]["namespace"] = "default"
    assert "namespace" not in api.request("PUT", namespaces.at(name, "status"), body).ok(200)["metadata"]


def test_apply_drops_the_namespace(api, objects):
    skip_namespaces_on_old_servers(objects)
    name = unique("scoped")
    for status, value in ((201, "b"), (200, "c")):
        body = objects.body(name, metadata={"namespace": "default", "annotations": {"a": value}})
        meta = api.request("PATCH", f"{objects.at(name)}?fieldManager=me", body, type=APPLY).ok(status)["metadata"]
        assert "namespace" not in meta and meta["annotations"] == {"a": value}
        (mine,) = [one for one in meta["managedFields"] if one["manager"] == "me"]
        assert mine["fieldsV1"] == {"f:metadata": {"f:annotations": {"f:a": {}}}}
