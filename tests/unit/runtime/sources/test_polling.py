"""Test polling external state on a timer."""

import asyncio

import pytest

import opkit

PRIMARY = ("example.com", "v1", "webs")


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def reconciled(registry):
    names = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(name, trigger):
        names.append((name, *sorted(trigger)))

    return names


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "sync"])
def test_poll_reconciles_only_objects_whose_value_changed(event_injector, registry, reconciled, is_async):
    state = {"a": 1, "b": 1}

    def fetch():
        return dict(state)

    async def fetch_async():
        return dict(state)

    opkit.poll(of=PRIMARY, interval=60, registry=registry)(fetch_async if is_async else fetch)
    op = event_injector(registry)
    for name in ("a", "b", "c", "d"):
        op.add("webs", name)
    op.settle()
    reconciled.clear()
    op.advance(600)
    assert reconciled == []
    state.update(a=2, c=1)
    del state["b"]
    op.advance(60)
    assert sorted(reconciled) == [("a", "POLL"), ("b", "POLL"), ("c", "POLL")]


def test_per_object_poll_reconciles_the_changed_object(event_injector, registry, reconciled):
    state = {"a": 1, "b": 1}

    @opkit.poll(of=PRIMARY, interval=60, each=True, registry=registry)
    async def fetch(name):
        return state[name]

    op = event_injector(registry)
    for name in ("a", "b"):
        op.add("webs", name)
    op.settle()
    op.advance(60)
    reconciled.clear()
    state["b"] = 2
    op.advance(60)
    assert reconciled == [("b", "POLL")]


def test_failing_poll_backs_off_and_recovers(event_injector, registry, reconciled, caplog):
    times = []
    state = {"a": 1}
    broken = []

    @opkit.poll(of=PRIMARY, interval=10, registry=registry)
    async def fetch():
        times.append(op.now)
        if broken:
            raise OSError("the service is down")
        return dict(state)

    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(10)
    broken.append(True)
    times.clear()
    op.advance(10 + 20 + 40)
    assert times == [20, 40, 80]
    assert op._process.operator.polls() == {"fetch": "OSError: the service is down"}
    assert "the service is down" in caplog.text
    broken.clear()
    state["a"] = 2
    reconciled.clear()
    op.advance(700)
    assert reconciled == [("a", "POLL")]
    assert op._process.operator.polls() == {"fetch": "ok"}


def test_filters_do_not_apply_to_polls(event_injector, registry, reconciled):
    opkit.filter.generic(*PRIMARY, registry=registry)(lambda body: False)
    state = {"a": 1}

    @opkit.poll(of=PRIMARY, interval=60, registry=registry)
    async def fetch():
        return dict(state)

    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(60)
    assert reconciled == []
    state["a"] = 2
    op.advance(60)
    assert reconciled == [("a", "POLL")]


def test_poll_that_returns_no_mapping_is_logged(event_injector, registry, reconciled, caplog):

    @opkit.poll(of=PRIMARY, interval=60, registry=registry)
    async def fetch():
        return ["a"]

    op = event_injector(registry)
    op.drain()
    assert "a poll must return a mapping of primary objects to values, not list" in caplog.text


# Baselines and timing.

BOTH = pytest.mark.parametrize("each", [False, True], ids=["set", "each"])


class World:
    """Simulate external state that reconciles repair and a poll reads, and record the calls."""

    def __init__(self, event_injector, registry, each, interval=60, reconcile=None):
        self.values, self.polled, self.runs = {}, [], []
        self.down = set()

        @opkit.reconcile(*PRIMARY, registry=registry)
        async def repair(name):
            self.runs.append(name)
            self.values[name] = "right"

        async def of_all():
            self.observe("*")
            return dict(self.values)

        async def of_each(name):
            self.observe(name)
            return self.values.get(name)

        opkit.poll(of=PRIMARY, interval=interval, each=each, registry=registry)(of_each if each else of_all)
        self.op = event_injector(registry)

    def observe(self, name):
        self.polled.append((name, self.op.now))
        if name in self.down:
            raise OSError(f"{name} is down")


@pytest.fixture
def world(event_injector, registry):
    return lambda each, **options: World(event_injector, registry, each, **options)


@BOTH
def test_drift_right_after_the_first_reconcile_is_detected(world, each):
    one = world(each)
    one.op.add("webs", "a")
    one.op.drain()
    one.values["a"] = "wrong"
    one.op.advance(60)
    assert one.values == {"a": "right"} and one.runs == ["a", "a"]


