"""Test that admission handlers can't block a deletion, but still check what a client changes during it."""

import asyncio
import json

import jsonpatch
import pytest

import opkit
from opkit._runtime.webhooks import admission, reviews
from opkit._runtime.webhooks.deletion import only_advances_deletion
from opkit._runtime.webhooks.host import WebhookHost
from tests.unit.runtime.conftest import WEBAPPS

pytestmark = pytest.mark.rule("23.6")

FIRST, SECOND = "other.io/first", "other.io/second"

CHANGES = {
    "new label": {"op": "add", "path": "/metadata/labels/new", "value": "1"},
    "changed label": {"op": "add", "path": "/metadata/labels/team", "value": "b"},
    "removed label": {"op": "remove", "path": "/metadata/labels/team"},
    "new annotation": {"op": "add", "path": "/metadata/annotations/new", "value": "1"},
    "new field": {"op": "add", "path": "/spec/new", "value": 1},
    "changed field": {"op": "add", "path": "/spec/size", "value": 9},
    "removed field": {"op": "remove", "path": "/spec/size"},
    "changed list": {"op": "add", "path": "/spec/hosts", "value": ["a", "b"]},
}


@pytest.fixture(autouse=True)
def default_registry(registry):
    with registry.as_default():
        yield


@pytest.fixture(params=CHANGES.values(), ids=CHANGES)
def other_webhook(request, monkeypatch, default_registry):
    """Add a mutating webhook that changes every terminating object, as one that opkit does not serve may."""
    opkit.mutate(*WEBAPPS, name="a.example.com")(lambda: None)
    original = WebhookHost.respond

    async def respond(self, path, review, timeout=None):
        raw = review["request"]["object"]
        if path != "/mutate/a.example.com" or "deletionTimestamp" not in raw["metadata"]:
            return await original(self, path, review, timeout)
        try:
            jsonpatch.apply_patch(raw, [request.param])
            response = admission.allowed([request.param])
        except jsonpatch.JsonPatchConflict:  # already removed
            response = admission.allowed([])
        return {**reviews.ADMISSION, "response": {"uid": review["request"]["uid"], **response}}

    monkeypatch.setattr(WebhookHost, "respond", respond)


def deny_during_deletion(decorator=opkit.validate):
    @decorator(*WEBAPPS, name="z.example.com")
    def deny(meta):
        if meta.get("deletionTimestamp"):
            raise opkit.Denied("no")


def add(op, *finalizers):
    spec, labels = {"size": 1, "hosts": ["a"]}, {"team": "a", "tier": "a"}
    return op.add(WEBAPPS, "a", spec=spec, labels=labels, annotations={"a": "a"}, finalizers=list(finalizers))


@pytest.mark.parametrize("decorator", [opkit.validate, opkit.mutate])
@pytest.mark.full(keep=4)
def test_another_webhook_does_not_block_the_operators_removals(event_injector, registry, other_webhook, decorator):
    deny_during_deletion(decorator)
    opkit.reconcile(*WEBAPPS)(lambda: None)
    for name in ("first", "second"):
        opkit.finalizer(*WEBAPPS, name=f"example.com/{name}")(lambda: None)
    op = event_injector(registry)
    web = add(op)
    op.settle()
    op.delete(web)
    op.settle()
    assert not op.exists(web)


@pytest.mark.parametrize(("age", "kept"), [(5, [SECOND]), (5, []), (0, [])])
@pytest.mark.full(keep=6)
def test_another_webhook_does_not_block_a_users_removal(event_injector, registry, other_webhook, age, kept):
    deny_during_deletion()
    op = event_injector(registry)
    web = add(op, FIRST, SECOND)
    op.advance(age)
    op.delete(web)
    op.modify(web, {"metadata": {"finalizers": kept}})
    assert [one.meta["finalizers"] for one in op.list(WEBAPPS)] == ([kept] if kept else [])


KOPF = """
import kopf, opkit

opkit.mutate("example.com", "v1", "webapps", name="a.example.com")(lambda: None)

@opkit.validate("example.com", "v1", "webapps")
def deny(meta):
    if meta.get("deletionTimestamp"):
        raise opkit.Denied("no")

@kopf.on.delete("example.com", "v1", "webapps")
def clean_up(retry, **_):
    if not retry:
        raise kopf.TemporaryError("not yet", delay=5)
"""


@pytest.mark.full(keep=2)
def test_another_webhook_does_not_block_kopfs_progress(event_injector, other_webhook, tmp_path):
    (tmp_path / "handlers.py").write_text(KOPF)
    op = event_injector(tmp_path / "handlers.py")
    web = add(op)
    op.settle()
    op.delete(web)
    op.advance(100)
    assert not op.exists(web)


@pytest.mark.parametrize("age", [0, 5])
@pytest.mark.parametrize(
    "change",
    [
        {"spec": {"new": 1}},
        {"spec": {"size": 9}},
        {"spec": {"size": None}},
        {"spec": {"hosts": ["b"]}},
        {"metadata": {"labels": {"team": "b"}}},
        {"metadata": {"labels": None}},
        {"spec": {"size": 9}, "metadata": {"managedFields": [{}]}},
    ],
    ids=json.dumps,
)
@pytest.mark.full(keep=4)
def test_a_removal_does_not_hide_the_clients_own_change(event_injector, registry, change, age):
    deny_during_deletion()
    op = event_injector(registry)
    web = add(op, FIRST, SECOND)
    op.advance(age)
    op.delete(web)
    with pytest.raises(opkit.ApiError, match="denied"):
        op.modify(web, {**change, "metadata": {**change.get("metadata", {}), "finalizers": [SECOND]}})


