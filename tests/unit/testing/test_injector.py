"""Test the methods and error reports of `FakeEventInjector`."""

import asyncio
import contextlib
import datetime
import gc
import itertools
import random
import subprocess
import sys
import textwrap
import time
import unittest
import weakref

import pytest

import opkit
from opkit import Settings, Trigger
from opkit.testing import Endless, FakeEventInjector, NotSettled
from opkit.testing._cluster.references import UnknownResource
from opkit.testing._failures import LeftRunning, RuntimeFailed
from tests.support import ROOT
from tests.support.internals import RealSleep
from tests.support.sizes import SEED, cases


def operator(function, **options):
    """Return a registry with one handler for WebApps."""
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "webapps", registry=registry, **options)(function)
    return registry


async def noop():
    """Do nothing."""


async def fails():
    raise ValueError("of the author")


@pytest.fixture
def op(event_injector):
    return event_injector(operator(noop))


# Changes by other clients.


def test_uid_version_and_generation_behave_as_on_a_real_server(op):
    web = op.add("webapps", "shop", spec={"n": 1}, status={"phase": "Ready"}, labels={"a": "b"})
    body = op.get(web)
    assert body.uid == web.uid and body.metadata["generation"] == 1 and body.status == {"phase": "Ready"}
    op.modify_status(web, {"phase": "Other"})
    assert op.get(web).metadata["generation"] == 1
    op.modify(web, {"spec": {"n": 2}})
    assert op.get(web).metadata["generation"] == 2
    version = op.get(web).metadata["resourceVersion"]
    op.modify(web, {"spec": {"n": 2}})
    assert op.get(web).metadata["resourceVersion"] == version


def test_deletion_waits_for_finalizers(op):
    web = op.add("webapps", "shop", finalizers=["other.io/x"])
    op.delete(web)
    assert op.get(web).metadata.deletion_timestamp
    op.modify(web, {"metadata": {"finalizers": None}})
    assert not op.exists(web)


@pytest.mark.parametrize("ref", [("webapps", "shop"), ("Webapp", "shop", "default"), ["webapp", "shop"]], ids=str)
def test_object_can_be_named_by_plural_singular_kind_or_handle(op, ref):
    web = op.add("webapps", "shop")
    op.drain()
    assert op.get(ref[0], ref[1]).uid == web.uid
    assert len(op.calls(ref=ref)) == len(op.calls(ref=web)) == 1


def test_handle_does_not_match_a_recreated_object(op):
    first = op.add("webapps", "shop")
    op.drain()
    op.delete(first)
    second = op.add("webapps", "shop")
    op.drain()
    assert not op.exists(first) and op.exists(second)
    assert [len(op.calls(ref=one)) for one in (first, second)] == [1, 1]


@pytest.mark.parametrize("ref", ["shop", ("webapps",), ("a", "b", "c", "d")], ids=repr)
def test_invalid_reference_raises_type_error(op, ref):
    with pytest.raises(TypeError, match="an object reference must be"):
        op.modify(ref, {})


def test_unknown_resource_raises_and_suggests_a_crd(op):
    with pytest.raises(UnknownResource, match="install its CRD"):
        op.add("gizmos", "x")


def test_list_returns_objects_of_one_or_all_namespaces(op):
    op.add("webapps", "a")
    op.add("webapps", "b", "other")
    assert [len(op.list("webapps", namespace)) for namespace in (None, "default", "other")] == [2, 1, 1]


@pytest.mark.parametrize("type_, calls", [("ADDED", 1), ("MODIFIED", 1), ("DELETED", 0), ("BOOKMARK", 0)])
def test_inject_sends_a_raw_event_without_changing_the_store(op, type_, calls):
    meta = {"name": "x", "namespace": "default", "uid": "u", "resourceVersion": "9", "generation": 1}
    body = {"apiVersion": "example.com/v1", "kind": "Webapp", "metadata": meta}
    op.inject(type_, body)
    assert len(op.calls()) == calls and not op.exists("webapps", "x")


def test_watch_recovers_from_an_injected_error(op):
    op.add("webapps", "shop")
    op.settle()
    op.inject("ERROR", {"kind": "Status", "code": 410, "message": "too old"})
    op.add("webapps", "other")
    op.settle()
    assert len(op.calls()) == 2


