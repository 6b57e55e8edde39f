"""
Follow a test's progress, so that the same moment can be found in each of its runs.

A test is a sequence of rounds. A round has the changes that the test makes in a row, and then the steps in which it
lets the operator run, such as `drain()`.
"""

import collections
import contextlib
import dataclasses
from collections.abc import Callable, Collection, Iterator
from typing import Any

from opkit._core.api.protocol import ApiRequest
from opkit.testing._callers import caller
from opkit.testing._cluster.state import ACTIVITY_KINDS, State, snapshot
from opkit.testing._requests.hooks import Hooks, Interference, MethodCall
from opkit.testing._search.controls import Controls

Position = tuple[int, int]
"""The number of a round, and that of a step in it."""

# In other methods, a failed request would reach the test itself.
_STEPS_WITH_FAULTS = ("drain", "advance", "settle", "trigger")


class View:
    """Show a test everything as it is."""

    def observe[T](self, name: str, value: T) -> T:
        return value

    def step(self, tracer: Tracer) -> contextlib.AbstractContextManager[None]:
        """Wrap a block in which the operator runs."""
        return contextlib.nullcontext()


@dataclasses.dataclass(frozen=True, slots=True)
class Tracing:
    ignore: Collection[str]
    seen_paths: set[str]
    """The paths that any run has had, which show the misspelled ones in `ignore`."""
    view: View
    variation_seed: int = 0
    """A number that selects the UIDs, generated names and resource versions."""
    delay: float = 0
    """The seconds by which the wall clock is set ahead."""
    is_rerun: bool = True


class Tracer(Hooks):
    """
    Number the changes, steps and requests of one injector, and pass them on to the hooks that record or disturb them.

    Those hooks get only the test's own calls, and only the requests that may have a fault.
    """

    def __init__(
        self, controls: Controls, number: int, tracing: Tracing, make_hooks: Callable[[Tracer], Hooks]
    ) -> None:
        """Start tracing an injector. `number` counts those that the test has created before."""
        self.controls = controls
        self.number = number
        self.position: Position = (0, 0)
        self.changes = 0
        self.is_active = True
        """Whether the test's body is still running. Its teardown is not traced."""
        self.current_method: str | None = None
        """The change or step that the test is calling."""
        self.has_handler_calls = False
        """Whether a handler or its mock has called the injector."""
        self.request_name = ""
        """The name of the latest request, such as `apply:secrets:2`, which is the same in each run."""
        self.request_line = ""
        """The handler's line that has sent the latest request, if any."""
        self._tracing = tracing
        self._requests: collections.Counter[str] = collections.Counter()
        self._snapshot: tuple[int, State] = (0, {})
        controls.store.version += 1000 * tracing.variation_seed
        controls.set_clock_ahead(tracing.delay)
        controls.attach(self)
        self.hooks = make_hooks(self)

    def state(self) -> State:
        """Return the fields of the cluster's objects that the search compares."""
        store = self.controls.store
        if self._snapshot[0] != store.version:
            state = snapshot(store, self._tracing.ignore, seen_paths=self._tracing.seen_paths)
            self._snapshot = (store.version, state)
        return self._snapshot[1]

    def on_change(self, call: MethodCall) -> Any:
        self.has_handler_calls |= self.controls.loop.is_running()
        if not self.is_active or self.current_method:
            return call.run()
        round_number, steps = self.position
        self.position = (round_number + bool(steps), 0)
        self.changes += 1
        # The test's objects get the same UIDs in each run, whatever the operator has created before.
        self.controls.reseed(f"{self._tracing.variation_seed} {self.changes}")
        with self._calling(call):
            return self.hooks.on_change(call)

    def on_step(self, call: MethodCall) -> Any:
        self.has_handler_calls |= self.controls.loop.is_running()
        if not self.is_active or self.current_method:
            return call.run()
        round_number, steps = self.position
        try:
            with self._calling(call), self._tracing.view.step(self):
                return self.hooks.on_step(call)
        finally:
            self.position = (round_number, steps + 1)

    @contextlib.contextmanager
    def _calling(self, call: MethodCall) -> Iterator[None]:
        self.current_method = call.method
        try:
            yield
        finally:
            self.current_method = None

    def on_replay(self, call: MethodCall) -> Any:
        if self._tracing.is_rerun and call.method == "check_converges":
            return None  # its replays do not depend on the fault
        return self.hooks.on_replay(call)

    def on_ordering(self, method: str) -> None:
        if self.is_active:
            self.hooks.on_ordering(method)

    def on_read[T](self, name: str, value: T) -> T:
        return value if self.current_method else self._tracing.view.observe(name, value)

    def on_request(self, request: ApiRequest) -> Interference | None:
        if self.current_method not in _STEPS_WITH_FAULTS or self.controls.store.webhooks.dispatcher.in_flight:
            return None
        self.request_line = caller({handler.file for handler in self.controls.handlers()})
        if not self.request_line and request.resource.kind_key in ACTIVITY_KINDS:
            return None  # a fault would only lose one of opkit's Events
        name = f"{request.verb}:{request.resource.plural}{f'.{request.subresource}' if request.subresource else ''}"
        self._requests[name] += 1
        self.request_name = f"{name}:{self._requests[name]}"
        return self.hooks.on_request(request)

    def on_restart(self) -> Collection[str]:
        return self.hooks.on_restart()

    def on_close(self) -> None:
        self.is_active = False
        self.hooks.on_close()
