"""Test the reads and writes for objects that leave their selector with our finalizers attached."""

import asyncio
import logging
import types

import pytest

from opkit import Settings
from opkit._core.api.resource import Resource, TrackedResource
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
    """Hold objects by name and record every request."""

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


class Harness:
    """Wrap a SelectorExit with a fake controller and a manually driven coordinator."""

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
        self.served_as = TrackedResource(WEBAPPS)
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
        """Process all queued requests and return those to be retried later."""

        async def main():
            later = []
            while self.waiting:
                later.append(await self.controller_queue.serve(self.waiting.pop(0)))
            return [request for request in later if request is not None]

        return asyncio.run(main())


def test_leaving_removes_only_our_finalizers():
    harness = Harness(webapp("a", "other.io/keep", OURS))
    harness.leaving.note(webapp("a", "other.io/keep", OURS))
    assert not harness.serve()
    assert harness.server.requests == [("get", "a"), ("patch", "a")]
    assert harness.server.bodies["a"]["metadata"]["finalizers"] == ["other.io/keep"]


@pytest.mark.parametrize(
    "harness",
    [Harness(webapp("a", OURS), policy=OnLeave.KEEP), Harness(webapp("a", "other.io/keep"))],
    ids=["kept", "not ours"],
)
def test_leaving_needs_no_request_when_no_finalizer_is_to_be_removed(harness):
    harness.leaving.note(harness.server.bodies["a"])
    assert not harness.waiting


@pytest.mark.parametrize(
    "harness",
    [Harness(webapp("a", OURS), policy=OnLeave.KEEP), Harness(webapp("a", OURS), declared=())],
    ids=["kept", "none declared"],
)
def test_sweep_is_skipped_when_no_finalizer_is_to_be_removed(harness):
    harness.leaving.sweep("ns")
    assert not harness.waiting


@pytest.mark.parametrize("namespace", ["ns", None])
def test_sweep_finds_unselected_objects_with_our_finalizer(namespace):
    harness = Harness(webapp("left", OURS), webapp("wanted", OURS, wanted=True), webapp("foreign", "other.io/keep"))
    harness.leaving.sweep(namespace)
    assert not harness.serve()
    assert harness.server.requests == [("list", namespace), ("get", "left"), ("patch", "left")]


def test_object_is_read_through_the_currently_served_version():
    harness = Harness(webapp("a", OURS))
    harness.leaving.note(webapp("a", OURS))
    harness.served_as.move(now := Resource("example.com", "v2", "webapps"))
    harness.serve()
    assert harness.server.asked_of == now


@pytest.mark.parametrize("became", [None, webapp("a", OURS, wanted=True)], ids=["gone", "wanted again"])
def test_deleted_or_reselected_object_is_left_unchanged(became, caplog):
    caplog.set_level(logging.INFO)
    harness = Harness(*([became] if became else []))
    harness.leaving.note(webapp("a", OURS))
    assert not harness.serve()
    assert harness.server.requests == [("get", "a")] and not caplog.messages


def test_removing_finalizers_without_running_them_is_logged(caplog):
    caplog.set_level(logging.INFO)
    harness = Harness(webapp("a", OURS))
    harness.leaving.note(webapp("a", OURS))
    harness.serve()
    (message,) = caplog.messages
    assert "ns/a" in message and "without calling them" in message


def test_api_error_is_logged_and_retried_with_backoff(caplog):
    harness = Harness(webapp("a", OURS))
    harness.server.failure = ApiError("no", status=403)
    harness.leaving.note(webapp("a", OURS))
    pauses = []
    for attempt in (2, 3, 4):
        (again,) = harness.serve()
        assert (again.key, again.attempt, again.body) == ("a", attempt, webapp("a", OURS))
        pauses.append(again.due - 100.0)
        harness.waiting.append(again)
    assert pauses == sorted(set(pauses))
    assert len(caplog.messages) == 3 and "; will retry: 403" in caplog.text
    harness.server.failure = None
    assert not harness.serve()
    assert harness.server.bodies["a"]["metadata"]["finalizers"] == []


@pytest.mark.parametrize(
    ("outcome", "done"), [(Outcome.SUCCESS, True), (Outcome.SKIPPED, True), (Outcome.FAILURE, False)]
)
def test_finalize_policy_retries_finalizers_until_they_succeed(outcome, done):
    harness = Harness(webapp("a", OURS), policy=OnLeave.FINALIZE, outcome=outcome)
    harness.leaving.note(webapp("a", OURS))
    again = harness.serve()
    assert harness.finalized == [("a", 1)] and harness.server.requests == [("get", "a")]
    assert [request.attempt for request in again] == ([] if done else [2])
