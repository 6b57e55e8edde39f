"""Test that any list or watch response results in objects or an `ApiError`."""

import asyncio
import contextlib
import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from opkit import Resource
from opkit._client import listing
from opkit._client.remote import RemoteCluster
from opkit._core.api.protocol import Mark, WatchScope
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError
from tests.support.sizes import cases

SCOPE = WatchScope(Resource("", "v1", "pods", kind="Pod"))
KEYS = st.sampled_from(["metadata", "name", "uid", "labels", "resourceVersion", "continue", "items", "code", "details"])
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(0, 600) | st.text('a"\\{]é', max_size=3),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(KEYS, inner, max_size=3),
    max_leaves=6,
)
OBJECTS = (
    st.builds(lambda name, spec: {"metadata": {"name": name}, "spec": spec}, st.sampled_from("ab"), VALUES) | VALUES
)
TYPES = st.sampled_from(["ADDED", "MODIFIED", "DELETED", "BOOKMARK", "ERROR"]) | VALUES
DAMAGE = st.sampled_from([b"", b'"', b"\\", b"\xff", b"{", b"]", b",", b"\n", b"9" * 5000, b"[" * 3000 + b"]" * 3000])


def compact(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


@st.composite
def chunks(draw, texts):
    """Draw a text, damage it in up to two places, and split it."""
    text = draw(texts)
    for _ in range(draw(st.integers(0, 2))):
        at = draw(st.integers(0, len(text)))
        text = text[:at] + draw(DAMAGE) + text[at + draw(st.integers(0, 2)) :]
    cuts = sorted(draw(st.sets(st.integers(0, len(text)), max_size=4)))
    return [text[start:end] for start, end in zip([0, *cuts], [*cuts, len(text)], strict=True) if start < end]


class Response:
    status = 200

    def __init__(self, pieces):
        self.pieces = iter(pieces)

    def __aiter__(self):
        return self

    async def __anext__(self):
        if (piece := next(self.pieces, None)) is None:
            raise StopAsyncIteration
        return piece

    def close(self):
        pass


def watch(page, events):
    """Feed a list and a watch to a cache, and return the cached objects' names."""

    class Cluster(RemoteCluster):
        async def request(self, method, path, *, params, **options):
            return Response(events if "watch" in params else page)

    async def main():
        store = Store()
        with contextlib.suppress(ApiError):
            async for batch in Cluster(logins=[print], keep_managed_fields=False).watch(SCOPE):
                assert isinstance(batch, Mark) or all(len(event) == 2 for event in batch)
                store.apply(None, batch)
        return {name for _, name in store.names()}

    return asyncio.run(main())


def test_an_undamaged_response_is_cached():
    page = compact({"items": [{"metadata": {"name": "a"}}]})
    assert watch([page], [compact({"type": "ADDED", "object": {"metadata": {"name": "b"}}}) + b"\n"]) == {"a", "b"}


@settings(max_examples=cases(300))
@given(chunks(st.fixed_dictionaries({"items": st.lists(OBJECTS, max_size=4), "metadata": VALUES}).map(compact)))
@pytest.mark.full
def test_any_list_is_objects_or_an_api_error(page):
    enough, listing._ENOUGH = listing._ENOUGH, 8
    try:
        assert len(watch(page, [])) <= 4
    finally:
        listing._ENOUGH = enough


EVENTS = st.lists(st.fixed_dictionaries({"type": TYPES, "object": OBJECTS}).map(compact), max_size=4)


@settings(max_examples=cases(300))
@given(chunks(EVENTS.map(lambda lines: b"".join(line + b"\n" for line in lines))))
def test_any_watch_is_events_or_an_api_error(events):
    assert len(watch([b'{"items":[]}'], events)) <= 4
