"""The Event of a failure: one when an object begins to fail, and none for its retries."""

import pytest

import opkit
from opkit._runtime.recorder import recorder
from opkit.errors import ApiError


@pytest.fixture
def failing(webapps):
    """An operator whose handler raises what the list has next, if it is an error; what has been told by then."""

    def make(*errors, **options):
        script = iter(errors)

        async def reconcile():
            if (error := next(script, None)) is not None:
                raise error

        op = webapps(reconcile, **options)
        op.add("webapps", "shop")
        return op

    return make


def told(op):
    return [(event["message"], event["count"]) for event in op.list("events")]


@pytest.mark.rule("17.5")
def test_an_object_that_fails_for_ever_is_told_of_once(failing):
    """By a Warning about the object; a hundred retries are in the log, and so are their counters and times."""
    op = failing(*(OSError(f"no answer from 10.0.0.{n} after {n} s, id {n:x}f-{n}") for n in range(100)))
    op.advance(3600)
    assert len(op.calls()) > 10
    (event,) = op.list("events")
    assert (event["type"], event["reason"], event["action"]) == ("Warning", "ReconcileFailed", "reconcile")
    assert event["message"] == "reconcile failed: OSError: no answer from 10.0.0.0 after 0 s, id 0f-0"
    assert event["involvedObject"]["name"] == "shop" and event["count"] == 1


@pytest.mark.rule("17.5")
def test_another_failure_is_news(failing):
    """Another text, another type, and another status of the server."""
    errors = [
        ValueError("a"),
        ValueError("a"),
        ValueError("b"),
        KeyError("b"),
        ApiError.of(403, message="c"),
        ApiError.of(422, "Forbidden", "c"),
    ]
    op = failing(*errors)
    op.settle()
    assert len(told(op)) == 5


@pytest.mark.rule("17.5")
def test_ways_that_take_turns_are_told_of_once_each(failing):
    """As where two servers are tried one after the other: its retries write no Events."""
    op = failing(*(ValueError("the left one is down" if n % 2 else "the right one is down") for n in range(100)))
    op.advance(3600)
    assert len(op.calls()) > 10
    assert sorted(count for _, count in told(op)) == [1, 1]


@pytest.mark.rule("17.5")
def test_what_was_lost_is_told_by_a_retry(failing):
    """An outage that is longer than the patience with it must not hide for ever that an object fails."""
    op = failing(*(ValueError("a") for _ in range(100)))
    op.fail("create", "events").times(20, status=503)
    op.advance(3600)
    assert told(op) == [("reconcile failed: ValueError: a", 1)]


def test_what_was_not_told_before_the_lead_was_lost_is_told_after(failing):
    """An Event that waits then is dropped, and this process may lead again before the object succeeds."""
    op = failing(*(ValueError("a") for _ in range(100)))
    op.fail("create", "events").once(status=503)
    op.advance(2)
    op.lose_leadership()
    op.advance(100)
    assert told(op) == []
    op.gain_leadership()
    op.advance(100)
    assert told(op) == [("reconcile failed: ValueError: a", 1)]


@pytest.mark.rule("17.5")
def test_each_of_very_many_is_told(webapps, monkeypatch):
    """Also those whose Events had no room among the ones that wait: they come with the retries."""
    monkeypatch.setattr(recorder, "_WAITING", 5)

    async def reconcile():
        raise ValueError("a")

    op = webapps(reconcile)
    names = {f"shop-{n}" for n in range(100)}
    for name in names:
        op.add("webapps", name)
    op.drain()
    assert op.metric("opkit_kubernetes_events_total", result="dropped")
    op.advance(600)
    assert {event["involvedObject"]["name"] for event in op.list("events")} == names


@pytest.mark.rule("17.5")
def test_a_failure_after_a_success_is_news(failing):
    """It is the same Event as before, counted up."""
    op = failing(ValueError("a"), None, ValueError("a"), ValueError("a"))
    op.settle()
    assert told(op) == [("reconcile failed: ValueError: a", 1)]
    op.trigger(("webapps", "shop"))
    op.settle()
    assert told(op) == [("reconcile failed: ValueError: a", 2)]


