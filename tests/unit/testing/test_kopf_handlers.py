"""Test unchanged kopf handlers in the event injector and in replica groups."""

import importlib
import pathlib
import sys
import threading

import kopf
import pytest

import opkit
from opkit.errors import StartupError
from opkit.testing import FakeEventInjector, NotSettled, Overlap, disturb
from opkit.testing._requests.usage import REQUESTS
from tests.support.internals import RealSleep
from tests.support.sizes import cases, seeds

LIFECYCLE = """
    @kopf.on.create(*THINGS)
    def created(**_):
        return "done"

    @kopf.on.update(*THINGS)
    async def updated(spec, patch, **_):
        patch.status["n"] = spec["n"]

    @kopf.on.resume(*THINGS)
    def resumed(**_):
        pass

    @kopf.on.delete(*THINGS)
    def deleted(**_):
        pass
"""
RETRYING = """
    @kopf.on.create(*THINGS)
    def created(retry, **_):
        if retry < 2:
            raise kopf.TemporaryError("not yet", delay=100)
"""
TIMER = """
    @kopf.timer(*THINGS, interval=60)
    def tick(**_):
        pass
"""
DAEMON = """
    @kopf.daemon(*THINGS)
    def daemon(stopped, **_):
        try:
            while not stopped:
                try:
                    notes.append("round")
                    stopped.wait(60)
                except Exception:
                    pass
        finally:
            notes.append("ended")
"""
EVENTS = """
    @kopf.on.event(*THINGS)
    def seen(type, spec, **_):
        notes.append((type, spec["n"]))
"""
RECONCILE = """
    @opkit.reconcile(*THINGS)
    def reconcile(spec, patch):
        patch.status["reconciled"] = spec["n"]
"""
PEERING = """
    @kopf.on.startup()
    def configure(settings, **_):
        settings.peering.name = "shop"
        settings.peering.standalone = False
        settings.peering.mandatory = True
"""


@pytest.fixture
def source(handlers):
    return lambda *parts, **options: handlers("import kopf\n", *parts, **options)


@pytest.fixture
def start(event_injector, source):
    """Return a function that returns an injector for some handlers, and a Thing that they have not seen yet."""

    def start(*parts, **options):
        op = event_injector(source(*parts), **options)
        return op, op.add("things", "a", spec={"n": 1})

    return start


@pytest.fixture(autouse=True)
def own_registry():
    before = kopf.get_default_registry()
    kopf.set_default_registry(registry := kopf.OperatorRegistry())
    yield registry
    kopf.set_default_registry(before)


def registered():
    return [one.id for part in vars(kopf.get_default_registry()).values() for one in part.get_all_handlers()]


def names(op):
    return [call.handler for call in op.calls()]


@pytest.mark.opkit_interleavings(cases(3))
def test_an_object_goes_through_its_lifecycle(start):
    op, a = start(LIFECYCLE)
    op.drain()
    assert op.get(a)["status"]["created"] == "done"
    op.modify(a, {"spec": {"n": 2}})
    op.drain()
    assert op.get(a)["status"]["n"] == 2
    op.delete(a)
    op.drain()
    assert not op.exists(a)
    assert [name for name in names(op) if name != "resumed"] == ["created", "updated", "deleted"]
    assert {(write.verb, write.subresource) for write in op.writes(a)} == {("patch", None), ("patch", "status")}
    assert "call created for default/a (attempt 1; kopf): success" in op.timeline()
    assert "write: patch things/status default/a" in op.timeline()


def test_settle_waits_for_retries_but_not_for_timers_or_daemons(start):
    op, a = start(RETRYING, TIMER, DAEMON)
    op.settle()
    calls = op.calls("created", a)
    assert [(call.at, call.outcome) for call in calls] == [(0, "failure"), (100, "failure"), (200, "success")]
    assert op.now == 200
    assert len(op.calls("tick")) == 4


def test_not_settled_names_the_failing_handler_and_no_daemon(start):
    op, _ = start(RETRYING, DAEMON)
    with pytest.raises(NotSettled, match=r"kopf is waiting to retry default/a; call created .*not yet") as raised:
        op.settle(within=50)
    assert "daemon" not in str(raised.value)


