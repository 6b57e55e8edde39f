"""Test what follows a reconcile: requeue, retry with backoff, giving up, resync and patches."""

import asyncio
import datetime
import itertools

import kopf
import pytest
import yaml

import opkit
from opkit import Retry, Settings, Trigger

STEADY = Retry(initial=1, factor=2, maximum=300, jitter=0)


def settings(retry=STEADY, resync=None, **groups):
    made = Settings(retry=retry)
    made.reconcile.resync = resync
    for path, value in groups.items():
        group, _, name = path.partition("__")
        setattr(getattr(made, group), name, value)
    return made


class Script:
    """Return or raise the scripted results in order. The last one repeats."""

    def __init__(self, *lines):
        self.lines = list(lines)
        self.runs = []

    async def __call__(self, attempt, trigger, body):
        line = self.lines[min(len(self.runs), len(self.lines) - 1)]
        self.runs.append((asyncio.get_running_loop().time(), attempt, set(trigger)))
        if isinstance(line, BaseException):
            raise line.with_traceback(None)
        return line

    __name__ = "script"

    def times(self):
        return [round(at, 3) for at, _, _ in self.runs]

    def attempts(self):
        return [attempt for _, attempt, _ in self.runs]


@pytest.fixture
def scripted(webapps):
    """Return a factory for an operator with a scripted handler and one unreconciled object."""

    def make(*lines, **options):
        script = Script(*lines)

        async def reconcile(attempt, trigger, body):
            return await script(attempt, trigger, body)

        options.setdefault("settings", settings())
        op = webapps(reconcile, **options)
        op.script = script
        op.web = op.add("webapps", "shop", spec={"n": 1})
        return op

    return make


FAILED = RuntimeError("no luck")


@pytest.mark.parametrize(
    "line",
    [ValueError("x" * 10**6), opkit.failure("x" * 10**6), opkit.Invalid("x" * 10**6)],
    ids=["error", "result", "api"],
)
def test_huge_error_message_is_truncated(scripted, caplog, line):
    op = scripted(line, settings=settings(retry=Retry(attempts=2)))
    op.settle()
    messages = [one["message"] for one in op.explain(op.web) if one["what"] == "run"]
    assert len(messages) == 2 and all("xxx" in text and len(text) < 10_000 for text in messages)
    assert all(len(record.getMessage()) < 10_000 for record in caplog.records)


@pytest.mark.parametrize("result", [None, opkit.success()], ids=["None", "success()"])
def test_success_schedules_nothing_but_the_resync(scripted, result):
    op = scripted(result, settings=settings(resync=1000))
    op.settle()
    (waiting,) = op.scheduled()
    assert waiting.trigger == {Trigger.RESYNC} and waiting.attempt == 1


@pytest.mark.parametrize("after", [60, 60.0, datetime.timedelta(minutes=1)], ids=repr)
def test_requeue_after_is_exact(scripted, after):
    op = scripted(opkit.success(requeue_after=after), None)
    op.settle()
    assert op.script.times() == [0, 60]
    assert op.script.runs[1][2] == {Trigger.REQUEUE}


def test_requeue_after_zero_does_not_starve_other_objects(webapps):
    order = []

    async def reconcile(name):
        order.append(name)
        return opkit.success(requeue_after=0) if name == "a" and order.count("a") < 3 else None

    op = webapps(reconcile, settings=settings(parallel__limit=1))
    for name in "abc":
        op.add("webapps", name)
    op.drain()
    assert order == ["a", "b", "c", "a", "a"]


def test_earlier_event_replaces_the_pending_requeue(scripted):
    op = scripted(opkit.success(requeue_after=2))
    for n in range(2, 12):
        op.advance(0.1)
        op.modify(op.web, {"spec": {"n": n}})
    op.advance(19)
    assert len(op.script.runs) <= 11 + 10
    assert len(op.scheduled()) == 1


def test_backoff_and_attempt_number_grow_with_each_failure(scripted):
    op = scripted(FAILED, FAILED, FAILED, FAILED, None)
    op.settle()
    assert op.script.times() == [0, 1, 3, 7, 15]
    assert op.script.attempts() == [1, 2, 3, 4, 5]
    assert op.script.runs[1][2] == {Trigger.RETRY}


