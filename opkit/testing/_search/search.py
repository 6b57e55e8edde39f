"""Run a test again for each fault, and report the attempts that fail."""

from __future__ import annotations

import collections
import contextlib
import copy
import dataclasses
import datetime
import functools
import traceback
from collections.abc import Callable, Collection, Sequence
from types import FrameType
from typing import Any

import pytest

from opkit._crd.type_caches import clear_type_caches
from opkit.testing._callers import is_user_code, location
from opkit.testing._search import assertions
from opkit.testing._search.attempt import AHEAD, NEEDS_OPERATOR, AttemptInjector
from opkit.testing._search.expectations import Expectations
from opkit.testing._search.faults import Fault, Outage, faults_of
from opkit.testing._search.recording import LookAheadInjector, Recording, RecordingInjector, Step
from opkit.testing._search.traced import Position, TracedInjector, Tracing
from opkit.testing._sources import HandlerModules

# The timeline entries that a report shows before and after the fault.
_BEFORE, _AFTER = 30, 30

# The further runs without faults that check whether a difference is random.
_CONFIRMATIONS = 3

# Seconds by which a run's clock is ahead, so that its times differ in both minutes and seconds.
_DELAY = 61


class NotSearched(Exception):
    """Report why no fault is injected into a test."""


class Run:
    """Create the injectors of one run of a test, and keep its first error."""

    def __init__(self, kind: Callable[[int], Callable[..., TracedInjector]], tracing: Tracing, kept: Collection[str]):
        """Create a run. `kind` returns the class for the injector with a given number."""
        self.injectors: list[TracedInjector] = []
        self.error: BaseException | None = None
        self.is_confirmed = False
        """Whether an assertion has failed that more calls can't explain."""
        self.repeats_finding = False
        """Whether this run repeats an attempt that has just failed."""
        self._kind, self._tracing, self._kept = kind, tracing, kept

    def make(self, code: HandlerModules, *args: Any, **options: Any) -> TracedInjector:
        """Create an injector for the `event_injector` fixture."""
        code.clock.start += datetime.timedelta(seconds=self._tracing.delay)
        if self._tracing.is_rerun and not self.injectors and (code.has_imported_modules or self._tracing.delay):
            code.restart(self._kept)  # they still have the state of the previous run, or the time of their import
        self.injectors.append(self._kind(len(self.injectors))(code, *args, tracing=self._tracing, **options))
        return self.injectors[-1]

    def end_tracing(self) -> None:
        for injector in self.injectors:
            injector.end_tracing()

    @property
    def recordings(self) -> list[Recording]:
        return [one.recording for one in self.injectors if isinstance(one, RecordingInjector)]

    @property
    def attempt(self) -> AttemptInjector | None:
        return next((one for one in self.injectors if isinstance(one, AttemptInjector)), None)


@dataclasses.dataclass(frozen=True, slots=True)
class Finding:
    """Describe a failed attempt."""

    name: str
    fault: str
    problems: Sequence[str]
    details: str = ""
    """The test's own error and the timeline."""

    def __str__(self) -> str:
        return f"{self.fault}: {self.problems[0]}"


@dataclasses.dataclass(slots=True)
class Result:
    """Hold the outcome of a search."""

    attempts: int = 0
    findings: list[Finding] = dataclasses.field(default_factory=list)
    skipped: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    """The number of attempts that could not be judged, by reason."""
    beyond_limit: int = 0


