"""
Activities: the functions of the author that are called for the operator, not for an object.

Takes handlers of the plan and what they may ask for; gives what they return. Startup handlers that fail
temporarily are called again, as in kopf; any other failure is the caller's to tell.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping
from typing import Any

from opkit._core.reconcile.results import seconds
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.source import Source
from opkit._runtime.manager.stopping import Stop
from opkit.errors import StartupError, describe, is_temporary

logger = logging.getLogger("opkit.activities")

_PAUSE = 1.0

# Below the timeout of the generated liveness probe: a restart does not cure a probe whose dependency hangs.
_PROBE_TIMEOUT = 2.0


async def start_up(handlers: Iterable[Handler], arguments: Mapping[str, Any], invoker: Invoker, stop: Stop) -> None:
    """Call the startup handlers one after the other, until a stop is asked for. Raises `StartupError`."""
    for handler in handlers:
        while not stop.is_asked:
            try:
                await invoker.call(handler, Source(f"startup handler {handler.name}", **arguments))
                break
            except Exception as error:
                if not is_temporary(error):
                    raise StartupError(
                        f"the startup handler {handler.name} ({handler.file}:{handler.line}) failed: {describe(error)}"
                    ) from error
                delay = seconds(getattr(error, "delay", None), "the delay of a TemporaryError")
                logger.warning("The startup handler %s failed and is called again: %s", handler.name, error)
                await stop.sleep(_PAUSE if delay is None else delay)


async def shut_down(handlers: Iterable[Handler], arguments: Mapping[str, Any], invoker: Invoker) -> None:
    """Call the shutdown handlers one after the other; the failure of one does not keep the next from its turn."""
    for handler in handlers:
        try:
            await invoker.call(handler, Source(f"shutdown handler {handler.name}", **arguments))
        except Exception as error:
            logger.error("The shutdown handler %s failed: %s", handler.name, describe(error), exc_info=error)


class Probes:
    """Call the user's probes concurrently, with at most one call of each in progress."""

    def __init__(self, probes: Iterable[tuple[str, Handler]], arguments: Mapping[str, Any], invoker: Invoker) -> None:
        self._probes = dict(probes)
        self._arguments = arguments
        self._invoker = invoker
        self._calls: dict[str, asyncio.Task[Any]] = {}
        """The calls whose results have not been returned yet."""

    async def results(self) -> dict[str, Any]:
        """Return the results by name, with a message for each probe that raised an exception or is still running."""
        for name, handler in self._probes.items():
            if name not in self._calls:
                self._calls[name] = asyncio.create_task(self._call(name, handler), name=f"probe {name}")
        calls = {name: self._calls[name] for name in self._probes}
        if calls:
            await asyncio.wait(calls.values(), timeout=_PROBE_TIMEOUT)
        self._calls = {name: call for name, call in self._calls.items() if not call.done()}
        return {
            name: call.result() if call.done() and not call.cancelled() else f"no result within {_PROBE_TIMEOUT:g} s"
            for name, call in calls.items()
        }

    async def _call(self, name: str, handler: Handler) -> Any:
        try:
            return await self._invoker.call(handler, Source(f"probe {name}", **self._arguments))
        except (Exception, SystemExit, asyncio.CancelledError) as error:  # nothing waits for a cancelled call
            return describe(error)

    def cancel(self) -> None:
        """Cancel the calls in progress."""
        for call in self._calls.values():
            call.cancel()