def test_backoff_is_capped(scripted):
    op = scripted(FAILED, settings=settings(Retry(initial=1, factor=10, maximum=50, jitter=0)))
    op.advance(250)
    assert op.script.times() == [0, 1, 11, 61, 111, 161, 211]


def test_jitter_spreads_the_backoff(webapps):

    async def reconcile():
        raise FAILED

    op = webapps(reconcile, settings=settings(Retry(initial=100, jitter=0.1)))
    for number in range(20):
        op.add("webapps", f"w{number}")
    op.drain()
    dues = [one.due_in for one in op.scheduled()]
    assert len(set(dues)) == 20 and all(90 <= due <= 110 for due in dues)


@pytest.mark.full
def test_a_huge_number_of_failures_does_not_overflow(scripted):
    op = scripted(FAILED, settings=settings(Retry(initial=1, factor=10, maximum=1, jitter=0)))
    op.advance(300)
    assert len(op.script.runs) == 301


def test_success_resets_the_attempt_number(scripted):
    op = scripted(FAILED, FAILED, None, FAILED, None)
    op.settle()
    op.modify(op.web, {"spec": {"n": 2}})
    op.settle()
    assert op.script.attempts() == [1, 2, 3, 1, 2]


@pytest.mark.parametrize(
    "failed",
    [
        opkit.failure("later", requeue_after=60),
        opkit.TemporaryError("later", delay=60),
        kopf.TemporaryError("later", delay=60),
    ],
    ids=["failure()", "opkit", "kopf"],
)
def test_failure_with_a_delay_is_retried_after_exactly_that_delay(scripted, failed):
    op = scripted(failed, None)
    op.settle()
    assert op.script.times() == [0, 60] and op.script.attempts() == [1, 2]


def test_temporary_error_without_a_delay_uses_the_retry_policy(scripted):
    op = scripted(opkit.TemporaryError("later"), None)
    op.settle()
    assert op.script.times() == [0, 1]


@pytest.mark.parametrize("delay", [-1, float("nan"), float("inf"), "5", True], ids=repr)
@pytest.mark.full(keep=2)
def test_invalid_delay_falls_back_to_the_retry_policy(scripted, delay):
    op = scripted(opkit.TemporaryError("later", delay=delay), None)
    op.settle()
    assert op.script.times() == [0, 1]


@pytest.mark.parametrize("error", [opkit.PermanentError("no"), kopf.PermanentError("no")], ids=["opkit", "kopf"])
def test_a_permanent_error_is_not_retried(scripted, error):
    op = scripted(error, settings=settings(resync=1000))
    op.settle()
    op.advance(100)
    assert len(op.script.runs) == 1
    assert [one.trigger for one in op.scheduled()] == [{Trigger.RESYNC}]


class Subclass(opkit.PermanentError):
    """A user-defined permanent error."""


def test_subclass_of_permanent_error_is_not_retried(scripted):
    op = scripted(Subclass("no"))
    op.settle()
    op.advance(1000)
    assert len(op.script.runs) == 1


def test_retries_stop_at_the_attempt_limit(scripted):
    op = scripted(FAILED, settings=settings(Retry(jitter=0, attempts=3), resync=10_000))
    op.settle()
    assert op.script.times() == [0, 1, 3]
    assert [one.trigger for one in op.scheduled()] == [{Trigger.RESYNC}]
    last = [one for one in op.explain(op.web) if one["what"] == "run"][-1]
    assert last["outcome"] == "failure" and "no luck" in last["message"]


def given_up(scripted):
    op = scripted(FAILED, settings=settings(Retry(jitter=0, attempts=2), resync=10_000))
    op.settle()
    assert len(op.script.runs) == 2
    op.script.runs.clear()
    return op


def test_new_generation_resets_exhausted_retries(scripted):
    op = given_up(scripted)
    op.modify(op.web, {"spec": {"n": 2}})
    op.settle()
    assert op.script.attempts() == [1, 2]