class Search:
    """Search for the faults with which one test fails."""

    def __init__(self, execute: Callable[[Run], None], ignore: Collection[str], kept: Collection[str]) -> None:
        """Create a search. `execute` runs the test with fresh fixtures, and sets the run's `error`."""
        self._execute, self._ignore, self._kept = execute, ignore, kept
        self._expectations: list[Expectations] = []
        self._salt = 0
        self._current: Run | None = None
        self._confirmed: set[object] = set()
        self.first_run = Run(lambda _: RecordingInjector, Tracing(ignore, is_rerun=False), kept)
        """The test's ordinary run, which must have passed before `search` is called."""

    def search(self, limit: int, only: str | None = None) -> Result:
        """Try up to `limit` faults, or only the one with this name if it still exists. Raises `NotSearched`."""
        if not limit and only is None:
            raise NotSearched("its marker has limit=0")
        recordings = self.first_run.recordings
        if obstacle := next((one.obstacle for one in recordings if one.obstacle), ""):
            raise NotSearched(obstacle)
        faults = [(number, fault) for number, one in enumerate(recordings) for fault in faults_of(one)]
        if not faults:
            raise NotSearched("it does not run an operator")
        if named := [one for one in faults if _name(*one) == only]:
            faults, limit = named, 1
        result = Result(beyond_limit=max(0, len(faults) - limit))
        self._expectations = [Expectations(one) for one in recordings]
        for number, recording in enumerate(recordings):
            for position, step in recording.steps():
                self._look_ahead(number, position, step)
        # This finds times in any format. A test that expects certain times can't be run at another one.
        with contextlib.suppress(NotSearched):
            self._repeat_without_faults(_DELAY)
        self._repeat_without_faults()
        is_clean = True
        for number, fault in faults[:limit]:
            outcome = self._attempt(number, fault)
            result.attempts += 1
            try:
                if isinstance(outcome, Finding) and self._is_new(outcome):
                    outcome = self._attempt(number, fault, repeats_finding=True)
                    if isinstance(outcome, Finding):
                        self._confirmed.add(tuple(outcome.problems))
            except NotSearched:
                # What the fault has leaked, as into a module-scoped fake, makes all later runs fail.
                if is_clean and isinstance(outcome, Finding):
                    result.findings.append(outcome)
                if not result.findings:
                    raise
                result.skipped["a failed attempt has left state behind"] += len(faults[result.attempts : limit])
                result.attempts = len(faults[:limit])
                break
            is_clean = outcome is None
            if isinstance(outcome, str):
                result.skipped[outcome] += 1
            elif outcome is not None:
                result.findings.append(dataclasses.replace(outcome, details="") if result.findings else outcome)
        return result

    def _run(
        self,
        number: int | None,
        kind: Callable[..., TracedInjector],
        salt: int = 0,
        delay: float = 0,
        repeats_finding: bool = False,
    ) -> Run:
        """Run the test with one injector of this kind, or with all of them if `number` is `None`."""
        self._current = run = Run(
            lambda one: kind if number in (None, one) else TracedInjector,
            Tracing(self._ignore, salt, delay),
            self._kept,
        )
        run.repeats_finding = repeats_finding
        self._execute(run)
        self._current = None
        clear_type_caches()
        return run

    def _repeat_without_faults(self, delay: float = 0) -> None:
        """Check that the test is repeatable, and learn which of its values are random."""
        self._salt += 1
        run = self._run(None, RecordingInjector, self._salt, delay)
        if run.error is not None:
            raise NotSearched(
                f"it fails when it is repeated without a fault ({_failure(run.error)[0]}); reset its state in a fixture"
            )
        for expected, again in zip(self._expectations, run.recordings, strict=False):
            states = expected.recording.states(), again.states()
            before = copy.deepcopy(expected.random)
            expected.random.learn(*states)
            if len(states[0]) != len(states[1]) or any(map(expected.differences, *states)):
                expected.random = before
                raise NotSearched("it takes another course each time, even without a fault")

    def _look_ahead(self, number: int, position: Position, step: Step) -> None:
        expectations = self._expectations[number]
        kind = functools.partial(LookAheadInjector, stop=position, steps=len(list(expectations.recording.steps())))
        self._run(number, functools.partial(kind, result=step))
        if step.ahead:  # these states may have random values of their own
            again = dataclasses.replace(step, later=[], resynced=[], restarted=[])
            self._run(number, functools.partial(kind, result=again), salt=1, delay=_DELAY)
            expectations.random.learn(step.ahead, again.ahead)

    def _is_new(self, finding: Finding) -> bool:
        """Return whether a problem is new. If so, repeat the test to rule out the time of day, chance and old state."""
        if tuple(finding.problems) in self._confirmed:
            return False
        for _ in range(1 if self._confirmed else _CONFIRMATIONS):
            self._repeat_without_faults()
        return True

    def _attempt(self, number: int, fault: Fault, repeats_finding: bool = False) -> Finding | str | None:
        """Run the test with a fault. Return a finding, the reason why it can't be judged, or `None` if it passes."""
        kind = functools.partial(AttemptInjector, fault=fault, expectations=self._expectations[number], kept=self._kept)
        run = self._run(number, kind, repeats_finding=repeats_finding)
        attempt, error = run.attempt, run.error
        if attempt is None or not attempt.has_injected:
            return "the operator did not repeat the request"
        if attempt.has_diverged and (error or attempt.unrecovered or attempt.comparison.wrong):
            return AHEAD
        if error is not None and (reason := _inconclusive(run, attempt, error)):
            if not attempt.unrecovered:
                return reason
            error = None
        problems = attempt.unrecovered or attempt.describe(attempt.comparison.wrong)
        details = ""
        if error is not None:
            summary, details = _failure(error)
            if not problems:
                details += "A fault repeats calls. If this only checks a fake's record of them, name that `calls`.\n"
            # A missing or extra object says more than the assertion, and that says more than a field.
            problems = [*problems, summary] if attempt.unrecovered else [summary, *problems]
        elif not attempt.unrecovered and problems:
            paths = list(dict.fromkeys(".".join(one.path) for one in attempt.comparison.wrong))
            details = f"If such a difference is harmless, exclude it with opkit_faults(ignore={paths[:3]}).\n"
        if not problems:
            return None
        timeline = attempt._recorder.excerpt("FAULT", _BEFORE, _AFTER)
        return Finding(_name(number, fault), str(fault), problems, f"{details}\nTimeline:\n{timeline}")

    def judge(self, assertion: assertions.Assertion, has_failed: bool, frame: FrameType) -> bool:
        """Return whether the current run continues after an assertion."""
        run = self._current
        attempt = run.attempt if run is not None else None
        if run is not None and any(isinstance(one, LookAheadInjector) for one in run.injectors):
            return not any(one._is_busy_with for one in run.injectors)
        if attempt is None and not has_failed:
            assertion.note_success(frame)
        if run is None or attempt is None or not (has_failed and attempt.has_injected) or attempt._is_busy_with:
            return not has_failed
        if attempt.is_behind or attempt.comparison.is_ahead or assertion.may_fail_after_retries(frame):
            return True
        # An operator that has missed a state makes fewer calls.
        if assertion.is_about_calls and isinstance(attempt.fault, Outage) and attempt.fault.first < attempt.fault.last:
            return True
        run.is_confirmed = True
        return False


