"""Test metadata-only lists and watches in both implementations of `ClusterApi`."""

import asyncio
import contextlib
import datetime
import json
import random

import kopf
import pytest

from opkit import Resource
from opkit._client.listing import ListDecoder
from opkit._client.remote import RemoteCluster
from opkit._core.api.protocol import Mark, WatchScope
from opkit.testing import EmbeddedCluster
from tests.integration.client.scripted import ScriptedServer, event, pod_list, stream
from tests.support.client import Api
from tests.support.internals import ClusterStore, SimulatedCluster

MAPS = Resource("", "v1", "configmaps", kind="ConfigMap")


async def life_of_a_config_map(cluster):
    """Return the events of a metadata-only watch while a listed ConfigMap is changed and deleted."""
    await cluster.create(MAPS, {"metadata": {"name": "a"}, "data": {"key": "1"}}, "default")
    scope = WatchScope(MAPS, "default", field_selector="metadata.name=a", metadata_only=True)
    events = []
    async with asyncio.timeout(20), contextlib.aclosing(cluster.watch(scope)) as batches:
        async for batch in batches:
            if batch is Mark.END_LIST:
                await cluster.patch(MAPS, "a", "default", {"metadata": {"labels": {"x": "y"}}, "data": {"key": "2"}})
                await cluster.delete(MAPS, "a", "default")
            elif batch is not Mark.BEGIN_LIST:
                events += [one for one in batch if one[0] != "BOOKMARK"]
            if len(events) == 3:
                return events


def check_life(events):
    assert [type_ for type_, _ in events] == ["LISTED", "MODIFIED", "DELETED"]
    for _, raw in events:
        assert raw == {"apiVersion": "v1", "kind": "ConfigMap", "metadata": raw["metadata"]}
    assert events[1][1]["metadata"]["labels"] == {"x": "y"}


def test_the_simulated_cluster_yields_only_metadata():
    store = ClusterStore(lambda: datetime.datetime.now(datetime.UTC), random.Random(0))
    check_life(asyncio.run(life_of_a_config_map(SimulatedCluster(store))))


def test_the_http_client_restores_the_kind():
    async def main(server):
        cluster = RemoteCluster(logins=[lambda **_: kopf.ConnectionInfo(server=server.url, token=server.token)])
        await cluster.open()
        try:
            return await life_of_a_config_map(cluster)
        finally:
            await cluster.close()

    with EmbeddedCluster() as server:
        check_life(asyncio.run(main(server)))


def test_whole_objects_from_a_server_that_ignores_the_accept_header_are_trimmed():
    async def main():
        async with ScriptedServer() as server:
            server.on("GET", "/api/v1/pods", pod_list(items=[{"metadata": {"name": "a"}, "spec": {"nodeName": "n"}}]))
            server.on("GET", "/api/v1/pods?watch", stream(event("MODIFIED", spec={"nodeName": "n"})))
            cluster = await server.cluster()
            scope = WatchScope(Resource("", "v1", "pods", kind="Pod"), metadata_only=True)
            batches = [batch async for batch in cluster.watch(scope) if not isinstance(batch, Mark)]
            return batches, [one.headers["Accept"] for one in server.requests("/api/v1/pods")]

    batches, accepted = asyncio.run(main())
    objects = [raw for batch in batches for type_, raw in batch if type_ != "BOOKMARK"]
    assert [sorted(raw) for raw in objects] == [["apiVersion", "kind", "metadata"]] * 2
    assert accepted == [
        "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json",
        "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json",
    ]


def test_a_metadata_list_is_decoded_while_it_arrives():
    head = {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1"}
    items = [{**head, "metadata": {"name": f"a{number}"}} for number in range(5000)]
    text = json.dumps({"kind": "PartialObjectMetadataList", "metadata": {}, "items": items}, separators=(",", ":"))
    decoder = ListDecoder()
    assert decoder.feed(text.encode()) == items[:-1]
    assert decoder.end()["items"] == items[-1:]


@pytest.mark.parametrize(("shape", "kind"), [("", "ConfigMap"), (";as=PartialObjectMetadata", "PartialObjectMetadata")])
def test_the_embedded_server_sends_bookmarks_in_the_accepted_form(shape, kind):
    query = {"sendInitialEvents": "true", "allowWatchBookmarks": "true", "resourceVersionMatch": "NotOlderThan"}
    with (
        EmbeddedCluster() as server,
        contextlib.closing(Api(server.url, server.token, None)) as api,
        api.watch("/api/v1/configmaps", accept=f"application/json{shape};g=meta.k8s.io;v=v1", **query) as watch,
    ):
        found = watch.next()
    assert (found["type"], found["object"]["kind"]) == ("BOOKMARK", kind)