@BOTH
def test_the_same_drift_is_repaired_each_time(world, each):
    one = world(each)
    one.op.add("webs", "a")
    one.op.drain()
    for number in range(1, 4):
        one.values["a"] = "wrong"
        one.op.advance(60)
        assert one.values == {"a": "right"} and len(one.runs) == 1 + number


@BOTH
def test_external_change_made_by_a_reconcile_triggers_no_other(world, each):
    one = world(each)
    web = one.op.add("webs", "a")
    one.op.settle()
    for _ in range(3):
        one.values["a"] = "wrong"
        one.op.trigger(web)
        one.op.settle()
    before = len(one.runs)
    one.op.advance(600)
    assert len(one.runs) == before


@BOTH
def test_change_during_a_poll_outage_is_reconciled(world, each):
    one = world(each)
    one.down = {"*", "a"}
    one.op.add("webs", "a")
    one.op.settle()
    one.values["a"] = "wrong"
    one.op.advance(100)
    one.down = set()
    one.op.advance(3000)
    assert one.runs == ["a", "a"] and one.values == {"a": "right"}


@pytest.mark.full
@BOTH
def test_startup_polls_each_object_and_reconciles_it_once(world, each):
    one = world(each)
    for number in range(100):
        one.op.add("webs", f"w{number}")
    one.op.drain()
    assert each is False or {name for name, _ in one.polled} == {f"w{number}" for number in range(100)}
    one.op.advance(600)
    assert len(one.runs) == 100


@BOTH
@pytest.mark.full(keep=1)
def test_polls_after_reconciles_are_rate_limited(world, each):
    one = world(each, interval=100)
    web = one.op.add("webs", "a")
    one.op.settle()
    one.polled.clear()
    for _ in range(500):
        one.op.trigger(web)
        one.op.advance(0.1)
    assert len(one.polled) <= 10 + 5 + 1


def test_one_failing_object_does_not_delay_other_polls(world, caplog):
    one = world(True, interval=10)
    one.down = {"bad"}
    one.op.add("webs", "good")
    one.op.add("webs", "bad")
    one.op.settle()
    one.op.advance(3600)
    good, bad = ([at for name, at in one.polled if name == which] for which in ("good", "bad"))
    assert 350 <= len(good) <= 370 and len(bad) <= 12
    assert caplog.text.count("of default/bad failed") == 1
    assert one.op._process.operator.polls() == {"of_each": "OSError: bad is down"}
    one.values["good"] = "wrong"
    one.op.advance(11)
    assert one.values["good"] == "right"


def test_one_hanging_object_does_not_delay_other_polls(event_injector, registry, reconciled):

    polled = []

    @opkit.poll(of=PRIMARY, interval=10, each=True, registry=registry)
    async def observe(name):
        polled.append(name)
        if name.startswith("bad"):
            await asyncio.sleep(10_000)

    settings = opkit.Settings()
    settings.parallel.limit = 2
    op = event_injector(registry, settings)
    for name in ("bad1", "bad2", "good"):
        op.add("webs", name)
    op.advance(3600)
    assert polled.count("good") > 200
    assert op._process.operator.polls() == {"observe": "TimeoutError"}


def test_invalid_key_is_logged_and_does_not_affect_others(event_injector, registry, reconciled, caplog):
    state = {"a": 1, 7: "what", ("x", 3): "else"}

    @opkit.poll(of=PRIMARY, interval=60, registry=registry)
    async def observe():
        return dict(state)

    op = event_injector(registry)
    op.add("webs", "a")
    op.settle()
    reconciled.clear()
    state["a"] = 2
    op.advance(60)
    assert reconciled == [("a", "POLL")] and "returned a key that names no primary object" in caplog.text


@pytest.mark.parametrize(
    "error", [SystemExit(3), KeyboardInterrupt(), GeneratorExit()], ids=lambda one: type(one).__name__
)
def test_base_exception_in_a_poll_does_not_stop_the_operator(event_injector, registry, reconciled, error):

    @opkit.poll(of=PRIMARY, interval=60, registry=registry)
    async def observe():
        raise error

    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(200)
    assert len(reconciled) == 1 and type(error).__name__ in op._process.operator.polls()["observe"]


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "sync"])
def test_poll_can_request_a_third_party_client(event_injector, registry, reconciled, is_async):
    from kubernetes.client import ApiClient

    given = []

    async def asynchronous(api: ApiClient):
        given.append(api)
        return {}

    def synchronous(api: ApiClient):
        given.append(api)
        return {}

    opkit.poll(of=PRIMARY, interval=60, registry=registry)(asynchronous if is_async else synchronous)
    client = object()
    op = event_injector(registry, clients={"kubernetes": client})
    op.settle()
    assert given == [client]
    assert any(handler.clients for handler in registry.compile().handlers())


