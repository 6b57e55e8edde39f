"""Test the HTTP client against a server that misbehaves on demand."""

import asyncio
import datetime
import email.utils
import itertools
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import kopf
import pytest
import yaml

from opkit import Resource
from opkit._client import connection
from opkit._client.auth import logins
from opkit._client.remote import RemoteCluster
from opkit._client.transport import kopf_adapter
from opkit._core.api.protocol import ApiRequest, Mark, WatchScope
from opkit._core.api.resource import ResourceSelector
from opkit.errors import ApiError, CredentialsError, NotFound, TooManyRequests, Unreachable
from opkit.settings import Settings
from tests.integration.client.scripted import (
    ScriptedServer,
    cut,
    error,
    event,
    json_answer,
    pause,
    pieces,
    pod_list,
    status_answer,
    stream,
    text_answer,
)

PODS = Resource("", "v1", "pods", kind="Pod")
PATH = "/api/v1/pods"
SCOPE = WatchScope(PODS)


@pytest.fixture(params=["credentials", "session"])
def served(request, monkeypatch):
    """
    Return a function that runs `test(server, cluster)` against a scripted server, with no retry delays.

    Each test runs with a session that opkit creates, and with a session from a login handler.
    """
    monkeypatch.setitem(connection.Connection.request.__kwdefaults__, "backoffs", (0.0, 0.0, 0.0))
    monkeypatch.setattr(connection, "_LOGIN_PAUSE", 0.0)

    def run(test, prepare=lambda server: None, **options):
        async def main():
            async with asyncio.timeout(20), ScriptedServer() as server:
                prepare(server)
                if request.param == "session":
                    options["logins"] = [server.login_with_a_session]
                return await test(server, await server.cluster(**options))

        return asyncio.run(main())

    return run


@pytest.fixture
def watched(served):
    """Return a function that watches a scripted response and returns its marks and events, followed by any error."""

    def run(*steps, since="5", status=None, inactivity_timeout=None):
        async def test(server, cluster):
            answer = stream(*steps) if status is None else steps[0]
            server.on("GET", PATH + "?watch", answer)
            return await take(cluster, since=since, inactivity_timeout=inactivity_timeout)

        return served(test)

    return run


async def take(cluster, **options):
    """Return everything that one watch yields, followed by the error that it raises."""
    taken = []
    try:
        async for batch in cluster.watch(SCOPE, **options):
            taken += [batch] if isinstance(batch, Mark) else batch
    except ApiError as failure:
        taken.append(failure)
    return taken


def names(taken):
    return [one if isinstance(one, (Mark, ApiError)) else (one[0], one[1]["metadata"].get("name")) for one in taken]


# Lists.


def test_list_follows_continue_tokens_through_all_pages(served):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", "b", token="t1"), pod_list("c", "d", token="t2"), pod_list("e"))
        return [item["metadata"]["name"] for item in await cluster.list(PODS)], server.requests(PATH)

    found, asked = served(test, chunk_size=2)
    assert found == list("abcde")
    assert [one.query.get("continue") for one in asked] == [None, "t1", "t2"]
    assert all(one.query["limit"] == "2" for one in asked)


@pytest.mark.parametrize(
    ("items", "tokens"),
    [
        pytest.param(["a"], ["t1"], id="leads-to-itself"),
        pytest.param(["a"], ["t1", "t2", "t1", "t2"], id="cycle"),
        pytest.param([], [f"t{number}" for number in range(9)], id="holds-nothing"),
    ],
)
def test_endless_pagination_is_an_error(served, monkeypatch, items, tokens):
    monkeypatch.setattr("opkit._client.remote._MAX_EMPTY_PAGES", 3)

    async def test(server, cluster):
        server.on("GET", PATH, *(pod_list(*items, token=token) for token in tokens))
        with pytest.raises(ApiError, match="never end") as caught:
            await cluster.list(PODS)
        return caught.value.status, len(server.requests(PATH))

    status, asked = served(test)
    assert status == 502 and asked <= 5


def test_next_page_is_prefetched(served):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", token="t1"), pod_list("b"))
        server.on("GET", PATH + "?watch", stream())
        async for batch in cluster.watch(SCOPE):
            if batch and not isinstance(batch, Mark) and names(batch) == [("LISTED", "a")]:
                for _turn in range(10_000):
                    if len(server.requests(PATH)) == 2:
                        break
                    await asyncio.sleep(0)
                return [one.query.get("continue") for one in server.requests(PATH)]

    assert served(test) == [None, "t1"]


def test_abandoned_list_cancels_its_prefetch(served):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", token="t1"), status_answer(410, "Expired"))
        batches = cluster.watch(SCOPE)
        async for batch in batches:
            if not isinstance(batch, Mark):
                break
        await batches.aclose()
        return [task for task in asyncio.all_tasks() if "list_page" in repr(task.get_coro())]

    assert served(test) == []


def test_list_items_get_api_version_and_kind(served):
    """Lists of built-in kinds omit them from the items."""

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a"))
        return await cluster.list(PODS)

    (pod,) = served(test)
    assert (pod["apiVersion"], pod["kind"]) == ("v1", "Pod")


@pytest.mark.parametrize("fields", [{"items": None}, {"items": []}], ids=["null", "empty"])
def test_null_items_are_an_empty_list(served, fields):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list(**fields))
        server.on("GET", PATH + "?watch", stream())
        return await cluster.list(PODS), await take(cluster)

    found, taken = served(test)
    assert not found
    assert taken == [Mark.BEGIN_LIST, Mark.END_LIST, ("BOOKMARK", {"metadata": {"resourceVersion": "100"}})]


