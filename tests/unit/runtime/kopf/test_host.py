"""Test how hosted kopf handlers start, stop and recover, in virtual time."""

import logging

import pytest

import opkit
import opkit.shared_queue
from opkit._endpoints import health

CREATE = """
@kopf.on.create(*THINGS)
async def created(spec, **_):
    note("begun")
    await asyncio.sleep(spec.get("seconds", 0))
    note("created")
    return "done"
"""

RECONCILE = """
@opkit.reconcile(*THINGS)
def reconcile(memo):
    note(f"reconcile {memo.get('zone')}")
"""


def warnings(caplog):
    return [one.getMessage() for one in caplog.records if one.levelno >= logging.WARNING]


def test_startup_and_cleanup_handlers_run_once_inside_opkits_and_share_memo_and_settings(event_injector, write, notes):
    source = """
        @opkit.startup()
        def first(settings):
            settings.kopf.persistence.finalizer = "example.com/mine"
            note("opkit startup")

        @kopf.on.startup()
        def second(settings, memo, **_):
            assert isinstance(memo, kopf.Memo) and isinstance(memo, opkit.Memo)
            memo.zone = "west"
            note(f"kopf startup {settings.persistence.finalizer}")

        @kopf.on.cleanup()
        def third(**_):
            note("kopf cleanup")
            raise RuntimeError("not retried")

        @opkit.shutdown()
        def fourth():
            note("opkit shutdown")
    """
    op = event_injector(write(source, RECONCILE))
    op.add("things", "a")
    op.lose_leadership()
    op.gain_leadership()
    op.close()
    assert notes() == [
        *("opkit startup", "kopf startup example.com/mine"),
        *["reconcile west"] * 2,
        *("kopf cleanup", "opkit shutdown"),
    ]


def test_a_failed_kopf_startup_handler_ends_the_operator(event_injector, write, notes):
    source = """
        @kopf.on.startup()
        def connect(retry, **_):
            raise (kopf.PermanentError if retry else kopf.TemporaryError)("no database")
    """
    op = event_injector(write(source, RECONCILE))
    op.add("things", "a")
    op.advance(59)
    with pytest.raises(opkit.StartupError, match=r"kopf startup handler connect \(.*handlers.py:\d+\).*no database"):
        op.advance(2)
    assert notes() == []


@pytest.mark.parametrize("decorator", ["kopf.on.startup", "opkit.startup"])
def test_handlers_that_a_startup_handler_registers_are_hosted(event_injector, write, notes, decorator):
    source = f"""
        @kopf.on.cleanup()
        def cleanup(**_): ...

        @{decorator}()
        def register(**_):
            kopf.on.create(*THINGS, id="late")(lambda name, **_: note(name))
    """
    op = event_injector(write(source, RECONCILE))
    op.add("things", "a")
    op.settle()
    op.restart()
    op.add("things", "b")
    op.settle()
    assert [one for one in notes() if len(one) == 1] == ["a", "b"]


def test_a_function_with_several_matching_decorators_is_called_once(event_injector, write, notes):
    source = """
        @kopf.on.resume(*THINGS)
        @kopf.on.update(*THINGS)
        def changed(reason, **_):
            note(reason)
    """
    op = event_injector(write(source))
    a = op.add("things", "a", spec={"n": 1})
    op.lose_leadership()
    before = len(notes())
    op.modify(a, {"spec": {"n": 2}})
    op.gain_leadership()
    op.settle()
    assert notes()[before:] == ["update"]


def test_a_running_handler_finishes_at_shutdown_and_is_not_called_again(event_injector, write, notes):
    op = event_injector(write(CREATE))
    a = op.add("things", "a", spec={"seconds": 20})
    op.advance(1)
    op.restart()
    assert op.now == 20
    op.settle()
    assert notes() == ["begun", "created"] and op.get(a).status == {"created": "done"}


def test_a_handler_is_cancelled_after_the_grace_period_and_cleanup_still_runs(event_injector, write, notes, caplog):
    op = event_injector(write(CREATE, "@kopf.on.cleanup()\ndef cleanup(**_): note('cleanup')"))
    op.add("things", "a", spec={"seconds": 600})
    op.drain()
    op.close()
    assert op.now == opkit.Settings().shutdown.grace and notes() == ["begun", "cleanup"]
    assert "The grace period has ended; cancelling the kopf handler created on default/a." in warnings(caplog)