def test_idle_hours_call_no_handler_again(start, notes):
    op, _ = start(EVENTS)
    op.settle()
    for number in range(6):
        op.add("configmaps", f"c{number}")
        op.advance(3600)
        op.store.compact()
    assert notes == [(None, 1)]


def test_time_sleep_is_virtual_in_a_synchronous_handler(start):
    op, _ = start("""
        @kopf.on.create(*THINGS)
        def created(**_):
            time.sleep(300)
    """)
    op.settle()
    assert [call.duration for call in op.calls()] == [300]


def test_time_sleep_in_an_async_handler_fails_the_test(start):
    op, _ = start("""
        @kopf.on.create(*THINGS)
        async def created(**_):
            time.sleep(300)
    """)
    with pytest.raises(RealSleep):
        op.drain()


@pytest.mark.full
@pytest.mark.parametrize("kill", [False, True])
def test_a_restart_resumes_and_ends_the_daemons(start, notes, caplog, kill):
    cleanup = """
        @kopf.on.cleanup()
        async def cleanup(**_):
            notes.append("cleanup")
    """
    op, _ = start(LIFECYCLE, DAEMON, cleanup)
    op.settle()
    resumed = len(op.calls("resumed"))
    op.restart(kill=kill)
    assert notes == (["round", "ended"] if kill else ["round", "ended", "cleanup"])
    assert "ERROR" not in caplog.text
    op.settle()
    assert (len(op.calls("created")), len(op.calls("resumed")) - resumed, notes[-1]) == (1, 1, "round")


@pytest.mark.parametrize("ending", ["kill", "restart", "close"])
@pytest.mark.full(keep=1)
def test_no_thread_outlives_its_process(source, notes, ending):
    stubborn = """
        @kopf.daemon(*THINGS)
        def stubborn(**_):
            notes.append(threading.current_thread())
            while True:
                try:
                    time.sleep(3600)
                except Exception:
                    pass
    """
    with FakeEventInjector(source("import threading\n", stubborn)) as op:
        op.add("things", "a")
        op.settle()
        if ending != "close":
            op.restart(kill=ending == "kill")
            op.settle()
            assert [call.outcome is None for call in op.calls()] == [False, True]
    for thread in notes:
        thread.join(30)
    assert notes and not set(notes) & set(threading.enumerate())


def test_a_killed_process_writes_nothing(start):
    op, a = start("""
        @kopf.on.create(*THINGS)
        async def created(**_):
            try:
                await asyncio.sleep(10)
            except asyncio.CancelledError:
                pass
            return "done"
    """)
    op.advance(1)
    version, writes = op.get(a)["metadata"]["resourceVersion"], len(op.writes())
    op.restart(kill=True)
    assert (op.get(a)["metadata"]["resourceVersion"], len(op.writes())) == (version, writes)
    op.settle()
    assert op.get(a)["status"]["created"] == "done"


def test_only_the_leader_calls_handlers(start, notes):
    op, a = start(LIFECYCLE, DAEMON)
    op.settle()
    op.lose_leadership()
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    op.advance(100)
    assert not op.calls("updated") and notes == ["round", "ended"]
    op.gain_leadership()
    op.settle()
    assert op.get(a)["status"]["n"] == 2 and notes[-1] == "round"


@pytest.mark.parametrize("verb", ["list", "watch", "patch"])
@pytest.mark.parametrize(
    "fault",
    [
        lambda request: request.times(2, status=500),
        lambda request: request.once(status=429, retry_after=3),
        lambda request: request.unreachable(2),
        lambda request: request.reply_lost(),
        lambda request: request.delay(20),
    ],
    ids=["500", "429", "unreachable", "reply_lost", "delay"],
)
@pytest.mark.full(keep=2)
def test_kopf_meets_request_faults_and_recovers(start, verb, fault):
    op, a = start('@kopf.on.create(*THINGS)\ndef created(**_): return "done"\n')
    fault(op.fail(verb, "things"))
    op.settle()
    assert op.now > 0
    assert op.get(a)["status"]["created"] == "done"


@pytest.mark.parametrize("verb", ["list", "watch"])
def test_settle_waits_for_an_outage_that_outlasts_kopfs_retries(start, verb):
    op, a = start(LIFECYCLE)
    op.fail(verb, "things").times(12, status=503)
    with pytest.raises(NotSettled, match="kopf's watch of things"):
        op.settle(within=5)
    op.settle()
    assert op.get(a)["status"]["created"] == "done"


