"""
Check the stored formats of `external`, `protect` and `cross_namespace`.

The formats are spelled out here, so that a change of the code can't change the expected values too.
"""

import hashlib
import uuid

import pytest

import opkit

APPS = ("example.com", "v1", "apps")


@pytest.fixture
def registry():
    return opkit.Registry()


def test_a_stored_intent_is_resolved_with_the_same_token(event_injector, registry):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        await external.create_once("bucketId", lambda token: "duplicate", find=lambda token: token)

    op = event_injector(registry)
    app = op.add("apps", "a")
    uid = op.get(app).uid
    op.modify(app, {"metadata": {"annotations": {"opkit/external-bucketId": f"{uid} 2030-01-01T00:00:00Z 0badf00d"}}})
    op.drain()
    assert op.get(app).status["bucketId"] == str(uuid.uuid5(uuid.NAMESPACE_URL, f"opkit:{uid}/bucketId"))


def test_the_intent_and_the_token_of_a_replacement_keep_their_format(event_injector, registry):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        await external.forget("id")
        await external.create_once("id", lambda token: token, grace=90)

    op = event_injector(registry)
    app = op.add("apps", "a", status={"id": "old"})
    op.drain()
    body = op.get(app)
    token = str(uuid.uuid5(uuid.NAMESPACE_URL, f"opkit-1:{body.uid}/id"))
    digest = hashlib.sha256(f'"{token}"'.encode()).hexdigest()[:16]
    shared = hashlib.sha256(b'"old"').hexdigest()[:16]  # the ID without a record may be another object's
    crd = op.get("customresourcedefinitions", "apps.example.com").uid
    uid, _, _, rest = body.annotations["opkit/external-id"].split(" ", 3)
    assert (uid, body.status["id"]) == (body.uid, token)
    assert rest == f"phase=created object=default/a crd={crd} digest={digest} shared={shared} serial=1 grace=90.000"


def test_finalizers_and_marks_keep_their_names(event_injector, registry):
    opkit.references("configmaps", of=APPS, protect=True, registry=registry)(lambda: "settings")

    @opkit.reconcile(*APPS, owns=["secrets"], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync([{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s", "namespace": "other"}}])

    settings = opkit.Settings()
    settings.name = "My Operator"
    op = event_injector(registry, settings)
    op.add("namespaces", "other")
    config, app = op.add("configmaps", "settings"), op.add("apps", "a")
    op.drain()
    uid, child, (anchor,) = op.get(app).uid, op.get("secrets", "s", "other"), op.list("controllerrevisions")
    assert op.get(config).metadata["finalizers"] == ["my-operator.in-use.apps.example.com/all.namespaces"]
    assert op.get(app).metadata["finalizers"] == ["opkit/children-of-my-operator"]
    assert child.labels == {"opkit/group": "reconcile", "opkit/owner": uid}
    assert child.annotations["opkit/origin"] == f"My Operator:other/s:App/default/a:{uid}"
    assert (anchor.name, anchor.labels) == (f"my-operator-anchor-{uid}", {"opkit/anchor": "true"})
