"""Test `opkit.Throttled` and `throttle_key`."""

import asyncio
import datetime
import itertools
import math

import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.sharedqueue.group import Group

APPS = ("example.com", "v1", "apps")


class TokenBucket:
    """Accept `rate` requests a second, and `burst` at once."""

    def __init__(self, rate=5, burst=5, retry_after=None):
        self.rate, self.burst, self.retry_after = rate, burst, retry_after
        self.tokens, self.at, self.refused, self.accepted = burst, 0.0, 0, []

    def request(self, now):
        self.tokens, self.at = min(self.burst, self.tokens + (now - self.at) * self.rate), now
        if self.tokens < 1:
            self.refused += 1
            raise opkit.Throttled(self.retry_after or (1 - self.tokens) / self.rate)
        self.tokens -= 1
        self.accepted.append(now)


class FixedWindow(TokenBucket):
    def request(self, now):
        if sum(math.floor(one) == math.floor(now) for one in self.accepted[-self.rate :]) == self.rate:
            self.refused += 1
            raise opkit.Throttled(1)
        self.accepted.append(now)


def declare(registry, services, latency=0.05, **options):
    @opkit.reconcile(*APPS, registry=registry, **options)
    async def reconcile(spec, external):
        async def create(token):
            await asyncio.sleep(latency)
            services[spec.get("account")].request(asyncio.get_running_loop().time())
            return token

        await external.create_once("id", create)


def settings_with(limit):
    settings = opkit.Settings()
    settings.parallel.limit = limit
    return settings


@pytest.mark.parametrize(
    ("service", "limit", "latency"),
    [
        (TokenBucket(retry_after=1), 4, 0),
        (TokenBucket(retry_after=1), 32, 0.3),
        (TokenBucket(burst=1), 8, 0.05),
        (TokenBucket(retry_after=5), 8, 0.05),
        (FixedWindow(), 16, 0.05),
    ],
    ids=["instant", "slow", "exact delay", "long delay", "fixed window"],
)
@pytest.mark.full
def test_calls_settle_near_the_limit_and_other_keys_do_not_wait(event_injector, registry, service, limit, latency):
    other = TokenBucket()
    declare(registry, {"a": service, "b": other}, latency, throttle_key=lambda body: body.spec["account"])
    op = event_injector(registry, settings_with(limit))
    for number in range(200):
        op.add("apps", f"a{number}", spec={"account": "a"})
    op.advance(10)
    op.add("apps", "b", spec={"account": "b"})
    op.advance(2 * latency)
    assert len(other.accepted) == 1
    op.advance(69)
    assert len(service.accepted) == 200
    assert service.refused <= 100


@pytest.mark.parametrize("mode", ["shards", "workers"])
@pytest.mark.full(keep=1)
def test_each_process_throttles_itself(replicas, registry, mode):
    service = TokenBucket(retry_after=1)
    declare(registry, {None: service})
    with replicas(registry, n=2, settings=sharded()) if mode == "shards" else Group(registry) as group:
        for name in "ab" if mode == "workers" else ():
            group.start(name)
        group.advance(30)
        for number in range(60):
            group.add("apps", f"a{number}", spec={})
        group.advance(40)
        assert all(one.status.get("id") for one in group.list("apps"))
        assert (len(service.accepted), service.refused < 60) == (60, True)


@pytest.fixture
def refusing(webapps):
    """Return an operator whose handlers raise `Throttled(30)` for as long as `refusals` has entries."""
    refusals = [30]

    async def reconcile(patch, name):
        patch.status["seen"] = True
        if refusals:
            raise opkit.Throttled(refusals.pop())

    def cleanup():
        if refusals:
            raise opkit.Throttled(datetime.timedelta(seconds=refusals.pop()))

    return webapps(reconcile, finalizers=[cleanup], error_condition="Ready", retry=opkit.Retry(attempts=1)), refusals


