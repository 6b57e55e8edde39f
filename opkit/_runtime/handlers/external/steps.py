"""
Order the API requests and the calls of the user's functions for `create_once` and `lookup`.

The steps are written once, as coroutines. For a synchronous handler, each blocks its thread instead of suspending, so
that the user's functions run in that thread and the API requests in the event loop.
"""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from opkit._core.api.intents import digest_of, is_set, token_of
from opkit._runtime.handlers.external.caller import Caller
from opkit._runtime.handlers.external.ownership import Absence
from opkit._runtime.handlers.external.status_field import State, StatusField, as_id
from opkit._runtime.handlers.invoker import wait_for
from opkit.errors import NotCreated, OpkitError, Throttled

T = TypeVar("T")

Function = Callable[[str], Any]


class _Runner(Protocol):
    async def step(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run one of opkit's steps in the event loop."""

    async def call(self, function: Function, token: str) -> Any:
        """Call one of the user's functions."""


class InLoop:
    """Run the steps for an async handler."""

    async def step(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return await coroutine

    async def call(self, function: Function, token: str) -> Any:
        return await result if inspect.isawaitable(result := function(token)) else result


class InThread:
    """Run the steps for a synchronous handler, in its thread."""

    def __init__(self, caller: Caller) -> None:
        self._loop = caller.runtime.loop

    async def step(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return wait_for(coroutine, self._loop)

    async def call(self, function: Function, token: str) -> Any:
        return wait_for(result, self._loop) if inspect.iscoroutine(result := function(token)) else result


@dataclasses.dataclass(frozen=True, slots=True)
class Steps:
    """Carry out one call of `create_once` or `lookup`."""

    runner: _Runner
    field: StatusField
    find: Function | None
    grace: float

    async def create_once(self, create: Function, *, adopt: bool) -> Any:
        """Return the object's ID, after finding or creating the resource if there is none."""
        field = self.field
        state = await self.runner.step(field.read(may_create=True))
        if state.value is not None:
            if field.is_cleanup and await self._id_to_delete(state.value) != state.value:
                raise OpkitError(f"status.{field.name} names another object's resource; use lookup() in a finalizer")
            return state.value
        if (found := await self._search(state, adopt=adopt)) is not None:
            if state.absence is not Absence.UNKNOWN_OUTCOME:
                await self.runner.step(field.check_current())
            if (stored := await self._claim(found)) is None:
                raise field.taken()
            return stored
        if state.absence is Absence.NOT_RESTORED:
            await self.runner.step(field.wait_for_status())
        await self.runner.step(field.begin(self.grace, is_copy=state.absence is Absence.COPY))
        try:
            created = await self.runner.call(create, field.token)
        except (NotCreated, Throttled):  # not in a group, where another task may have created something
            await self.runner.step(field.cancel())
            raise
        return await self.runner.step(field.store(created))

    async def lookup(self) -> Any:
        """Return the object's ID, or `None`. A finalizer gets only the ID of a resource that it may delete."""
        field = self.field
        state = await self.runner.step(field.read(may_create=False))
        value = state.value
        if state.absence is Absence.NOT_RESTORED:
            await self.runner.step(field.report_never_restored() if field.is_cleanup else field.wait_for_status())
        elif (found := await self._search(state, adopt=False)) is not None:
            value = await self._claim(found)
            if value is None:
                await self.runner.step(field.report_taken())
        return await self._id_to_delete(value) if field.is_cleanup and value is not None else value

    async def _search(self, state: State, *, adopt: bool) -> Any:
        """Return what `find` sees, if it is needed. Raises `OutcomeUnknown` while a resource may yet appear."""
        if state.absence is not Absence.UNKNOWN_OUTCOME:
            # A service may still list the resource that the handler has just declared gone.
            return await self._find(self.field.token) if adopt and state.absence is not Absence.FORGOTTEN else None
        if self.find is None:
            raise self.field.unresolved()
        if (found := await self._find(self.field.token)) is None:
            await self.runner.step(self.field.wait(self.grace, state))
        return found

    async def _claim(self, found: Any) -> Any:
        """Store and return a result of `find`, or return `None` if it may be another object's resource."""
        if (stored := await self.runner.step(self.field.store_unless_taken(found))) is not None:
            return stored
        # If only this object's token finds it, it is another resource with an equal ID.
        unused_token = token_of(self.field.token, self.field.name)
        return None if await self._find(unused_token) == found else await self.runner.step(self.field.store(found))

    async def _id_to_delete(self, value: Any) -> Any:
        """Return the ID of the resource that the object owns, which a copied status may have overwritten."""
        may_delete, owners = await self.runner.step(self.field.check_deletion())
        # The annotation can be forged, so the service decides between objects that claim the same ID.
        if may_delete and (not owners or self.find is None or await self._find(self.field.token) == value):
            return value
        await self.runner.step(self.field.report_kept(owners))
        if self.field.own_digest in (None, digest_of(value)):
            return None
        found = await self._find(self.field.token)
        if digest_of(found) != self.field.own_digest or await self.runner.step(self.field.is_taken(found)):
            return None
        return found

    async def _find(self, token: str) -> Any:
        found = None if self.find is None else await self.runner.call(self.find, token)
        return as_id(found) if is_set(found) else None
