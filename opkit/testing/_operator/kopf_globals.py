"""Replace kopf's clock and default registry while a test's kopf handlers run."""

import contextlib
import datetime
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

import kopf

from opkit._client.transport import kopf_adapter
from opkit.testing._operator.process import Process


class KopfGlobals:
    """Give one test's operator processes their own version of kopf's global state."""

    def __init__(self, process: Callable[[], Process | None]) -> None:
        """Use the clock of the operator process that `process` returns, which is the one whose code is running."""
        self._process = process
        # For the handlers that startup handlers register, possibly over several steps of the test.
        self._registry = kopf.OperatorRegistry()

    @contextlib.contextmanager
    def replaced(self) -> Iterator[None]:
        """Make kopf follow virtual time, and keep its default registry unchanged, during a `with` block."""
        before = kopf.get_default_registry()
        kopf.set_default_registry(self._registry)
        try:
            with kopf_adapter.virtual_time(self._basetime, self._wait):
                yield
        finally:
            kopf.set_default_registry(before)

    def _running(self) -> Process:
        process = self._process()
        if process is None:
            raise RuntimeError("kopf was called from a thread that a handler started, while virtual time was stopped")
        return process

    def _basetime(self) -> datetime.datetime:
        clock = self._running().clock
        return clock.wall() - datetime.timedelta(seconds=clock.now())

    def _wait(self, coroutine: Coroutine[Any, Any, None]) -> None:
        self._running().wait(coroutine)
