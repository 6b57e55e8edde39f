"""Run a test with one fault, and give the operator time to recover after each step."""

from __future__ import annotations

import collections
import contextlib
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, TypeVar

import pytest

from opkit._apiserver import faults
from opkit._core.reconcile.report import Call, Outcome
from opkit._runtime.handlers.run import current_run
from opkit.testing._cluster_state import MISSING, Difference, Key, Path, State
from opkit.testing._failures import NotSettled
from opkit.testing._process import Process
from opkit.testing._recorder import describe_call
from opkit.testing._references import endpoint_of
from opkit.testing._search.expectations import Comparison, Expectations, has_swapped_values
from opkit.testing._search.faults import Fault, Outage
from opkit.testing._search.recording import Step
from opkit.testing._search.requests import Interference, Request, is_plain_list
from opkit.testing._search.traced import TracedInjector

T = TypeVar("T")

NEEDS_OPERATOR = "the test needs a state that the stopped operator could not produce"
AHEAD = "the test does not expect the operator to be further after an extra run"

# How many more steps than without the fault a round may take, in a test that polls until a condition holds.
_EXTRA_STEPS = 200

# How often a write may repeat before a watch catches up. The child of a deleted owner is recreated until it does.
_LOOPS = 5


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
    """Keep the last warning or error that the operator has logged."""

    text = "none was logged"

    def emit(self, record: logging.LogRecord) -> None:
        cause = f" ({record.exc_info[1]!r})" if record.exc_info else ""
        with contextlib.suppress(Exception):  # a malformed message is not the search's concern
            self.text = " ".join(record.getMessage().split()) + cause