# Time.


def test_nothing_runs_until_drain_is_called(op):
    op.add("webapps", "shop")
    assert not op.calls()
    op.drain()
    assert len(op.calls()) == 1


def test_drain_runs_only_due_work_and_advance_moves_the_clock(event_injector):

    async def later():
        return opkit.success(requeue_after=60)

    op = event_injector(operator(later))
    op.add("webapps", "shop")
    op.drain()
    assert (op.now, len(op.calls())) == (0, 1)
    op.advance(59.9)
    assert len(op.calls()) == 1
    op.advance(datetime.timedelta(seconds=0.1))
    assert (round(op.now, 6), len(op.calls())) == (60, 2)


def test_settle_runs_until_only_resyncs_remain(event_injector):
    answers = [opkit.success(requeue_after=100), opkit.success(requeue_after=200), None]

    async def later():
        return answers.pop(0)

    op = event_injector(operator(later))
    op.add("webapps", "shop")
    op.settle()
    assert op.now == 300 and [one.trigger for one in op.scheduled()] == [{Trigger.RESYNC}]


def test_settle_timeout_names_the_pending_run(event_injector):

    async def for_ever():
        return opkit.success(requeue_after=100)

    op = event_injector(operator(for_ever))
    op.add("webapps", "shop")
    with pytest.raises(NotSettled, match=r"for_ever will reconcile default/shop in \d+ s \(REQUEUE\)"):
        op.settle()


def test_settle_names_a_handler_that_hangs(event_injector):

    async def hangs():
        await asyncio.Event().wait()

    op = event_injector(operator(hangs, timeout=None))
    op.add("webapps", "shop")
    with pytest.raises(
        NotSettled, match=r"(?s)hangs for default/shop has been running since virtual time 0 s.*forever"
    ):
        op.settle()


def test_settle_names_the_error_before_a_retry(event_injector):

    async def hangs():
        await asyncio.Event().wait()

    op = event_injector(operator(hangs, timeout=600))
    op.add("webapps", "shop")
    with pytest.raises(NotSettled, match=r"\(RETRY\)\n +after the call hangs for default/shop .* after 600 s: Timeout"):
        op.settle()


@pytest.mark.full
def test_an_endless_reconcile_loop_is_named(event_injector):
    async def spins(name, requeue):
        requeue(name="b" if name == "a" else "a")

    op = event_injector(operator(spins))
    op.add("webapps", "a")
    op.add("webapps", "b")
    with pytest.raises(Endless, match=r"endless reconcile loop: spins for default/[ab] was called 100\d times"):
        op.drain()


def test_endless_work_without_time_passing_raises(event_injector, monkeypatch):
    monkeypatch.setattr("opkit.testing._time.loop.MAX_ITERATIONS", 500)

    async def spins():
        return opkit.success(requeue_after=0)

    op = event_injector(operator(spins))
    op.add("webapps", "shop")
    with pytest.raises(Endless, match="requeue after 0 s"):
        op.drain()
    op._process.kill()


def test_advancing_a_year_runs_a_year_of_resyncs(event_injector):
    op = event_injector(operator(noop))
    op.add("webapps", "shop")
    op.advance(datetime.timedelta(days=365))
    assert 700 < len(op.calls()) < 1100


def test_wall_clock_advances_from_the_given_start(event_injector):
    start = datetime.datetime(2040, 5, 6, tzinfo=datetime.UTC)
    op = event_injector(operator(noop), start=start)
    op.advance(3600)
    op.add("webapps", "late")
    assert op.get("webapps", "late").metadata.creation_timestamp == "2040-05-06T01:00:00Z"


# Inspecting the operator.


def test_calls_record_the_object_trigger_timing_and_outcome(event_injector):

    async def works(attempt):
        await asyncio.sleep(2)
        if attempt == 1:
            raise ValueError("x")
        return opkit.success(requeue_after=1000)

    op = event_injector(operator(works), Settings(retry=opkit.Retry(initial=5, jitter=0)))
    web = op.add("webapps", "shop")
    op.advance(20)
    first, second = op.calls("works", web)
    assert (first.handler, first.name, first.namespace, first.uid) == ("works", "shop", "default", web.uid)
    assert (first.attempt, first.trigger, first.at, first.duration, first.outcome) == (
        1,
        {Trigger.ADDED},
        0,
        2,
        "failure",
    )
    assert isinstance(first.error, ValueError) and second.result.requeue_after == 1000
    assert (second.attempt, second.trigger, second.at) == (2, {Trigger.RETRY}, 7)