def test_forgotten_await_fails_the_poll(event_injector, registry, reconciled):

    @opkit.poll(of=PRIMARY, interval=60, registry=registry)
    async def observe(cluster):
        cluster.list(("v1", "configmaps"))
        return {}

    op = event_injector(registry)
    op.settle()
    assert "cluster.list(...): called without `await`" in op._process.operator.polls()["observe"]


@pytest.mark.parametrize("each", [True, False])
def test_poll_stops_when_its_crd_is_deleted(event_injector, registry, reconciled, each):
    polled = []

    async def of_all():
        polled.append(op.now)
        return {}

    async def of_each(name):
        polled.append(op.now)

    opkit.poll(of=PRIMARY, interval=10, each=each, registry=registry)(of_each if each else of_all)
    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(30)
    assert polled
    op.delete(("customresourcedefinitions", "webs.example.com"))
    op.advance(30)
    polled.clear()
    op.advance(100)
    assert polled == []


@pytest.mark.parametrize("takes", [0, 5], ids=["between-polls", "during-a-poll"])
@pytest.mark.parametrize("each", [True, False])
def test_reconcile_does_not_shorten_the_backoff_of_a_failing_poll(event_injector, registry, reconciled, each, takes):
    polled = []

    async def fail():
        polled.append(op.now)
        await asyncio.sleep(takes)
        raise OSError("down")

    async def of_each(name):
        await fail()

    opkit.poll(of=PRIMARY, interval=100, each=each, registry=registry)(of_each if each else fail)
    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.advance(2)
    assert len(polled) == 1
    op.modify(web, {"spec": {"n": 2}})
    op.advance(190)
    assert len(reconciled) == 2 and len(polled) == 1
    op.advance(30)
    assert len(polled) == 2


@pytest.mark.parametrize("ends", ["returns", "awaits"])
@pytest.mark.parametrize("each", [True, False])
def test_poll_that_cancels_its_own_task_continues(event_injector, registry, reconciled, each, ends):
    polled = []

    async def fetch(name=None):
        polled.append(op.now)
        if len(polled) == 1:
            asyncio.current_task().cancel()
            if ends == "awaits":
                await asyncio.sleep(1)
        return {}

    async def of_all():
        return await fetch()

    async def of_each(name):
        return await fetch(name)

    opkit.poll(of=PRIMARY, interval=10, each=each, registry=registry)(of_each if each else of_all)
    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(100)
    assert len(polled) > 5


# Selection, concurrency and timeouts.


def test_poll_status_shows_the_error_of_any_object(world):
    one = world(True, interval=10)
    one.down = {"b"}
    for name in ("a", "b", "c"):
        one.op.add("webs", name)
    one.op.advance(30)
    assert one.op._process.operator.polls() == {"of_each": "OSError: b is down"}
    one.down = set()
    one.op.advance(1000)
    assert one.op._process.operator.polls() == {"of_each": "ok"}


@BOTH
@pytest.mark.parametrize("reason", ["stop", "definition"])
def test_cancelled_poll_may_clean_up(event_injector, registry, reconciled, each, reason, caplog):
    cleaned = []

    async def fetch(name=None):
        try:
            await asyncio.sleep(20)
        finally:
            await asyncio.sleep(0.1)
            cleaned.append(name)

    async def of_all():
        await fetch()

    async def of_each(name):
        await fetch(name)

    opkit.poll(of=PRIMARY, interval=600, each=each, registry=registry)(of_each if each else of_all)
    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(5)
    if reason == "stop":
        op.close()
    else:
        op.delete(("customresourcedefinitions", "webs.example.com"))
        op.advance(5)
    assert cleaned == ["a" if each else None]
    assert "failed" not in caplog.text


def test_exception_from_a_cancelled_poll_is_logged(event_injector, registry, reconciled, caplog):

    @opkit.poll(of=PRIMARY, interval=600, registry=registry)
    async def observe():
        try:
            await asyncio.sleep(20)
        finally:
            raise OSError("could not close")

    op = event_injector(registry)
    op.advance(5)
    op.close()
    assert "could not close" in caplog.text


