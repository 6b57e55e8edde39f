"""Check that a real server's objects can be read as models of the `kubernetes` client, and written back unchanged."""

import contextlib

import pytest

import opkit
from opkit._core.api.body import without_nulls
from opkit._crd.library_objects import model_resource
from opkit._crd.objects import as_json
from tests.support.client import eventually

from .conftest import GROUP

k8s = pytest.importorskip("kubernetes", minversion="37").client

pytestmark = pytest.mark.smoke

# A new server has objects of these kinds.
KINDS = "V1APIService V1ClusterRole V1CustomResourceDefinition V1Endpoints V1Namespace V1PriorityClass V1Service"
NEWER_KINDS = "V1EndpointSlice V1FlowSchema V1IPAddress V1PriorityLevelConfiguration"


def in_handler(registry, running, things, function):
    """Return the result of `function(cluster)` in a synchronous handler."""
    results = []
    opkit.reconcile(GROUP, "v1", "things", registry=registry)(lambda cluster: results.append(function(cluster)))
    things.create("a")
    with running(registry):
        eventually(lambda: results)
    return results[0]


def test_stored_objects_lose_nothing_as_models(registry, running, things):
    def read(cluster):
        pairs = {}
        for name in f"{KINDS} {NEWER_KINDS}".split():
            cls = getattr(k8s, name)
            with contextlib.suppress(opkit.ApiError):  # an older server
                bodies = {body.uid: body for body in cluster.list(str(model_resource(cls)), all_namespaces=True)}
                models = cluster.list(cls, all_namespaces=True)
                # Other tests change objects between the two lists.
                pairs[name] = [
                    (as_json(model), body)
                    for model in models
                    if (body := bodies.get(model.metadata.uid))
                    and body.meta["resourceVersion"] == model.metadata.resource_version
                ]
        return pairs

    pairs = in_handler(registry, running, things, read)
    assert all(pairs.get(name) for name in KINDS.split())
    for name, found in pairs.items():
        for written, body in found:
            assert without_nulls(written) == without_nulls(body), name


def test_a_model_is_edited_and_replaced(registry, running, things):
    time = "2026-01-01T00:00:00.000000Z"

    def renew(cluster):
        cluster.apply(k8s.V1Lease(metadata=k8s.V1ObjectMeta(name="lock"), spec={"acquireTime": time}))
        lease = cluster.get(k8s.V1Lease, "lock")
        lease.spec.holder_identity = "me"
        return cluster.replace(lease)

    assert in_handler(registry, running, things, renew).spec == {"acquireTime": time, "holderIdentity": "me"}