def test_a_throttled_call_is_no_failure(refusing, outcomes):
    op, _ = refusing
    web = op.add("webapps", "a")
    op.drain()
    assert (op.get(web).status, op.list("events")) == ({"seen": True}, [])
    assert op.metric("opkit_runs_total", outcome="throttled") == op.metric("opkit_objects_throttled") == 1
    assert op.metric("opkit_objects_failing") == op.metric("controller_runtime_reconcile_errors_total") == 0
    op.modify(web, {"spec": {"n": 1}})
    op.advance(29)
    assert outcomes(op) == ["throttled"]
    assert [one["why"] for one in op.explain(web) if one["what"] == "dropped"] == [
        "the controller is throttled, because an external service has refused requests"
    ]
    op.advance(1)
    assert [(str(call.outcome), call.attempt) for call in op.calls()] == [("throttled", 1), ("success", 1)]
    assert op.metric("opkit_objects_throttled") == 0


def test_finalizers_wait_and_stay(refusing):
    op, refusals = refusing
    first, second = op.add("webapps", "a"), op.add("webapps", "b")
    op.settle()
    refusals.append(30)
    op.delete(first)
    op.drain()
    op.delete(second)
    op.advance(29)
    assert op.exists(first) and op.exists(second)
    assert len(op.calls("cleanup")) == 1
    op.advance(5)
    assert not op.list("webapps")


def test_a_throttled_delete_handler_keeps_its_retries(webapps, outcomes):
    async def deleted(memo):
        memo.calls = memo.get("calls", 0) + 1
        if memo.calls < 6:
            raise opkit.Throttled(2)

    op = webapps(delete=deleted)
    web = op.add("webapps", "a")
    op.drain()
    op.delete(web)
    op.advance(20)
    assert outcomes(op, "deleted") == ["throttled"] * 5 + ["success"]


def test_the_limit_ends_without_refusals(refusing):
    op, _ = refusing
    op.add("webapps", "first")
    op.advance(40)
    for number in range(20):
        op.add("webapps", f"a{number}")
    op.drain()
    assert len(op.calls()) == 22


def test_a_failing_key_function_is_logged_and_still_throttles(webapps, caplog):
    async def reconcile():
        raise opkit.Throttled(10)

    op = webapps(reconcile, throttle_key=lambda body: body.spec["account"])
    op.add("webapps", "a")
    op.drain()
    op.add("webapps", "b")
    op.advance(9)
    assert len(op.calls()) == 1
    assert caplog.text.count("The throttle_key of reconcile failed for default/a") == 1


def test_a_delay_of_zero_is_no_hot_loop(webapps):
    async def reconcile():
        raise opkit.Throttled(0)

    op = webapps(reconcile)
    op.add("webapps", "a")
    op.advance(10)
    assert len(op.calls()) == 11
    op.advance(1100)
    waits = [round(later.at - earlier.at) for earlier, later in itertools.pairwise(op.calls())]
    assert waits[12:] == [2, 3, 6, 13, 26, 51, 102, 205, 300, 300]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("delay", "seconds"),
    [(-1, 1), (" 30 ", 30), (None, 1), ("soon", 1), ("inf", 1), ("Tue, 01 Jan 2030 00:00:42 GMT", 42)],
)
def test_the_delay_may_be_any_retry_after_header(webapps, delay, seconds):
    async def reconcile():
        raise opkit.Throttled(delay)

    op = webapps(reconcile)
    op.add("webapps", "a")
    op.advance(50)
    assert op.calls()[1].at - op.calls()[0].at == pytest.approx(seconds)