def test_watch_starts_from_the_version_of_the_list(served):
    """The version of the last item can be much older."""

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", "z", version="900"))
        server.on("GET", PATH + "?watch", stream(event("ADDED", "b", "901")))
        taken = await take(cluster)
        return names(taken), server.requests(PATH)[-1].query

    taken, query = served(test)
    assert taken == [
        Mark.BEGIN_LIST,
        ("LISTED", "a"),
        ("LISTED", "z"),
        Mark.END_LIST,
        ("BOOKMARK", None),
        ("ADDED", "b"),
    ]
    assert (query["resourceVersion"], query["allowWatchBookmarks"]) == ("900", "true")


def test_watch_starts_from_the_version_of_the_first_page(served):
    """Some servers read each page at a new version, so changes between pages would be missed."""

    async def test(server, cluster):
        pages = [pod_list("a", token="t1", version="10"), pod_list("b", token="t2", version="15"), pod_list("c")]
        server.on("GET", PATH, *pages)
        server.on("GET", PATH + "?watch", stream())
        taken = await take(cluster)
        return taken[-1][1]["metadata"], [one.query.get("resourceVersion") for one in server.requests(PATH)]

    meta, versions = served(test, chunk_size=1)
    assert meta["resourceVersion"] == "10" and versions[-1] == "10"


def test_404_for_an_unknown_path_refreshes_discovery(served):
    """A 404 for a missing object does not."""

    def prepare(server):
        for version in ("v1", "v2"):
            resources = {"resources": [{"name": "webs", "kind": "Web", "verbs": ["list", "watch"]}]}
            server.on("GET", f"/apis/e.io/{version}", json_answer(resources))
        groups = [
            {"name": "e.io", "versions": [{"version": one}], "preferredVersion": {"version": one}}
            for one in ("v1", "v2")
        ]
        server.on("GET", "/apis/e.io", *map(json_answer, groups))
        server.on(
            "GET",
            "/apis/e.io/v1/webs/gone",
            json_answer({"kind": "Status", "code": 404, "details": {"name": "gone"}}, 404),
        )

    async def test(server, cluster):
        webs = ResourceSelector.parse("e.io", "webs")
        found = [await cluster.resolve(webs)]
        for name in ("gone", "a"):
            with pytest.raises(NotFound):
                await cluster.get(found[0], name)
            found.append(await cluster.resolve(webs))
        return [one.version for one in found]

    assert served(test, prepare) == ["v1", "v1", "v2"]


def test_cached_list_sends_resource_version_0_on_the_first_page_only(served):
    """Servers reject a resource version together with a continue token."""

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", token="t1"), pod_list("b"))
        server.on("GET", PATH + "?watch", stream())
        await take(cluster, cached=True)
        await take(cluster)
        return [(one.query.get("resourceVersion"), one.query.get("continue")) for one in server.requests(PATH)]

    cached, page, watch, fresh, *_ = served(test)
    assert (cached, page, watch, fresh) == (("0", None), (None, "t1"), ("100", None), (None, None))


def test_unpaginated_list_is_yielded_in_batches(served):
    """The watch cache of the API server ignores the page size."""
    names_ = [f"pod-{number}" for number in range(20_000)]

    async def test(server, cluster):
        server.on("GET", PATH, pod_list(*names_))
        server.on("GET", PATH + "?watch", stream())
        return [batch async for batch in cluster.watch(SCOPE, cached=True)]

    begin, *parts, end, _bookmark, _opened = served(test)
    assert (begin, end) == (Mark.BEGIN_LIST, Mark.END_LIST)
    assert len(parts) > 2
    assert [raw["metadata"]["name"] for part in parts for _, raw in part] == names_
    assert {(raw["apiVersion"], raw["kind"]) for part in parts for _, raw in part} == {("v1", "Pod")}


@pytest.mark.parametrize("is_kept", [True, False])
def test_managed_fields_are_dropped_from_the_initial_list_unless_kept(served, is_kept):
    managed = [{"manager": "kubectl", "fieldsV1": {"f:spec": {}}}]
    pods = [{"metadata": {"managedFields": managed, "name": f"pod-{number}"}} for number in range(5_000)]
    change = json.dumps({"type": "MODIFIED", "object": pods[0]}, separators=(",", ":"))

    async def test(server, cluster):
        server.on("GET", PATH, json_answer({"metadata": {"resourceVersion": "9"}, "items": pods}))
        server.on("GET", PATH + "?watch", stream(change.encode() + b"\n"))
        shown = [one[1]["metadata"] for one in await take(cluster) if isinstance(one, tuple)]
        return [meta for meta in shown if "name" in meta], await cluster.list(PODS)

    shown, found = served(test, keep_managed_fields=is_kept)
    assert len(shown) == 5_001 and all(raw["metadata"]["managedFields"] == managed for raw in found)
    has = ["managedFields" in meta for meta in shown]
    # The short tail of a list is decoded as a whole.
    assert all(has) if is_kept else not has[0] and sum(has) < 2_500


def test_large_list_yields_to_other_tasks(served):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list(*(f"pod-{number}" for number in range(20_000))))
        turns, parts = 0, []

        async def count():
            nonlocal turns
            while True:
                turns += 1
                await asyncio.sleep(0)

        counting = asyncio.create_task(count())
        async for batch in cluster.watch(SCOPE, cached=True):
            if batch is Mark.END_LIST:
                break
            if not isinstance(batch, Mark):
                parts.append((len(batch), turns))
        counting.cancel()
        return parts

    parts = served(test)
    assert len(parts) > 2
    for (count, turns), (_, later) in itertools.pairwise(parts):
        assert later - turns >= count // 2