def _name(number: int, fault: Fault) -> str:
    return f"{fault.name}:operator{number + 1}" if number else fault.name


def _inconclusive(run: Run, attempt: AttemptInjector, error: BaseException) -> str:
    """Return the reason why a test's error says nothing about the operator, or ""."""
    if isinstance(error, pytest.skip.Exception):
        return error.msg or "the test skips itself"
    if attempt.is_behind:
        return NEEDS_OPERATOR
    if attempt.comparison.is_ahead:
        return AHEAD
    if not run.is_confirmed and assertions.mentions_calls(error):
        return "the test depends on the number of a mock's calls"
    return ""


def _failure(error: BaseException) -> tuple[str, str]:
    """Describe a test's error in one line, and in full."""
    frames = [one for one in traceback.extract_tb(error.__traceback__) if is_user_code(one.filename)]
    message = "".join(traceback.format_exception_only(error))
    first_line = message.partition("\n")[0].removeprefix("AssertionError: ")
    if not frames:
        return first_line, message
    where = location(frames[-1].filename, frames[-1].lineno or 0)
    if (statement := frames[-1].line or "").startswith("assert ") and isinstance(error, AssertionError):
        first_line = statement  # the values follow in the details
    return f"{where} fails: {first_line}", "".join(traceback.format_list(frames)) + message
