"""
Provide an operator's status as JSON-compatible data.

The messages of errors and of the `Ready` condition are truncated or hidden, according to `settings.ui.messages`.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.lag import meter
from opkit._endpoints.status.decisions import describe_decisions
from opkit._endpoints.status.explain import explain_object
from opkit._endpoints.status.failures import failures
from opkit._endpoints.status.objects import page
from opkit._endpoints.status.overview import overview
from opkit._endpoints.status.query import Query
from opkit._endpoints.status.recent import RecentCounters
from opkit.errors import shortened
lazy from opkit._runtime.operator import Operator

# Seconds for which a response is cached.
_FRESH = 0.5

# Any client can write a condition, and not every schema limits its reason.
_LONGEST_REASON = 100


class StatusSource(Protocol):
    """Provide the data for the status API, from one operator or merged from several child processes."""

    @property
    def running(self) -> Callable[[], contextlib.AbstractAsyncContextManager[object]]:
        """Return a context manager that samples the counters for the recent rates."""

    async def overview(self) -> dict[str, Any]:
        """Return a summary of the controllers, watches and `@opkit.poll` handlers."""

    async def objects(self, query: Query) -> dict[str, Any]:
        """Return one page of the objects that match the query, with their reconcile states."""

    async def failures(self) -> dict[str, Any]:
        """Return the failing objects, grouped by error."""

    async def explain(self, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
        """Return one object's state and its recent events, reconciles and writes. Raises `UnknownObject`."""

    async def plan(self) -> dict[str, Any]:
        """Return the operator's controllers and handlers, as `opkit check` prints them."""


class _CachedResponse:
    """Cache a status API response for half a second, so that many clients cost no more than one."""

    def __init__(self, fetch: Callable[[], Awaitable[dict[str, Any]]]) -> None:
        self._fetch = fetch
        self._lock = asyncio.Lock()
        self._last: tuple[float, dict[str, Any]] | None = None

    async def __call__(self) -> dict[str, Any]:
        async with self._lock:
            now = LoopClock().now()
            if self._last is None or now - self._last[0] > _FRESH:
                self._last = now, await self._fetch()
            return self._last[1]


class OperatorStatus:
    """Provide the status of one operator. Call all methods in its event loop."""

    def __init__(self, operator: Operator, recent: RecentCounters | None = None) -> None:
        """Provide the status of `operator`. Pass `recent` to reuse a running sampler of its reconcile counters."""
        self._operator = operator
        self._recent = recent or RecentCounters(operator._internals.counters)
        self.running = self._recent.running
        self.overview = _CachedResponse(self._overview)
        """Returns a briefly cached summary of the controllers, watches and polls."""
        self.failures = _CachedResponse(self._failures)
        """An async function that returns a briefly cached list of the failing objects, grouped by error message."""

    async def _overview(self) -> dict[str, Any]:
        found = await overview(self._operator, self._recent, meter.lag())
        found["polls"] = self._operator.settings.ui.shown_polls(found["polls"])
        found["tasks"] = [self._with_shown_message(one) for one in found["tasks"]]
        return found

    async def _failures(self) -> dict[str, Any]:
        found = await failures(self._operator)
        return {
            "failures": [{**self._with_shown_message(one), "objects": self._with_shown_messages(one)} for one in found]
        }

    async def objects(self, query: Query) -> dict[str, Any]:
        """Return one page of the objects that match the query, with their reconcile states."""
        found = await page(self._operator, query)
        return {**found, "objects": self._with_shown_messages(found)}

    async def explain(self, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
        """Return one object's state and its recent events, reconciles and writes. Raises `UnknownObject`."""
        found = self._with_shown_message(await explain_object(self._operator, resource, namespace, name))
        for part in ("controllers", "decisions"):
            found[part] = [self._with_shown_message(one) for one in found[part]]
        found["told"] = [line._asdict() for line in describe_decisions(found["decisions"])]
        return found

    async def plan(self) -> dict[str, Any]:
        """Return the operator's controllers and handlers, as `opkit check` prints them."""
        return self._operator.plan.as_dict()

    def _with_shown_messages(self, data: dict[str, Any]) -> list[dict[str, Any]]:
        return [self._with_shown_message(one) for one in data["objects"]]

    def _with_shown_message(self, data: dict[str, Any]) -> dict[str, Any]:
        if data.get("message"):
            data = {**data, "message": self._operator.settings.ui.shown(data["message"])}
        if condition := data.get("not_ready"):
            reason = shortened(condition["reason"], _LONGEST_REASON)
            data = {**data, "not_ready": self._with_shown_message({**condition, "reason": reason})}
        return data
