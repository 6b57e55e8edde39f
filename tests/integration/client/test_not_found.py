"""Test that handlers get `NotFound` only for objects that do not exist."""

import asyncio

import pytest

import opkit
from opkit._core.api.resource import ResourceSelector
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.children.call import HandlerCall
from opkit._runtime.handlers.run import Calls
from opkit._runtime.writer.writer import Writer
from opkit.observer import Observer
from tests.integration.client.scripted import ScriptedServer, json_answer, status_answer

SERVED = {"a.io": ["routes", "widgets"], "b.io": ["routes"]}


async def connect(server, broken):
    if broken:
        server.on("GET", broken, *[status_answer(503)] * 10)
    server.on("GET", "/api/v1", json_answer({"resources": []}))
    server.on("GET", "/apis", json_answer({"groups": [{"name": group} for group in SERVED]}))
    for group, names in SERVED.items():
        version = {"version": "v1"}
        resources = [{"name": name, "kind": name[:-1].title(), "namespaced": True} for name in names]
        server.on("GET", f"/apis/{group}", json_answer({"versions": [version], "preferredVersion": version}))
        server.on("GET", f"/apis/{group}/v1", json_answer({"resources": resources}))
    return await server.cluster(retries=())


def create(version, kind):
    body = {"apiVersion": version, "kind": kind, "metadata": {"name": "a", "namespace": "default"}}
    return lambda cluster: cluster.create(body)


def delete(resource, namespace="default"):
    return lambda cluster: cluster.delete(resource, "a", namespace)


@pytest.mark.rule("7.18")
@pytest.mark.parametrize(
    "call, broken, cls, message",
    [
        (delete("gadgets.c.io"), None, opkit.NotFound, "CustomResourceDefinition may be missing"),
        (delete("routes"), None, opkit.ApiError, "is ambiguous"),
        (delete("widgets.v2.a.io"), None, opkit.ApiError, "use widgets.v1.a.io"),
        (delete(("v1", "deployments")), None, opkit.ApiError, "check its name and API group"),
        (delete("widgets"), "/apis/a.io", opkit.ApiError, "discovery failed for a.io"),
        (delete("widgets.a.io"), "/apis/a.io/v1", opkit.ApiError, "discovery failed for a.io"),
        (delete("widgets", None), None, opkit.ApiError, "no default namespace"),
        (delete("widgets"), None, opkit.ApiError, "does not serve the path"),
        (create("a.io/v1", "Widget"), None, opkit.ApiError, "does not serve the path"),
        (create("autoscaling/v1", "Scale"), None, opkit.ApiError, "subresource scale"),
    ],
)
def test_only_a_missing_crd_counts_as_a_missing_object(call, broken, cls, message):
    async def main():
        async with ScriptedServer() as server:
            remote = await connect(server, broken)
            writer = Writer(remote, Observer(), LeaderState())
            await call(opkit.Cluster(HandlerCall(writer=writer, manager="m"), Calls()))

    with pytest.raises(opkit.ApiError, match=message) as raised:
        asyncio.run(main())
    assert raised.type is cls


def test_failed_discovery_does_not_make_a_secondary_resource_look_uninstalled():
    hidden, missing = ResourceSelector("widgets", "a.io"), ResourceSelector("gadgets", "c.io")

    async def main():
        async with ScriptedServer() as server:
            topologies = (await connect(server, "/apis/a.io")).topology(frozenset({hidden, missing}), frozenset(), True)
            topology = await anext(topologies)
            await topologies.aclose()
            return topology

    assert list(asyncio.run(main()).unresolved) == [hidden]
