"""
The state: all that can be seen of one operator from outside, as plain data.

Takes an operator; notes its numbers while a door is open, and answers questions. Texts that the author's code has made
are cut, and hidden where `settings.page.messages` says so.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Protocol

from opkit._core.timing.clock import LoopClock
from opkit._endpoints.server.lag import stats
from opkit._endpoints.status.decisions import told
from opkit._endpoints.status.explain import explained
from opkit._endpoints.status.failures import failures
from opkit._endpoints.status.objects import Query, page
from opkit._endpoints.status.overview import overview
from opkit._endpoints.status.recent import Recent

if TYPE_CHECKING:
    from opkit._runtime.operator import Operator

# Seconds.
_FRESH = 0.5


class Source(Protocol):
    """What can be asked for its state: one operator, or several processes as one."""

    @property
    def running(self) -> Callable[[], contextlib.AbstractAsyncContextManager[object]]:
        """Take notes of what controllers do until the block ends."""

    async def overview(self) -> dict[str, Any]:
        """The operator, its controllers, streams and polls in numbers."""

    async def objects(self, query: Query) -> dict[str, Any]:
        """A page of objects."""

    async def failures(self) -> dict[str, Any]:
        """What is wrong, with the objects that fail for it."""

    async def explain(self, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
        """One object. Raises `Unknown`."""

    async def plan(self) -> dict[str, Any]:
        """What the operator is made of, as `opkit check` shows it."""


class _Shared:
    """An answer that everybody gets who asks within half a second, so that it costs the same for one and for many."""

    def __init__(self, look: Callable[[], Awaitable[dict[str, Any]]]) -> None:
        self._look = look
        self._looking = asyncio.Lock()
        self._last: tuple[float, dict[str, Any]] | None = None

    async def __call__(self) -> dict[str, Any]:
        async with self._looking:
            now = LoopClock().now()
            if self._last is None or now - self._last[0] > _FRESH:
                self._last = now, await self._look()
            return self._last[1]


class State:
    """The state of one operator. All methods are to be called in the loop's thread."""

    def __init__(self, operator: Operator, recent: Recent | None = None) -> None:
        """`recent` may have begun to take notes already."""
        self._operator = operator
        self._recent = recent or Recent(operator._internals.counters)
        self.running = self._recent.running
        self.overview = _Shared(self._overview)
        """The operator, its controllers, streams and polls in numbers."""
        self.failures = _Shared(self._failures)
        """What is wrong, with the objects that fail for it."""

    async def _overview(self) -> dict[str, Any]:
        found = await overview(self._operator, self._recent, stats.lag())
        found["polls"] = self._operator.settings.page.shown_polls(found["polls"])
        return found

    async def _failures(self) -> dict[str, Any]:
        found = await failures(self._operator)
        return {"failures": [{**self._with_texts(one), "objects": self._all_with_texts(one)} for one in found]}

    async def objects(self, query: Query) -> dict[str, Any]:
        """A page of objects."""
        found = await page(self._operator, query)
        return {**found, "objects": self._all_with_texts(found)}

    async def explain(self, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
        """One object. Raises `Unknown`."""
        found = await explained(self._operator, resource, namespace, name)
        for part in ("controllers", "decisions"):
            found[part] = [self._with_texts(one) for one in found[part]]
        found["told"] = [line._asdict() for line in told(found["decisions"])]
        return found

    async def plan(self) -> dict[str, Any]:
        """What the operator is made of, as `opkit check` shows it."""
        return self._operator.plan.as_dict()

    def _all_with_texts(self, data: dict[str, Any]) -> list[dict[str, Any]]:
        return [self._with_texts(one) for one in data["objects"]]

    def _with_texts(self, data: dict[str, Any]) -> dict[str, Any]:
        if not data.get("message"):
            return data
        return {**data, "message": self._operator.settings.page.shown(data["message"])}