@pytest.mark.parametrize(
    ("source", "seconds"),
    [
        ("@kopf.on.create(*THINGS)\ndef f(**_): raise kopf.TemporaryError('later', delay=500)", 0),
        ("@kopf.timer(*THINGS, interval=500)\ndef f(**_): ...", 0),
        ("@kopf.timer(*THINGS, idle=0.3)\ndef f(**_): ...", 0),
        ("@kopf.timer(*THINGS, interval=500)\nasync def f(**_): await asyncio.sleep(11)", 10),
        ("@kopf.daemon(*THINGS)\ndef f(stopped, **_): stopped.wait()", 0),
        ("@kopf.daemon(*THINGS)\nasync def f(**_): await asyncio.sleep(500)", 5),
        ("@kopf.daemon(*THINGS, cancellation_timeout=9)\nasync def f(**_): await asyncio.sleep(500)", 0),
        (
            "@kopf.daemon(*THINGS, cancellation_backoff=7, cancellation_timeout=9)\n"
            "async def f(**_): await asyncio.sleep(500)",
            7,
        ),
        ("@kopf.index(*THINGS)\nasync def f(name, **_): await asyncio.sleep(500 * (name == 'a'))" + CREATE, 0),
    ],
    ids=[
        "retry",
        "waiting-timer",
        "idle-timer",
        "running-timer",
        "daemon",
        "deaf-daemon",
        "timeout",
        "backoff",
        "unfilled-index",
    ],
)
@pytest.mark.full(keep=2)
def test_shutdown_waits_only_for_work_in_progress(event_injector, write, source, seconds):
    op = event_injector(write(source))
    op.add("things", "a")
    op.add("things", "b")
    op.advance(1)
    op.close()
    assert op.now == 1 + seconds


def force_delete(op, thing):
    """Delete an object so that no watch event has a deletion timestamp."""
    with op.burst():
        op.modify(thing, {"metadata": {"finalizers": None}})
        op.delete(thing)


@pytest.mark.parametrize(
    ("source", "seconds"),
    [
        ("@kopf.daemon(*THINGS)\ndef f(stopped, **_): stopped.wait(); note('end')", 0),
        ("@kopf.daemon(*THINGS)\nasync def f(stopped, **_): await stopped.wait(); note('end')", 0),
        ("@kopf.daemon(*THINGS)\nasync def f(stopped, **_): await stopped.wait(); await slowly(20)", 20),
        (
            "@kopf.daemon(*THINGS, cancellation_backoff=7, cancellation_timeout=9)\nasync def f(**_): await slowly(99)",
            7,
        ),
    ],
    ids=["sync", "async", "slow", "cancelled"],
)
def test_daemons_stop_if_their_object_is_deleted_without_a_deletion_timestamp(
    event_injector, write, notes, source, seconds
):
    slowly = """
        async def slowly(seconds):
            try:
                await asyncio.sleep(seconds)
            finally:
                note("end")
    """
    op = event_injector(write(slowly, source))
    force_delete(op, op.add("things", "a"))
    if seconds:
        op.advance(seconds - 1)
        assert notes() == []
    op.advance(1.5)
    assert notes() == ["end"]


def test_timers_stop_if_their_object_is_deleted_without_a_deletion_timestamp(event_injector, write, notes):
    op = event_injector(write("@kopf.timer(*THINGS, interval=10)\ndef f(**_): note('tick')"))
    force_delete(op, op.add("things", "a"))
    op.advance(60)
    assert notes() == ["tick"]


WATCHERS = """
@kopf.daemon(*THINGS)
async def daemon(name, stopped, **_):
    await stopped.wait()
    note(f"{name} {stopped.reason.name}")

@kopf.index(*THINGS)
def names(name, **_):
    return name

@kopf.timer(*THINGS, interval=100)
def tick(name, names, **_):
    note(f"{name} sees {sorted(names[None])}")
"""


@pytest.mark.parametrize("setting", ["chunk_size = None", "chunk_size = 1", "initial_streaming = True"])
def test_an_object_that_was_deleted_while_the_watch_was_down_is_forgotten(event_injector, write, notes, setting):
    op = event_injector(write(f"@kopf.on.startup()\ndef f(settings, **_): settings.watching.{setting}\n", WATCHERS))
    things = [op.add("things", name) for name in "abc"]
    op.settle()
    op.watch("things").silence()
    force_delete(op, things[0])
    force_delete(op, things[1])
    op.add("things", "b")
    op.watch("things").expire()
    op.advance(10)
    assert sorted(one for one in notes() if "sees" not in one) == ["a RESOURCE_DELETED", "b RESOURCE_DELETED"]
    before = len(notes())
    op.advance(100)
    assert sorted(notes()[before:]) == ["b sees ['b', 'c']", "c sees ['b', 'c']"]


