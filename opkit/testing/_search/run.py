"""Create the injectors of one run of a test, and keep the results of its assertions."""

from __future__ import annotations

import contextlib
import datetime
import re
from collections.abc import Callable, Collection, Iterator
from typing import Any

from opkit.testing._callers import location
from opkit.testing._search.attempt import AttemptInjector
from opkit.testing._search.recording import LookAheadInjector, Recording, RecordingInjector
from opkit.testing._search.traced import TracedInjector, Tracing
from opkit.testing._search.views import Stack, UsualView, stack_of_test
from opkit.testing._sources import HandlerModules

_BEHIND = "the operator was down or behind"
_FURTHER = "the operator was further after an extra run"


class Run:
    """Hold one run of a test. `error` is its first error."""

    def __init__(self, kind: Callable[[int], Callable[..., TracedInjector]], tracing: Tracing, kept: Collection[str]):
        """Create a run. `kind` returns the class for the injector with a given number."""
        self.injectors: list[TracedInjector] = []
        self.error: BaseException | None = None
        self.interruption: BaseException | None = None
        """The error of a timeout or of Ctrl-C."""
        self.view = tracing.view
        self.first: Run | None = None
        """The failed run that this one repeats, with the usual view."""
        self.essential: set[object] = set()
        """The statements that change the cluster, run the operator or fail without a fault, whose errors must stay."""
        self.reached: set[object] = set()
        self.failed: dict[object, str] = {}
        """The assertions that have failed."""
        self.raised: BaseException | None = None
        """The error of the last assertion that has failed in both runs."""
        self.excused: dict[str, str] = {}
        """The reasons why other failed assertions don't count."""
        self.repeats_finding = False
        """Whether this run repeats an attempt that has just failed."""
        self._kind = kind
        self._tracing = tracing
        self._kept = kept

    def make(self, code: HandlerModules, *args: Any, **options: Any) -> TracedInjector:
        """Create an injector for the `event_injector` fixture."""
        code.clock.start += datetime.timedelta(seconds=self._tracing.delay)
        if self._tracing.is_rerun and not self.injectors and (code.has_imported_modules or self._tracing.delay):
            code.restart(self._kept)  # they still have the state of the previous run, or the time of their import
        number = len(self.injectors)
        self.injectors.append(self._kind(number)(code, *args, tracing=self._tracing, number=number, **options))
        return self.injectors[-1]

    def interrupt(self, error: BaseException) -> None:
        """End the run with an error, even if the operator takes it for the failure of a handler."""

        def fail() -> None:
            raise error

        self.interruption = error
        for injector in self.injectors:
            if injector._loop.is_running():
                injector._loop.interrupt(fail)

    def observe(self, name: str, value: Any) -> Any:
        """Return what the test gets for a log or metric that it has read."""
        return value if self._is_busy else self.view.observe(name, value)

    @contextlib.contextmanager
    def guard(self, text: str) -> Iterator[None]:
        """Note the result of a statement that may be an assertion, and suppress its error if the test can continue."""
        if self._is_busy:  # a handler or a fake executes it
            yield
            return
        key = (stack_of_test(), text)
        progress = self._progress
        try:
            yield
        except Exception as error:
            if self.recordings:
                self.essential.add(key)  # the test expects this error
            if error is self.raised or not self._continues_after(key, error):  # a helper's guard may have decided
                raise
        else:
            self.reached.add(key)
            if self.recordings and self._progress != progress and not text.startswith("assert "):
                self.essential.add(key)

    def _continues_after(self, key: tuple[Stack, str], error: Exception) -> bool:
        stack, text = key
        attempt = self.attempt
        if attempt is None or not attempt.has_injected or key in self.essential:
            return any(isinstance(injector, LookAheadInjector) and injector.has_looked for injector in self.injectors)
        self.reached.add(key)
        assertion = f"{location(*stack[0])}: {text}" if stack else text
        if attempt.is_behind or attempt.comparison.is_ahead:
            self.excused[assertion] = _BEHIND if attempt.is_behind else _FURTHER
            return True
        view = self.view
        # Released versions accept repeats in anything that the test calls `calls`, such as a filtered copy of a list.
        if isinstance(view, UsualView) and re.search(r"\bcalls\b", text) and view.differs_only_by_repeats():
            view.repeated["calls"] = "named"
            return True
        self.failed[key] = assertion
        # An assertion that has passed with the real values can't be a finding.
        if self.first is None or key in self.first.reached - self.first.failed.keys():
            return True
        self.raised = error
        return False

    def end_tracing(self) -> None:
        for injector in self.injectors:
            injector.end_tracing()

    @property
    def _progress(self) -> object:
        return [(injector.position, injector._counts["changes"]) for injector in self.injectors]

    @property
    def _is_busy(self) -> bool:
        return any(injector._is_busy_with for injector in self.injectors)

    @property
    def recordings(self) -> list[Recording]:
        return [one.recording for one in self.injectors if isinstance(one, RecordingInjector)]

    @property
    def attempt(self) -> AttemptInjector | None:
        return next((one for one in self.injectors if isinstance(one, AttemptInjector)), None)
