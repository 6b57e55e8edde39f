"""Test replicas that cache only their own shards, on servers with and without ShardedListAndWatch."""

import contextlib

import pytest

import opkit
from opkit.testing import KubeServer
from tests.support.client import Api, eventually, unique

from .conftest import CRDS, GROUP, Running, Things, definition

pytestmark = pytest.mark.full

COUNT = 60
GATE = "--feature-gates=ShardedListAndWatch={}"


@contextlib.contextmanager
def prepared(server):
    """Install the CRD, and yield a client."""
    api = Api(server.url, server.token, server.certificate)
    try:
        api.post(CRDS, definition("things", "Thing")).ok(201)
        eventually(lambda: api.get(f"/apis/{GROUP}/v1/things").status == 200)
        yield api
    finally:
        api.close()


@pytest.fixture(
    params=["default", *(pytest.param(gate, marks=pytest.mark.kube_version("==1.37")) for gate in ("off", "on"))]
)
def site(request, kube_assets):
    """Yield a server, a client, and the side that filters by shard for custom and for built-in resources."""
    if request.param == "default":
        server = request.getfixturevalue("kube")
        yield server, request.getfixturevalue("api"), ("client", "client")
        return
    is_open = request.param == "on"
    options = [GATE.format("true" if is_open else "false")]
    with KubeServer(options=options) as server, prepared(server) as api:
        # Kubernetes 1.37 filters custom resources by shard, but does not report that it did.
        yield server, api, ("client", "server" if is_open else "client")


def replica(server, name, namespace):
    """Return an operator that reconciles Things and Secrets."""
    registry, settings = opkit.Registry(), opkit.Settings()

    @opkit.reconcile(GROUP, "v1", "things", registry=registry)
    async def thing(): ...

    @opkit.reconcile("", "v1", "secrets", registry=registry)
    async def secret(): ...

    election = settings.leader_election
    election.mode, election.cache_all_shards, election.lease_name, election.lease_namespace = (
        "sharded",
        False,
        "op",
        namespace,
    )
    election.identity = name
    return Running(registry, server.kubeconfig, settings, [namespace])


def kept(running, resource):
    """Return the names of the objects in a replica's cache."""

    def names():
        return {
            name
            for store in running.operator._internals.resource(resource).stores.values()
            for _, name in store.names()
        }

    return running.operator.in_loop(names)


def test_replica_caches_partition_existing_and_new_objects(site):
    server, api, does = site
    namespace = unique("shards")
    api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
    # Without the Lease, the replicas would first wait for a whole lease duration.
    api.post(f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases", {"metadata": {"name": "op"}}).ok(201)
    things = Things(api, namespace)
    secrets = f"/api/v1/namespaces/{namespace}/secrets"

    def add(first):
        for number in range(first, first + COUNT):
            things.create(f"x{number}")
            api.post(secrets, {"metadata": {"name": f"x{number}"}}).ok(201)

    add(0)
    with replica(server, "one", namespace) as one, replica(server, "two", namespace) as two:

        def is_divided(count):
            for resource in ("things", "secrets"):
                mine, theirs = kept(one, resource), kept(two, resource)
                if not (mine and theirs) or mine & theirs or len(mine | theirs) != count:
                    return False
            return True

        eventually(lambda: is_divided(COUNT), 40)
        add(COUNT)
        eventually(lambda: is_divided(2 * COUNT), 20)
        for each in (one, two):
            streams = {one.scope.resource.plural: one.shards for one in each.operator.in_loop(each.operator.streams)}
            assert (streams["things"], streams["secrets"]) == does
    assert {call.name for each in (one, two) for call in each.watcher.ended("thing")} == {
        f"x{number}" for number in range(2 * COUNT)
    }