def test_scheduled_lists_pending_runs_earliest_first(event_injector):

    async def later(name):
        return opkit.success(requeue_after={"a": 50, "b": 20}[name])

    op = event_injector(operator(later))
    for name in "ab":
        op.add("webapps", name)
    op.drain()
    assert [(one.due_in, one.attempt, one.controller) for one in op.scheduled()] == [(20, 1, "later"), (50, 1, "later")]
    assert len(op.scheduled(("webapps", "a"))) == 1


def test_filtered_events_writes_and_decisions_can_be_inspected(event_injector):

    async def writes(patch):
        patch.status["phase"] = "Ready"

    op = event_injector(operator(writes))
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.trigger(web)
    assert [(one.type, one.by) for one in op.filtered(web)] == [("MODIFIED", "write-echo"), ("MODIFIED", "default")]
    assert [(one.verb, one.name, one.subresource) for one in op.writes(web)] == [("patch", "shop", "status")]
    assert len(op.skipped_writes(web)) == 1
    assert {one["what"] for one in op.explain(web)} == {"event", "request", "run", "write", "next"}


def test_timeline_shows_calls_and_filter_decisions(event_injector):
    op = event_injector(operator(noop))
    web = op.add("webapps", "shop")
    op.advance(5)
    op.modify_status(web, {"a": 1})
    op.drain()
    text = op.timeline()
    assert "call noop for default/shop (attempt 1; ADDED): success" in text and "by default" in text


# Controlling execution and injecting faults.


def test_burst_delays_events_until_the_block_ends(op):
    with op.burst():
        for n in range(5):
            op.add("webapps", f"w{n}")
        op.drain()
        assert not op.calls()
    op.drain()
    assert len(op.calls()) == 5


def test_hold_pauses_only_the_next_run_until_the_block_ends(op):
    with op.pause("noop"):
        op.add("webapps", "a")
        op.drain()
        op.add("webapps", "b")
        op.drain()
        assert [call.outcome for call in op.calls()] == [None, "success"]
    op.drain()
    assert [call.outcome for call in op.calls()] == ["success", "success"]


def test_restart_finishes_running_handlers_and_reconciles_again(event_injector):

    async def slow():
        await asyncio.sleep(5)

    op = event_injector(operator(slow))
    op.add("webapps", "shop")
    op.advance(1)
    op.restart()
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success", "success"]


def test_kill_discards_the_running_handler_and_its_patch(event_injector):

    async def slow(patch):
        patch.status["n"] = 1
        await asyncio.sleep(5)

    op = event_injector(operator(slow))
    web = op.add("webapps", "shop")
    op.advance(1)
    op.restart(kill=True)
    assert op.calls()[0].outcome != "success" and op.get(web).status == {}
    op.settle()
    assert op.get(web).status == {"n": 1}


def test_runs_stop_without_leadership_and_resume_for_all_objects(op):
    op.add("webapps", "a")
    op.drain()
    op.lose_leadership()
    op.add("webapps", "b")
    op.settle()
    assert len(op.calls()) == 1
    op.gain_leadership()
    op.settle()
    assert sorted(call.name for call in op.calls()[1:]) == ["a", "b"]


@pytest.mark.parametrize("fault", ["disconnect", "expire", "silence", "error"])
def test_missed_changes_are_seen_after_a_watch_fault(op, fault):
    op.add("webapps", "a")
    op.add("webapps", "b")
    op.settle()
    stream = op.watch("webapps")
    getattr(stream, fault)(*([500] if fault == "error" else []))
    op.add("webapps", "c")
    op.delete(("webapps", "a"))
    op.settle()
    assert [call.name for call in op.calls()] == ["a", "b", "c"]
    assert not op.trigger(("webapps", "a"))