def test_manual_trigger_resets_exhausted_retries(scripted):
    op = given_up(scripted)
    assert op.trigger(op.web)
    op.settle()
    assert op.script.attempts() == [1, 2]


def test_resync_resets_exhausted_retries(scripted):
    op = given_up(scripted)
    op.advance(11_500)
    assert op.script.attempts()[:2] == [1, 2]


def test_event_during_backoff_runs_early_once_without_using_an_attempt(scripted):
    op = scripted(
        FAILED,
        FAILED,
        FAILED,
        None,
        strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION,
        settings=settings(Retry(initial=100, jitter=0)),
    )
    op.advance(10)
    op.modify(op.web, {"metadata": {"labels": {"a": "1"}}})
    op.advance(10)
    op.modify(op.web, {"metadata": {"labels": {"a": "2"}}})
    op.advance(10)
    assert op.script.times() == [0, 10] and op.script.attempts() == [1, 2]
    op.settle()
    assert op.script.times() == [0, 10, 100, 300] and op.script.attempts() == [1, 2, 2, 3]


def test_an_early_run_that_succeeds_ends_the_backoff(scripted):
    op = scripted(
        FAILED,
        None,
        strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION,
        settings=settings(Retry(initial=100, jitter=0)),
    )
    op.advance(10)
    op.modify(op.web, {"metadata": {"labels": {"a": "1"}}})
    op.settle()
    assert op.script.times() == [0, 10] and not op.scheduled()


def test_new_generation_resets_the_backoff(scripted):
    op = scripted(FAILED, FAILED, FAILED, None, settings=settings(Retry(initial=100, jitter=0)))
    op.advance(150)
    assert op.script.attempts() == [1, 2]
    op.modify(op.web, {"spec": {"n": 2}})
    op.settle()
    assert op.script.times() == [0, 100, 150, 250] and op.script.attempts() == [1, 2, 1, 2]


@pytest.mark.parametrize(
    "conflicts, times, attempts",
    [
        (1, 2, [1, 1]),
        (2, 3, [1, 1, 1]),
        (3, 4, [1, 1, 1, 2]),
    ],
)
def test_conflict_counts_as_an_attempt_from_the_third_in_a_row(webapps, conflicts, times, attempts):
    seen = []

    async def reconcile(cluster, name, attempt):
        seen.append((asyncio.get_running_loop().time(), attempt))
        await cluster.patch("webapps", name, None, {"metadata": {"labels": {"a": "b"}}})

    op = webapps(reconcile, settings=settings(Retry(initial=10, jitter=0)))
    op.fail("patch", "webapps").times(conflicts, status=409)
    op.add("webapps", "shop")
    op.settle()
    assert [attempt for _, attempt in seen] == attempts and len(seen) == times
    gaps = [later - earlier for (earlier, _), (later, _) in itertools.pairwise(seen)]
    assert all(0 < gap <= 1 for gap in gaps[:2]) and all(gap == 10 for gap in gaps[2:])


def test_success_resets_the_conflict_count(webapps):
    answers = [409, None, 409, 409, None]
    attempts = []

    async def reconcile(attempt):
        attempts.append(attempt)
        answer = answers.pop(0) if answers else None
        if answer:
            raise opkit.Conflict("changed")
        return opkit.success(requeue_after=5) if answers else None

    op = webapps(reconcile, settings=settings(Retry(initial=10, jitter=0)))
    op.add("webapps", "shop")
    op.settle()
    assert attempts == [1] * 5


@pytest.mark.parametrize("resync, expected", [(1000, True), (None, False)])
def test_resync_runs_without_events_unless_disabled(scripted, resync, expected):
    op = scripted(None, resync=resync)
    op.advance(10_000)
    assert (len(op.script.runs) > 1) is expected
    assert all(trigger == {Trigger.RESYNC} for _, _, trigger in op.script.runs[1:])


def test_resync_interval_varies_by_ten_percent(scripted):
    op = scripted(None, resync=1000)
    op.advance(20_000)
    gaps = [later - earlier for earlier, later in itertools.pairwise(op.script.times()[1:])]
    assert len(gaps) > 15 and all(900 <= gap <= 1100 for gap in gaps) and len(set(gaps)) > 10


