"""Test that the Event recorder posts in order, aggregates, and never blocks shutdown."""

import asyncio
import logging
import random

import pytest

import opkit
from opkit._core.timing.clock import LoopClock
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.recorder import recorder
from opkit._runtime.recorder.recorder import EventRecorder
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError
from opkit.observer import Observer


class Server:
    """Store Events by name, with a configurable delay per request."""

    def __init__(self, takes=0.0, refuses="", error=None):
        self.takes = takes
        self.refuses = refuses
        self.error = error or ApiError.of(403)
        """The error raised for the rejected reasons."""
        self.loses_answers = False
        self.kept = {}
        self.requests = []

    async def create(self, resource, body, namespace, *, manager):
        await self._take("create", body["reason"])
        if body["reason"] in self.refuses:
            raise self.error
        if (name := body["metadata"]["name"]) in self.kept:
            raise ApiError.of(409, "AlreadyExists")
        self.kept[name] = {**body, "namespace": namespace}
        if self.loses_answers:
            self.loses_answers = False
            raise ApiError.of(0)
        return self.kept[name]

    async def send(self, request):
        assert request.verb == "patch"
        name, patch = request.name, request.body
        await self._take("patch", sorted(patch))
        if self.kept.get(name, {}).get("reason", "?") in self.refuses:
            raise self.error
        if name not in self.kept:
            raise ApiError.of(404)
        self.kept[name].update(patch)
        return self.kept[name]

    async def _take(self, *request):
        self.requests.append(request)
        await asyncio.sleep(self.takes)

    def counts(self):
        return {event["reason"]: event["count"] for event in self.kept.values()}


class Desk:
    """Connect an EventRecorder to a fake server."""

    def __init__(self, loop, server):
        self.loop = loop
        self.server = server
        self.leader_state = LeaderState()
        writer = Writer(server, Observer(), self.leader_state)
        self.poster = EventRecorder(writer, LoopClock(loop), "opkit", random=random.Random(1))

    def post(self, *reasons, name="a", namespace="ns", message="text", **options):
        async def main():
            for reason in reasons:
                about = {"kind": "Web", "metadata": {"name": name, "namespace": namespace}}
                self.poster.post(about, reason, message, **options)

        self.loop.create_task(main())
        self.loop.run_now()

    def flush(self, within):
        """Flush the recorder and return the time when it finished."""

        async def main():
            await self.poster.flush(within)
            assert len(asyncio.all_tasks()) == 1, "nothing is left behind"
            return self.loop.time()

        task = self.loop.create_task(main())
        self.loop.run_until(self.loop.time() + 100)
        return task.result()


@pytest.fixture
def desk(loop):
    return lambda server=None: Desk(loop, server or Server())


def test_events_are_posted_sequentially_in_order(desk):
    one = desk(Server(takes=10))
    one.post("A", "B")
    one.post("C")
    assert one.server.requests == [("create", "A")]
    one.loop.run_until(100)
    assert one.server.requests == [("create", reason) for reason in "ABC"]


def test_rejected_event_does_not_block_the_next(desk):
    one = desk(Server(refuses="A"))
    one.post("A", "B")
    one.post("C")
    assert one.server.counts() == {"B": 1, "C": 1}


def test_queued_events_are_dropped_on_leadership_loss(desk):
    one = desk(Server(takes=10))
    one.post("A", "B", "C")
    one.leader_state.lose()
    one.loop.run_until(50)
    one.leader_state.gain()
    one.post("D")
    assert [reason for _, reason in one.server.requests] == ["A", "D"]


def test_identical_events_cause_one_request_a_minute(desk):
    one = desk()
    one.post("A")
    one.post(*"AAA")
    assert one.server.requests == [("create", "A")]
    one.loop.run_until(59)
    one.post("A")
    assert one.server.counts() == {"A": 1}
    one.loop.run_until(60)
    assert one.server.requests[1:] == [("patch", ["count", "lastTimestamp", "series"])]
    assert one.server.counts() == {"A": 5}
    one.loop.run_until(200)
    assert len(one.server.requests) == 2, "nothing is left to be written"
    one.post("A")
    assert one.server.counts() == {"A": 6}, "at once, since the last write is long ago"
    assert [event["namespace"] for event in one.server.kept.values()] == ["ns"]
    assert one.poster.outcomes == {"created": 1, "merged": 5, "updated": 2}


@pytest.mark.full
def test_thousands_of_identical_events_cause_two_requests(desk):
    one = desk()
    one.post(*["A"] * 10_000)
    one.post(*["A"] * 10_000)
    one.flush(2)
    assert [verb for verb, _ in one.server.requests] == ["create", "patch"]
    assert one.server.counts() == {"A": 20_000}


def test_count_continues_after_a_restart(desk):
    server = Server()
    desk(server).post("A", "A", "A")
    again = desk(server)
    again.post("A")
    assert server.counts() == {"A": 4}
    again.post("A")
    again.flush(2)
    assert server.counts() == {"A": 5}


def test_create_with_a_lost_response_is_counted_once(desk):
    one = desk()
    one.server.loses_answers = True
    one.post("A", "A")
    one.loop.run_until(20)
    assert one.server.counts() == {"A": 2}