@pytest.mark.full
def test_daemons_stop_once_kopf_no_longer_watches_their_resource(event_injector, write, notes):
    op = event_injector(write(WATCHERS))
    a = op.add("things", "a")
    op.settle()
    op.watch("things").silence()
    force_delete(op, a)
    op.delete(("customresourcedefinitions", "things.example.com"))
    op.advance(200)
    assert notes() == ["a sees ['a']", "a FILTERS_MISMATCH"]


def test_shutdown_waits_for_the_daemon_of_a_deleted_object(event_injector, write, notes, caplog):
    source = (
        "@kopf.daemon(*THINGS)\nasync def f(stopped, **_): await stopped.wait(); await asyncio.sleep(4); note('end')"
    )
    op = event_injector(write(source))
    force_delete(op, op.add("things", "a"))
    op.close()
    assert notes() == ["end"] and warnings(caplog) == []


def test_losing_leadership_cancels_handlers_daemons_and_their_tasks_but_not_those_of_startup(
    event_injector, write, notes
):
    source = """
        async def work(who):
            try:
                await asyncio.sleep(1000)
            except asyncio.CancelledError:
                note(f"{who} cancelled")
                raise

        @kopf.on.startup()
        async def start(memo, **_):
            memo.task = asyncio.create_task(work("startup's task"))

        @kopf.on.create(*THINGS)
        async def created(memo, **_):
            memo.own = asyncio.create_task(work("handler's task"))
            await work("handler")

        @kopf.daemon(*THINGS)
        async def daemon(**_):
            await work("daemon")
    """
    op = event_injector(write(source))
    op.add("things", "a")
    op.lose_leadership()
    assert sorted(notes()) == ["daemon cancelled", "handler cancelled", "handler's task cancelled"]
    op.close()
    assert notes()[3:] == ["startup's task cancelled"]


def test_a_handler_that_outlives_the_leadership_cannot_write_or_overlap_the_next_call(
    event_injector, write, notes, caplog
):
    source = """
        @kopf.on.create(*THINGS)
        async def created(**_):
            note("begun")
            work, result = asyncio.get_running_loop().create_future(), "in time"
            asyncio.get_running_loop().call_later(10, work.set_result, None)
            while not work.done():  # like a thread, which can't be cancelled
                try:
                    await asyncio.shield(work)
                except asyncio.CancelledError:
                    result = "late"
            note(result)
            return result
    """
    op = event_injector(write(source))
    a = op.add("things", "a")
    op.lose_leadership()
    op.gain_leadership()
    op.advance(11)
    assert "status" not in op.get(a)
    op.settle()
    assert notes() == ["begun", "late", "begun", "in time"] and op.get(a).status == {"created": "in time"}
    assert "The kopf handlers can't start again until this has ended: the kopf handler created on default/a." in (
        warnings(caplog)
    )


def test_indices_are_rebuilt_for_each_period_of_leadership(event_injector, write, notes):
    source = """
        @kopf.index(*THINGS)
        def names(name, **_):
            return name

        @kopf.on.startup()
        def start(memo, names, **_):
            memo.names = names

        @kopf.on.resume(*THINGS)
        def resumed(memo, names, **_):
            note(f"{sorted(names[None])} {sorted(memo.names[None])}")
    """
    op = event_injector(write(source))
    op.add("things", "a")
    b = op.add("things", "b")
    op.lose_leadership()
    op.delete(b)
    op.gain_leadership()
    op.settle()
    assert notes()[-1] == "['a'] ['a']"


@pytest.mark.parametrize("status", [403, 500])
@pytest.mark.full(keep=1)
def test_kopf_is_restarted_after_api_errors_while_opkits_handlers_continue(
    event_injector, write, notes, caplog, status
):
    other = "@kopf.on.event('v1', 'secrets')\ndef secret(name, **_): note(name)\n"
    op = event_injector(write(other, CREATE, RECONCILE))
    op.fail("list", "secrets").times(20, status)
    op.add("things", "a")
    op.add("secrets", "key")
    op.advance(1)
    assert "reconcile None" in notes() and "key" not in notes()
    op.settle()
    assert notes().count("created") == 1 and "key" in notes()
    assert any("kopf has stopped after an API error, and will be restarted" in one for one in warnings(caplog))


def test_any_other_failure_of_kopf_ends_the_operator(event_injector, write):
    op = event_injector(write("@kopf.on.validate(*THINGS)\ndef check(**_): ...\n", RECONCILE))
    with pytest.raises(opkit.StartupError, match=r"kopf has stopped: .*[Aa]dmission"):
        op.drain()