def test_the_first_resyncs_are_spread_over_ten_percent(webapps):
    op = webapps(resync=1000)
    for number in range(200):
        op.add("webapps", f"w{number}")
    op.settle()
    dues = sorted(one.due_in for one in op.scheduled())
    assert 900 <= dues[0] < 910 and 1090 < dues[-1] <= 1100
    assert all(sum(low <= due < low + 50 for due in dues) > 25 for low in (900, 950, 1000, 1050))


def test_requeue_replaces_the_resync(scripted):
    op = scripted(opkit.success(requeue_after=5000), resync=100)
    op.drain()
    assert [(one.due_in, one.trigger) for one in op.scheduled()] == [(5000, {Trigger.REQUEUE})]


# Patches.


def test_status_is_patched_through_its_subresource(webapps):

    async def reconcile(patch):
        patch.spec["size"] = 1
        patch.metadata["labels"] = {"a": "b"}
        patch.status["phase"] = "Ready"

    op = webapps(reconcile)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    body = op.get(web)
    assert (body.spec, body.labels, body.status) == ({"n": 1, "size": 1}, {"a": "b"}, {"phase": "Ready"})
    assert [write.subresource for write in op.writes()] == [None, "status"]


@pytest.mark.parametrize("error", [RuntimeError("x"), opkit.PermanentError("x"), opkit.TemporaryError("x", delay=9)])
def test_the_patch_of_a_failed_run_is_sent_too(webapps, error):

    async def reconcile(patch):
        patch.status["error"] = "x"
        raise error

    op = webapps(reconcile, settings=settings())
    web = op.add("webapps", "shop")
    op.drain()
    assert op.get(web).status == {"error": "x"}


def test_without_status_subresource_the_status_goes_to_the_object(webapps):

    async def reconcile(patch):
        patch.status["phase"] = "Ready"

    op = webapps(reconcile, resource=("v1", "configmaps"))
    op.add("configmaps", "shop")
    op.settle()
    (write,) = op.writes()
    assert write.subresource is None


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("value", [0, False, "", [], {}], ids=repr)
def test_falsy_values_are_stored(webapps, value):

    async def reconcile(patch):
        patch.status["value"] = value
        patch.status["gone"] = None

    op = webapps(reconcile)
    web = op.add("webapps", "shop", status={"gone": 1})
    op.settle()
    assert op.get(web).status == {"value": value}


@pytest.mark.rule("7.3")
@pytest.mark.parametrize("status", [409, 422, 500, 503], ids=str)
def test_rejected_patch_retries_the_reconcile(webapps, outcomes, status):

    async def reconcile(patch, attempt):
        patch.status["phase"] = "Ready"

    op = webapps(reconcile, settings=settings())
    op.fail("patch", "webapps", "status").once(status=status)
    web = op.add("webapps", "shop")
    op.settle()
    assert len(op.calls()) == 2 and op.get(web).status == {"phase": "Ready"}


def test_rejected_spec_patch_does_not_block_the_status_patch(webapps):

    async def reconcile(patch, attempt):
        if attempt == 1:
            patch.spec["size"] = 1
            patch.status["phase"] = "Ready"

    op = webapps(reconcile, settings=settings())
    op.fail("patch", "webapps").once(status=500)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.drain()
    assert op.get(web).status == {"phase": "Ready"}


@pytest.mark.rule("7.3")
def test_patch_of_a_deleted_object_is_not_a_failure(webapps):

    async def reconcile(patch):
        patch.status["phase"] = "Ready"

    op = webapps(reconcile, settings=settings())
    with op.pause("reconcile"):
        web = op.add("webapps", "shop")
        op.drain()
        op.delete(web)
        op.drain()
    op.settle()
    assert len(op.calls()) == 1 and not op.scheduled()