@pytest.mark.parametrize("how", ["once", "times", "unreachable", "reply_lost", "delay"])
def test_write_succeeds_eventually_after_a_request_fault(event_injector, how):

    async def writes(patch):
        patch.status["phase"] = "Ready"

    op = event_injector(operator(writes), Settings(retry=opkit.Retry(jitter=0)))
    fault = op.fail("patch_status", "webapps")
    getattr(fault, how)(*{"once": [409], "times": [2, 500], "delay": [3]}.get(how, []))
    web = op.add("webapps", "shop")
    op.settle()
    assert op.get(web).status == {"phase": "Ready"}
    assert len(op.calls()) == {"once": 2, "times": 2, "unreachable": 2, "reply_lost": 2, "delay": 1}[how]


def test_check_idempotent_reports_a_repeated_write(event_injector):

    async def counts(patch, status):
        patch.status["runs"] = status.get("runs", 0) + 1

    op = event_injector(operator(counts))
    web = op.add("webapps", "shop")
    with pytest.raises(AssertionError, match=r"(?s)not idempotent.*patch webapps/status shop.*runs"):
        op.check_idempotent(web)


@pytest.mark.parametrize("message, is_content", [("the same", True), ("run {run}", False)])
def test_check_idempotent_allows_a_repeated_event_but_not_a_new_one(event_injector, message, is_content):
    runs = itertools.count()

    async def posts(event, cluster, webapp):
        event("Seen", message.format(run=next(runs)))
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}, owner=webapp)

    op = event_injector(operator(posts))
    web = op.add("webapps", "shop")
    with contextlib.nullcontext() if is_content else pytest.raises(AssertionError, match="create events shop"):
        op.check_idempotent(web)


def test_check_idempotent_passes_without_writes(op):
    op.check_idempotent(op.add("webapps", "shop"))
    assert len(op.calls()) == 2 and not op.writes()


# Seeds.


async def race(name, cluster):
    """Read and then write without a resource version, so that concurrent runs can lose an update."""
    total = await cluster.get(("v1", "configmaps"), "total")
    n = int(total["data"]["n"])
    await cluster.patch(("v1", "configmaps"), "total", None, {"data": {"n": str(n + 1), name: "counted"}})


def story(seed):
    """Return the timeline of a scenario with concurrent runs."""

    async def writes(name, cluster, requeue):
        await asyncio.sleep(0)
        await cluster.patch("webapps", name, None, {"metadata": {"labels": {"by": name}}})

    settings = Settings()
    settings.parallel.limit = 4
    with FakeEventInjector(operator(writes), settings, seed=seed) as op:
        for name in "abcdefgh":
            op.add("webapps", name)
        op.settle()
        return op.timeline()


@pytest.mark.full
def test_seed_determines_the_timeline():
    assert story(3) == story(3)
    assert len({story(seed) for seed in range(6)}) > 1


@pytest.mark.parametrize("seed", [0, 5])
@pytest.mark.full
def test_timeline_does_not_depend_on_the_hash_seed(seed):
    """A failing seed must be reproducible in another process."""
    code = textwrap.dedent(f"""
        import importlib.util, sys
        spec = importlib.util.spec_from_file_location("invariants", {__file__.replace("injector", "invariants")!r})
        module = importlib.util.module_from_spec(spec)
        sys.modules["invariants"] = module
        spec.loader.exec_module(module)
        import logging, random
        logging.disable()
        with module.FakeEventInjector(module.World().registry, seed={seed}) as op:
            module.history(op, random.Random({seed}))
            op.settle(within=3600)
            print(op.timeline())
    """)
    timelines = {
        subprocess.run(
            [sys.executable, "-c", code], env={"PYTHONHASHSEED": hashing}, text=True, check=True, capture_output=True
        ).stdout
        for hashing in ("1", "2")
    }
    assert len(timelines) == 1 and "call reconcile" in timelines.pop()


@pytest.mark.full
def test_interleavings_catch_a_race():
    totals = set()
    for seed in range(20):
        settings = Settings()
        settings.parallel.limit = 4
        with FakeEventInjector(operator(race), settings, seed=seed) as op:
            op.add("configmaps", "total", data={"n": "0"})
            for name in "abcd":
                op.add("webapps", name)
            op.settle()
            totals.add(op.get("configmaps", "total")["data"]["n"])
    assert totals != {"4"}


# Error reports.