@pytest.mark.parametrize(
    ("answer", "status"),
    [
        pytest.param(text_answer("[]"), 502, id="no-object"),
        pytest.param(json_answer({}), 502, id="nothing"),
        pytest.param(json_answer({"kind": "Status", "status": "Failure", "code": 500}), 502, id="status"),
        pytest.param(json_answer({"metadata": {}, "items": {"a": 1}}), 502, id="items-of-another-shape"),
        pytest.param(json_answer({"metadata": [1], "items": []}), 502, id="metadata-of-another-shape"),
        pytest.param(text_answer("<html>"), 502, id="no-json"),
        pytest.param(stream(b'{"items":[{"metadata":{"name":"a"}},', cut()), 0, id="cut"),
    ],
)
def test_invalid_list_raises_without_the_end_mark(served, answer, status):
    """The end mark would make the missing objects count as deleted."""

    async def test(server, cluster):
        server.on("GET", PATH, answer)
        return await take(cluster)

    *before, failure = served(test)
    assert failure.status == status and Mark.END_LIST not in before


def test_expired_continue_token_ends_the_list_without_the_end_mark(served):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", token="t1"), status_answer(410, "Expired"), pod_list("a", "b"))
        server.on("GET", PATH + "?watch", stream())
        return await take(cluster), await take(cluster)

    first, second = served(test)
    assert names(first)[:2] == [Mark.BEGIN_LIST, ("LISTED", "a")] and Mark.END_LIST not in first
    assert first[-1].status == 410
    assert names(second)[:4] == [Mark.BEGIN_LIST, ("LISTED", "a"), ("LISTED", "b"), Mark.END_LIST]


def test_handler_list_restarts_when_its_continue_token_expires(served):

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", token="t1"), status_answer(410, "Expired"), pod_list("a", "b"))
        return [item["metadata"]["name"] for item in await cluster.list(PODS)]

    assert served(test) == ["a", "b"]


# Splitting watch responses into events.

TEXT = "漢字 😀 \u2028 \u0085 é"


@pytest.mark.parametrize("size", [1, 2, 3, 7, 2047, 4097])
def test_multibyte_characters_survive_chunk_boundaries(watched, size):
    """Only line feeds end an event, not Unicode line separators."""
    line = event("ADDED", "a", note=TEXT)
    taken = watched(*pieces(line + event("MODIFIED", "b", note=TEXT), size))
    assert [raw["note"] for _, raw in taken] == [TEXT, TEXT]


@pytest.mark.parametrize("size", [16 * 2**10, 64 * 2**10, 128 * 2**10 + 1, 512 * 2**10 - 1, 2**20])
def test_large_events_are_delivered(watched, size):
    taken = watched(*pieces(event("ADDED", "big", data="x" * size), 40_970), event("ADDED", "small"))
    assert names(taken) == [("ADDED", "big"), ("ADDED", "small")]
    assert len(taken[0][1]["data"]) == size


def test_incomplete_last_event_is_discarded(watched):
    assert names(watched(event("ADDED", "a"), event("ADDED", "b")[:30])) == [("ADDED", "a")]


def test_many_events_in_one_chunk_are_one_batch(served):

    async def test(server, cluster):
        server.on("GET", PATH + "?watch", stream(b"".join(event("ADDED", str(n)) for n in range(20))))
        return [batch async for batch in cluster.watch(SCOPE, since="1")]

    batches = served(test)
    assert sum(map(len, batches)) == 20 and len(batches) <= 2


@pytest.mark.parametrize(
    ("resource", "namespace", "path"),
    [
        (PODS, None, PATH),
        (PODS, "a?b", "/api/v1/namespaces/a?b/pods"),
        (Resource("", "v1", "events"), "n", "/api/v1/namespaces/n/events"),
        (Resource("e.io", "v1beta1", "webs", namespaced=False), "n", "/apis/e.io/v1beta1/webs"),
    ],
)
def test_a_list_and_its_watch_have_the_same_scope(served, resource, namespace, path):
    selectors = {
        "labelSelector": "z in (b,a),!x.io/y",
        "fieldSelector": "spec.url=http://a/?b&c+d%20#;",
        "shardSelector": "shardRange(object.metadata.uid, '0x0', '0x8') || other",
    }

    async def test(server, cluster):
        server.on("GET", path, pod_list())
        server.on("GET", path + "?watch", stream())
        async for _ in cluster.watch(WatchScope(resource, namespace, *selectors.values())):
            pass
        return [one.query for one in server.requests(path)]

    watch = {"watch": "true", "allowWatchBookmarks": "true", "resourceVersion": "100", "timeoutSeconds": "300"}
    assert served(test) == [{**selectors, "limit": "500"}, {**selectors, **watch}]


def test_lists_and_watch_events_pass_through_kopf(served, mocker):
    requests = mocker.spy(kopf_adapter.api, "request")
    watch_objs = kopf_adapter.watching.watch_objs

    async def renaming(**arguments):
        async for one in watch_objs(**arguments):
            if one is not None:
                one["object"]["metadata"]["name"] += "-through-kopf"
            yield one

    mocker.patch.object(kopf_adapter.watching, "watch_objs", renaming)

    async def test(server, cluster):
        server.on("GET", PATH, pod_list("a", token="t"), pod_list("b"))
        server.on("GET", PATH + "?watch", stream(event("ADDED", "c")))
        return await take(cluster)

    assert names(served(test))[-1] == ("ADDED", "c-through-kopf")
    assert requests.call_count == 3