def test_a_shared_queue_is_rejected_unless_kopf_handlers_are_ignored(event_injector, write, notes):
    settings = opkit.Settings()
    settings.queue.strategy = opkit.shared_queue.memory()
    with pytest.raises(opkit.StartupError, match=r"a shared queue.*--ignore-kopf-handlers"):
        event_injector(write(CREATE, RECONCILE), settings).drain()
    op = event_injector(
        write(CREATE, RECONCILE, "@opkit.startup()\ndef f(settings): settings.ignore_kopf_handlers = True"), settings
    )
    op.add("things", "a")
    op.settle()
    assert notes() == ["reconcile None"]


def test_ignoring_the_only_handlers_is_an_error(event_injector, write):
    with pytest.raises(opkit.RegistrationError, match="no handlers"):
        event_injector(write(CREATE), opkit.Settings(ignore_kopf_handlers=True))


def test_only_the_kopf_settings_without_an_effect_are_named(event_injector, write, notes, caplog):
    source = """
        @kopf.on.startup()
        def configure(settings, **_):
            settings.posting.enabled = False
            settings.execution.max_workers = 3
            settings.process.ultimate_exiting_timeout = 5
            settings.watching.label_selectors["things"] = "team=a"
    """
    op = event_injector(write(source, CREATE, RECONCILE))
    op.add("things", "a")
    op.settle()
    assert notes() == ["reconcile None"]
    assert [one.partition(":")[0] for one in warnings(caplog)] == [
        "settings.kopf.process.ultimate_exiting_timeout has no effect",
        "settings.kopf.watching.label_selectors has no effect on opkit's handlers",
    ]


def test_a_leader_that_is_cut_off_stops_its_daemons_before_the_next_one_starts_them(replicas, write, notes):
    source = """
        @kopf.daemon(*THINGS)
        async def daemon(**_):
            note("start")
            try:
                await asyncio.Event().wait()
            finally:
                note("end")
    """
    settings = opkit.Settings(name="shop")
    settings.leader_election.mode = opkit.LeaderElectionMode.SINGLE
    group = replicas(write(source, CREATE), n=2, settings=settings)
    group.add("things", "a")
    group.settle()
    first = group.leader
    first.cut()
    group.advance(60)
    assert group.leader not in (None, first) and first.is_running
    assert [one for one in notes() if one in ("start", "end")] == ["start", "end", "start"]
    assert notes().count("created") == 1


def test_cleanup_handlers_can_await_the_tasks_of_other_handlers(event_injector, write, notes):
    source = """
        done, tasks = asyncio.Event(), []

        async def work(seconds):
            await done.wait()
            await asyncio.sleep(seconds)
            note(f"worked {seconds}")

        @kopf.on.create(*THINGS)
        async def created(**_):
            tasks.extend(asyncio.create_task(work(seconds)) for seconds in (1, 2, 3, 60))

        @kopf.on.cleanup()
        async def cleanup(**_):
            done.set()
            await tasks[0]
            tasks[1].cancel()
            await tasks[1]

        @opkit.shutdown()
        def shutdown():
            note("shutdown")
    """
    op = event_injector(write(source))
    op.add("things", "a")
    op.drain()
    op.close()
    assert notes() == ["worked 1", "shutdown", "worked 3"]


def test_a_timer_without_an_interval_runs_again_after_a_change_of_leadership(event_injector, write, notes):
    op = event_injector(write("@kopf.timer(*THINGS, idle=10)\nasync def tick(**_): note('tick')", CREATE))
    op.add("things", "a")
    op.advance(15)
    op.lose_leadership()
    op.gain_leadership()
    op.advance(15)
    assert notes().count("tick") == 2


def test_the_leader_exits_if_a_thread_keeps_kopf_from_starting_again(event_injector, write):
    op = event_injector(write("import time\n@kopf.daemon(*THINGS)\ndef deaf(**_): time.sleep(9999)"))
    op.add("things", "a")
    op.lose_leadership()
    op.advance(600)
    op.gain_leadership()
    with pytest.raises(opkit.StartupError, match="has not ended: the kopf handler deaf on default/a"):
        op.advance(120)


def test_a_kopf_probe_that_hangs_fails_the_liveness_check(event_injector, write):
    op = event_injector(write("@kopf.on.probe()\nasync def database(**_): await asyncio.sleep(100)", CREATE))
    op.drain()
    process = op._process

    def failed():
        return [one.name for one in health.check(process.operator, process.clock, 0) if not one.ok]

    probing = process.loop.create_task(process.operator.probe())
    op.advance(29)
    assert probing.result() == {"database": "no result within 2 s"} and not failed()
    op.advance(2)
    assert failed() == ["kopf probe database"]
    op.advance(70)
    assert not failed()
