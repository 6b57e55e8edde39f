"""Test what increments the generation, and the separation of spec and status."""

import pytest

from tests.support.client import APPLY, unique

from .builtin_bodies import body, deployment


def generation(body):
    return body["metadata"]["generation"]


def version(body):
    return body["metadata"]["resourceVersion"]


def test_spec_change_bumps_by_one_by_put_and_by_patch(api, widgets):
    body = widgets.create("a", {"x": 1, "y": 1})
    body["spec"] = {"x": 2, "z": 3}
    replaced = api.put(widgets.at("a"), body).ok(200)
    assert generation(replaced) == 2
    assert generation(widgets.patch("a", {"spec": {"x": 3, "z": None}})) == 3


@pytest.mark.parametrize(
    "meta",
    [
        pytest.param({"labels": {"a": "b"}}, id="labels"),
        pytest.param({"annotations": {"a": "b"}}, id="annotations"),
        pytest.param({"finalizers": ["example.com/x"]}, id="finalizers"),
        pytest.param(
            {"ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "name": "o", "uid": "u"}]},
            id="owners",
        ),
    ],
)
def test_metadata_does_not_bump(widgets, meta):
    before = widgets.create("a", {"x": 1})
    after = widgets.patch("a", {"metadata": meta})
    assert generation(after) == 1 and version(after) != version(before)
    widgets.patch("a", {"metadata": {"finalizers": None}})


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize(
    ("given", "group", "plural", "meta"),
    [
        pytest.param(deployment(), "apps", "deployments", {"annotations": {"a": "b"}}, id="annotations-of-Deployments"),
        pytest.param(
            body("discovery.k8s.io/v1", "EndpointSlice", addressType="IPv4", endpoints=[]),
            "discovery.k8s.io",
            "endpointslices",
            {"labels": {"a": "b"}},
            id="labels-of-EndpointSlices",
        ),
    ],
)
def test_some_built_in_kinds_bump_the_generation_for_metadata(api, namespace, given, group, plural, meta):
    """An operator that writes this metadata can trigger its own reconcile."""
    path = f"/apis/{group}/v1/namespaces/{namespace}/{plural}"
    api.post(path, given).ok(201)
    assert generation(api.patch(f"{path}/x", {"metadata": meta}).ok(200)) == 2
    assert generation(api.patch(f"{path}/x", {"metadata": {"finalizers": ["a.b/c"]}}).ok(200)) == 2
    api.patch(f"{path}/x", {"metadata": {"finalizers": None}}).ok(200)


@pytest.mark.kube_version("==1.37")
def test_writing_a_whole_float_bumps_the_generation_each_time(api, widgets):
    """2.0 is stored as 2, so each write looks like a change. Status writes and applies don't have this problem."""
    body = widgets.create("a", {"x": 2.0})
    assert generation(widgets.patch("a", {"spec": {"x": 2.0}})) == 2
    assert generation(api.put(widgets.at("a"), {**widgets.get("a"), "spec": {"x": 2.0}}).ok(200)) == 3
    assert generation(widgets.patch("a", {"spec": {"x": 2}})) == 3
    status = [api.patch(widgets.at("a", "status"), {"status": {"x": 1.0}}).ok(200) for _ in range(2)]
    assert version(status[0]) == version(status[1]) and generation(status[1]) == 3
    applied = {key: body[key] for key in ("apiVersion", "kind")} | {"metadata": {"name": "a"}, "spec": {"x": 2.0}}
    assert version(api.patch(widgets.at("a"), applied, type=APPLY, fieldManager="m").ok(200)) != version(status[1])
    again = [api.patch(widgets.at("a"), applied, type=APPLY, fieldManager="m").ok(200) for _ in range(2)]
    assert version(again[0]) == version(again[1]) and generation(again[1]) == 3


def test_any_other_top_level_field_counts_as_spec(widgets):
    widgets.create("a", {"x": 1})
    assert generation(widgets.patch("a", {"extra": "e"})) == 2


def test_main_endpoint_ignores_status_if_there_is_a_status_subresource(api, widgets):
    widgets.create("a", {"x": 1})
    api.patch(widgets.at("a", "status"), {"status": {"ready": 1}}).ok(200)
    body = widgets.get("a")
    body["status"] = {"ready": 2}
    assert api.put(widgets.at("a"), body).ok(200)["status"] == {"ready": 1}
    body = widgets.get("a")
    del body["status"]
    body["spec"] = {"x": 2}
    assert api.put(widgets.at("a"), body).ok(200)["status"] == {"ready": 1}
    after = widgets.patch("a", {"status": {"ready": 3}})
    assert after["status"] == {"ready": 1} and generation(after) == 2


def test_status_subresource_changes_status_only_without_a_bump(api, widgets):
    before = widgets.create("a", {"x": 1}, metadata={"labels": {"k": "old"}})
    with widgets.watch(resourceVersion=version(before)) as watch:
        patch = {
            "status": {"p": 1},
            "spec": {"x": 9},
            "metadata": {"labels": {"k": "new"}, "finalizers": ["a.b/c"]},
        }
        after = api.patch(widgets.at("a", "status"), patch).ok(200)
        assert watch.next()["type"] == "MODIFIED"
    assert after["status"] == {"p": 1} and after["spec"] == {"x": 1} and generation(after) == 1
    assert after["metadata"]["labels"] == {"k": "old"} and "finalizers" not in after["metadata"]
    assert version(after) != version(before)
    body = {**after, "status": {"q": 2}, "spec": {"x": 8}}
    replaced = api.put(widgets.at("a", "status"), body).ok(200)
    assert (replaced["status"], replaced["spec"], generation(replaced)) == ({"q": 2}, {"x": 1}, 1)
    api.put(widgets.at("a", "status"), body).refused(409, reason="Conflict")
    assert api.get(widgets.at("a", "status")).ok(200)["status"] == {"q": 2}


def test_without_status_subresource_status_is_a_plain_field(api, gadgets):
    gadgets.create("a", {"x": 1})
    after = gadgets.patch("a", {"status": {"ready": 1}})
    assert after["status"] == {"ready": 1} and generation(after) == 2
    assert api.get(gadgets.at("a", "status")).status == 404
    assert api.patch(gadgets.at("a", "status"), {"status": {}}).status == 404


def test_client_cannot_set_generation_or_drop_system_metadata(api, widgets):
    before = widgets.create("a", {"x": 1})
    lies = {"generation": 50, "creationTimestamp": None, "uid": None}
    after = widgets.patch("a", {"metadata": lies})
    assert after["metadata"] == before["metadata"]
    body = {**before, "metadata": {"name": "a", "resourceVersion": version(before), "generation": 9}}
    replaced = api.put(widgets.at("a"), body).ok(200)
    for field in ("uid", "creationTimestamp", "generation"):
        assert replaced["metadata"][field] == before["metadata"][field]


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize(
    ("api_version", "kind", "plural", "fields", "change", "generations"),
    [
        ("node.k8s.io/v1", "RuntimeClass", "runtimeclasses", {"handler": "a"}, {"scheduling": {}}, [None, None]),
        (
            "storage.k8s.io/v1",
            "CSIDriver",
            "csidrivers",
            {"spec": {}},
            {"spec": {"requiresRepublish": True}},
            [None, 1],
        ),
        ("scheduling.k8s.io/v1", "PriorityClass", "priorityclasses", {"value": 1}, {"description": "a"}, [1, 1]),
        (
            "resource.k8s.io/v1",
            "DeviceClass",
            "deviceclasses",
            {"spec": {}},
            {"spec": {"selectors": [{"cel": {"expression": "true"}}]}},
            [1, 2],
        ),
    ],
    ids=["none", "after-a-change", "fixed", "usual"],
)
def test_only_some_built_in_kinds_have_a_generation(api, api_version, kind, plural, fields, change, generations):
    path, name = f"/apis/{api_version}/{plural}", unique("a")
    created = api.post(path, {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}).ok(201)
    changed = api.patch(f"{path}/{name}", change).ok(200)
    api.delete(f"{path}/{name}").ok()
    assert [one["metadata"].get("generation") for one in (created, changed)] == generations