def test_handler_exception_is_recorded_as_a_failed_call(event_injector):
    op = event_injector(operator(fails))
    op.add("webapps", "shop")
    op.drain()
    assert isinstance(op.calls()[0].error, ValueError)


def test_handler_exception_has_no_context_from_the_injector(event_injector):
    op = event_injector(operator(fails))
    op.add("webapps", "shop")
    op.drain()
    assert op.calls()[0].error.__context__ is None


def test_failing_startup_handler_raises_with_its_name_and_location(event_injector):
    registry = operator(noop)

    @opkit.startup(registry=registry)
    async def start():
        raise ValueError("no database")

    op = event_injector(registry)
    with pytest.raises(opkit.OpkitError, match=r"start \(.*test_injector.py:\d+\) failed: ValueError: no database"):
        op.drain()


def test_internal_error_is_reported_as_a_bug_in_opkit(monkeypatch):
    op = FakeEventInjector(operator(noop))
    monkeypatch.setattr("opkit._runtime.controller.results.settle", lambda controller, request, report: 1 / 0)
    op.add("webapps", "shop")
    with pytest.raises(RuntimeFailed, match=r"ZeroDivisionError.*a bug in opkit"):
        op.drain()
    op.close()


def test_unreported_internal_error_raises_on_close(monkeypatch):
    op = FakeEventInjector(operator(noop))
    op.drain()
    op._recorder.on_bug(ZeroDivisionError("oh"))
    with pytest.raises(RuntimeFailed, match="a bug in opkit"):
        op.close()


def test_leaked_task_is_named_on_close():
    kept = []

    async def forgets():
        kept.append(asyncio.create_task(asyncio.sleep(1e6), name="the forgotten one"))

    op = FakeEventInjector(operator(forgets))
    op.add("webapps", "shop")
    op.drain()
    with pytest.raises(LeftRunning, match="the forgotten one"):
        op.close()


def test_real_sleep_in_an_async_handler_raises_with_its_name():

    async def sleeps():
        time.sleep(0.001)  # noqa: ASYNC251  # the mistake under test

    op = FakeEventInjector(operator(sleeps))
    op.add("webapps", "shop")
    with pytest.raises(RealSleep, match=r"sleeps \(.*test_injector.py:\d+\) calls time\.sleep"):
        op.drain()
    op.close()


def test_real_sleep_in_a_sync_handler_raises_with_its_name():

    def sleeps():
        time.sleep(0.001)

    op = FakeEventInjector(operator(sleeps))
    op.add("webapps", "shop")
    with pytest.raises(RealSleep, match="sleeps"):
        op.drain()
    op.close()


def test_thread_that_blocks_in_real_time_raises_with_its_name(monkeypatch):
    import threading

    monkeypatch.setattr("opkit.testing._time.loop.THREAD_TIMEOUT", 0.05)
    event = threading.Event()

    def blocks():
        event.wait(5)

    op = FakeEventInjector(operator(blocks))
    op.add("webapps", "shop")
    with pytest.raises(RealSleep, match="blocks"):
        op.drain()
    op.close()
    event.set()


@pytest.mark.parametrize("count", [2, 3])
def test_separate_handler_files_are_rejected_with_the_remedy(event_injector, replicas, handlers, count):
    files = [handlers("opkit.reconcile(*THINGS)(lambda: None)", name=f"part{number}") for number in range(count)]
    for make in (event_injector, replicas, FakeEventInjector, opkit.testing.ReplicaGroup):
        with pytest.raises(TypeError, match=r"part1\.py.*as one list"):
            make(*files)


# Test frameworks.


def test_injector_works_inside_a_running_event_loop():

    async def main():
        with FakeEventInjector(operator(noop)) as op:
            op.add("webapps", "shop")
            op.settle()
            return len(op.calls())

    assert asyncio.run(main()) == 1

    async def sleeps():
        time.sleep(0.001)  # noqa: ASYNC251  # the mistake under test

    async def sleepy():
        op = FakeEventInjector(operator(sleeps))
        op.add("webapps", "shop")
        with pytest.raises(RealSleep):
            op.drain()
        op.close()

    asyncio.run(sleepy())


def test_injector_works_in_a_unittest_test_case():

    class Case(unittest.TestCase):
        def test_it(self):
            with FakeEventInjector(operator(noop)) as op:
                op.add("webapps", "shop")
                op.settle()
                self.assertEqual(len(op.calls()), 1)

    result = unittest.TestResult()
    Case("test_it").run(result)
    assert result.wasSuccessful() and result.testsRun == 1


