"""Run a test with one fault, and give the operator time to recover after each step."""

import collections
import contextlib
import dataclasses
import logging
from collections.abc import Callable, Collection, Sequence
from typing import Any

import pytest

from opkit._apiserver import faults
from opkit._core.api.protocol import ApiRequest
from opkit._core.reconcile.report import Call, Outcome
from opkit._runtime.handlers.run import current_run
from opkit.testing._callers import caller
from opkit.testing._cluster.recorder import describe_call
from opkit.testing._cluster.state import MISSING, Difference, Key, Path, State
from opkit.testing._failures import NotSettled
from opkit.testing._operator.process import Process
from opkit.testing._requests.hooks import Hooks, Interference, MethodCall, describe_request, is_plain_list
from opkit.testing._search import skips
from opkit.testing._search.expectations import Comparison, Expectations, find_swapped_value
from opkit.testing._search.faults import Fault, Outage
from opkit.testing._search.recording import Step
from opkit.testing._search.skips import AttemptSkipped, Rule
from opkit.testing._search.tracer import Tracer

# How many more steps than without the fault a round may take, in a test that polls until a condition holds.
_EXTRA_STEPS = 200

# How often a write may repeat before a watch catches up. The child of a deleted owner is recreated until it does.
_LOOPS = 5

# The entries that a report shows before and after the fault.
_TIMELINE_ENTRIES = 30


class _Watches(faults.FaultPlan):
    """Hold back the events of some watches, including those that open meanwhile."""

    held: str | None = None

    def hold(self, resource: str) -> None:
        self.held = resource
        self.watch(resource).hold()

    def release(self) -> None:
        self.held = None
        self.watch().release()

    def opened(self, stream: faults.WatchFaults) -> None:
        super().opened(stream)
        stream.is_held = self.held in (faults.ANY, stream.resource)


class _LastError(logging.Handler):
    text = "none was logged"

    def emit(self, record: logging.LogRecord) -> None:
        cause = f" ({record.exc_info[1]!r})" if record.exc_info else ""
        with contextlib.suppress(Exception):  # a malformed message is not the search's concern
            self.text = " ".join(record.getMessage().split()) + cause