@pytest.mark.parametrize(
    ("kind", "grace", "spec", "is_stored"),
    [("Pod", 30, {}, True), ("Pod", 0, {}, False), ("Namespace", 0, {"finalizers": ["kubernetes"]}, True)],
)
def test_an_object_that_outlives_its_finalizers_is_checked(kind, grace, spec, is_stored):
    meta = {"deletionTimestamp": "2030-01-01T00:00:30Z", "deletionGracePeriodSeconds": grace}
    entry = {"time": "2030-01-01T00:00:30Z", "fieldsV1": {"f:metadata": {"f:labels": {"f:team": {}}}}}
    old = {"kind": kind, "metadata": {**meta, "labels": {"team": "a"}, "finalizers": [FIRST]}, "spec": spec}
    new = {**old, "metadata": {**meta, "labels": {"team": "b"}, "managedFields": [entry]}}
    request = {"resource": {"version": "v1", "resource": f"{kind.lower()}s"}, "oldObject": old, "object": new}
    assert asyncio.run(only_advances_deletion(request, None, None)) is not is_stored


def crd_with_defaults():
    """Return a CRD whose v1 has defaults that its storage version lacks."""

    def version(name, **extra):
        host = {"type": "object", "properties": {"name": {"type": "string"}, **extra}}
        fields = {"size": {"type": "integer"}, "hosts": {"type": "array", "items": host}, **extra}
        schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
        return {"name": name, "served": True, "storage": not extra, "schema": {"openAPIV3Schema": schema}}

    versions = [version("v1alpha1"), version("v1", tier={"type": "string", "default": "basic"})]
    names = {"plural": "webapps", "kind": "WebApp"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "webapps.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions},
    }


@pytest.mark.parametrize("case", ["readable CRD", "forbidden CRD", "webhook of another version"])
def test_defaults_do_not_block_a_removal(event_injector, tmp_path, case):
    (tmp_path / "crd.json").write_text(json.dumps(crd_with_defaults()))
    handlers = KOPF.partition("@kopf")[0].replace("kopf, ", "")
    (tmp_path / "handlers.py").write_text(handlers.replace('"v1"', '"v1alpha1"') if "version" in case else handlers)
    op = event_injector(tmp_path / "handlers.py")
    op.add(WEBAPPS, "a", spec={"hosts": [{"name": "a"}]}, finalizers=[FIRST, SECOND])
    web = (WEBAPPS, "a")
    op.delete(web)
    if case == "readable CRD":
        with pytest.raises(opkit.ApiError, match="denied"):
            op.modify(web, {"metadata": {"finalizers": [SECOND]}, "spec": {"size": 9}})
    elif case == "forbidden CRD":
        op.fail("get", "customresourcedefinitions").times(9, 403)
    op.modify(web, {"metadata": {"finalizers": [SECOND]}})
    op.modify(web, {"metadata": {"finalizers": []}})
    assert not op.exists(web)


def terminating_webapp(event_injector, tmp_path, webhook_version):
    """Return an operator that denies all changes during a deletion, and a terminating object."""
    (tmp_path / "crd.json").write_text(json.dumps(crd_with_defaults()))
    handlers = KOPF.partition("@kopf")[0].replace("kopf, ", "")
    (tmp_path / "handlers.py").write_text(handlers.replace('"v1"', f'"{webhook_version}"'))
    op = event_injector(tmp_path / "handlers.py")
    op.add(WEBAPPS, "a", spec={"hosts": [{"name": "a"}]}, finalizers=[FIRST, SECOND])
    web = (WEBAPPS, "a")
    op.delete(web)
    return op, web


@pytest.mark.parametrize(
    ("webhook_version", "crd_status"), [("v1", 403), ("v1alpha1", None)], ids=["forbidden CRD", "another version"]
)
def test_only_new_fields_pass_as_defaults_if_those_are_unknown(event_injector, tmp_path, webhook_version, crd_status):
    op, web = terminating_webapp(event_injector, tmp_path, webhook_version)
    if crd_status:
        op.fail("get", "customresourcedefinitions").times(9, crd_status)
    removal = {"metadata": {"finalizers": [SECOND]}}
    with pytest.raises(opkit.ApiError, match="denied"):
        op.modify(web, {**removal, "spec": {"hosts": [{"name": "b"}]}})
    op.modify(web, {**removal, "spec": {"size": 9}})
    assert op.get(web).metadata["finalizers"] == [SECOND]


def test_no_new_field_passes_as_a_default_without_a_crd(event_injector, tmp_path):
    op, web = terminating_webapp(event_injector, tmp_path, "v1")
    op.fail("get", "customresourcedefinitions").times(9, 404)
    with pytest.raises(opkit.ApiError, match="denied"):
        op.modify(web, {"metadata": {"finalizers": [SECOND]}, "spec": {"size": 9}})