@pytest.mark.parametrize(
    "fault",
    [lambda w: w.disconnect(), lambda w: w.expire(), lambda w: w.silence(), lambda w: w.error(500)],
    ids=["disconnect", "expire", "silence", "error"],
)
@pytest.mark.parametrize("resource", ["things", "*"])
@pytest.mark.full(keep=2)
def test_kopf_meets_watch_faults_and_recovers(start, fault, resource):
    op, a = start(LIFECYCLE)
    op.settle()
    assert fault(op.watch(resource))
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert op.get(a)["status"]["n"] == 2
    assert (len(op.calls("created")), len(op.calls("updated"))) == (1, 1)


@pytest.mark.opkit_interleavings(cases(20))
@pytest.mark.full(keep=2)
def test_kopf_restarts_if_all_its_watches_fail_at_once(start):
    op, a = start(LIFECYCLE)
    op.settle()
    op.watch().error(500)
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert op.get(a)["status"]["n"] == 2


def test_settle_waits_for_opkits_watch_while_kopfs_are_open(start):
    op, a = start(RECONCILE, '@kopf.on.event("pods")\ndef pod(**_): pass\n')
    op.settle()
    op.fail("watch", "things").times(3, status=500)
    op.watch("things").disconnect()
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert op.get(a)["status"]["reconciled"] == 2


def test_burst_and_inject_apply_to_kopfs_watches(start, notes):
    op, a = start(EVENTS)
    with op.burst():
        op.modify(a, {"spec": {"n": 2}})
        op.drain()
        assert notes == [(None, 1)]
    op.drain()
    op.inject("MODIFIED", {**op.get(a), "spec": {"n": 9}})
    assert notes == [(None, 1), ("MODIFIED", 2), ("MODIFIED", 9)]


def test_hold_and_calls_take_the_function_name_of_a_field_handler(start, notes):
    op, _ = start("""
        @kopf.on.field(*THINGS, field="spec.n")
        def resized(new, **_):
            notes.append(new)
    """)
    with op.pause("resized"):
        with pytest.raises(NotSettled, match=r"kopf is handling default/a; call resized/spec\.n"):
            op.settle(within=5)
        assert not notes
    op.drain()
    assert notes == [1] and len(op.calls("resized")) == 1


@pytest.mark.full
def test_loads_and_restarts_leave_kopfs_registry_alone(event_injector, source):
    late = """
        @kopf.on.startup()
        async def startup(**_):
            @kopf.on.create(*THINGS)
            def late(**_):
                pass

            await asyncio.sleep(1)
    """
    first, second = event_injector(source(LIFECYCLE, late)), event_injector(source(TIMER, name="other"))
    for op in (first, second):
        op.add("things", "a", spec={"n": 1})
        op.restart()
        op.drain()
        op.settle()
    assert sorted(set(names(first)) - {"resumed"}) == ["created", "startup.<locals>.late"]
    assert len(first.calls("startup.<locals>.late")) == 1
    assert names(second) == ["tick"]
    assert registered() == []


@pytest.mark.full
def test_a_module_that_the_test_imported_is_used(event_injector, source, monkeypatch, request):
    monkeypatch.syspath_prepend(source(LIFECYCLE, name="imported_by_test").parent)
    module = importlib.import_module("imported_by_test")
    request.addfinalizer(lambda: sys.modules.pop("imported_by_test"))
    before = registered()
    for _ in range(2):
        op = event_injector(module)
        op.add("things", "a", spec={"n": 1})
        op.settle()
        op.restart()
        op.check_converges()
        assert len(op.calls("created")) == 1
        op.close()
    assert registered() == before


def test_an_earlier_module_with_the_same_name_adds_no_handlers(event_injector, source, monkeypatch, request):
    monkeypatch.syspath_prepend(source(TIMER, name="same_name").parent)
    request.addfinalizer(lambda: sys.modules.pop("same_name"))
    earlier = importlib.import_module("same_name")
    del sys.modules["same_name"]
    other = pathlib.Path(earlier.__file__).parent / "other"
    other.mkdir()
    source(LIFECYCLE, name="same_name").move_into(other)
    monkeypatch.syspath_prepend(other)

    op = event_injector(importlib.import_module("same_name"))
    op.add("things", "a", spec={"n": 1})
    op.advance(61)
    assert [call.handler for call in op.calls()] == ["created"]