@pytest.mark.rule("17.5")
@pytest.mark.parametrize(
    "error, expected",
    [
        (opkit.TemporaryError("the database is not ready yet"), 1),
        (opkit.PermanentError("there is no such region"), 1),
        (opkit.Conflict("somebody was faster"), 0),
    ],
    ids=["temporary", "permanent", "conflict"],
)
def test_what_people_want_to_read_is_told(failing, error, expected):
    """What an object waits for is what they look for; a race that is tried again at once is not."""
    op = failing(error)
    op.settle()
    assert len(told(op)) == expected


def test_a_conflict_that_stays_is_a_failure(failing):
    """The third in a row is no race any more."""
    op = failing(*[opkit.Conflict("somebody was faster")] * 5)
    op.settle()
    assert len(told(op)) == 1


def test_a_returned_failure_and_a_refused_patch_are_told(webapps):
    """In the words of the author, or of the server."""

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
    assert sorted(message for message, _ in told(op)) == [
        "reconcile failed: the patch failed: 422 Invalid: no such field",
        "reconcile failed: the quota is used up",
    ]


def test_a_finalizer_that_can_not_be_attached_is_told(webapps):
    """No handler was called, and still nothing goes on."""

    async def clean():
        pass

    async def reconcile():
        pass

    op = webapps(reconcile, finalizers=[clean])
    op.fail("patch", "webapps").times(3, status=403, message="you may not")
    op.add("webapps", "shop")
    op.drain()
    ((message, _),) = told(op)
    assert message == "attaching example.com/clean: 403 Forbidden: you may not"


@pytest.mark.rule("17.5")
def test_a_server_that_asks_to_slow_down_says_nothing_of_the_object(webapps):
    """The patch comes a little later, and that is all."""

    async def reconcile(patch):
        patch.status["n"] = 1

    op = webapps(reconcile)
    op.fail("patch", "webapps", "status").times(3, status=429)
    op.add("webapps", "shop")
    op.settle()
    assert op.get("webapps", "shop").status == {"n": 1} and told(op) == []


@pytest.mark.rule("17.5")
def test_a_run_that_is_cancelled_is_no_failure(webapps):
    """Another process leads, and tells what there is to be told."""

    async def reconcile():
        raise ValueError("never reached")

    op = webapps(reconcile)
    with op.hold("reconcile"):
        op.add("webapps", "shop")
        op.drain()
        op.lose_leadership()
    op.drain()
    assert told(op) == []


@pytest.mark.rule("17.5")
def test_nothing_is_told_of_events(event_injector, registry):
    """An operator for Events that fails would make new work for itself for ever."""

    @opkit.reconcile("v1", "events", registry=registry)
    async def reconcile():
        raise ValueError("a")

    op = event_injector(registry)
    about = {"kind": "Pod", "name": "p", "namespace": "default"}
    op.add(("v1", "events"), "one", involvedObject=about, reason="A", message="m", type="Normal")
    op.advance(100)
    assert len(op.list(("v1", "events"))) == 1


def test_of_the_authors_own_kind_of_events_is_told(event_injector, registry):
    """A calendar has Events, too."""

    @opkit.reconcile("example.com", "v1", "events", registry=registry)
    async def reconcile():
        raise ValueError("a")

    op = event_injector(registry)
    op.add(("example.com", "v1", "events"), "party")
    op.drain()
    assert [event["involvedObject"]["name"] for event in op.list(("v1", "events"))] == ["party"]


def test_it_can_be_turned_off(failing):
    """`settings.events.failures`."""
    settings = opkit.Settings()
    settings.events.failures = False
    op = failing(ValueError("a"), settings=settings)
    op.settle()
    assert told(op) == []


@pytest.mark.rule("17.6")
def test_tests_of_authors_see_no_write_in_it(failing):
    """They ask what their handlers have written, and whether running them again changes anything."""
    op = failing(ValueError("a"), None, ValueError("a"))
    op.settle()
    assert op.writes() == []
    op.check_idempotent(("webapps", "shop"))
    assert told(op) == [("reconcile failed: ValueError: a", 2)]