@pytest.mark.rule("7.3")
def test_handler_error_takes_precedence_over_a_rejected_patch(webapps):

    async def reconcile(patch, attempt):
        if attempt > 1:
            return
        patch.status["phase"] = "Failed"
        raise opkit.TemporaryError("later", delay=77)

    op = webapps(reconcile, settings=settings())
    op.fail("patch", "webapps", "status").once(status=500)
    op.add("webapps", "shop")
    op.settle()
    assert [call.at for call in op.calls()] == [0, 77]


@pytest.mark.parametrize("part", ["status", "spec"])
def test_late_patch_does_not_apply_to_a_recreated_object(webapps, part):

    async def reconcile(patch, spec):
        if spec.get("first"):
            patch.setdefault(part, {})["stamp"] = "of the first"

    op = webapps(reconcile, settings=settings())
    with op.pause("reconcile"):
        web = op.add("webapps", "shop", spec={"first": True})
        op.drain()
        op.delete(web)
        again = op.add("webapps", "shop", spec={"first": False})
        op.drain()
    op.settle()
    assert "stamp" not in op.get(again).get(part, {})
    assert [call.uid for call in op.calls()] == [web.uid, again.uid]


@pytest.mark.parametrize("retry_after, at", [(30, 30)])
def test_throttled_patch_waits_without_using_an_attempt(webapps, retry_after, at):
    attempts = []

    async def reconcile(patch, attempt):
        attempts.append(attempt)
        patch.status["phase"] = "Ready"

    op = webapps(reconcile, settings=settings())
    op.fail("patch", "webapps", "status").once(status=429, retry_after=retry_after)
    op.add("webapps", "shop")
    op.settle()
    assert attempts == [1, 1] and at <= op.calls()[1].at <= at * 1.1


def test_rejected_patch_backs_off_only_that_object(webapps):

    async def reconcile(patch, name):
        if name == "bad":
            patch.status["phase"] = "Ready"

    op = webapps(reconcile, settings=settings())
    op.fail("patch", "webapps", "status").times(1000, status=422)
    op.add("webapps", "bad")
    op.add("webapps", "good")
    op.advance(60)
    assert len(op.calls(ref=("webapps", "good"))) == 1
    assert 4 <= len(op.calls(ref=("webapps", "bad"))) <= 8


# Edge cases of patches.


@pytest.mark.parametrize("subresource", [True, False], ids=["subresource", "no-subresource"])
def test_status_of_none_removes_the_status(event_injector, registry, subresource):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(spec, patch):
        if spec.get("reset"):
            patch["status"] = None
        else:
            patch.status["phase"] = "Ready"

    op = event_injector(registry)
    if not subresource:
        versions = op.get("customresourcedefinitions", "webapps.example.com").spec["versions"]
        op.modify(
            ("customresourcedefinitions", "webapps.example.com"),
            {"spec": {"versions": [{**versions[0], "subresources": None}]}},
        )
    web = op.add("webapps", "shop", spec={})
    op.settle()
    assert op.get(web).get("status") == {"phase": "Ready"}
    op.modify(web, {"spec": {"reset": True}})
    op.settle()
    assert not op.get(web).get("status") and len(op.writes(web)) == 2
    op.trigger(web)
    op.settle()
    assert len(op.writes(web)) == 2


@pytest.mark.parametrize("status", ["text", 5, [1], False], ids=str)
def test_status_that_is_not_a_mapping_is_sent_as_is(event_injector, registry, status):

    @opkit.reconcile("example.com", "v1", "webapps", retry=opkit.Retry(attempts=1), registry=registry)
    async def reconcile(patch):
        patch["status"] = status

    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={})
    op.settle()
    sent = [write.body for write in op.writes(web)]
    assert sent == [{"status": status}]


