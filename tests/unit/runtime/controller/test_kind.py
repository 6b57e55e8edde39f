"""Kinds: what all versions of a resource share, and how long it is kept."""

import types

import pytest

import opkit
from opkit import Settings
from opkit._core.timing.clock import LoopClock
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.controller.kind import Kind
from opkit._runtime.observers.observer import Observer


class Member:
    """A resource of the kind, which knows some objects and is to say goodbye to others."""

    def __init__(self, known=(), *more, goodbyes=()):
        self.stores = dict(enumerate((set(known), *map(set, more))))
        self.goodbyes = set(goodbyes)

    def has_pending_delete(self, uid):
        return uid in self.goodbyes


@pytest.fixture
def kind(loop):
    runtime = types.SimpleNamespace(settings=Settings(), clock=LoopClock(loop), observer=Observer(), lead=LeaderState())

    async def make():
        return Kind(runtime)

    made = loop.run_until_complete(make())
    made.memos["u"] = object()
    made.cleanups.succeeded.add(("u", "example.com/cleanup"))
    made.observer.on_event("u", "ADDED", "controller", True, "every filter")
    return made


def kept(kind):
    """Whether the memo, the cleanups and the decisions of the object are kept as those of a living one."""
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
def test_what_one_of_the_versions_still_knows_is_kept(kind, members):
    """An object that has left one watch lives on in another."""
    for member in members:
        kind.join(member)
    kind.forget("u", "default/a")
    kind.drop_memo("u")
    assert kept(kind) == [True, True, True]


def test_nothing_is_kept_of_what_nobody_knows(kind):
    """But what explains its end."""
    kind.join(Member("v"))
    kind.join(Member())
    kind.forget("u", "default/a")
    assert kept(kind) == [False, False, False]
    assert kind.decision_log.explain_gone("default/a")


def test_the_memo_is_kept_for_the_last_goodbye(kind):
    """Whichever version is to say it."""
    silent, speaking = Member(), Member(goodbyes="u")
    kind.join(silent)
    kind.join(speaking)
    kind.forget("u", "default/a")
    assert kept(kind) == [True, False, False]
    speaking.goodbyes.clear()
    kind.drop_memo("u")
    assert kept(kind) == [False, False, False]


@pytest.mark.rule("14.4")
def test_a_kind_that_is_named_in_two_ways_is_one(event_injector):
    """With its version, and by a short name: who writes is not woken by that, and it is told once."""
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