@pytest.mark.parametrize("blank", [b"\n", b"\n\n", b"  \n", b"\r\n"], ids=repr)
def test_blank_lines_are_ignored(watched, blank):
    """Some proxies send them to keep a connection alive."""
    assert names(watched(event("ADDED", "a"), blank, event("ADDED", "b"))) == [("ADDED", "a"), ("ADDED", "b")]


@pytest.mark.parametrize(
    "line", [b"<html>\n", b"[]\n", b"1\n", b"null\n", b'{"type": "ADDED"}\n', b"\xff\xfe\n"], ids=repr
)
def test_invalid_event_line_raises_unreachable(watched, line):
    assert isinstance(watched(line)[-1], Unreachable)


def test_unknown_event_type_is_logged_and_ignored(watched, caplog):
    assert names(watched(event("SYNC", "a"), event("ADDED", "b"))) == [("ADDED", "b")]
    assert "SYNC" in caplog.text


# Watch errors.


@pytest.mark.parametrize("shape", ["http", "event"])
def test_410_is_raised_from_an_http_status_or_an_error_event(watched, shape):
    if shape == "http":
        taken = watched(status_answer(410, "Gone", "too old"), status=410)
    else:
        taken = watched(event("ADDED", "a"), error(410))
        assert not any(isinstance(one, tuple) and one[1].get("kind") == "Status" for one in taken)
    assert isinstance(taken[-1], ApiError) and taken[-1].status == 410


@pytest.mark.parametrize("code, status", [(500, 500), (504, 504), (None, 500)], ids=str)
def test_error_event_raises_an_api_error(watched, code, status):
    taken = watched(error(code, "etcd is slow"))
    assert taken[-1].status == status and "etcd is slow" in str(taken[-1])


@pytest.mark.parametrize("status", [403, 404, 500, 503])
def test_rejected_watch_is_not_retried_by_the_client(served, status):
    """The reflector retries with its own backoff."""

    async def test(server, cluster):
        server.on("GET", PATH + "?watch", status_answer(status))
        return await take(cluster, since="5"), server.requests(PATH)

    (failure,), asked = served(test)
    assert failure.status == status and len(asked) == 1


def test_dropped_connection_raises_after_the_earlier_events(watched):
    taken = watched(event("ADDED", "a"), cut())
    assert names(taken[:1]) == [("ADDED", "a")] and isinstance(taken[-1], Unreachable)


@pytest.mark.parametrize("steps", [(pause(5),), (event("ADDED", "a"), pause(5))], ids=["at once", "later"])
def test_silent_watch_times_out(watched, steps):
    """This detects half-open connections."""
    taken = watched(*steps, inactivity_timeout=0.2)
    assert isinstance(taken[-1], Unreachable) and "inactivity timeout" in str(taken[-1])


def test_watch_waiting_for_headers_can_be_cancelled(served):

    async def test(server, cluster):
        asked = asyncio.Event()

        async def never(request):
            asked.set()
            await asyncio.sleep(30)

        server.on("GET", PATH + "?watch", never)
        task = asyncio.create_task(take(cluster, since="5"))
        await asked.wait()
        task.cancel()
        await asyncio.wait({task}, timeout=1)
        return task.cancelled()

    assert served(test)


def test_request_timeout_comes_from_the_kopf_settings(served):
    settings = Settings()
    settings.kopf.networking.request_timeout = 0.1

    async def test(server, cluster):
        server.on("GET", "/api/v1/namespaces/default/pods/a", stream(pause(10)))
        with pytest.raises(Unreachable):
            await cluster.get(PODS, "a", "default")

    served(test, settings=settings.touched_kopf, retries=())


def test_refused_connection_raises_unreachable(served):

    async def test(server, cluster):
        await server._runner.cleanup()
        with pytest.raises(Unreachable):
            await cluster.get(PODS, "a", "default")

    served(test)


# Request errors.


@pytest.mark.parametrize(
    "answer, status, words",
    [
        (text_answer("404 page not found", 404), 404, ""),
        (text_answer("<html>Bad gateway</html>", 502, "text/html"), 502, ""),
        (text_answer("", 400), 400, ""),
        (json_answer(["odd"], 400), 400, ""),
        (json_answer("odd", 400), 400, ""),
        (json_answer({"code": None}, 400), 400, ""),
        (status_answer(422, "Invalid", "spec.replicas: must be positive"), 422, "must be positive"),
    ],
    ids=["404 text", "502 html", "empty", "list", "string", "no status", "status"],
)
def test_error_responses_of_any_format_are_api_errors(served, answer, status, words):

    async def test(server, cluster):
        server.on("GET", PATH + "/a", answer)
        with pytest.raises(ApiError) as caught:
            await cluster.get(Resource("", "v1", "pods", namespaced=False), "a")
        return caught.value

    failure = served(test)
    assert failure.status == status and words in str(failure)


