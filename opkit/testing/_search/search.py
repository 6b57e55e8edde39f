"""Run a test again for each fault, and report the attempts that fail."""

import contextlib
import copy
import dataclasses
import functools
import re
import traceback
from collections.abc import Callable, Collection, Sequence

import pytest

from opkit.testing._callers import is_user_code, location
from opkit.testing._cluster.state import describe_unused
from opkit.testing._requests.hooks import Hooks
from opkit.testing._search.attempt import Attempt, name_of
from opkit.testing._search.expectations import Expectations
from opkit.testing._search.faults import Fault, faults_of
from opkit.testing._search.recording import LookAhead, RecordingHooks, Step
from opkit.testing._search.run import Run
from opkit.testing._search.skips import AttemptSkipped, Rule, Skip
from opkit.testing._search.tracer import Position, Tracer, Tracing, View
from opkit.testing._search.views import BaselineView, RecordingView

# The further runs without faults that check whether a difference is random.
_CONFIRMATIONS = 3

# How often an attempt must fail again, and the test pass without it, if concurrent real work can change the result.
_RACE_CONFIRMATIONS = 8

# Seconds by which a run's clock is ahead, so that its times differ in both minutes and seconds.
_DELAY = 61

_USUAL = "of repeated calls, or of logs, counts and times that a fault changes"
_REAL = (
    "real services get no faults, are not compared or reset, and keep the real clock, so their locks and keys don't "
    "expire in virtual time; assert on them, and reset them in a fixture"
)
OUTLIVING = "these fakes outlive an attempt, so they may hide bugs; create or reset them in a function-scoped fixture"


class NotSearched(Exception):
    """Report why no fault is injected into a test."""


@dataclasses.dataclass(frozen=True, slots=True)
class Finding:
    name: str
    fault: str
    problems: Sequence[str]
    details: str = ""
    """The test's own error and the timeline."""
    suggestion: str = ""
    """How the test can declare that this is no bug."""

    @property
    def cause(self) -> str:
        """Return the first problem, without the values and counts that depend on the fault."""
        return re.sub(r" is .* instead of .*| \(attempt .*?\)", "", self.problems[0])

    def __str__(self) -> str:
        return f"{self.fault}: {self.problems[0]}"


Outcome = Finding | Skip | None
"""The result of an attempt. It is `None` if the attempt has passed."""


@dataclasses.dataclass(slots=True)
class Result:
    attempts: int = 0
    findings: list[Finding] = dataclasses.field(default_factory=list)
    skipped: list[Skip] = dataclasses.field(default_factory=list)
    """The attempts that could not be judged."""
    excused: dict[str, str] = dataclasses.field(default_factory=dict)
    """The failed assertions that were no findings, with the reasons."""
    warnings: dict[str, str] = dataclasses.field(default_factory=dict)
    """The things that may hide a bug, by the reason."""

    def add(self, outcome: Outcome) -> None:
        """Record an attempt's finding, or the reason why it can't be judged."""
        if isinstance(outcome, Skip):
            self.skipped.append(outcome)
        elif outcome is not None:
            is_known = any(finding.cause == outcome.cause for finding in self.findings)
            self.findings.append(dataclasses.replace(outcome, details="") if is_known else outcome)


