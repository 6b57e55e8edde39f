"""Leaving: what is looked at and written when objects have left their selector."""

import asyncio
import logging
import types

import pytest

from opkit import Settings
from opkit._core.api.resource import Resource, ServedAs
from opkit._core.config.settings import OnLeave
from opkit._core.reconcile.report import Outcome
from opkit._core.reconcile.retry import Retry
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.controller.finalizers import Finalizers
from opkit._runtime.controller.selector_exit import SelectorExit
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError

WEBAPPS = Resource("example.com", "v1", "webapps")
OURS = "example.com/cleanup"


def webapp(name, *finalizers, wanted=False):
    labels = {"wanted": "yes"} if wanted else {}
    meta = {"name": name, "namespace": "ns", "uid": name, "labels": labels, "finalizers": list(finalizers)}
    return {"metadata": meta}


class Server:
    """Objects by their names; every request is written down."""

    def __init__(self, *bodies):
        self.bodies = {body["metadata"]["name"]: body for body in bodies}
        self.requests = []
        self.failure = None

    async def list(self, resource, namespace):
        self.requests.append(("list", namespace))
        return list(self.bodies.values())

    async def fresh(self, resource, raw):
        name, self.asked_of = raw["metadata"]["name"], resource
        self.requests.append(("get", name))
        if self.failure is not None:
            raise self.failure
        if name not in self.bodies:
            raise ObjectGone.was(raw)
        return self.bodies[name]

    async def patch(self, resource, name, namespace, patch, *, type, manager):
        self.requests.append(("patch", name))
        self.bodies[name]["metadata"]["finalizers"].remove(patch[-2]["value"])
        return self.bodies[name]


class Room:
    """The finalizers of one resource, and a coordinator that serves what is asked for when it is told to."""

    def __init__(self, *bodies, policy=OnLeave.DETACH, declared=(OURS,), outcome=Outcome.SUCCESS):
        self.server = Server(*bodies)
        settings = Settings(retry=Retry(jitter=0))
        settings.finalizers.on_leave = policy
        runtime = types.SimpleNamespace(
            settings=settings,
            writer=self.server,
            cluster=self.server,
            clock=types.SimpleNamespace(now=lambda: 100.0),
            random=types.SimpleNamespace(random=lambda: 0.0),
        )
        self.waiting, self.finalized = [], []
        self.outcome = outcome
        self.served_as = ServedAs(WEBAPPS)
        self.leaving = SelectorExit(
            self,
            resource=self.served_as,
            runtime=runtime,
            finalizers=Finalizers(self.served_as, [Finalizer(name, None, None) for name in declared], self.server),
            coordinator=self,
        )

    def is_ours(self, raw):
        return True

    def is_wanted(self, raw):
        return "wanted" in raw["metadata"]["labels"]

    def join(self, controller_queue):
        self.controller_queue = controller_queue

    def add(self, controller_queue, request):
        assert controller_queue is self.controller_queue
        self.waiting.append(request)

    def attached(self, raw):
        return [name for name in raw["metadata"]["finalizers"] if name == OURS]

    async def finalize(self, raw, request, only):
        self.finalized.append((raw["metadata"]["name"], request.attempt))
        return types.SimpleNamespace(outcome=self.outcome, requeue_after=None)

    def serve(self):
        """Serve what waits, and what that asks for; gives the requests that are to be made again later."""

        async def main():
            later = []
            while self.waiting:
                later.append(await self.controller_queue.serve(self.waiting.pop(0)))
            return [request for request in later if request is not None]

        return asyncio.run(main())


def test_what_has_left_loses_ours_and_keeps_the_others():
    """After one look at what has become of it."""
    room = Room(webapp("a", "other.io/keep", OURS))
    room.leaving.note(webapp("a", "other.io/keep", OURS))
    assert not room.serve()
    assert room.server.requests == [("get", "a"), ("patch", "a")]
    assert room.server.bodies["a"]["metadata"]["finalizers"] == ["other.io/keep"]


