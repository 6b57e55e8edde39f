"""Test deletion with and without finalizers."""

import pytest

from tests.support.client import GROUP, JSON_PATCH, brief, types

from .builtin_bodies import service

FINALIZER = "example.com/guard"


def guarded(collection, name="a"):
    return collection.create(name, {"x": 1}, metadata={"finalizers": [FINALIZER]})


def version(body):
    return int(body["metadata"]["resourceVersion"])


def test_object_without_finalizers_is_deleted_at_once(api, widgets):
    before = widgets.create("a", {"x": 1})
    with widgets.watch(resourceVersion=version(before)) as watch:
        answer = api.delete(widgets.at("a")).ok(200)
        event = watch.next()
    assert (answer["kind"], answer["status"]) == ("Status", "Success")
    assert answer["details"] == {
        "name": "a",
        "group": GROUP,
        "kind": "widgets",
        "uid": before["metadata"]["uid"],
    }
    assert event["type"] == "DELETED" and event["object"]["spec"] == {"x": 1}
    assert version(event["object"]) > version(before)
    assert "deletionTimestamp" not in event["object"]["metadata"]
    api.get(widgets.at("a")).refused(404)


@pytest.mark.kube_version("==1.37")
def test_deleting_a_service_returns_the_object(api, namespace):
    """Typed clients decode the response as a Service and would fail on a Status."""
    path = f"/api/v1/namespaces/{namespace}/services"
    before = api.post(path, service()).ok(201)
    shown = api.delete(f"{path}/x").ok(200)
    assert (shown["kind"], shown["spec"]) == ("Service", before["spec"]) and version(shown) > version(before)
    api.get(f"{path}/x").refused(404)


def test_object_with_finalizers_is_marked_for_deletion_once(api, widgets):
    before = guarded(widgets)
    with widgets.watch(resourceVersion=version(before)) as watch:
        marked = api.delete(widgets.at("a")).ok(200)
        meta = marked["metadata"]
        assert meta["deletionTimestamp"].endswith("Z") and meta["deletionGracePeriodSeconds"] == 0
        assert meta["generation"] == 2 and meta["finalizers"] == [FINALIZER]
        assert api.delete(widgets.at("a")).ok(200)["metadata"]["resourceVersion"] == meta["resourceVersion"]
        assert brief([watch.next()]) == [("MODIFIED", "a", meta["resourceVersion"])]
        widgets.patch("a", {"metadata": {"finalizers": None}})
        assert watch.next()["type"] == "DELETED"


def remove_by_merge(api, widgets):
    return widgets.patch("a", {"metadata": {"finalizers": []}})


def remove_by_json_patch(api, widgets):
    return widgets.patch("a", [{"op": "remove", "path": "/metadata/finalizers/0"}], type=JSON_PATCH)


def remove_by_put(api, widgets):
    body = widgets.get("a")
    del body["metadata"]["finalizers"]
    return api.put(widgets.at("a"), body).ok(200)


@pytest.mark.parametrize("remove", [remove_by_merge, remove_by_json_patch, remove_by_put])
def test_removing_the_last_finalizer_deletes(api, widgets, remove):
    """The watch gets one DELETED event with the last stored state, and no MODIFIED event."""
    guarded(widgets)
    marked = api.delete(widgets.at("a")).ok(200)
    with widgets.watch(resourceVersion=version(marked)) as watch:
        answer = remove(api, widgets)
        event = watch.next()
        widgets.create("last", {})
        assert types([watch.next()]) == [("ADDED", "last")]
    assert not answer["metadata"].get("finalizers") and version(answer) == version(marked)
    assert event["type"] == "DELETED" and version(event["object"]) > version(marked)
    assert event["object"]["metadata"]["finalizers"] == [FINALIZER]
    assert event["object"]["metadata"]["deletionTimestamp"]
    api.get(widgets.at("a")).refused(404)


def test_spec_may_change_while_deleting(api, widgets):
    guarded(widgets)
    api.delete(widgets.at("a")).ok(200)
    assert widgets.patch("a", {"spec": {"x": 2}})["metadata"]["generation"] == 3
    widgets.patch("a", {"metadata": {"finalizers": None}})


