"""Test that the handlers' wall clock follows virtual time, and that the test keeps its own."""

import concurrent.futures
import datetime
import logging
import subprocess
import sys
import time
from unittest import mock

import pytest
import time_machine

from opkit._registry.loader.errors import LoadError
from opkit.testing import FakeEventInjector

START = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
EARLIER = datetime.datetime(2001, 2, 3, 4, 5, 6, tzinfo=datetime.UTC)

PRELUDE = """
    import concurrent.futures, kopf
    from datetime import UTC, date, datetime, timedelta

    def note():
        notes.append(datetime.now(UTC))
"""
RECONCILE = "@opkit.reconcile(*THINGS)\ndef reconcile(): note()\n"
PLACES = {
    "sync": RECONCILE,
    "async": "@opkit.reconcile(*THINGS)\nasync def reconcile(): note()\n",
    "webhook": "@opkit.validate(*THINGS)\ndef validate(): note()\n",
    "kopf sync": "@kopf.on.create(*THINGS)\ndef created(**_): note()\n",
    "kopf async": "@kopf.on.create(*THINGS)\nasync def created(**_): note()\n",
    "timer": "@kopf.timer(*THINGS, interval=10)\ndef tick(**_): note()\n",
    "daemon": "@kopf.daemon(*THINGS)\ndef daemon(stopped, **_): note(); stopped.wait()\n",
    "task": "@kopf.on.create(*THINGS)\nasync def created(**_): await asyncio.create_task(asyncio.to_thread(note))\n",
    "own thread": """
        @opkit.reconcile(*THINGS)
        def reconcile():
            with concurrent.futures.ThreadPoolExecutor() as pool:
                pool.submit(note).result()
    """,
}


@pytest.fixture
def start(event_injector, handlers):
    return lambda *parts, **options: event_injector(handlers(PRELUDE, *parts), **options)


def after(seconds, start=START):
    return start + datetime.timedelta(seconds=seconds)


def run(op, name="a"):
    op.add("things", name)
    op.drain()


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.full(keep=2)
def test_handlers_see_virtual_time(start, notes, place):
    op = start(PLACES[place])
    op.advance(90)
    run(op)
    assert notes[0] == after(90)


@pytest.mark.full
def test_a_new_object_is_not_from_the_future_and_expires(start):
    op = start("""
        @kopf.timer(*THINGS, interval=60)
        def expire(meta, patch, **_):
            age = datetime.now(UTC) - datetime.fromisoformat(meta["creationTimestamp"])
            patch.status["phase"] = "Future" if age < timedelta(0) else "Old" if age >= timedelta(hours=1) else "Active"
    """)
    thing = op.add("things", "a")
    phases = []
    for seconds in (0, 3599, 1):
        op.advance(seconds)
        phases.append(op.get(thing)["status"]["phase"])
    assert phases == ["Active", "Active", "Old"]


@pytest.mark.filterwarnings("ignore:.*utcnow")
def test_all_functions_agree_and_keep_the_local_time_zone(start, notes, monkeypatch, request):
    request.addfinalizer(time.tzset)
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "WEST5")
        time.tzset()
        source = """
            @opkit.reconcile(*THINGS)
            def reconcile():
                notes.extend([f"{datetime.now():%F %T}", f"{datetime.utcnow():%F %T}", str(date.today())])
                notes.extend([time.strftime("%T %Z"), int(time.time()), time.time_ns() // 10**9])
        """
        run(start(source))
    seconds = START.timestamp()
    assert notes == ["2029-12-31 19:00:00", "2030-01-01 00:00:00", "2029-12-31", "19:00:00 WEST", seconds, seconds]


@pytest.mark.parametrize("how", ["fixture", "class"])
def test_modules_see_the_time_of_their_import(event_injector, handlers, notes, how):
    path = handlers(PRELUDE, "note()\n", RECONCILE)
    make = FakeEventInjector if how == "class" else event_injector
    with make(path, start=EARLIER) as op:
        op.advance(30)
        op.restart()
    assert notes == [EARLIER, after(30, EARLIER)]