def test_remembered_series_are_bounded(desk, monkeypatch):
    monkeypatch.setattr(recorder, "_REMEMBERED", 2)
    one = desk()
    one.post(*"ABC")
    one.server.requests.clear()
    one.post("C", "A")
    one.flush(2)
    assert one.server.requests[0] == ("create", "A"), "this one was forgotten"
    assert one.server.counts() == {"A": 2, "B": 1, "C": 2}


def test_expired_event_is_recreated_with_its_count(desk):
    one = desk()
    one.post("A", "A")
    one.server.kept.clear()
    one.loop.run_until(4000)
    one.post("A")
    assert one.server.counts() == {"A": 3}


@pytest.mark.parametrize("status", [0, 429, 500, 503])
def test_events_are_retried_in_order_after_an_outage(desk, status):
    one = desk(Server(refuses="ABC", error=ApiError.of(status)))
    one.post(*"ABA")
    one.post("C", name="b")
    one.loop.run_until(30)
    assert one.server.kept == {}
    one.server.refuses = ""
    one.loop.run_until(45)
    assert one.server.counts() == {"A": 2, "B": 1, "C": 1}
    made = [reason for verb, reason in one.server.requests if verb == "create"][-3:]
    assert sorted(made) == [*"ABC"] and made.index("A") < made.index("B")


def test_event_is_given_up_after_twelve_retries(desk):
    one = desk(Server(refuses="A", error=ApiError.of(503)))
    one.post("A")
    one.loop.run_until(1000)
    assert len(one.server.requests) == 13 and one.poster.outcomes == {"failed": 1}
    one.server.refuses = ""
    one.post("A")
    assert one.server.counts() == {"A": 1}


def test_missing_permission_is_logged_once(desk, caplog):
    one = desk(Server(refuses="AB"))
    one.post("A", "B")
    one.post("A")
    (line,) = [record.message for record in caplog.records if record.levelno >= logging.WARNING]
    assert line.startswith("Failed to post Events; grant the RBAC permissions create and patch on events (core group)")
    assert one.poster.outcomes == {"failed": 3}


@pytest.mark.parametrize(
    "error",
    [
        ApiError.of(404, details={"name": "ns"}),
        ApiError.of(403, details={"causes": [{"reason": "NamespaceTerminating"}]}),
    ],
    ids=["gone", "going"],
)
def test_event_in_a_deleted_namespace_is_dropped_silently(desk, caplog, error):
    one = desk(Server(refuses="A", error=error))
    one.post("A")
    one.loop.run_until(100)
    assert len(one.server.requests) == 1 and one.poster.outcomes == {"dropped": 1} and not caplog.records


def test_event_has_the_fields_of_both_event_apis(desk):
    one = desk()
    one.post("A", type="Warning", action="Scale")
    one.post("A", type="Warning", action="Scale")
    one.flush(2)
    (event,) = one.server.kept.values()
    assert (event["count"], event["series"]["count"], event["action"], event["type"]) == (2, 2, "Scale", "Warning")
    assert event["source"]["component"] == event["reportingComponent"] == "opkit"
    assert event["firstTimestamp"].removesuffix("Z") == event["eventTime"][:19] and event["reportingInstance"]


def test_combined_event_has_the_latest_message(desk):
    one = desk()
    for number in range(20):
        one.post("A", message=f"number {number}")
    one.flush(2)
    messages = {event["message"]: event["count"] for event in one.server.kept.values()}
    assert len(messages) == 11 and messages["(combined from similar events): number 19"] == 10


def test_event_for_a_cluster_scoped_object_goes_to_the_default_namespace(desk):
    one = desk()
    one.post("A", namespace=None)
    (event,) = one.server.kept.values()
    assert event["namespace"] == event["metadata"]["namespace"] == "default"
    assert event["involvedObject"] == {"kind": "Web", "name": "a"}


@pytest.mark.parametrize("takes, over, posted", [(0.25, 1.0, "ABCD"), (0.75, 2.0, "AB")], ids=["in-time", "too-slow"])
def test_flush_gives_up_at_its_deadline(desk, takes, over, posted):
    one = desk(Server(takes))
    one.post(*"ABCD")
    assert one.flush(2.0) == over
    assert "".join(one.server.counts()) == posted


def test_flush_with_nothing_queued_returns_immediately(desk):
    one = desk()
    assert one.flush(2.0) == 0
    one.post("A")
    before = one.loop.time()
    assert one.flush(2.0) == before


def test_events_use_the_common_write_path(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(event):
        event("Ready", "All is well.")

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.drain()
    (write,) = op.writes()
    assert (write.verb, write.resource.plural, write.body["reason"]) == ("create", "events", "Ready")


def test_api_server_outage_loses_no_event(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webs", registry=registry)
    async def reconcile(name, event):
        event("Seen", f"this is {name}")

    op = event_injector(registry)
    op.fail("create", "events").unreachable(9)
    for name in "abc":
        op.add("webs", name)
    op.advance(22)
    assert op.list("events") == []
    op.advance(16)
    assert sorted(event["message"] for event in op.list("events")) == ["this is a", "this is b", "this is c"]