def test_deletion_during_a_pending_extra_poll_does_not_affect_others(world):
    one = world(True, interval=100)
    gone = one.op.add("webs", "a")
    one.op.add("webs", "b")
    one.op.settle()
    for _ in range(20):
        one.op.trigger(gone)
        one.op.drain()
    one.op.delete(gone)
    one.op.advance(100)
    one.polled.clear()
    one.op.advance(500)
    assert {name for name, _ in one.polled} == {"b"} and len(one.polled) == 5


@BOTH
def test_finished_reconcile_of_a_deleted_object_causes_no_poll(event_injector, registry, each, caplog):
    polled = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(name):
        await asyncio.sleep(100)

    async def of_all():
        polled.append(op.now)
        return {}

    async def of_each(name):
        polled.append(op.now)

    opkit.poll(of=PRIMARY, interval=10, each=each, registry=registry)(of_each if each else of_all)
    op = event_injector(registry)
    web = op.add("webs", "a")
    op.advance(5)
    op.delete(web)
    op.advance(200)
    assert caplog.text == "" and (len(polled) == 1 if each else len(polled) > 15)


@BOTH
def test_reconcile_that_ends_during_a_poll_causes_another_poll(event_injector, registry, each):
    begun = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(name):
        pass

    async def fetch():
        begun.append(op.now)
        await asyncio.sleep(5)
        return {}

    async def of_each(name):
        return await fetch()

    opkit.poll(of=PRIMARY, interval=60, each=each, registry=registry)(of_each if each else fetch)
    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.advance(100)
    last = begun[-1]
    op.advance(last + 5 + 60 + 2 - op.now)
    begun.clear()
    op.modify(web, {"spec": {"n": 2}})
    op.advance(20)
    assert begun == [last + 70]


def test_concurrent_polls_respect_the_parallel_limit(event_injector, registry, reconciled):
    at_work, most, done = set(), [], []

    @opkit.poll(of=PRIMARY, interval=600, each=True, registry=registry)
    async def observe(name):
        at_work.add(name)
        most.append(len(at_work))
        await asyncio.sleep(5)
        at_work.discard(name)
        done.append(name)

    settings = opkit.Settings()
    settings.parallel.limit = 2
    op = event_injector(registry, settings)
    for name in "abcde":
        op.add("webs", name)
    op.advance(60)
    assert max(most) == 2 and set(done) == set("abcde")


def test_due_poll_keeps_its_place_in_the_queue(event_injector, registry, reconciled):
    polled = []

    @opkit.poll(of=PRIMARY, interval=10, each=True, registry=registry)
    async def observe(name):
        polled.append(name)
        await asyncio.sleep(50 if name == "slow" else 0)

    settings = opkit.Settings()
    settings.parallel.limit = 1
    op = event_injector(registry, settings)
    for name in ("early", "late"):
        op.add("webs", name)
        op.advance(1)
    op.add("webs", "slow")
    op.advance(30)
    assert polled[-1] == "slow"
    polled.clear()
    op.trigger(("webs", "early"))
    op.advance(25)
    assert polled[:2] == ["early", "late"]


@BOTH
@pytest.mark.parametrize("interval", [700, 3600])
def test_backoff_is_never_shorter_than_the_interval(world, each, interval):
    one = world(each, interval=interval)
    one.op.add("webs", "a")
    one.op.settle()
    one.polled.clear()
    one.op.advance(interval * 3)
    assert len(one.polled) == 3
    one.down = {"*", "a"}
    one.op.advance(interval * 4)
    assert len(one.polled) == 7


@BOTH
@pytest.mark.full(keep=1)
def test_poll_backoff_is_capped_at_ten_minutes(world, each):
    one = world(each, interval=10)
    one.down = {"*", "a"}
    one.op.add("webs", "a")
    one.op.advance(3600)
    one.polled.clear()
    one.op.advance(1100 * 600)
    assert len(one.polled) == 1100


@BOTH
def test_failed_baseline_poll_causes_another_reconcile(event_injector, registry, each):
    values, runs, down = {}, [], [True]

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(name):
        runs.append(name)

    async def fetch():
        await asyncio.sleep(0.5)
        if down:
            raise OSError("down")
        return dict(values)

    async def of_each(name):
        return (await fetch()).get(name)

    opkit.poll(of=PRIMARY, interval=60, each=each, registry=registry)(of_each if each else fetch)
    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(5)
    assert runs == ["a"]
    down.clear()
    op.advance(600)
    assert runs == ["a", "a"]