def test_each_replica_has_its_own_clock(replicas, handlers, notes):
    group = replicas(handlers(PRELUDE, RECONCILE), n=2)
    group.settle()
    for name, ahead in (("a", 3600), ("b", -7200)):
        group.leader.set_clock(ahead)
        group.add("things", name)
        group.settle()
        assert abs(notes[-1] - after(ahead + group.calls()[-1].at)) < datetime.timedelta(milliseconds=1)
        group.leader.stop()
        group.advance(30)


@pytest.mark.full
def test_readings_differ_but_are_repeatable(start, notes, caplog):
    for level in (logging.DEBUG, logging.ERROR):
        with caplog.at_level(level):
            op = start(PLACES["kopf sync"])
            run(op, "a")
            run(op, "b")
    assert notes == [START, after(0.000001)] * 2


def test_a_handler_that_writes_the_time_is_not_idempotent(start):
    op = start('@opkit.reconcile(*THINGS)\ndef reconcile(patch): patch.status["at"] = time.time()\n')
    with pytest.raises(AssertionError, match="not idempotent"):
        op.check_idempotent(op.add("things", "a"))


@pytest.mark.opkit_faults
@pytest.mark.full
def test_the_fault_search_ignores_the_time_of_an_import(start):
    op = start('SINCE = time.time()\n@opkit.reconcile(*THINGS)\ndef reconcile(patch): patch.status["since"] = SINCE\n')
    run(op)
    assert "since" in op.get("things", "a")["status"]


def test_the_test_and_its_threads_keep_the_real_time(start, notes):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()
        notes.append(lambda: pool.submit(time.time).result())
        op = start("@opkit.reconcile(*THINGS)\ndef reconcile(): notes.append(notes[0]()); raise ValueError\n")
        run(op)
    with pytest.raises(LoadError):
        start("raise ValueError\n")
    assert not time_machine.escape_hatch.is_travelling()
    assert abs(notes[1] - time.time()) < 600


@pytest.mark.full
def test_two_injectors_have_separate_clocks(start, notes):
    first, second = start(RECONCILE), start(RECONCILE, start=EARLIER)
    first.advance(10)
    second.advance(20)
    run(first)
    run(second)
    assert notes == [after(10), after(20, EARLIER)]


@pytest.mark.parametrize(
    "frozen",
    [
        lambda: time_machine.travel(EARLIER.timestamp(), tick=False),
        lambda: mock.patch("time.time", return_value=EARLIER.timestamp()),
    ],
    ids=["time-machine", "mock"],
)
@pytest.mark.full(keep=1)
def test_a_clock_that_the_test_sets_wins_and_retries_still_run(start, notes, frozen):
    op = start("""
        @kopf.on.create(*THINGS)
        def created(retry, **_):
            notes.append(time.time())
            if not retry:
                raise kopf.TemporaryError("again", delay=30)
    """)
    with frozen():
        op.add("things", "a")
        op.settle()
    assert [call.at for call in op.calls()] == [0, 30]
    run(op, "b")
    assert notes == [EARLIER.timestamp(), EARLIER.timestamp(), after(op.now).timestamp()]


def test_a_replaced_datetime_class_turns_the_virtual_clock_off(start, notes, monkeypatch):
    monkeypatch.setattr(datetime, "datetime", type("FakeDatetime", (datetime.datetime,), {}))  # as freezegun does
    run(start(RECONCILE))
    assert abs(notes[0].timestamp() - time.time()) < 600


def test_a_test_can_start_at_its_own_time(start, notes):
    now = datetime.datetime.now(datetime.UTC)
    run(start(RECONCILE, start=now))
    assert notes == [now]


@pytest.mark.full
def test_only_a_running_injector_imports_time_machine():
    script = "import sys, opkit._cli.run, opkit.testing._injector; print('time_machine' in sys.modules)"
    assert (
        subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout == "False\n"
    )


def test_reading_the_attributes_of_all_modules_imports_no_client():
    """freezegun does that with a fake `datetime`, with which the models of `kubernetes` can't be built."""
    script = """
import sys, opkit.testing
for _ in range(4):
    for module in [module for name, module in sys.modules.copy().items() if name.startswith("opkit")]:
        [getattr(module, name) for name in dir(module)]
print({"kopf", "kubernetes", "time_machine", "opentelemetry"} & sys.modules.keys())
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout == "set()\n"