def test_non_json_200_response_is_an_api_error(served):
    """A proxy's login page looks like this."""

    async def test(server, cluster):
        server.on("GET", "/api/v1/namespaces/default/pods/a", text_answer("<html>", 200, "text/html"))
        with pytest.raises(ApiError):
            await cluster.get(PODS, "a", "default")

    served(test)


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        pytest.param({}, "an object without fields", id="empty"),
        pytest.param({"kind": "Pod", "spec": {"key": "s3cret"}}, "Pod with the fields kind, spec", id="object"),
        pytest.param(["s3cret"], "of the type list", id="array"),
    ],
)
def test_non_list_response_is_described_without_its_values(served, answer, said):
    """The values may be secret."""

    async def test(server, cluster):
        server.on("GET", PATH, json_answer(answer))
        return await take(cluster)

    *_, error = served(test)
    assert "is not a Kubernetes list" in str(error) and said in str(error)
    assert "s3cret" not in str(error) and "JSON" not in str(error)


def test_404_raises_not_found(served):

    async def test(server, cluster):
        server.on("GET", "/api/v1/namespaces/default/pods/a", status_answer(404, "NotFound"))
        with pytest.raises(NotFound):
            await cluster.get(PODS, "a", "default")

    served(test)


@pytest.mark.parametrize("status", [500, 502, 503, 504])
def test_transient_server_error_is_retried(served, status):

    async def test(server, cluster):
        server.on(
            "GET",
            "/api/v1/namespaces/default/pods/a",
            status_answer(status),
            status_answer(status),
            json_answer({"metadata": {"name": "a"}}),
        )
        return await cluster.get(PODS, "a", "default")

    assert served(test)["metadata"]["name"] == "a"


VERBS = {
    "get": lambda cluster: cluster.get(PODS, "a", "default"),
    "list": lambda cluster: cluster.list(PODS),
    "create": lambda cluster: cluster.create(PODS, {"metadata": {"name": "a"}}, "default"),
    "replace": lambda cluster: cluster.replace(PODS, "a", "default", {}),
    "patch": lambda cluster: cluster.patch(PODS, "a", "default", {}),
    "apply": lambda cluster: cluster.send(ApiRequest("apply", PODS, "a", "default", body={}, manager="me")),
    "delete": lambda cluster: cluster.delete(PODS, "a", "default", uid="u1"),
    "watch": lambda cluster: anext(cluster.watch(SCOPE, since="1")),
}


@pytest.fixture
def sent(served):
    """Return a function that returns the number of attempts and the final status for a repeating response."""

    def sent(verb, answer):
        async def test(server, cluster):
            for method in ("GET", "POST", "PUT", "PATCH", "DELETE"):
                for path in (
                    PATH,
                    f"{PATH}?watch",
                    "/api/v1/namespaces/default/pods/a",
                    "/api/v1/namespaces/default/pods",
                ):
                    server.on(method, path, answer)
            with pytest.raises(ApiError) as caught:
                await VERBS[verb](cluster)
            return len(server.asked), caught.value.status

        return served(test)

    return sent


@pytest.mark.parametrize("status", [400, 401, 403, 404, 405, 409, 413, 415, 422])
@pytest.mark.parametrize("verb", VERBS)
def test_client_error_is_not_retried(sent, verb, status):
    assert sent(verb, status_answer(status)) == (1, status)


@pytest.mark.parametrize("status", [429, 500, 503])
@pytest.mark.parametrize(
    "verb, times",
    [("get", 4), ("list", 4), ("replace", 4), ("patch", 4), ("apply", 4), ("delete", 4), ("create", 1), ("watch", 1)],
)
def test_transient_error_is_retried_except_for_create_and_watch(sent, verb, times, status):
    """A create may already have been applied, and the reflector restarts a watch."""
    assert sent(verb, status_answer(status)) == (times, status)


def test_create_with_a_lost_response_is_not_retried(sent):

    async def answer(request):
        request.transport.close()
        return await json_answer({})(request)

    assert sent("create", answer) == (1, 0)


def test_create_is_not_retried_after_a_500(served):
    """If the first attempt was applied, a retry would fail with AlreadyExists."""

    async def test(server, cluster):
        server.on("POST", "/api/v1/namespaces/default/pods", status_answer(500))
        with pytest.raises(ApiError):
            await cluster.create(PODS, {"metadata": {"name": "a"}}, "default")
        return server.requests("/api/v1/namespaces/default/pods", "POST")

    assert len(served(test)) == 1


@pytest.mark.parametrize("header, body", [("0", None), (None, 0)], ids=["header", "body"])
def test_429_is_retried(served, header, body):

    async def test(server, cluster):
        busy = text_answer("Too many requests", 429, **({"Retry_After": header} if header else {}))
        if header is None:
            busy = json_answer({"kind": "Status", "code": 429, "details": {"retryAfterSeconds": body}}, 429)
        server.on("GET", "/api/v1/namespaces/default/pods/a", busy, json_answer({"metadata": {"name": "a"}}))
        return await cluster.get(PODS, "a", "default")

    assert served(test)["metadata"]["name"] == "a"


@pytest.mark.parametrize("shape", ["seconds", "body", "date"])
def test_persistent_429_carries_retry_after(served, shape):
    date = email.utils.formatdate(time.time() + 100, usegmt=True)
    answer = {
        "seconds": text_answer("Too many requests", 429, Retry_After="100"),
        "body": json_answer({"kind": "Status", "code": 429, "details": {"retryAfterSeconds": 100}}, 429),
        "date": text_answer("Too many requests", 429, Retry_After=date),
    }[shape]

    async def test(server, cluster):
        server.on("GET", PATH + "?watch", answer)
        return (await take(cluster, since="5"))[-1]

    failure = served(test)
    assert isinstance(failure, TooManyRequests) and 95 <= failure.retry_after <= 100