def test_exception_in_the_test_is_not_masked_by_close():
    with pytest.raises(KeyError, match="of the test"), FakeEventInjector(operator(noop)) as op:
        op._recorder.on_bug(ZeroDivisionError())
        raise KeyError("of the test")


@pytest.mark.full
def test_handler_sees_the_final_state_after_thousands_of_events():
    chance = random.Random(SEED + 1)
    seen = {}

    async def remember(name, spec):
        seen[name] = spec["n"]

    with FakeEventInjector(operator(remember)) as op:
        for number in range(100):
            op.add("webapps", f"w{number}", spec={"n": 0})
        op.drain()
        for number in range(cases(10_000)):
            op.modify(("webapps", f"w{chance.randrange(100)}"), {"spec": {"n": number}})
            if number % 100 == 0:
                op.drain()
        op.drain()
        assert seen == {f"w{number}": op.get("webapps", f"w{number}")["spec"]["n"] for number in range(100)}


@pytest.mark.full
def test_a_task_that_outlives_a_crashed_operator_does_not_run_in_a_later_test(caplog):
    ended = []

    async def stubborn():
        try:
            while True:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(100)
        finally:
            ended.append(True)

    def earlier_test():
        settings = opkit.Settings()
        settings.leader_election.mode, settings.leader_election.lease_name = "single", "op"
        with FakeEventInjector(operator(stubborn), settings) as op:
            op.add("webapps", "shop")
            op.advance(1)
            op.fail("update", "leases").unreachable(100)
            with pytest.raises(opkit.errors.LeadershipLost):
                op.advance(60)

    caplog.set_level("CRITICAL", "opkit")  # log records would keep the operator alive
    earlier_test()
    gc.collect()
    assert not ended


@pytest.mark.parametrize(
    "handlers",
    [
        "database/handlers.py",
        "from_kopf/kopf_handlers.py",
        "versioned/handlers.py",
        "with_kubernetes_client/handlers.py",
        "with_pykube/handlers.py",
    ],
)
@pytest.mark.full(keep=1)
def test_a_closed_injector_is_released(handlers, caplog):
    caplog.set_level("CRITICAL")  # log records would keep the operator alive
    if handlers.startswith("database/"):
        pytest.importorskip("kubernetes", minversion="37")
    path = ROOT / "samples" / handlers
    with FakeEventInjector(path) as op:
        for file in sorted(path.parent.glob("manifests/*.yaml")):
            if "CustomResourceDefinition" not in file.read_text():  # the injector finds these itself
                op.apply(file)
        op.advance(10)
        op.restart()
        op.advance(10)
        assert op.calls()
    used = [weakref.ref(op), weakref.ref(op.store)]
    del op
    gc.collect()
    assert [one() for one in used] == [None, None]


def test_a_killed_plain_handler_does_not_continue_in_its_except_block(event_injector):
    continued = []

    def reconcile(cluster):
        try:
            cluster.list("secrets")
        except Exception:
            continued.append(True)

    op = event_injector(operator(reconcile))
    op.fail("list", "secrets").delay(10)
    op.add("webapps", "shop")
    op.advance(5)
    op.restart(kill=True)
    op.settle()
    assert not continued and op.calls()[-1].outcome == "success"


SAME_NAMES = """
import opkit
import pydantic

class Spec(pydantic.BaseModel):
    size: int = pydantic.Field({default}, le=5)

@opkit.resource("shops.v1.example.com")
class Shop(opkit.Object):
    spec: Spec

@opkit.reconcile(Shop)
def reconcile():
    pass
"""


def test_each_injector_has_the_crd_of_its_own_classes(tmp_path):
    def default_size(default):
        (tmp_path / str(default)).mkdir()
        (file := tmp_path / str(default) / "handlers.py").write_text(SAME_NAMES.format(default=default))
        with FakeEventInjector(file) as op:
            return op.get(op.add("shops", "books", spec={})).spec["size"]

    assert [default_size(1), default_size(2)] == [1, 2]
    with pytest.raises(Exception, match="less than or equal to 5"):
        default_size(6)