class Attempt(Hooks):
    """Inject one fault, and compare the cluster with the expected one after each later step."""

    def __init__(self, tracer: Tracer, fault: Fault, expectations: Expectations, kept: Collection[str]) -> None:
        """Create the hooks. `kept` names the modules and globals that belong to the test, and survive a kill."""
        self._tracer = tracer
        self._controls = tracer.controls
        self.fault = fault
        self.name = name_of(tracer.number, fault)
        self.has_injected = False
        self.is_behind = False
        """Whether the test has let the operator run during an outage that still lasts."""
        self.comparison = Comparison()
        """The comparison after the last step."""
        self.late_change = ""
        """The first line at which the test has made a change while the operator was ahead, if any."""
        self.unrecovered: list[str] = []
        """What was wrong after the first step from which the operator did not recover."""
        self._watches = _Watches()
        self._controls.use_faults(self._watches)
        self._writes: collections.Counter[object] = collections.Counter()
        """How often each write was sent at one virtual time during an outage."""
        self._last_error = _LastError(logging.WARNING)
        logging.root.addHandler(self._last_error)
        self._expectations = expectations
        self._recording = expectations.recording
        self._kept = kept
        self._killed: list[Process] = []
        self._between: State = {}
        self._first_version = self._controls.store.version
        self._first_kinds = {kind.key for kind in self._controls.store.kinds()}
        self._hit: list[int] = []
        """The indexes of the handler calls that were running when a request failed."""
        self._counters: set[tuple[Key, Path]] = set()
        """The fields that count the states which the operator has seen, and so stay behind after an outage."""
        self._existed: set[Key] = set()
        self._own: set[Key] = set()
        self._optional_results: set[str] = set()
        """The kopf handlers of any release so far that store results in the status, but don't run for every change."""

    # Faults at requests

    def on_request(self, request: ApiRequest) -> Interference | None:
        fault = self.fault
        if isinstance(fault, Outage):
            if request.is_write and self._watches.held:
                self._end_write_loop(request)
            is_from_handler = self._tracer.request_line or current_run.get() is not None
            return None if is_from_handler else self._stale_list(request)
        if fault.point.name != self._tracer.request_name:
            return None
        if request.is_write and fault.effect in ("kill-before", "500", "conflict"):
            self._controls.recorder.mark_failed(request.resource.plural)
        self._note_fault()
        match fault.effect:
            case "kill-before":
                return Interference(before=self._kill)
            case "kill-after":
                return Interference(after=self._kill)
        self._hit = [index for index, call in enumerate(self._controls.recorder.calls) if call.outcome is None]
        self._controls.process.on_end(self._restart_if_crashed)
        match fault.effect:
            case "500":
                return Interference(faults.Fault(error=faults.error(500)))
            case "lost-response":
                return Interference(faults.Fault(reply_lost=True))
        # A real conflict comes with the other client's watch event, on which an operator may rely.
        store = self._controls.store
        endpoint = store.endpoint_for(request.resource)
        return Interference(before=lambda: store.touch(endpoint, request.name or "", request.namespace))

    def _note_fault(self) -> None:
        self.has_injected = True
        self._controls.recorder.note("FAULT", self.fault)

    def _kill(self) -> None:
        self._killed.append(self._controls.kill())
        if self._controls.real_io is not None:
            self._controls.real_io.on_stall = self.end_killed  # it may hold a lock that has survived the restart

    def _restart_if_crashed(self) -> None:
        """Restart an operator whose startup has failed, as Kubernetes does."""
        if self._tracer.is_active and not self._killed and self._controls.process.error() is not None:
            self._kill()

    def on_restart(self) -> Collection[str]:
        self._watches = _Watches()
        self._controls.use_faults(self._watches)
        return self._kept

    def end_killed(self) -> None:
        if self._killed:
            self._controls.unwind(self._killed.pop())

    def on_close(self) -> None:
        logging.root.removeHandler(self._last_error)
        self.end_killed()
        self._watches.release()

    # Outages

    def on_change(self, call: MethodCall) -> Any:
        fault = self.fault
        if self.comparison.is_ahead and not self.late_change:
            self.late_change = caller() or call.method
        if isinstance(fault, Outage) and not self.has_injected and self._tracer.position[0] == fault.first:
            self._note_fault()
            # The old process still serves webhooks, as another replica would.
            self._watches.hold(fault.resource)
        key = self._controls.key_of(call) if self.is_behind else None
        if key is not None and call.method != "add" and self._needs_operator(call.method, key):
            raise AttemptSkipped(Rule.NEEDS_OPERATOR, f"it calls {call.method}() for {key} during the outage")
        return call.run()

    def _end_write_loop(self, request: ApiRequest) -> None:
        write = (self._controls.loop.time(), describe_request(request, True))
        self._writes[write] += 1
        if self._writes[write] > _LOOPS:
            self._watches.release()

    def _stale_list(self, request: ApiRequest) -> Interference | None:
        """Make a starting operator's cache as old as if the operator had been running before the test's changes."""
        if request.verb != "list" or request.resource.plural != self._watches.held or is_plain_list.get():
            return None
        # A CRD that the test has created has no history from before.
        old_kinds = self._first_kinds.difference(self._controls.guessed_crds.successors.values())
        if self._tracer.position != (0, 0) or request.resource.kind_key not in old_kinds:
            return None

        def list_at(version: int | None) -> Callable[[], None]:
            return lambda: setattr(self._controls.store, "stale_version", version)

        return Interference(before=list_at(self._first_version), after=list_at(None))

    def _needs_operator(self, method: str, key: Key) -> bool:
        """Return whether a change during an outage responds to something that the operator has not done yet."""
        number = self._tracer.position[0]
        rounds = self._recording.rounds
        if key not in self._own:
            wanted = rounds[number - 1].steps[-1].state
            return any(
                difference.key.kind == key.kind for difference in self._expectations.differences(wanted, self._between)
            )
        handled = {call.name for round_ in rounds[:number] for call in round_.calls}
        return method == "delete" and key.name in handled - {call.name for call in self._controls.recorder.calls}

    def on_step(self, call: MethodCall) -> Any:
        if not self._tracer.position[1]:
            self._own |= self._tracer.state().keys() - self._existed
        fault = self.fault
        step = self._expectations.step_at(self._tracer.position)
        result = None
        self._check_progress()
        if call.method == "restart" and (self.is_behind or self._tracer.position[0] == fault.missed_round):
            raise AttemptSkipped(Rule.NEEDS_OPERATOR, "it replaces the release during the outage")
        if isinstance(fault, Outage) and self._tracer.position[0] == fault.missed_round:
            assert step is not None
            self._pass_outage(fault, step)
        else:
            if isinstance(fault, Outage) and self._tracer.position == (fault.last, 0):
                self._end_outage(fault)
            with contextlib.suppress(NotSettled):  # the operator gets more time
                result = call.run()
            if self.has_injected and step is not None:
                self._recover(step)
        self._existed |= self._tracer.state().keys()
        return result

    def _check_progress(self) -> None:
        """End a test that keeps waiting for a condition."""
        number, index = self._tracer.position
        extra = index - len(self._recording.rounds[number].steps) if number < len(self._recording.rounds) else 0
        if self.is_behind and extra >= 0 and index:
            raise AttemptSkipped(Rule.NEEDS_OPERATOR, "it waits for a condition during the outage")
        if extra > _EXTRA_STEPS:
            pytest.fail("the test waits forever")

    def _pass_outage(self, outage: Outage, step: Step) -> None:
        if step.method == "trigger":
            raise AttemptSkipped(Rule.NEEDS_OPERATOR, "it calls trigger() during the outage")
        if outage.resource == faults.ANY:
            self._controls.loop.sleep_until(self._controls.loop.time() + step.duration)
        else:
            self._controls.injector.advance(step.duration)
        self.is_behind = True
        self._between = self._tracer.state()

    def _end_outage(self, outage: Outage) -> None:
        self.is_behind = False
        if not outage.is_down:
            self._controls.recorder.note("watch", "still behind, while each object is reconciled once more")
            self._controls.reconcile_all()
            self._controls.recorder.note("watch", "the delayed events arrive")
        elif self._controls.has_started:
            self._kill()
        self._watches.release()

    # Recovery

    def _recover(self, step: Step) -> None:
        def is_recovering() -> bool:
            return bool(self._extra_work(step) or self._awaits_retry() or self._compare().wrong)

        self._controls.run_while(is_recovering)
        has_timed_out = any(isinstance(call.error, TimeoutError) for call in self._controls.recorder.calls)
        extra_work = self._extra_work(step)
        if self._killed and (extra_work["running"] or (extra_work["retrying"] and has_timed_out)):
            self.end_killed()  # it may hold a lock that has survived the restart, as in a closure
            self._controls.run_while(is_recovering)
        if exhausted := [call for call in self._controls.recorder.calls if _is_exhausted(call.error)]:
            raise AttemptSkipped(Rule.EXHAUSTED_MOCK, f"{exhausted[0].handler} has called it for {exhausted[0].name}")
        self._hit = []
        self.comparison = self._compare()
        if swapped := find_swapped_value(self.comparison.wrong):
            raise AttemptSkipped(Rule.SWAPPED_VALUES, str(swapped))
        if self.comparison.wrong and self.fault.missed_round == self._tracer.position[0] - 1:
            self._allow_for_missed_state()
        wrong = self.comparison.wrong
        stuck = self._extra_work(step).keys() - {"waiting"}
        if not self.unrecovered and (stuck or any(not difference.path for difference in wrong)):
            self.unrecovered = self.describe(wrong) + ([self._describe_stuck()] if stuck else [])

    def _allow_for_missed_state(self) -> None:
        """Stop comparing the counters that stay behind, and skip the attempt if a rule explains the rest."""
        facts = self._expectations.missed_state(self._tracer.position, self.comparison.wrong, self._between)
        self._counters |= skips.lagging_counters(facts)
        self.comparison = self._compare()
        facts = dataclasses.replace(facts, wrong=self.comparison.wrong)
        if facts.wrong and (skip := skips.explain(facts)):
            raise AttemptSkipped(skip.rule, skip.evidence)

    def _compare(self) -> Comparison:
        hosted = self._controls.plan.kopf_handlers
        self._optional_results |= {one.name for one in hosted if one.kind in ("update", "field", "resume")}
        return self._expectations.compare(
            self._tracer.position, self._tracer.state(), self._optional_results, self._counters
        )

    def _extra_work(self, step: Step) -> collections.Counter[str]:
        return self._controls.work() - step.work

    def _awaits_retry(self) -> bool:
        """Return whether a handler has met the fault, ended differently because of it, and will be called again."""
        calls = self._controls.recorder.calls
        usual = self._recording.calls
        return any(
            _result(calls[index]) != _result(usual[index])
            and not any(later.uid == calls[index].uid for later in calls[index + 1 :])
            and bool(self._controls.work())
            for index in self._hit
            if index < len(usual)
        )

    def describe(self, wrong: Sequence[Difference]) -> list[str]:
        """Describe how the cluster differs from the expected one."""
        usual = {
            key for position, step in self._recording.steps() if position < self._tracer.position for key in step.state
        }
        lines = []
        for difference in wrong:
            if difference.path:
                lines.append(str(difference))
            elif difference.found is MISSING:
                lines.append(
                    f"{difference.key} {'is missing' if difference.key in self._existed else 'is never created'}"
                )
            else:
                lines.append(
                    f"{difference.key} {'is never deleted' if difference.key in usual else 'should not exist'}"
                )
        return lines

    def suggest_checkpoint(self) -> str:
        """Return how the test can declare the state that the operator has missed, or "" if it has missed none."""
        if self.fault.missed_round is None:
            return ""
        change = self._recording.rounds[self.fault.missed_round + 1].changes[0]
        return (
            "An operator that is down in production can miss this state too. "
            "If no operator could make up for the missed state, as after a pause or a rejected spec, "
            f"call op.checkpoint() before the test {change.text} ({change.where})."
        )

    def timeline(self) -> str:
        """Return the part of the timeline around the fault."""
        return self._controls.recorder.excerpt("FAULT", _TIMELINE_ENTRIES, _TIMELINE_ENTRIES)

    def _describe_stuck(self) -> str:
        last = {call.uid: call for call in self._controls.recorder.calls}.values()
        stuck = [describe_call(call) for call in last if call.outcome in (None, Outcome.FAILURE)]
        reason = stuck[0] if stuck else f"it stays busy; the last error: {self._last_error.text}"
        return f"the operator does not recover: {reason}"


def name_of(number: int, fault: Fault) -> str:
    """Return the name of the attempt that injects a fault into a test's injector with this number."""
    return f"{fault.name}:operator{number + 1}" if number else fault.name


def _result(call: Call) -> object:
    return call.outcome, type(call.error), call.result.requeue_after if call.result is not None else None


def _is_exhausted(error: BaseException | None) -> bool:
    return any(isinstance(cause, StopIteration | StopAsyncIteration) for cause in (error, error and error.__cause__))
