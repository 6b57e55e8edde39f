"""Test the state shared by all versions of a resource, and when it is released."""

import types

import pytest

import opkit
from opkit import Settings
from opkit._core.timing.clock import LoopClock
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.controller.kind import KindState
from opkit._runtime.observers.observer import Observer


class Member:
    """Stand in for one served version, with cached objects and pending delete handlers."""

    def __init__(self, known=(), *more, pending_deletes=()):
        self.stores = dict(enumerate((set(known), *map(set, more))))
        self.pending_deletes = set(pending_deletes)

    def has_pending_delete(self, uid):
        return uid in self.pending_deletes


@pytest.fixture
def kind(loop):
    runtime = types.SimpleNamespace(
        settings=Settings(), clock=LoopClock(loop), observer=Observer(), lead=LeaderState(), writer=None
    )

    async def make():
        return KindState(runtime)

    made = loop.run_until_complete(make())
    made.memos["u"] = object()
    made.cleanups.succeeded.add(("u", "example.com/cleanup"))
    made.observer.on_event("u", "ADDED", "controller", True, "every filter")
    return made


def kept(kind):
    """Return whether the object's memo, cleanups and decisions are still kept."""
    return ["u" in kind.memos, bool(kind.cleanups.succeeded), len(kind.decision_log) == 1]


@pytest.mark.parametrize(
    "members",
    [
        [Member("u"), Member()],
        [Member(), Member("u")],
        [Member("", "u"), Member()],
        [Member("u", ""), Member("v")],
    ],
    ids=["first", "second", "another watch", "one of two"],
)
def test_state_is_kept_while_any_version_caches_the_object(kind, members):
    for member in members:
        kind.join(member)
    kind.forget("u", "default/a")
    kind.drop_memo("u")
    assert kept(kind) == [True, True, True]


def test_state_is_released_when_no_version_caches_the_object(kind):
    kind.join(Member("v"))
    kind.join(Member())
    kind.forget("u", "default/a")
    assert kept(kind) == [False, False, False]
    assert kind.decision_log.explain_gone("default/a")


def test_memo_is_kept_for_a_pending_delete_handler(kind):
    silent, speaking = Member(), Member(pending_deletes="u")
    kind.join(silent)
    kind.join(speaking)
    kind.forget("u", "default/a")
    assert kept(kind) == [True, False, False]
    speaking.pending_deletes.clear()
    kind.drop_memo("u")
    assert kept(kind) == [False, False, False]


@pytest.mark.rule("14.4")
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