@pytest.mark.parametrize("interval, takes", [(300, 200), (10, 50)], ids=["as-long-as-its-interval", "a-minute"])
def test_per_object_poll_timeout_is_the_longer_of_a_minute_and_the_interval(
    event_injector, registry, reconciled, interval, takes
):

    @opkit.poll(of=PRIMARY, interval=interval, each=True, registry=registry)
    async def observe(name):
        await asyncio.sleep(takes)

    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(interval + takes)
    assert op._process.operator.polls() == {"observe": "ok"}


def test_deleted_object_does_not_affect_the_poll_of_the_others(world):
    one = world(False)
    gone = one.op.add("webs", "a")
    one.op.add("webs", "b")
    one.op.settle()
    one.op.delete(gone)
    one.op.advance(60)
    one.values["b"] = "wrong"
    one.op.advance(60)
    assert one.values["b"] == "right" and one.op._process.operator.polls() == {"of_all": "ok"}


def test_uncopyable_value_is_logged_and_does_not_affect_others(event_injector, registry, reconciled, caplog):
    state = {"a": 1, "b": (one for one in ()), "c": 1}

    @opkit.poll(of=PRIMARY, interval=60, registry=registry)
    async def observe():
        return dict(state)

    op = event_injector(registry)
    for name in "abc":
        op.add("webs", name)
    op.settle()
    reconciled.clear()
    state.update(a=2, c=2)
    op.advance(60)
    assert sorted(reconciled) == [("a", "POLL"), ("c", "POLL")]
    assert "The value that the poll observe returned can't be stored" in caplog.text


@pytest.mark.parametrize("strategy", list(opkit.WatchStrategy))
def test_objects_selected_by_any_controller_are_polled(event_injector, registry, strategy):
    polled = set()

    @opkit.reconcile(*PRIMARY, label_selector="side=left", registry=registry)
    async def left(name): ...

    @opkit.reconcile(*PRIMARY, label_selector="side=right", registry=registry)
    async def right(name): ...

    @opkit.poll(of=PRIMARY, interval=60, each=True, registry=registry)
    async def observe(name):
        polled.add(name)

    settings = opkit.Settings()
    settings.watch.strategy = strategy
    op = event_injector(registry, settings)
    web = op.add("webs", "a", labels={"side": "left"})
    op.add("webs", "b", labels={"side": "right"})
    op.add("webs", "c", labels={"side": "none"})
    op.advance(60)
    assert polled == {"a", "b"}
    op.modify(web, {"metadata": {"labels": {"side": "none"}}})
    op.drain()
    polled.clear()
    op.advance(200)
    assert polled == {"b"}


def test_finished_reconcile_of_an_unselected_object_causes_no_poll(event_injector, registry, caplog):
    polled = []

    @opkit.reconcile(*PRIMARY, label_selector="side=left", registry=registry)
    async def left(name):
        await asyncio.sleep(100)

    @opkit.reconcile(*PRIMARY, label_selector="side=right", registry=registry)
    async def right(name): ...

    @opkit.poll(of=PRIMARY, interval=10, each=True, registry=registry)
    async def observe(name):
        polled.append(op.now)

    settings = opkit.Settings()
    settings.watch.strategy = opkit.WatchStrategy.SHARED
    op = event_injector(registry, settings)
    web = op.add("webs", "a", labels={"side": "left"})
    op.advance(5)
    op.modify(web, {"metadata": {"labels": {"side": "none"}}})
    op.advance(300)
    assert polled == [0] and caplog.text == ""
    assert [str(call.outcome) for call in op.calls("left")] == ["success"]


@pytest.mark.parametrize("argument", ["web", "body", "name"])
def test_per_object_poll_gets_handler_arguments(event_injector, registry, reconciled, argument):
    given = []
    namespace = {"given": given}
    exec(f"async def observe({argument}): given.append({argument})", namespace)
    opkit.poll(of=PRIMARY, interval=60, each=True, registry=registry)(namespace["observe"])
    op = event_injector(registry)
    op.add("webs", "a")
    op.settle()
    assert [one if argument == "name" else one["metadata"]["name"] for one in given] == ["a"] * len(given) and given
