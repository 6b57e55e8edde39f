"""Create the injectors of one run of a test, and keep the results of its assertions."""

import contextlib
import datetime
from collections.abc import Callable, Collection, Iterator
from typing import Any

from opkit.testing._callers import location
from opkit.testing._injector import FakeEventInjector
from opkit.testing._loading.sources import HandlerModules
from opkit.testing._requests.hooks import Hooks
from opkit.testing._search.attempt import Attempt
from opkit.testing._search.controls import Controls
from opkit.testing._search.recording import LookAhead, Recording, RecordingHooks
from opkit.testing._search.tracer import Tracer, Tracing
from opkit.testing._search.views import Stack, stack_of_test

_BEHIND = "the operator was down or behind"
_FURTHER = "the operator was further after an extra run"


class Run:
    """Hold one run of a test. `error` is its first error."""

    def __init__(self, make_hooks: Callable[[Tracer], Hooks], tracing: Tracing, kept: Collection[str]):
        """Create a run. `make_hooks` is called for each injector that the test creates."""
        self.tracers: list[Tracer] = []
        self.error: BaseException | None = None
        self.interruption: BaseException | None = None
        """The error of a timeout or of Ctrl-C."""
        self.view = tracing.view
        self.first: Run | None = None
        """The failed run that this one repeats, with the baseline's values."""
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
        self._make_hooks = make_hooks
        self._tracing = tracing
        self._kept = kept

    def make(self, code: HandlerModules, *args: Any, **options: Any) -> FakeEventInjector:
        code.clock.start += datetime.timedelta(seconds=self._tracing.delay)
        if self._tracing.is_rerun and not self.tracers and (code.has_imported_modules or self._tracing.delay):
            code.restart(self._kept)  # they still have the state of the previous run, or the time of their import
        injector = FakeEventInjector(code, *args, **options)
        self.tracers.append(Tracer(Controls(injector), len(self.tracers), self._tracing, self._make_hooks))
        return injector

    def interrupt(self, error: BaseException) -> None:
        """End the run with an error, even if the operator takes it for the failure of a handler."""

        def fail() -> None:
            raise error

        self.interruption = error
        for tracer in self.tracers:
            if tracer.controls.loop.is_running():
                tracer.controls.loop.interrupt(fail)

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
            return any(hooks.has_looked for hooks in self._hooks_of(LookAhead))
        self.reached.add(key)
        assertion = f"{location(*stack[0])}: {text}" if stack else text
        if attempt.is_behind or attempt.comparison.is_ahead:
            self.excused[assertion] = _BEHIND if attempt.is_behind else _FURTHER
            return True
        self.failed[key] = assertion
        # An assertion that has passed with the real values can't be a finding.
        if self.first is None or key in self.first.reached - self.first.failed.keys():
            return True
        self.raised = error
        return False

    def end_tracing(self) -> None:
        """Let the injectors behave as plain ones, because the test's body has ended."""
        for tracer in self.tracers:
            tracer.is_active = False
        for hooks in self._hooks_of(RecordingHooks):
            hooks.finish()
        if self.attempt is not None:
            self.attempt.end_killed()  # while the test's mocks are still in place

    def _hooks_of[H: Hooks](self, kind: type[H]) -> list[H]:
        return [tracer.hooks for tracer in self.tracers if isinstance(tracer.hooks, kind)]

    @property
    def _progress(self) -> object:
        return [(tracer.position, tracer.changes) for tracer in self.tracers]

    @property
    def _is_busy(self) -> bool:
        return any(tracer.current_method for tracer in self.tracers)

    @property
    def has_used_real_service(self) -> bool:
        """Return whether a handler has opened a connection or started a subprocess, with `real_io`."""
        loops = [tracer.controls.real_io for tracer in self.tracers]
        return any(loop.resources.has_used_service for loop in loops if loop is not None)

    @property
    def has_concurrent_real_work(self) -> bool:
        loops = [tracer.controls.real_io for tracer in self.tracers]
        return any(loop.has_overlapped for loop in loops if loop is not None)

    @property
    def remote_hosts(self) -> set[str]:
        """Return the addresses beyond loopback to which handlers have connected with `real_io`."""
        return {host for tracer in self.tracers if tracer.controls.real_io for host in tracer.controls.remote_hosts}

    @property
    def recordings(self) -> list[Recording]:
        return [hooks.recording for hooks in self._hooks_of(RecordingHooks)]

    @property
    def attempt(self) -> Attempt | None:
        return next(iter(self._hooks_of(Attempt)), None)
