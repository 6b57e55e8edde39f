"""Define the interface through which the fault search follows and alters a test's use of its injector."""

import dataclasses
from collections.abc import Callable, Collection, Mapping
from typing import Any

from opkit._core.api.protocol import ApiRequest
from opkit.testing._interception import Interference


@dataclasses.dataclass(frozen=True, slots=True)
class MethodCall:
    """Describe a call of an injector's method. A hook calls `run` to let it take place."""

    method: str
    run: Callable[[], Any]
    args: tuple[Any, ...] = ()
    options: Mapping[str, Any] = dataclasses.field(default_factory=dict)


class Hooks:
    """Receive everything that a test and its operator do with an injector. This base class changes nothing."""

    def on_change(self, call: MethodCall) -> Any:
        """Make one of the test's changes to the cluster, such as `add()`."""
        return call.run()

    def on_step(self, call: MethodCall) -> Any:
        """Let the operator run, as in `drain()`."""
        return call.run()

    def on_replay(self, call: MethodCall) -> Any:
        """Run a check that replays the test in other clusters, such as `check_converges()`."""
        return call.run()

    def on_ordering(self, method: str) -> None:
        """Note that the test decides when the operator sees a change, as with `burst()`."""

    def on_read[T](self, name: str, value: T) -> T:
        """Return what the test gets for a value that it has read, such as the result of `calls()`."""
        return value

    def on_request(self, request: ApiRequest) -> Interference | None:
        """Decide what happens to one of the operator's API requests."""
        return None

    def on_restart(self) -> Collection[str]:
        """Prepare for a process that replaces an ended one. Return the modules and globals that keep their state."""
        return ()

    def on_close(self) -> None:
        """Clean up before the operator is stopped."""
