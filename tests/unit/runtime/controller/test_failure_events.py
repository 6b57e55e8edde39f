"""Test that a failing object gets one Event, and none for its retries."""

import pytest

import opkit
from opkit._runtime.recorder import recorder
from opkit.errors import ApiError, TemporaryError


@pytest.fixture
def failing(webapps):
    """Return a factory for an operator whose handler raises the given errors in order; `None` succeeds."""

    def make(*errors, **options):
        script = iter(errors)

        async def reconcile():
            if (error := next(script, None)) is not None:
                raise error

        op = webapps(reconcile, **options)
        op.add("webapps", "shop")
        return op

    return make


def recorded_events(op):
    return [(event["message"], event["count"]) for event in op.list("events")]


def test_repeated_failure_records_one_event(failing):
    """Numbers and IDs in the message do not make it a different failure."""
    op = failing(*(TemporaryError(f"no answer from 10.0.0.{n} after {n} s, id {n:x}f-{n}") for n in range(100)))
    op.advance(3600)
    assert len(op.calls()) > 10
    (event,) = op.list("events")
    assert (event["type"], event["reason"], event["action"]) == ("Warning", "ReconcileFailed", "reconcile")
    assert event["message"] == "reconcile failed: TemporaryError: no answer from 10.0.0.0 after 0 s, id 0f-0"
    assert event["involvedObject"]["name"] == "shop" and event["count"] == 1


def test_different_failure_records_a_new_event(failing):
    errors = [
        TemporaryError("a"),
        TemporaryError("a"),
        TemporaryError("b"),
        KeyError("b"),
        ApiError.of(403, message="c"),
        ApiError.of(422, "Forbidden", "c"),
    ]
    op = failing(*errors)
    op.settle()
    assert len(recorded_events(op)) == 5


def test_alternating_failures_record_one_event_each(failing):
    op = failing(*(TemporaryError("the left one is down" if n % 2 else "the right one is down") for n in range(100)))
    op.advance(3600)
    assert len(op.calls()) > 10
    assert sorted(count for _, count in recorded_events(op)) == [1, 1]


def test_event_lost_in_an_outage_is_recorded_by_a_retry(failing):
    op = failing(*(TemporaryError("a") for _ in range(100)))
    op.fail("create", "events").times(20, status=503)
    op.advance(3600)
    assert recorded_events(op) == [("reconcile failed: TemporaryError: a", 1)]


def test_event_dropped_on_leadership_loss_is_recorded_later(failing):
    op = failing(*(TemporaryError("a") for _ in range(100)))
    op.fail("create", "events").once(status=503)
    op.advance(2)
    op.lose_leadership()
    op.advance(100)
    assert recorded_events(op) == []
    op.gain_leadership()
    op.advance(100)
    assert recorded_events(op) == [("reconcile failed: TemporaryError: a", 1)]


@pytest.mark.full
def test_events_dropped_from_a_full_buffer_are_recorded_by_retries(webapps, monkeypatch):
    monkeypatch.setattr(recorder, "_WAITING", 5)

    async def reconcile():
        raise TemporaryError("a")

    op = webapps(reconcile)
    names = {f"shop-{n}" for n in range(100)}
    for name in names:
        op.add("webapps", name)
    op.drain()
    assert op.metric("opkit_kubernetes_events_total", result="dropped")
    op.advance(600)
    assert {event["involvedObject"]["name"] for event in op.list("events")} == names


def test_failure_after_a_success_increments_the_event_count(failing):
    op = failing(TemporaryError("a"), None, TemporaryError("a"), TemporaryError("a"))
    op.settle()
    assert recorded_events(op) == [("reconcile failed: TemporaryError: a", 1)]
    op.trigger(("webapps", "shop"))
    op.settle()
    assert recorded_events(op) == [("reconcile failed: TemporaryError: a", 2)]


@pytest.mark.parametrize(
    "error, expected",
    [
        (opkit.TemporaryError("the database is not ready yet"), 1),
        (opkit.PermanentError("there is no such region"), 1),
        (opkit.Conflict("somebody was faster"), 0),
    ],
    ids=["temporary", "permanent", "conflict"],
)
def test_temporary_and_permanent_errors_record_events_but_conflicts_do_not(failing, error, expected):
    op = failing(error)
    op.settle()
    assert len(recorded_events(op)) == expected


def test_persistent_conflict_records_an_event(failing):
    op = failing(*[opkit.Conflict("somebody was faster")] * 5)
    op.settle()
    assert len(recorded_events(op)) == 1


def test_returned_failure_and_rejected_patch_record_events(webapps):

    async def reconcile(name, patch):
        if name == "returned":
            return opkit.failure("the quota is used up")
        patch.status["n"] = 1
        return None

    op = webapps(reconcile)
    op.fail("patch", "webapps", "status").once(status=422, message="no such field")
    op.add("webapps", "patched")
    op.drain()
    op.add("webapps", "returned")
    op.drain()
    assert sorted(message for message, _ in recorded_events(op)) == [
        "reconcile failed: the patch failed: 422 Invalid: no such field",
        "reconcile failed: the quota is used up",
    ]


def test_failure_to_attach_a_finalizer_records_an_event(webapps):

    async def clean():
        pass

    async def reconcile():
        pass

    op = webapps(reconcile, finalizers=[clean])
    op.fail("patch", "webapps").times(3, status=403, message="you may not")
    op.add("webapps", "shop")
    op.drain()
    ((message, _),) = recorded_events(op)
    assert message == "attaching example.com/clean: 403 Forbidden: you may not"


def test_throttled_patch_records_no_event(webapps):

    async def reconcile(patch):
        patch.status["n"] = 1

    op = webapps(reconcile)
    op.fail("patch", "webapps", "status").times(3, status=429)
    op.add("webapps", "shop")
    op.settle()
    assert op.get("webapps", "shop").status == {"n": 1} and recorded_events(op) == []


def test_cancelled_reconcile_records_no_event(webapps):

    async def reconcile():
        raise RuntimeError("never reached")

    op = webapps(reconcile)
    with op.pause("reconcile"):
        op.add("webapps", "shop")
        op.drain()
        op.lose_leadership()
    op.drain()
    assert recorded_events(op) == []


def test_no_failure_events_for_event_objects(event_injector, registry):
    """A failing controller of Events would otherwise feed itself forever."""

    @opkit.reconcile("v1", "events", registry=registry)
    async def reconcile():
        raise TemporaryError("a")

    op = event_injector(registry)
    about = {"kind": "Pod", "name": "p", "namespace": "default"}
    op.add(("v1", "events"), "one", involvedObject=about, reason="A", message="m", type="Normal")
    op.advance(100)
    assert len(op.list(("v1", "events"))) == 1


def test_custom_resource_named_events_gets_failure_events(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "events", registry=registry)
    async def reconcile():
        raise TemporaryError("a")

    op = event_injector(registry)
    op.add(("example.com", "v1", "events"), "party")
    op.drain()
    assert [event["involvedObject"]["name"] for event in op.list(("v1", "events"))] == ["party"]


def test_failure_events_can_be_disabled(failing):
    settings = opkit.Settings()
    settings.events.failures = False
    op = failing(TemporaryError("a"), settings=settings)
    op.settle()
    assert recorded_events(op) == []


def test_failure_events_are_excluded_from_recorded_writes(failing):
    op = failing(TemporaryError("a"), None, TemporaryError("a"))
    op.settle()
    assert op.writes() == []
    op.check_idempotent(("webapps", "shop"))
    assert recorded_events(op) == [("reconcile failed: TemporaryError: a", 2)]