@pytest.mark.parametrize(
    "room", [Room(webapp("a", OURS), policy=OnLeave.KEEP), Room(webapp("a", "other.io/keep"))], ids=["kept", "not ours"]
)
def test_nobody_asks_about_what_has_nothing_to_lose(room):
    """Neither when it leaves..."""
    room.leaving.note(room.server.bodies["a"])
    assert not room.waiting


@pytest.mark.parametrize(
    "room",
    [Room(webapp("a", OURS), policy=OnLeave.KEEP), Room(webapp("a", OURS), declared=())],
    ids=["kept", "none declared"],
)
def test_nobody_looks_around_for_nothing(room):
    """... nor at the start."""
    room.leaving.sweep("ns")
    assert not room.waiting


@pytest.mark.parametrize("namespace", ["ns", None])
def test_a_look_around_finds_what_has_ours_and_is_not_wanted(namespace):
    """It lists once, where it was told to, and asks only about those."""
    room = Room(webapp("left", OURS), webapp("wanted", OURS, wanted=True), webapp("foreign", "other.io/keep"))
    room.leaving.sweep(namespace)
    assert not room.serve()
    assert room.server.requests == [("list", namespace), ("get", "left"), ("patch", "left")]


def test_what_has_left_is_looked_for_in_the_version_that_is_served_now():
    """The one that it was seen through may be withdrawn."""
    room = Room(webapp("a", OURS))
    room.leaving.note(webapp("a", OURS))
    room.served_as.move(now := Resource("example.com", "v2", "webapps"))
    room.serve()
    assert room.server.asked_of == now


@pytest.mark.parametrize("became", [None, webapp("a", OURS, wanted=True)], ids=["gone", "wanted again"])
def test_what_has_gone_or_come_back_in_the_meantime_is_left_alone(became, caplog):
    """Nothing is written, and nothing said."""
    caplog.set_level(logging.INFO)
    room = Room(*([became] if became else []))
    room.leaving.note(webapp("a", OURS))
    assert not room.serve()
    assert room.server.requests == [("get", "a")] and not caplog.messages


def test_taking_off_without_running_is_told(caplog):
    """Somebody may look for what those cleanups would have cleaned up."""
    caplog.set_level(logging.INFO)
    room = Room(webapp("a", OURS))
    room.leaving.note(webapp("a", OURS))
    room.serve()
    (message,) = caplog.messages
    assert "ns/a" in message and "without calling them" in message


def test_a_refusal_is_told_and_tried_again_with_growing_pauses(caplog):
    """With the pauses of failed runs, on the same object, for as long as it takes."""
    room = Room(webapp("a", OURS))
    room.server.failure = ApiError("no", status=403)
    room.leaving.note(webapp("a", OURS))
    pauses = []
    for attempt in (2, 3, 4):
        (again,) = room.serve()
        assert (again.key, again.attempt, again.body) == ("a", attempt, webapp("a", OURS))
        pauses.append(again.due - 100.0)
        room.waiting.append(again)
    assert pauses == sorted(set(pauses))
    assert len(caplog.messages) == 3 and "; will retry: 403" in caplog.text
    room.server.failure = None
    assert not room.serve()
    assert room.server.bodies["a"]["metadata"]["finalizers"] == []


@pytest.mark.parametrize(
    ("outcome", "done"), [(Outcome.SUCCESS, True), (Outcome.SKIPPED, True), (Outcome.FAILURE, False)]
)
def test_finalizers_that_are_to_run_are_run_until_they_succeed(outcome, done):
    """Then the run has taken them off: nothing is stripped."""
    room = Room(webapp("a", OURS), policy=OnLeave.FINALIZE, outcome=outcome)
    room.leaving.note(webapp("a", OURS))
    again = room.serve()
    assert room.finalized == [("a", 1)] and room.server.requests == [("get", "a")]
    assert [request.attempt for request in again] == ([] if done else [2])