@pytest.mark.full
def test_check_converges_finds_a_missed_event(start):
    op, a = start("""
        @kopf.on.event(*THINGS)
        def seen(type, patch, **_):
            if type == "MODIFIED":
                patch.status["changed"] = True
    """)
    op.settle()
    op.modify(a, {"spec": {"n": 2}})
    with pytest.raises(AssertionError, match="status"):
        op.check_converges()


@pytest.mark.full
def test_check_converges_ignores_kopfs_records_of_retries(start):
    op, a = start(RETRYING, RECONCILE, TIMER)
    op.settle()
    op.fail("patch", "things").once()
    op.modify(a, {"spec": {"n": 2}})
    op.check_converges()
    assert op.get(a)["status"]["reconciled"] == 2


def test_check_idempotent_does_not_count_a_timers_writes(start):
    op, a = start("""
        @opkit.reconcile(*THINGS)
        async def reconcile():
            await asyncio.sleep(15)

        @kopf.timer(*THINGS, interval=10)
        def tick(status, patch, **_):
            patch.status["ticks"] = status.get("ticks", 0) + 1
    """)
    op.settle()
    before = op.get(a)["status"]["ticks"]
    op.check_idempotent(a)
    assert op.get(a)["status"]["ticks"] > before


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("method", ["scheduled", "explain", "trigger", "check_idempotent"])
def test_methods_for_reconciles_reject_an_object_that_only_kopf_handles(start, method):
    op, a = start(RETRYING, '@opkit.reconcile("v1", "configmaps")\ndef reconcile(): pass\n')
    op.drain()
    with pytest.raises(ValueError, match=rf"{method}\(\) covers only opkit's handlers, and things have only kopf"):
        getattr(op, method)(a)


def test_a_task_of_a_startup_handler_is_no_leftover(start, notes):
    op, _ = start(
        LIFECYCLE,
        """
        @kopf.on.startup()
        async def startup(**_):
            notes.append(asyncio.create_task(asyncio.sleep(10**6)))
        """,
    )
    op.settle()
    op.close()
    assert notes[0].cancelled()


def test_a_failed_startup_handler_is_raised(start):
    op, _ = start(LIFECYCLE, '@kopf.on.startup()\ndef startup(**_): raise kopf.PermanentError("no database")\n')
    with pytest.raises(StartupError, match="no database"):
        op.drain()


def test_settling_after_a_failed_startup_blames_no_watch(start):
    op, _ = start(LIFECYCLE, '@kopf.on.startup()\ndef startup(**_): raise kopf.PermanentError("no database")\n')
    with pytest.raises(NotSettled, match=r"virtual time:\n  the operator has exited: .*no database"):
        op.settle()
    with pytest.raises(StartupError):
        op.close()


def test_peering_is_ignored(start):
    op, a = start(LIFECYCLE, PEERING)
    op.settle()
    assert op.get(a)["status"]["created"] == "done"


def test_an_operator_with_webhooks_runs_without_them(start):
    webhooks = """
        @kopf.on.startup()
        def configure(settings, **_):
            settings.admission.server = kopf.WebhookServer(addr="127.0.0.1")
            settings.admission.managed = "things.example.com"

        @kopf.on.validate(*THINGS)
        def validate(**_):
            raise kopf.AdmissionError("no")
    """
    op, a = start(LIFECYCLE, webhooks)
    op.advance(60)
    assert op.get(a)["status"]["created"] == "done"


@pytest.mark.full
def test_each_process_gets_a_copy_of_kopfs_settings(start):
    settings = opkit.Settings()
    settings.kopf.persistence.finalizer = "example.com/mine"
    op, a = start(LIFECYCLE, PEERING, settings=settings)
    op.check_converges()
    assert list(op.get(a)["metadata"]["finalizers"]) == ["example.com/mine"]
    assert settings.kopf.peering.name == "default"


def test_kopf_handlers_can_be_ignored(start):
    settings = opkit.Settings()
    settings.ignore_kopf_handlers = True
    op, _ = start(LIFECYCLE, RECONCILE, settings=settings)
    op.settle()
    assert names(op) == ["reconcile"]