class Search:
    def __init__(self, execute: Callable[[Run], None], ignore: Collection[str], kept: Collection[str]) -> None:
        """Create a search. `execute` runs the test with fresh fixtures, and sets the run's `error`."""
        self._execute = execute
        self._ignore = ignore
        self._kept = kept
        self._seen_paths: set[str] = set()
        self._expectations: list[Expectations] = []
        self._variation_seed = 0
        self._baseline = RecordingView()
        self._result = Result()
        self._confirmed: set[object] = set()
        self._has_races = False
        self.first_run = Run(RecordingHooks, Tracing(ignore, self._seen_paths, self._baseline, is_rerun=False), kept)
        """The test's ordinary run, which must have passed before `search` is called."""

    def search(self, limit: int, only: str | None = None) -> Result:
        """Try up to `limit` faults, or only the one with this name if it still exists. Raises `NotSearched`."""
        if not limit and only is None:
            raise NotSearched("its marker has limit=0")
        faults = self._choose(self._all_faults(), limit, only)
        self._has_races = self.first_run.has_concurrent_real_work
        if self.first_run.has_used_real_service:
            self._result.warnings[_REAL] = ""
        self._learn_expectations()
        self._try_faults(faults)
        # This is no error, because one marker can apply to all tests of a module.
        if unused := describe_unused(self._ignore, self._seen_paths):
            self._result.warnings["the marker has an unused path"] = " ".join(unused)
        return self._result

    def _all_faults(self) -> list[tuple[int, Fault]]:
        """Return the possible faults, each with the number of its injector. Raises `NotSearched`."""
        recordings = self.first_run.recordings
        if obstacle := next((recording.obstacle for recording in recordings if recording.obstacle), ""):
            raise NotSearched(obstacle)
        faults = [(number, fault) for number, recording in enumerate(recordings) for fault in faults_of(recording)]
        if not faults:
            raise NotSearched("it does not run an operator")
        return faults

    def _choose(self, faults: list[tuple[int, Fault]], limit: int, only: str | None) -> list[tuple[int, Fault]]:
        """Return the faults to try, and warn if they are not the expected ones."""
        warnings = self._result.warnings
        if named := [(number, fault) for number, fault in faults if name_of(number, fault) == only]:
            faults = named
            limit = 1
        elif only is not None:
            warnings["searched in full, because the attempt to replay does not exist"] = ""
        if len(faults) > limit:
            left_out = f"the limit left out {len(faults) - limit} of {len(faults)} attempts"
            warnings["searched in part"] = f"{left_out}; use opkit_faults(limit={len(faults)})"
        return faults[:limit]

    def _learn_expectations(self) -> None:
        """Run the test without faults, to learn which states and values a correct operator can show."""
        recordings = self.first_run.recordings
        self._expectations = [Expectations(recording) for recording in recordings]
        for number, recording in enumerate(recordings):
            for position, step in recording.steps():
                self._look_ahead(number, position, step)
        # This finds times in any format. A test that expects certain times can't be run at another one.
        with contextlib.suppress(NotSearched):
            self._repeat_without_faults(_DELAY)
        self._repeat_without_faults()

    def _try_faults(self, faults: list[tuple[int, Fault]]) -> None:
        result = self._result
        is_clean = True
        for number, fault in faults:
            outcome: Outcome = None
            result.attempts += 1
            try:
                outcome = self._attempt(number, fault)
                outcome = self._confirm(outcome, number, fault)
            except NotSearched as reason:
                # What the fault has leaked, as into a module-scoped fake, makes all later runs fail.
                if is_clean and isinstance(outcome, Finding) and not self._has_races:
                    result.findings.append(outcome)
                if not result.findings:
                    raise
                result.skipped += [Skip(Rule.LEAKED_STATE, str(reason))] * (len(faults) - result.attempts)
                result.attempts = len(faults)
                return
            is_clean = outcome is None
            result.add(outcome)

    def _confirm(self, outcome: Outcome, number: int, fault: Fault) -> Outcome:
        """Repeat an attempt that has found a new problem, and return the final outcome. Raises `NotSearched`."""
        if not isinstance(outcome, Finding) or not self._is_new(outcome):
            return outcome
        if self._has_races and not self._fails_repeatedly(number, fault):
            return Skip(Rule.REAL_ORDER, str(outcome))
        outcome = self._attempt(number, fault, repeats_finding=True)
        if isinstance(outcome, Finding):
            self._confirmed.add(tuple(outcome.problems))
        return outcome

    def _fails_repeatedly(self, number: int, fault: Fault) -> bool:
        """Return whether an attempt keeps failing while the test keeps passing without it. Raises `NotSearched`."""
        for _ in range(_RACE_CONFIRMATIONS):
            if not isinstance(self._attempt(number, fault), Finding):
                return False
            self._repeat_without_faults()
        return True

    def _new_run(
        self,
        number: int | None,
        make_hooks: Callable[[Tracer], Hooks],
        view: View,
        variation_seed: int = 0,
        delay: float = 0,
    ) -> Run:
        """Prepare a run with hooks for the injector with this number, or for all of them if it is `None`."""
        tracing = Tracing(self._ignore, self._seen_paths, view, variation_seed, delay)
        run = Run(
            lambda tracer: make_hooks(tracer) if number in (None, tracer.number) else Hooks(), tracing, self._kept
        )
        if not delay:  # a test may fail at another time
            run.essential = self.first_run.essential
        return run

    def _repeat_without_faults(self, delay: float = 0) -> None:
        """Check that the test is repeatable, and learn which of its values are random."""
        self._variation_seed += 1
        view = RecordingView()
        run = self._new_run(None, RecordingHooks, view, self._variation_seed, delay)
        self._execute(run)
        races = "; its concurrent real work may also finish in another order" if self._has_races else ""
        if run.error is not None:
            raise NotSearched(
                f"it fails when it is repeated without a fault ({_failure(run.error)[0]}); reset its state in a "
                f"fixture{races}"
            )
        for expected, again in zip(self._expectations, run.recordings, strict=False):
            states = expected.recording.states(), again.states()
            before = copy.deepcopy(expected.random)
            expected.random.learn(*states)
            if len(states[0]) != len(states[1]) or any(map(expected.differences, *states, strict=False)):
                expected.random = before
                raise NotSearched(f"it takes another course each time, even without a fault{races}")
        self._baseline.learn(view, is_delayed=bool(delay))
        if fakes := self._baseline.outliving(view):
            self._result.warnings[OUTLIVING] = ", ".join(fakes)

    def _look_ahead(self, number: int, position: Position, step: Step) -> None:
        expectations = self._expectations[number]
        make_hooks = functools.partial(LookAhead, stop=position, steps=len(list(expectations.recording.steps())))
        self._execute(self._new_run(number, functools.partial(make_hooks, result=step), View()))
        if step.ahead:  # these states may have random values of their own
            again = dataclasses.replace(step, later=[], resynced=[], restarted=[])
            self._execute(
                self._new_run(
                    number, functools.partial(make_hooks, result=again), View(), variation_seed=1, delay=_DELAY
                )
            )
            expectations.random.learn(step.ahead, again.ahead)

    def _is_new(self, finding: Finding) -> bool:
        """Return whether a problem is new. If so, repeat the test to rule out the time of day, chance and old state."""
        if tuple(finding.problems) in self._confirmed:
            return False
        for _ in range(1 if self._confirmed else _CONFIRMATIONS):
            self._repeat_without_faults()
        return True

    def _attempt(self, number: int, fault: Fault, repeats_finding: bool = False) -> Outcome:
        """Run the test with a fault, and again with the baseline's values if it fails."""
        rounds = self._expectations[number].recording.rounds
        if fault.missed_round is not None and (line := rounds[fault.missed_round].checkpoint):
            return Skip(Rule.CHECKPOINT, line)
        make_hooks = functools.partial(Attempt, fault=fault, expectations=self._expectations[number], kept=self._kept)
        first = run = self._new_run(number, make_hooks, View())
        self._execute(first)
        self._has_races |= first.has_concurrent_real_work
        if first.remote_hosts:
            raise NotSearched(f"its handlers connect to {min(first.remote_hosts)} after a fault; mock that service")
        if first.failed or isinstance(_outcome(first), Finding):
            missed = None if fault.missed_round is None else (number, fault.missed_round)
            run = self._new_run(number, make_hooks, BaselineView(self._baseline, missed))
            run.first = first
            run.repeats_finding = repeats_finding
            self._execute(run)
        if (outcome := _outcome(run)) is None:
            self._note_excused(run)
        return outcome

    def _note_excused(self, run: Run) -> None:
        """Add to the result what has failed in an attempt that has passed in the end."""
        if run.first is not None and isinstance(run.view, BaselineView):
            assertions = [assertion for key, assertion in run.first.failed.items() if key not in run.failed]
            if run.first.error is not None:
                assertions.append(_failure(run.first.error)[0])
            self._result.excused |= dict.fromkeys(assertions, _USUAL)
        self._result.excused |= run.excused