@pytest.mark.parametrize(("delay", "error"), [([], TypeError), (math.nan, ValueError)])
def test_an_invalid_delay_is_rejected(delay, error):
    with pytest.raises(error, match=r"opkit\.Throttled"):
        opkit.Throttled(delay)


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("role", ["reconcile", "finalizer", "delete"])
@pytest.mark.parametrize(("others", "outcome"), [([], "throttled"), ([ValueError("bad tier")], "failure")])
@pytest.mark.full(keep=4)
def test_the_longest_delay_in_an_exception_group_applies(webapps, role, is_async, others, outcome):
    nested = ExceptionGroup("inner", [opkit.Throttled("Tue, 01 Jan 2030 00:01:00 GMT"), *others])
    errors = [ExceptionGroup("outer", [opkit.Throttled(5), nested, opkit.Throttled(7)])]

    def refuse():
        if errors:
            raise errors.pop()

    async def refuse_async():
        refuse()

    handler = refuse_async if is_async else refuse
    op = webapps(finalizers=[handler]) if role == "finalizer" else webapps(**{role: handler})
    web = op.add("webapps", "a")
    op.drain()
    if role != "reconcile":
        op.delete(web)
        op.drain()
    other = op.add("webapps", "b")
    op.advance(59)
    assert other.uid not in [call.uid for call in op.calls()]
    op.advance(5)
    assert [call.outcome for call in op.calls(handler.__name__, web)] == [outcome, "success"]
    assert other.uid in [call.uid for call in op.calls()]


def test_a_failure_beside_throttled_in_a_task_group_is_reported(webapps):
    async def request(error):
        raise error

    async def reconcile():
        async with asyncio.TaskGroup() as group:
            group.create_task(request(opkit.Throttled(300)))
            group.create_task(request(opkit.TemporaryError("bad tier")))

    op = webapps(reconcile, error_condition="Ready")
    web = op.add("webapps", "a")
    op.advance(299)
    assert len(op.calls()) == 1
    assert "TemporaryError: bad tier" in op.get(web).status["conditions"][0]["message"]


def test_an_object_that_alone_is_refused_stops_pausing_the_others(webapps):
    async def reconcile(name):
        if name == "refused":
            raise opkit.Throttled(3600)

    op = webapps(reconcile)
    refused = op.add("webapps", "refused")
    op.drain()
    early = op.add("webapps", "early")
    op.advance(3599)
    assert not op.calls("reconcile", early)
    op.advance(2)
    assert op.calls("reconcile", early)
    op.advance(4000)
    late = op.add("webapps", "late")
    op.drain()
    assert op.calls("reconcile", late)
    assert len(op.calls("reconcile", refused)) == 3


def test_an_object_that_keeps_failing_beside_throttled_does_not_slow_the_others(webapps):
    async def reconcile(name):
        if name == "refused":
            raise ExceptionGroup("requests", [opkit.Throttled(1), ValueError()])

    op = webapps(reconcile)
    op.add("webapps", "refused")
    op.advance(3600)
    others = [op.add("webapps", name) for name in "abc"]
    op.advance(2)
    assert all(op.calls("reconcile", web) for web in others)


def test_an_object_with_a_new_key_leaves_the_pause(webapps, outcomes):
    async def reconcile(spec):
        if spec["account"] == "busy":
            raise opkit.Throttled(3600)

    op = webapps(reconcile, throttle_key=lambda body: body.spec["account"])
    web = op.add("webapps", "a", spec={"account": "busy"})
    op.drain()
    op.modify(web, {"spec": {"account": "idle"}})
    op.drain()
    assert (outcomes(op), op.metric("opkit_objects_throttled")) == (["throttled", "success"], 0)


def test_each_long_wait_posts_one_event(refusing):
    op, refusals = refusing
    refusals[:] = [60] * 30
    web = op.add("webapps", "a")
    op.advance(400)
    assert not op.list("events")
    op.advance(3 * 3600)
    assert [(event["type"], event["reason"], event.get("series")) for event in op.list("events")] == [
        ("Warning", "Throttled", None)
    ]
    refusals.append(3600)
    op.modify(web, {"spec": {"n": 1}})
    op.advance(5)
    assert sum(event["count"] for event in op.list("events")) == 2


@pytest.mark.parametrize(("is_enabled", "count"), [(True, 20), (False, 0)])
def test_objects_behind_a_long_pause_get_a_limited_number_of_events(webapps, is_enabled, count):
    async def reconcile():
        raise opkit.Throttled(3600)

    settings = settings_with(1)
    settings.events.failures = is_enabled
    op = webapps(reconcile, settings=settings)
    for number in range(50):
        op.add("webapps", f"a{number}")
    op.advance(500)
    assert (len(op.calls()), len(op.list("events"))) == (1, count)