def test_reading_the_patch_sends_nothing(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(patch):
        patch.status.get("phase")
        patch.spec.get("n")

    op = event_injector(registry)
    web = op.add("webapps", "shop")
    op.settle()
    assert not op.writes(web)


@pytest.mark.rule("7.3")
@pytest.mark.parametrize("code", [403, 409, 422, 500])
def test_rejected_patch_is_recorded_as_a_failed_call(event_injector, registry, code):

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(patch):
        patch.status["phase"] = "Ready"

    op = event_injector(registry)
    op.fail("patch", "webapps", "status").once(status=code)
    web = op.add("webapps", "shop")
    op.drain()
    (call,) = op.calls()
    assert (call.outcome, call.error.status) == ("failure", code)
    assert opkit.Trigger.RETRY in op.scheduled(web)[0].trigger
    op.settle()
    assert [str(one.outcome) for one in op.calls()] == ["failure", "success"]


def test_unserializable_patch_is_recorded_as_a_failed_call(event_injector, registry):

    @opkit.reconcile("example.com", "v1", "webapps", retry=opkit.Retry(attempts=1), registry=registry)
    async def reconcile(patch):
        patch.spec["when"] = {1, 2}

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.settle()
    assert op.calls()[0].outcome == "failure"


# Throttling and early runs.


@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.parametrize("strategy", ["by-generation", "by-resource-version"])
@pytest.mark.full(keep=2)
def test_events_cause_one_early_run_per_retry_after_delay(event_injector, registry, status, strategy):

    @opkit.reconcile("v1", "configmaps", strategy=strategy, registry=registry)
    async def reconcile(cluster, name):
        await cluster.patch("configmaps", name, "default", {"data": {"at": str(op.now)}})

    op = event_injector(registry)
    config = op.add("configmaps", "a")
    op.fail("patch", "configmaps").times(1000, status=status, retry_after=60)
    op.drain()
    for number in range(20):
        op.advance(1)
        op.modify(config, {"metadata": {"labels": {"n": str(number)}}})
        op.drain()
    assert len(op.calls()) <= 2
    op.advance(130)
    assert len(op.calls()) <= 5


def test_events_cause_one_early_run_per_requested_delay(event_injector, registry):

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile():
        return opkit.failure("not yet", requeue_after=60)

    op = event_injector(registry)
    config = op.add("configmaps", "a")
    op.drain()
    for number in range(20):
        op.advance(1)
        op.modify(config, {"metadata": {"labels": {"n": str(number)}}})
        op.drain()
    assert len(op.calls()) == 2


def test_event_after_exhausted_retries_causes_one_run_without_retries(scripted):
    op = scripted(
        FAILED,
        strategy=opkit.ReconcileStrategy.BY_RESOURCE_VERSION,
        settings=settings(Retry(jitter=0, attempts=2), resync=10_000),
    )
    op.settle()
    op.modify(op.web, {"metadata": {"labels": {"a": "1"}}})
    op.advance(1000)
    assert op.script.attempts() == [1, 2, 3]
    assert [one.trigger for one in op.scheduled()] == [{Trigger.RESYNC}]


def test_removing_the_last_label_is_not_reported_as_a_dropped_field(event_injector, caplog):
    registry = opkit.Registry()

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(patch):
        patch.metadata.labels["only"] = None

    op = event_injector(registry)
    one = op.add("configmaps", "one", labels={"only": "label"})
    op.settle()
    assert op.get(one).labels == {} and "drops" not in caplog.text


def test_the_metadata_of_a_patch_acts_as_a_dict():
    patch = opkit.Patch()
    patch.metadata.labels |= {"a": "b"}
    patch.metadata.annotations = {"c": "d"}
    assert yaml.safe_load(yaml.safe_dump(patch.metadata)) == {"labels": {"a": "b"}, "annotations": {"c": "d"}}


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("error_condition", [None, "Ready"])
@pytest.mark.parametrize("status", [429, 500])
def test_the_result_of_a_permanent_error_is_stored_before_giving_up(event_injector, error_condition, status):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "things", registry=registry, error_condition=error_condition)
    def reconcile(patch):
        if error_condition is None:
            patch.status["phase"] = "Invalid"
        raise opkit.PermanentError("the spec is invalid")

    op = event_injector(registry)
    op.fail("patch", "things", "status").times(2, status=status)
    thing = op.add("things", "a")
    op.settle()
    assert op.get(thing).status.keys() == {"conditions" if error_condition else "phase"}
    assert [one.trigger for one in op.scheduled()] == [{Trigger.RESYNC}]