@pytest.mark.parametrize("details", [{"retryAfterSeconds": "soon"}, {"retryAfterSeconds": None}, [1], "odd"], ids=repr)
def test_429_with_a_malformed_status_is_still_a_429(sent, details):
    body = {"kind": "Status", "code": "429", "reason": ["odd"], "message": {"odd": 1}, "details": details}
    assert sent("get", json_answer(body, 429)) == (4, 429)


# Credentials.


def test_401_triggers_a_new_login_and_a_retry(served):
    logins = []

    async def test(server, cluster):
        async def answer(request):
            if request.headers["Authorization"] != "Bearer token-2":
                return await status_answer(401, "Unauthorized")(request)
            return await json_answer({"metadata": {"name": "a"}})(request)

        server.on("GET", "/api/v1/namespaces/default/pods/a", answer)

        return await cluster.get(PODS, "a", "default")

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:

            def login(**_):
                logins.append(1)
                return kopf.ConnectionInfo(server=server.url, token=f"token-{len(logins)}")

            return await test(server, await server.cluster([login]))

    assert asyncio.run(main())["metadata"]["name"] == "a" and len(logins) == 2


def test_login_handler_needs_no_kwargs():

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:

            def login():
                return kopf.ConnectionInfo(server=server.url, token="token")

            server.on("GET", "/api/v1/namespaces/default/pods/a", json_answer({"metadata": {"name": "a"}}))
            return await (await server.cluster([login])).get(PODS, "a", "default")

    assert asyncio.run(main())["metadata"]["name"] == "a"


def test_concurrent_401s_cause_one_login(served):
    logins = []

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:

            async def login(**_):
                logins.append(1)
                await asyncio.sleep(0.05)
                return kopf.ConnectionInfo(server=server.url, token=f"token-{len(logins)}")

            async def answer(request):
                good = request.headers["Authorization"] == "Bearer token-2"
                return await (json_answer({}) if good else status_answer(401))(request)

            server.on("GET", "/api/v1/namespaces/default/pods/a", answer)
            cluster = await server.cluster([login])
            return await asyncio.gather(*(cluster.get(PODS, "a", "default") for _ in range(50)))

    assert len(asyncio.run(main())) == 50 and len(logins) == 2


def test_persistent_401_raises_and_later_credentials_work(served):
    good = []

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:

            def login(**_):
                return kopf.ConnectionInfo(server=server.url, token="good" if good else "bad")

            async def answer(request):
                right = request.headers["Authorization"] == "Bearer good"
                return await (json_answer({}) if right else status_answer(401))(request)

            server.on("GET", "/api/v1/namespaces/default/pods/a", answer)
            cluster = await server.cluster([login])
            with pytest.raises(ApiError) as caught:
                await cluster.get(PODS, "a", "default")
            good.append(True)
            await asyncio.sleep(0.01)
            for _ in range(3):
                try:
                    return caught.value.status, await cluster.get(PODS, "a", "default")
                except ApiError:
                    await asyncio.sleep(0.05)

    assert asyncio.run(main()) == (401, {})


@pytest.fixture
def kubeconfig(tmp_path, monkeypatch):
    """Return a function that writes a kubeconfig for a server and returns the path of its token file."""
    token = tmp_path / "token"

    def write(server, **user):
        config = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": server.url}}],
            "users": [{"name": "u", "user": user or {"tokenFile": "token"}}],
        }
        (tmp_path / "config").write_text(yaml.safe_dump(config))
        return token

    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    return write


def only(good):
    """Respond with 401 unless the request has a token in `good`."""

    async def answer(request):
        right = request.headers.get("Authorization", "").removeprefix("Bearer ") in good
        return await (json_answer({"metadata": {"name": "a"}}) if right else status_answer(401))(request)

    return answer


def connected(test, **options):
    """Return a coroutine function that calls `before(server)` to set up credentials, then `test(server, cluster)`."""

    async def main(before):
        async with asyncio.timeout(20), ScriptedServer() as server:
            before(server)
            cluster = RemoteCluster(**options)
            await cluster.open()
            try:
                return await test(server, cluster)
            finally:
                await cluster.close()

    return main


def test_rotated_token_file_is_read_before_any_401(kubeconfig):
    good, seen = {"one"}, []

    def before(server):
        kubeconfig(server).write_text("one")
        server.on("GET", "/api/v1/namespaces/default/pods/a", only(good))

    async def test(server, cluster):
        for token in ("one", "two", "three"):
            (Path(os.environ["KUBECONFIG"]).parent / "token").write_text(token)
            good.clear()
            good.add(token)
            await cluster.get(PODS, "a", "default")
        return [one.headers["Authorization"] for one in server.requests("/api/v1/namespaces/default/pods/a")]

    seen = asyncio.run(connected(test)(before))
    assert seen == ["Bearer one", "Bearer two", "Bearer three"]


def test_ca_file_is_reread_after_a_connection_failure(tmp_path, write_pair):
    old, new = write_pair(tmp_path / "old"), write_pair(tmp_path / "new")
    authority = tmp_path / "ca.crt"
    authority.write_text(old)

    async def main():
        async with asyncio.timeout(20), ScriptedServer(tmp_path / "new") as server:
            server.on("GET", "/api/v1/namespaces/default/pods/a", json_answer({"metadata": {"name": "a"}}))
            config = {
                "current-context": "c",
                "contexts": [{"name": "c", "context": {"cluster": "c"}}],
                "clusters": [{"name": "c", "cluster": {"server": server.url, "certificate-authority": "ca.crt"}}],
            }
            (tmp_path / "config").write_text(yaml.safe_dump(config))
            cluster = RemoteCluster(kubeconfig=tmp_path / "config", retries=())
            await cluster.open()
            with pytest.raises(Unreachable, match="certificate verify failed"):
                await cluster.get(PODS, "a", "default")
            authority.write_text(new)
            found = await cluster.get(PODS, "a", "default")
            await cluster.close()
            return found

    assert asyncio.run(main()) == {"metadata": {"name": "a"}}