def test_kopfs_requests_are_recorded_for_rbac(start, monkeypatch):
    monkeypatch.setattr(REQUESTS, "is_on", True)
    monkeypatch.setattr(REQUESTS, "seen", set())
    op, _ = start(LIFECYCLE)
    op.settle()
    wanted = {("things", "list"), ("things", "watch"), ("things", "patch"), ("things/status", "patch")}
    assert {(resource, verb) for group, resource, verb in REQUESTS.seen if group == "example.com"} == wanted


@pytest.mark.parametrize("resource", ['"things"', '"shop.io", "things"', '"shop.io/v2", "things"', 'kind="Thing"'])
@pytest.mark.full(keep=2)
def test_a_missing_crd_is_guessed(start, resource):
    op, a = start(f"@kopf.on.create({resource})\ndef created(**_): return 1\n")
    op.settle()
    assert op.get(a)["status"]["created"] == 1


@pytest.mark.parametrize("seed", seeds(3))
@pytest.mark.full
def test_a_seed_is_repeatable(event_injector, source, seed):
    def run():
        op = event_injector(source(LIFECYCLE, RECONCILE, TIMER, DAEMON), seed=seed)
        for name in "abcd":
            op.add("things", name, spec={"n": 1})
        op.advance(100)
        op.restart()
        op.advance(100)
        op.restart(kill=True)
        op.settle()
        return [(call.at, call.handler, call.name) for call in op.calls()]

    assert run() == run() == run()


@pytest.mark.opkit_interleavings(cases(3))
@pytest.mark.parametrize("fault", ["kill", "stop", "cut", "pause"])
@pytest.mark.full(keep=2)
def test_another_replica_takes_over(replicas, source, fault):
    group = replicas(source(LIFECYCLE, TIMER, DAEMON, PEERING), n=2)
    a = group.add("things", "a", spec={"n": 1})
    group.settle()
    first = group.leader
    getattr(first, fault)()
    group.modify(a, {"spec": {"n": 2}})
    group.advance(120)
    group.settle()
    assert group.leader is not first
    assert group.get(a)["status"]["n"] == 2
    assert len(group.calls("created")) == 1 and group.leader.calls("updated")


@pytest.mark.opkit_interleavings(cases(3))
@pytest.mark.full(keep=1)
def test_replicas_survive_random_faults(replicas, source):
    group = replicas(source(LIFECYCLE, RECONCILE, TIMER, DAEMON), n=3)
    a = group.add("things", "a", spec={"n": 1})
    group.settle()
    disturb(group, 300)
    group.modify(a, {"spec": {"n": 2}})
    group.check_reconciled()
    assert group.get(a)["status"]["n"] == 2


def test_replicas_without_an_election_overlap(replicas, source):
    group = replicas(source(LIFECYCLE), n=2, settings=opkit.Settings())
    group.add("things", "a", spec={"n": 1})
    with pytest.raises(Overlap):
        group.settle()


def test_check_served_rejects_an_operator_with_only_kopf_handlers(replicas, source):
    with pytest.raises(ValueError, match="only kopf handlers"):
        replicas(source(LIFECYCLE), n=2).check_reconciled()


@pytest.mark.rule("22.12")
def test_a_result_is_stored_before_the_object_counts_as_handled(event_injector, source):
    op = event_injector(source(LIFECYCLE))
    op.fail("patch", "things", "status").delay(10)
    thing = op.add("things", "a", spec={"n": 1})
    op.advance(5)
    op.restart(kill=True)
    op.settle()
    assert op.get(thing).status["created"] == "done"


@pytest.mark.rule("22.12")
def test_a_rejected_result_does_not_repeat_the_handler(event_injector, source):
    op = event_injector(source(LIFECYCLE))
    op.fail("patch", "things", "status").times(100, status=422)
    op.add("things", "a", spec={"n": 1})
    op.advance(3600)
    assert len(op.calls("created")) == 1


def test_handlers_run_after_a_lost_response_to_the_finalizer_patch(event_injector, source):
    op = event_injector(source(LIFECYCLE))
    op.fail("patch", "things").reply_lost()
    thing = op.add("things", "a", spec={"n": 1})
    op.settle()
    assert op.get(thing).status["created"] == "done"