def test_adding_a_finalizer_while_deleting_is_422(api, widgets):
    widgets.create("a", {}, metadata={"finalizers": [FINALIZER, "example.com/other"]})
    api.delete(widgets.at("a")).ok(200)
    patch = {"metadata": {"finalizers": [FINALIZER, "example.com/other", "example.com/new"]}}
    status = api.patch(widgets.at("a"), patch).refused(422, reason="Invalid")
    assert "Forbidden: no new finalizers can be added if the object is being deleted" in status["message"]
    assert widgets.patch("a", {"metadata": {"finalizers": [FINALIZER]}})["metadata"]["finalizers"] == [FINALIZER]
    widgets.patch("a", {"metadata": {"finalizers": None}})


def test_finalizer_names_must_be_qualified(api, widgets, configmaps):
    """Only built-in kinds require a domain."""
    body = configmaps.body("a", metadata={"finalizers": ["plain"]})
    api.post(configmaps.path, body).refused(422, reason="Invalid")
    body = widgets.body("a", {}, metadata={"finalizers": ["-bad-"]})
    api.post(widgets.path, body).refused(422, reason="Invalid")


def options(**fields):
    return {"kind": "DeleteOptions", "apiVersion": "v1", **fields}


def test_failed_uid_or_version_precondition_is_409(api, widgets):
    body = widgets.create("a", {})
    for wrong in ({"uid": "other"}, {"resourceVersion": "1"}):
        api.delete(widgets.at("a"), options(preconditions=wrong)).refused(409, reason="Conflict")
    meta = body["metadata"]
    right = {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}
    api.delete(widgets.at("a"), options(preconditions=right)).ok(200)


def test_orphan_and_foreground_policies_add_a_finalizer(api, widgets):
    for name, policy, finalizer in (("o", "Orphan", "orphan"), ("f", "Foreground", "foregroundDeletion")):
        widgets.create(name, {})
        meta = api.delete(widgets.at(name), options(propagationPolicy=policy)).ok(200)["metadata"]
        assert meta["finalizers"] == [finalizer] and meta["deletionTimestamp"]
        widgets.patch(name, {"metadata": {"finalizers": None}})
    widgets.create("b", {})
    assert api.delete(widgets.at("b"), propagationPolicy="Background").ok(200)["kind"] == "Status"
    widgets.create("n", {})
    api.delete(widgets.at("n"), options(propagationPolicy="Nonsense")).refused(422, reason="Invalid")


def test_a_second_delete_replaces_the_policy(api, widgets):
    widgets.create("a", {}, metadata={"finalizers": [FINALIZER]})
    first = api.delete(widgets.at("a")).ok(200)["metadata"]
    steps = [("Foreground", ["foregroundDeletion"]), ("Orphan", ["orphan"]), (None, ["orphan"]), ("Background", [])]
    for policy, added in steps:
        meta = api.delete(widgets.at("a"), options(propagationPolicy=policy)).ok(200)["metadata"]
        assert (meta["finalizers"], meta["generation"]) == ([FINALIZER, *added], first["generation"])
    widgets.patch("a", {"metadata": {"finalizers": None}})
    widgets.create("b", {})
    for policy in ("Foreground", "Background"):
        api.delete(widgets.at("b"), options(propagationPolicy=policy)).ok(200)
    assert api.get(widgets.at("b")).status == 404


def test_delete_collection_with_a_label_selector(api, widgets):
    widgets.create("a", {}, metadata={"labels": {"k": "1"}})
    widgets.create("b", {}, metadata={"labels": {"k": "1"}, "finalizers": [FINALIZER]})
    widgets.create("c", {}, metadata={"labels": {"k": "2"}})
    answer = api.delete(widgets.path, labelSelector="k=1").ok(200)
    assert answer["kind"] == "WidgetList" and len(answer["items"]) == 2
    assert widgets.names() == ["b", "c"]
    assert widgets.get("b")["metadata"]["deletionTimestamp"]
    widgets.patch("b", {"metadata": {"finalizers": None}})


def test_recreated_object_has_a_new_uid(api, widgets):
    first = widgets.create("a", {})
    api.delete(widgets.at("a")).ok(200)
    assert widgets.create("a", {})["metadata"]["uid"] != first["metadata"]["uid"]