def test_changed_kubeconfig_token_is_used_after_a_401(kubeconfig):
    good = {"one"}

    def before(server):
        kubeconfig(server, token="one")
        server.on("GET", "/api/v1/namespaces/default/pods/a", only(good))

    async def test(server, cluster):
        await cluster.get(PODS, "a", "default")
        kubeconfig(server, token="two")
        good.clear()
        good.add("two")
        return await cluster.get(PODS, "a", "default")

    assert asyncio.run(connected(test)(before))["metadata"]["name"] == "a"


def test_kubeconfig_switched_to_another_server_is_ignored(kubeconfig, caplog):
    """Switching the kubectl context must not move a running operator to another cluster."""

    def before(server):
        kubeconfig(server, token="one")
        server.on("GET", "/api/v1/namespaces/default/pods/a", only({"two"}))

    async def test(server, cluster):
        class Other:
            url = "http://127.0.0.1:1"

        kubeconfig(Other, token="two")
        with pytest.raises(ApiError) as caught:
            await cluster.get(PODS, "a", "default")
        return caught.value.status

    assert asyncio.run(connected(test)(before)) == 401
    assert "now points to another server" in caplog.text


@pytest.mark.rule("20.3")
@pytest.mark.parametrize("seconds", [3600, 5, -60])
def test_plugin_token_near_or_past_expiry_is_used_until_rejected(kubeconfig, tmp_path, seconds):
    stamp = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=seconds)).isoformat()
    status = json.dumps({"status": {"token": "TOKEN", "expirationTimestamp": stamp}})
    script = tmp_path / "plug"
    script.write_text(
        f"#!/bin/sh\necho >> {tmp_path}/runs\nn=$(wc -l < {tmp_path}/runs | tr -d ' ')\n"
        f"cat <<'E' | sed s/TOKEN/token-$n/\n{status}\nE\n"
    )
    script.chmod(0o755)
    good = {"token-1"}

    def before(server):
        kubeconfig(
            server,
            exec={"apiVersion": "client.authentication.k8s.io/v1", "command": "./plug", "interactiveMode": "Never"},
        )
        server.on("GET", "/api/v1/namespaces/default/pods/a", only(good))

    async def test(server, cluster):
        for _ in range(5):
            await cluster.get(PODS, "a", "default")
        assert len((tmp_path / "runs").read_text()) == 1
        good.clear()
        good.add("token-2")
        await cluster.get(PODS, "a", "default")
        good.clear()
        for _ in range(5):
            with pytest.raises(ApiError):
                await cluster.get(PODS, "a", "default")
        return len((tmp_path / "runs").read_text())

    assert asyncio.run(connected(test)(before)) <= 4


def test_hanging_plugin_does_not_block_exit(kubeconfig, tmp_path):
    """A plugin may be waiting for user input."""
    script = tmp_path / "plug"
    script.write_text(f"#!/bin/sh\necho $$ > {tmp_path}/pid\nexec sleep 120\n")
    script.chmod(0o755)
    code = (
        "import asyncio, os\nfrom opkit._client.remote import RemoteCluster\n"
        "async def main():\n    login = asyncio.create_task(RemoteCluster().open())\n"
        f"    while not login.done() and not os.path.exists({str(tmp_path / 'pid')!r}): await asyncio.sleep(0.05)\n"
        "    await asyncio.wait_for(login, 0.2)\n"
        "asyncio.run(main())\n"
    )

    class Server:
        url = "http://127.0.0.1:1"

    kubeconfig(Server, exec={"command": "./plug"})
    started = time.monotonic()
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    took = time.monotonic() - started
    os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)  # the plugin is still running
    assert "TimeoutError" in done.stderr and took < 60


def test_open_watch_survives_a_token_rotation(kubeconfig):

    def before(server):
        kubeconfig(server).write_text("one")
        server.on("GET", PATH + "?watch", stream(event("ADDED", "a"), pause(0.3), event("ADDED", "b")))
        server.on("GET", "/api/v1/namespaces/default/pods/a", only({"two"}))

    async def test(server, cluster):
        watching = asyncio.create_task(take(cluster, since="5"))
        await asyncio.sleep(0.1)
        (Path(os.environ["KUBECONFIG"]).parent / "token").write_text("two!"[:3] + "\n")
        await cluster.get(PODS, "a", "default")
        taken = await watching
        await cluster.get(PODS, "a", "default")
        return names(taken), cluster._sessions.retired

    assert asyncio.run(connected(test)(before)) == ([("ADDED", "a"), ("ADDED", "b")], [])


def test_service_account_token_is_reread(monkeypatch, tmp_path):
    """The kubelet rotates it every hour."""
    token = tmp_path / "token"
    token.write_text("one\n")
    good = {"one"}
    monkeypatch.setattr(logins, "SERVICE_ACCOUNT", tmp_path)

    def before(server):
        monkeypatch.setattr(logins, "_SERVICE", server.url)
        server.on("GET", "/api/v1/namespaces/default/pods/a", only(good))

    async def test(server, cluster):
        await cluster.get(PODS, "a", "default")
        token.write_text("two\n".strip())
        good.clear()
        good.add("two")
        await cluster.get(PODS, "a", "default")
        return [one.headers["Authorization"] for one in server.asked]

    assert asyncio.run(connected(test)(before)) == ["Bearer one", "Bearer two"]


