"""Test that an undecodable object is logged and skipped, isn't treated as deleted, and doesn't stop its watch."""

import asyncio
import gc
import json

import aiohttp.web
import pytest

import opkit
from opkit import Resource
from opkit.errors import ApiError
from tests.integration.client.scripted import ScriptedServer, json_answer, pause, stream

PATH = "/api/v1/configmaps"
CONFIGMAPS = Resource("", "v1", "configmaps", kind="ConfigMap")
DISCOVERY = {"resources": [{"name": "configmaps", "kind": "ConfigMap", "namespaced": True, "verbs": ["list", "watch"]}]}


def nested(depth):
    return b'{"a":' * depth + b"1" + b"}" * depth


UNDECODABLE = {"deep": nested(200_000), "utf8": b'"s3cret\xff"', "integer": b"9" * 5000}


def item(name, version, data=b"{}"):
    meta = {"name": name, "namespace": "default", "uid": name, "resourceVersion": str(version)}
    return b'{"metadata":%s,"kind":"ConfigMap","data":{"a":%s}}' % (json.dumps(meta).encode(), data)


def line(type_, *arguments):
    return b'{"type":"%s","object":%s}\n' % (type_.encode(), item(*arguments))


def raw(body):
    async def answer(request):
        return aiohttp.web.Response(body=body)

    return answer


def listed(*items):
    return raw(b'{"metadata":{"resourceVersion":"10"},"items":[%s]}' % b",".join(items))


def run(lists, watches, requeue_after=None):
    """Run an operator until it has reconciled the object `last`. Return its calls, and the number of lists."""
    registry, calls = opkit.Registry(), []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(name, body):
        calls.append(name)
        return opkit.success(requeue_after=requeue_after if name != "last" else None)

    @opkit.filter.update("v1", "configmaps", registry=registry)
    def has_changed(old, new):
        return old != new

    @opkit.delete("v1", "configmaps", registry=registry)
    async def deleted(name):
        calls.append(f"deleted {name}")

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:
            server.on("GET", "/api/v1", json_answer(DISCOVERY))
            server.on("GET", PATH, *lists)
            server.on("GET", PATH + "?watch", *watches)
            operator = opkit.Operator(registry=registry, cluster=await server.cluster(keep_managed_fields=False))
            running = asyncio.create_task(operator.run())
            while "last" not in calls:  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            operator.stop()
            await running
            return sum("watch" not in one.query for one in server.requests(PATH))

    return calls, asyncio.run(main())


LAST = (pause(0.2), line("ADDED", "last", 99), pause(30))
EXPIRED = b'{"type":"ERROR","object":{"kind":"Status","code":410}}\n'


@pytest.fixture
def unchanged_bodies():
    """Turn off the check of cached bodies, which copies each one recursively."""


@pytest.fixture(params=UNDECODABLE)
def bad(request):
    return UNDECODABLE[request.param]


@pytest.mark.parametrize("others", [1, 3000], ids=["small list", "streamed list"])
def test_undecodable_object_is_skipped_in_a_list(bad, others, caplog):
    names = [f"good-{number}" for number in range(others)]
    calls, lists = run([listed(item("bad", 1, bad), *(item(name, 1) for name in names))], [stream(*LAST)])
    assert set(calls) == {*names, "last"} and lists == 1
    assert (
        "Skipping ConfigMap default/bad, which can't be decoded: its JSON " in caplog.text
        and "s3cret" not in caplog.text
    )


@pytest.mark.rule("1.12")
def test_other_events_arrive_on_the_same_connection(bad):
    events = line("ADDED", "a", 11) + line("ADDED", "bad", 12, bad) + line("ADDED", "b", 13)
    assert run([listed()], [stream(events, *LAST), stream(pause(30))]) == (["a", "b", "last"], 1)


@pytest.mark.rule("1.12")
def test_undecodable_object_survives_a_relist_and_is_reconciled_once_fixed(bad):
    lists = [listed(item("one", 1)), listed(item("one", 2, bad))]
    watches = [stream(pause(0.2), EXPIRED), stream(pause(0.2), line("MODIFIED", "one", 11, b"1"), *LAST)]
    assert run(lists, watches) == (["one", "one", "last"], 2)


def test_stale_cached_state_is_not_reconciled(bad, caplog):
    watches = [stream(pause(0.2), line("MODIFIED", "one", 11, bad), pause(1.5), *LAST)]
    assert run([listed(item("one", 1))], watches, requeue_after=1) == (["one", "last"], 1)
    assert "422 Undecodable: its JSON " in caplog.text


def test_deletion_of_an_undecodable_object_is_handled(bad):
    events = line("MODIFIED", "one", 11, bad), line("DELETED", "one", 12, bad)
    assert run([listed(item("one", 1))], [stream(pause(0.2), *events, *LAST)]) == (["one", "deleted one", "last"], 1)


@pytest.fixture
def paused_gc():
    """Pause garbage collection, whose callbacks raise `RecursionError` if it starts at the recursion limit."""
    gc.disable()
    yield
    gc.enable()


@pytest.mark.usefixtures("paused_gc")
def test_no_nesting_depth_stops_the_watch(caplog):
    # Python needs most of the time limit to format a hundred tracebacks of a thousand frames each.
    caplog.set_level("CRITICAL", "opkit.objects")
    depths = [*range(100, 1100, 45), *range(930, 1000, 3), 1500, 9000, 50_000]
    lists = [listed(*(item(f"listed-{number}", 1, nested(depth)) for number, depth in enumerate(depths)))]
    events = [
        line(type_, f"listed-{number}", version, b"[%s,%d]" % (nested(depth), version))
        for type_, version in (("MODIFIED", 11), ("MODIFIED", 12), ("DELETED", 13))
        for number, depth in enumerate(depths)
    ]
    assert run(lists, [stream(pause(0.2), *events, *LAST), stream(pause(30))])[1] == 1


def test_handlers_list_the_other_objects_and_get_an_api_error(bad, caplog):
    async def main():
        async with ScriptedServer() as server:
            server.on("GET", PATH, listed(item("bad", 1, bad), item("good", 1)))
            server.on("GET", "/api/v1/namespaces/default/configmaps/bad", raw(item("bad", 1, bad)))
            cluster = await server.cluster()
            with pytest.raises(ApiError, match="configmaps/bad"):
                await cluster.get(CONFIGMAPS, "bad", "default")
            return [one["metadata"]["name"] for one in await cluster.list(CONFIGMAPS)]

    assert asyncio.run(main()) == ["good"] and "default/bad" in caplog.text
