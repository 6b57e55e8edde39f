"""Test the state shared by all versions of a resource, and when it is released."""

import weakref

import pytest

import opkit

V1, V2 = (("example.com", version, "webs") for version in ("v1", "v2"))
SECOND = pytest.mark.parametrize("second", [V2, V1], ids=["two versions", "two watches"])
LEAVES = pytest.mark.parametrize(
    ("leaves", "is_kept"),
    [(["first"], True), (["second"], True), (["first", "second"], False)],
    ids=["first", "second", "both"],
)


class Connection:
    """Stand in for a value that a handler keeps in the memo."""


@pytest.fixture
def connections():
    """Return the connections that are still in a memo."""
    return weakref.WeakSet()


@pytest.fixture
def operator(event_injector, registry, connections):
    """Return a factory for an operator with the controllers `first` and `second`, each with its own label and watch."""

    def make(second):
        for name, resource in ("first", V1), ("second", second):

            @opkit.reconcile(*resource, controller=name, label_selector=name, registry=registry)
            async def reconcile(memo):
                connections.add(memo.setdefault("connection", Connection()))

        settings = opkit.Settings(retry=opkit.Retry(initial=10, jitter=0))
        settings.watch.strategy = "per-controller"
        settings.finalizers.on_leave = "detach"
        return event_injector(registry, settings)

    return make


def add(op):
    web = op.add(V1, "a", labels={"first": "", "second": ""})
    op.settle()
    return web


def unlabel(op, web, labels):
    op.modify(web, {"metadata": {"labels": dict.fromkeys(labels)}})
    op.drain()


def events(op, web):
    return [line["type"] for line in op.explain(web) if line["what"] == "event"]


@SECOND
@LEAVES
def test_memo_is_released_with_the_last_watch_and_history_stays(
    operator, registry, connections, second, leaves, is_kept
):

    # The end of a delete handler call is another occasion to release the memo.
    @opkit.delete(*V1, controller="first", registry=registry)
    async def gone():
        pass

    op = operator(second)
    web = add(op)
    assert len(connections) == 1
    unlabel(op, web, leaves)
    assert len(connections) == is_kept
    through = V1 if "second" in leaves else second
    assert events(op, (through, "a")).count("DELETED") == len(leaves)


@SECOND
@LEAVES
def test_finalizer_result_is_kept_while_any_watch_caches_the_object(operator, registry, second, leaves, is_kept):
    async def cleanup():
        pass

    for resource in sorted({V1, second}):
        opkit.finalizer(*resource, name="example.com/cleanup", registry=registry)(cleanup)

    op = operator(second)
    web = add(op)
    op.fail("patch", "webs").times(2, status=500)  # each controller fails to remove the finalizer
    op.delete(web)
    op.advance(1)
    assert op.exists(web) and len(op.calls("cleanup")) == 1
    unlabel(op, web, leaves)
    op.settle()
    assert not op.exists(web) and len(op.calls("cleanup")) == (1 if is_kept else 2)


@SECOND
def test_memo_is_kept_for_a_pending_delete_handler(operator, registry, connections, second):
    seen = []

    @opkit.delete(*second, controller="second", registry=registry)
    async def gone(memo):
        seen.append(list(memo))

    op = operator(second)
    web = add(op)
    with op.pause("gone"):
        op.delete(web)
        op.drain()
        assert len(connections) == 1 and events(op, web).count("DELETED") == 2
    op.settle()
    assert seen == [["connection"]] and not connections


def test_full_name_and_short_name_resolve_to_the_same_kind(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webs", controller="one", registry=registry)
    async def one(patch, spec):
        patch.setdefault("spec", {})["seen"] = spec["n"]

    @opkit.reconcile("web", controller="two", registry=registry)
    async def two(spec):
        two.seen.append((spec["n"], spec.get("seen")))

    two.seen = []
    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.calls("one")) == 2 and two.seen[-1] == (2, 2)
    assert [line["what"] for line in op.explain(web)].count("write") == 2