def _outcome(run: Run) -> Outcome:
    """Return an attempt's finding, the reason why it can't be judged, or `None` if it has passed."""
    attempt = run.attempt
    error = run.error
    if attempt is None or not attempt.has_injected:
        return Skip(Rule.NOT_REPEATED, _failure(error)[0] if error else "the test has ended before the fault")
    if attempt.late_change and (error or attempt.unrecovered or attempt.comparison.wrong):
        return Skip(Rule.AHEAD, f"the operator is already further when the test reaches {attempt.late_change}")
    if error is not None and (skip := _inconclusive(run, attempt, error)):
        if not attempt.unrecovered:
            return skip
        error = None
    problems = attempt.unrecovered or attempt.describe(attempt.comparison.wrong)
    details = ""
    if error is not None:
        summary, details = _failure(error)
        details += run.view.explain() if isinstance(run.view, BaselineView) else ""
        # A missing or extra object says more than the assertion, and that says more than a field.
        problems = [*problems, summary] if attempt.unrecovered else [summary, *problems]
    elif not attempt.unrecovered and problems:
        paths = list(dict.fromkeys(".".join(field.path) for field in attempt.comparison.wrong))
        details = f"If such a difference is harmless, exclude it with opkit_faults(ignore={paths[:3]}).\n"
    if not problems:
        return None
    return Finding(
        attempt.name,
        str(attempt.fault),
        problems,
        f"{details}\nTimeline:\n{attempt.timeline()}",
        attempt.suggest_checkpoint(),
    )


def _inconclusive(run: Run, attempt: Attempt, error: BaseException) -> Skip | None:
    """Return the reason why a test's error says nothing about the operator, if there is one."""
    if isinstance(error, AttemptSkipped):
        return error.skip
    if isinstance(error, pytest.skip.Exception):
        return Skip(Rule.OWN_SKIP, error.msg or "pytest.skip()")
    if attempt.is_behind:
        return Skip(Rule.NEEDS_OPERATOR, _failure(error)[0])
    if attempt.comparison.is_ahead:
        return Skip(Rule.AHEAD, _failure(error)[0])
    if run.first is not None and run.first.error is None and error is not run.raised:
        return Skip(Rule.BASELINE_VALUES, _failure(error)[0])
    return None


def _failure(error: BaseException) -> tuple[str, str]:
    """Describe a test's error in one line, and in full."""
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if is_user_code(frame.filename)]
    message = "".join(traceback.format_exception_only(error))
    first_line = message.partition("\n")[0].removeprefix("AssertionError: ")
    if not frames:
        return first_line, message
    where = location(frames[-1].filename, frames[-1].lineno or 0)
    if (statement := frames[-1].line or "").startswith("assert ") and isinstance(error, AssertionError):
        first_line = statement  # the values follow in the details
    return f"{where} fails: {first_line}", "".join(traceback.format_list(frames)) + message