def test_explicit_kubeconfig_takes_precedence_over_other_logins(kubeconfig, monkeypatch, tmp_path):

    def before(server):
        kubeconfig(server, token="named")
        (tmp_path / "config").rename(tmp_path / "named")
        (tmp_path / "token").write_text("of a pod")
        monkeypatch.setattr(logins, "SERVICE_ACCOUNT", tmp_path)
        server.on("GET", "/api/v1/namespaces/default/pods/a", only({"named"}))

    async def test(server, cluster):
        return await cluster.get(PODS, "a", "default")

    options = {"kubeconfig": tmp_path / "named", "context": "c", "logins": [lambda **_: None]}
    assert asyncio.run(connected(test, **options)(before))["metadata"]["name"] == "a"


def test_invalid_tls_data_is_reported_at_startup_without_its_content():
    pem = "-----BEGIN CERTIFICATE-----\nc2VjcmV0\n-----END CERTIFICATE-----\n"

    async def main(**given):
        cluster = RemoteCluster(logins=[lambda **_: kopf.ConnectionInfo(server="https://127.0.0.1:1", **given)])
        with pytest.raises(CredentialsError) as caught:
            await cluster.open()
        await cluster.close()
        return str(caught.value)

    assert "certificate authority" in asyncio.run(main(ca_data=pem))
    message = asyncio.run(main(certificate_data=pem, private_key_data=pem))
    assert "client certificate with its key" in message and "c2VjcmV0" not in message and "\n" not in message


# Writes.


@pytest.mark.parametrize(
    "kind, media",
    [
        ("merge", "application/merge-patch+json"),
        ("json", "application/json-patch+json"),
        ("strategic", "application/strategic-merge-patch+json"),
    ],
)
def test_each_patch_type_has_its_content_type(served, kind, media):

    async def test(server, cluster):
        path = "/api/v1/namespaces/default/pods/a/status"
        server.on("PATCH", path, json_answer({}))
        await cluster.patch(PODS, "a", "default", {"status": {}}, type=kind, subresource="status")
        return server.requests(path, "PATCH")[0]

    asked = served(test)
    assert asked.headers["Content-Type"] == media and asked.json() == {"status": {}}


def test_delete_sends_a_uid_precondition(served):

    async def test(server, cluster):
        path = "/api/v1/namespaces/default/pods/a"
        server.on("DELETE", path, json_answer({}))
        await cluster.delete(PODS, "a", "default", uid="u1")
        return server.requests(path, "DELETE")[0].json()

    assert served(test)["preconditions"] == {"uid": "u1"}


@pytest.mark.parametrize(
    ("options", "policy"),
    [({}, "Background"), ({"propagation": "foreground"}, "Foreground"), ({"propagation": "orphan"}, "Orphan")],
)
def test_propagation_policy_is_always_sent(served, options, policy):
    """The server's default differs by kind: Jobs would orphan their Pods."""

    async def test(server, cluster):
        path = "/api/v1/namespaces/default/pods/a"
        server.on("DELETE", path, json_answer({}))
        await cluster.delete(PODS, "a", "default", **options)
        return server.requests(path, "DELETE")[0].json()

    assert served(test)["propagationPolicy"] == policy


def test_apply_sends_the_field_manager_and_force(served):

    async def test(server, cluster):
        path = "/api/v1/namespaces/default/pods/a"
        server.on("PATCH", path, json_answer({}))
        for force in (False, True):
            await cluster.send(
                ApiRequest("apply", PODS, "a", "default", body={"kind": "Pod"}, manager="me", force=force)
            )
        return [one.query for one in server.requests(path, "PATCH")]

    common = {"fieldManager": "me", "fieldValidation": "Ignore"}
    assert served(test) == [{**common, "force": "false"}, {**common, "force": "true"}]


def test_a_list_continues_through_empty_pages(served):
    async def test(server, cluster):
        server.on("GET", PATH, *(pod_list(token=f"t{number}") for number in range(50)), pod_list("a"))
        return [item["metadata"]["name"] for item in await cluster.list(PODS)]

    assert served(test) == ["a"]


@pytest.mark.parametrize("is_watch", [False, True])
def test_a_list_is_not_paged_after_its_continue_token_expired(served, is_watch):
    async def answer(request):
        if "continue" in request.query:
            return await status_answer(410, "Expired")(request)
        return await (pod_list("a", token="t") if "limit" in request.query else pod_list("a", "b"))(request)

    async def test(server, cluster):
        server.on("GET", PATH, answer)
        server.on("GET", PATH + "?watch", stream())
        if not is_watch:
            return [item["metadata"]["name"] for item in await cluster.list(PODS)]
        assert (await take(cluster))[-1].status == 410
        return [name for _, name in names(await take(cluster))[1:3]]

    assert served(test) == ["a", "b"]


def test_watch_timeout_is_shorter_than_the_silence_timeout(served):
    """The API doesn't guarantee bookmarks, so an accepted request also counts as activity."""

    async def test(server, cluster):
        server.on("GET", PATH + "?watch", stream())
        batches = [batch async for batch in cluster.watch(SCOPE, since="5", inactivity_timeout=90)]
        return batches, server.requests(PATH)[0].query["timeoutSeconds"]

    assert served(test) == ([()], "75")