class AttemptInjector(TracedInjector):
    """Inject one fault, and compare the cluster with the expected one after each later step."""

    _faults: _Watches

    def __init__(
        self, *args: Any, fault: Fault, expectations: Expectations, kept: Collection[str], **options: Any
    ) -> None:
        """Create the injector. `kept` names the modules and globals that belong to the test, and survive a kill."""
        super().__init__(*args, **options)
        self.fault = fault
        self.name = name_of(self.number, fault)
        self.has_injected = False
        self.is_behind = False
        """Whether the test has let the operator run during an outage that still lasts."""
        self.comparison = Comparison()
        """The comparison after the last step."""
        self.has_diverged = False
        """Whether the test has made a change while the operator was ahead."""
        self.unrecovered: list[str] = []
        """What was wrong after the first step from which the operator did not recover."""
        self._faults = _Watches()
        self._last_error = _LastError(logging.WARNING)
        logging.root.addHandler(self._last_error)
        self._expectations, self._recording = expectations, expectations.recording
        self._kept = kept
        self._killed: list[Process] = []
        self._between: State = {}
        self._first_version, self._first_kinds = self.store.version, {kind.key for kind in self.store.kinds()}
        self._hit: list[int] = []
        """The indexes of the handler calls that were running when a request failed."""
        self._counters: set[tuple[Key, Path]] = set()
        """The fields that count the states which the operator has seen, and so stay behind after an outage."""
        self._existed: set[Key] = set()
        self._own: set[Key] = set()
        # kopf stores what a handler returns in the status, and does not call these after every change.
        hosted = self._plan.kopf_handlers
        self._optional_results = {one.name for one in hosted if one.kind in ("update", "field", "resume")}

    # Faults at requests

    def _intercept(self, request: Request, name: str, where: str) -> Interference | None:
        fault = self.fault
        if isinstance(fault, Outage):
            if request.is_write and self._faults.held and self._count((self._now(), request.describe(True))) > _LOOPS:
                self._faults.release()
            return self._stale_list(request) if not where and current_run.get() is None else None
        if fault.point.name != name:
            return None
        if request.is_write and fault.effect in ("kill-before", "500", "conflict"):
            self._recorder.mark_failed(request.resource.plural)
        self._note_fault()
        match fault.effect:
            case "kill-before":
                return Interference(before=self._kill_soon)
            case "kill-after":
                return Interference(after=self._kill_soon)
        self._hit = [index for index, call in enumerate(self._recorder.calls) if call.outcome is None]
        self._current.on_end(self._restart_if_crashed)
        match fault.effect:
            case "500":
                return Interference(faults.Fault(error=faults.error(500)))
            case "lost-response":
                return Interference(faults.Fault(reply_lost=True))
        # A real conflict comes with the other client's watch event, on which an operator may rely.
        endpoint, sent = endpoint_of(self.store, request.resource), request.sent
        namespace = sent.namespace if request.resource.namespaced else None
        return Interference(before=lambda: self.store.touch(endpoint, sent.name or "", namespace))

    def _note_fault(self) -> None:
        self.has_injected = True
        self._recorder.note("FAULT", self.fault)

    def _kill_soon(self) -> None:
        self._freeze()
        self._loop.interrupt(self._start_again)

    def _restart_if_crashed(self) -> None:
        """Restart an operator whose startup has failed, as Kubernetes does."""
        if self._is_traced and not self._killed and not self._closed and self._current.error() is not None:
            self._kill_soon()

    def _freeze(self) -> None:
        self._current.freeze()
        self._killed.append(self._current)
        self._recorder.end_calls()

    def _start_again(self) -> None:
        self._recorder.note("restart", "a new process starts")
        self._faults = _Watches()
        self._code.restart(self._kept, self.store)
        self._process = self._new_process()

    def _end_killed(self) -> None:
        """Unwind the tasks and threads of the killed process, whose errors no one would have seen."""
        if not self._killed:
            return
        current, errors, resume = self._current, len(self._task_errors), self._current.suspend()
        self._process = self._killed.pop()
        level = logging.root.manager.disable
        logging.disable()
        try:
            with contextlib.suppress(Exception), self._running() as process:
                process.kill()
        finally:
            logging.disable(level)
            self._process = current
            del self._task_errors[errors:]
            resume()

    def end_tracing(self) -> None:
        super().end_tracing()
        if not self._closed:
            self._end_killed()  # while the test's mocks are still in place

    def _stop(self) -> list[str]:
        logging.root.removeHandler(self._last_error)
        self._is_traced = False
        self._end_killed()
        self._faults.release()
        return super()._stop()

    # Outages

    def _change(self, method: str, call: Callable[[], T], args: tuple[Any, ...], options: Mapping[str, Any]) -> T:
        fault = self.fault
        self.has_diverged |= self.comparison.is_ahead
        if isinstance(fault, Outage) and not self.has_injected and self.position[0] == fault.first:
            self._note_fault()
            # The old process still serves webhooks, as another replica would.
            self._faults.hold(fault.resource)
        key = self._key_of(method, args, options) if self.is_behind else None
        if key is not None and method != "add" and self._needs_operator(method, key):
            pytest.skip(NEEDS_OPERATOR)
        return call()

    def _stale_list(self, request: Request) -> Interference | None:
        """Make a starting operator's cache as old as if the operator had been running before the test's changes."""
        if request.verb != "list" or request.resource.plural != self._faults.held or is_plain_list.get():
            return None
        # A CRD that the test has created has no history from before.
        old_kinds = self._first_kinds.difference(self._guesses.successors.values())
        if self.position != (0, 0) or request.resource.kind_key not in old_kinds:
            return None

        def list_at(version: int | None) -> Callable[[], None]:
            return lambda: setattr(self.store, "stale_version", version)

        return Interference(before=list_at(self._first_version), after=list_at(None))

    def _needs_operator(self, method: str, key: Key) -> bool:
        """Return whether a change during an outage responds to something that the operator has not done yet."""
        number, rounds = self.position[0], self._recording.rounds
        if key not in self._own:
            wanted = rounds[number - 1].steps[-1].state
            return any(one.key.kind == key.kind for one in self._expectations.differences(wanted, self._between))
        handled = {call.name for one in rounds[:number] for call in one.calls}
        return method == "delete" and key.name in handled - {call.name for call in self._recorder.calls}

    def _step(self, method: str, call: Callable[[], T]) -> T | None:
        if not self.position[1]:
            self._own |= self._state().keys() - self._existed
        fault, step, result = self.fault, self._expectations.step_at(self.position), None
        self._check_progress()
        if isinstance(fault, Outage) and self.position[0] == fault.first < fault.last:
            assert step is not None
            self._pass_outage(fault, step)
        else:
            if isinstance(fault, Outage) and self.position == (fault.last, 0):
                self._end_outage(fault)
            with contextlib.suppress(NotSettled):  # the operator gets more time
                result = call()
            if self.has_injected and step is not None:
                self._recover(step)
        self._existed |= self._state().keys()
        return result

    def _check_progress(self) -> None:
        """End a test that keeps waiting for a condition."""
        number, index = self.position
        extra = index - len(self._recording.rounds[number].steps) if number < len(self._recording.rounds) else 0
        if self.is_behind and extra >= 0 and index:
            pytest.skip(NEEDS_OPERATOR)
        if extra > _EXTRA_STEPS:
            pytest.fail("the test waits forever")

    def _pass_outage(self, outage: Outage, step: Step) -> None:
        if step.method == "trigger":
            pytest.skip(NEEDS_OPERATOR)
        if outage.resource == faults.ANY:
            self._loop.sleep_until(self._now() + step.duration)
        else:
            self.advance(step.duration)
        self.is_behind, self._between = True, self._state()

    def _end_outage(self, outage: Outage) -> None:
        self.is_behind = False
        if not outage.is_down:
            self._recorder.note("watch", "still behind, while each object is reconciled once more")
            self._reconcile_all()
            self._recorder.note("watch", "the delayed events arrive")
        elif self._process is not None:
            self._freeze()
            with self._running():
                self._start_again()
        self._faults.release()

    # Recovery

    def _recover(self, step: Step) -> None:
        def is_recovering() -> bool:
            return bool(self._extra_work(step) or self._awaits_retry() or self._compare().wrong)

        self._run_while_time_lasts(is_recovering)
        if self._killed and self._extra_work(step)["running"]:
            self._end_killed()  # it may hold a lock that has survived the restart, as in a closure
            self._run_while_time_lasts(is_recovering)
        if any(_is_exhausted(call.error) for call in self._recorder.calls):
            pytest.skip("a mock has run out of values in its side_effect")
        self._hit = []
        self.comparison = self._compare()
        fault, expected = self.fault, self._expectations
        if has_swapped_values(self.comparison.wrong):
            pytest.skip("the result depends on the order in which the objects are handled")
        if self.comparison.wrong and isinstance(fault, Outage) and fault.first < fault.last == self.position[0]:
            self._counters |= expected.counters(self.position, self.comparison.wrong)
            self.comparison = self._compare()
            if expected.depends_on_intermediate_state(self.position, self.comparison.wrong, self._between):
                pytest.skip(NEEDS_OPERATOR)
        wrong = self.comparison.wrong
        stuck = self._extra_work(step).keys() - {"waiting"}
        if not self.unrecovered and (stuck or any(not one.path for one in wrong)):
            self.unrecovered = self.describe(wrong) + ([self._describe_stuck()] if stuck else [])

    def _compare(self) -> Comparison:
        return self._expectations.compare(self.position, self._state(), self._optional_results, self._counters)

    def _extra_work(self, step: Step) -> collections.Counter[str]:
        return self._work() - step.work

    def _awaits_retry(self) -> bool:
        """Return whether a handler has met the fault, ended differently because of it, and will be called again."""
        calls, usual = self._recorder.calls, self._recording.calls
        return any(
            _result(calls[index]) != _result(usual[index])
            and not any(later.uid == calls[index].uid for later in calls[index + 1 :])
            and bool(self._work())
            for index in self._hit
            if index < len(usual)
        )

    def describe(self, wrong: Sequence[Difference]) -> list[str]:
        """Describe how the cluster differs from the expected one."""
        usual = {key for position, step in self._recording.steps() if position < self.position for key in step.state}
        lines = []
        for one in wrong:
            if one.path:
                lines.append(str(one))
            elif one.found is MISSING:
                lines.append(f"{one.key} {'is missing' if one.key in self._existed else 'is never created'}")
            else:
                lines.append(f"{one.key} {'is never deleted' if one.key in usual else 'should not exist'}")
        return lines

    def _describe_stuck(self) -> str:
        last = {call.uid: call for call in self._recorder.calls}.values()
        stuck = [describe_call(call) for call in last if call.outcome in (None, Outcome.FAILURE)]
        reason = stuck[0] if stuck else f"it stays busy; the last error: {self._last_error.text}"
        return f"the operator does not recover: {reason}"


def name_of(number: int, fault: Fault) -> str:
    """Return the name of the attempt that injects a fault into a test's injector with this number."""
    return f"{fault.name}:operator{number + 1}" if number else fault.name


def _result(call: Call) -> object:
    return call.outcome, type(call.error), call.result.requeue_after if call.result is not None else None


def _is_exhausted(error: BaseException | None) -> bool:
    return any(isinstance(one, StopIteration | StopAsyncIteration) for one in (error, error and error.__cause__))
