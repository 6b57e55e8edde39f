"""
Implement the `external` argument of handlers (rules 24.1 to 24.8).

The steps are written once, as coroutines. For a synchronous handler, each blocks its thread instead of suspending, so
that the user's functions run in that thread and the API requests in the event loop.
"""

from __future__ import annotations

import datetime
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol, TypeVar, cast

from opkit._core.api.intents import is_set
from opkit._core.reconcile.results import seconds
from opkit._registry.declarations.signature import takes_one_argument
from opkit._runtime.handlers.external.status_field import Caller, State, StatusField
from opkit._runtime.handlers.invoker import in_loop_thread, wait_for
from opkit._runtime.handlers.run import Calls
from opkit.errors import NotCreated, Throttled

T = TypeVar("T")

Seconds = float | datetime.timedelta
_Function = Callable[[str], Any]

GRACE = 60.0
"""The default seconds for which `find` must see nothing before a resource counts as missing."""


class _Runner(Protocol):
    async def step(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run one of opkit's steps in the event loop."""

    async def call(self, function: _Function, token: str) -> Any:
        """Call one of the user's functions."""


class _InLoop:
    async def step(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return await coroutine

    async def call(self, function: _Function, token: str) -> Any:
        return await result if inspect.isawaitable(result := function(token)) else result


class _InThread:
    def __init__(self, caller: Caller) -> None:
        self._loop = caller.runtime.loop

    async def step(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return wait_for(coroutine, self._loop)

    async def call(self, function: _Function, token: str) -> Any:
        return wait_for(result, self._loop) if inspect.iscoroutine(result := function(token)) else result


async def _resolve(
    runner: _Runner, field: StatusField, create: _Function | None, find: _Function | None, grace: float
) -> Any:
    """Return the value of a field. If the resource does not exist, create it, or without `create` return `None`."""
    state: State = await runner.step(field.read(may_create=create is not None))
    if state.is_unknown:
        if find is None:
            raise field.unresolved()
        if is_set(found := await runner.call(find, field.token)):
            return await runner.step(field.store(found))
        await runner.step(field.wait(grace, state))
    if state.value is not None or create is None:
        return state.value
    await runner.step(field.begin())
    try:
        created = await runner.call(create, field.token)
    except (NotCreated, Throttled):
        await runner.step(field.cancel())
        raise
    return await runner.step(field.store(created))


def _checked(grace: Seconds, **functions: object) -> float:
    """Return the grace period in seconds. Raises `TypeError` for a function that could only fail after a write."""
    for name, function in functions.items():
        if not (callable(function) and takes_one_argument(function)) and not (function is None and name == "find"):
            if inspect.iscoroutine(function):
                function.close()
            raise TypeError(
                f"external: {name} must be a function that takes the token, as in `lambda token: api.{name}(token)`, "
                f"not {'one with other parameters' if callable(function) else f'a {type(function).__name__}'}"
            )
    if (found := seconds(grace, "grace")) is None:
        raise TypeError("grace must be seconds or a timedelta, not None")
    return found


class External:
    """
    Create resources outside the cluster from an async handler, and keep their IDs in the status.

    An annotation on the object records each attempt before it is made, so that no failure, restart or second replica
    causes a duplicate. The kind needs the status subresource. Each function may be async or plain, and takes a token:
    a UUID that depends only on the object's UID and the field.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    async def reconcile(name: str, external: opkit.External, memo: opkit.Memo):
        await external.create_once("id", lambda token: memo.api.create(name, tag=token), find=memo.api.find_by_tag)
    ```
    """

    def __init__(self, caller: Caller, calls: Calls) -> None:
        self._caller = caller
        self._calls = calls

    def create_once(
        self,
        field: str,
        create: Callable[[str], Awaitable[object] | object],
        *,
        find: Callable[[str], Awaitable[object] | object] | None = None,
        grace: Seconds = GRACE,
    ) -> Coroutine[Any, Any, Any]:
        """
        Return `status[field]`. If it is empty, call `create(token)`, and store and return its result, as JSON.

        If an earlier attempt has an unknown outcome, call `find(token)`, which returns the value or `None`. Raises
        `OutcomeUnknown` until that has found the resource, or has seen nothing for `grace` seconds; only then is
        `create` called again. Without `find`, it raises that error until a user resolves it.

        `create` can raise `opkit.NotCreated` or `opkit.Throttled` to say that it has certainly made nothing.
        """
        period = _checked(grace, create=create, find=find)
        steps = _resolve(_InLoop(), StatusField(self._caller, field), create, find, period)
        return self._calls.note("external.create_once", steps)

    def lookup(
        self, field: str, *, find: Callable[[str], Awaitable[object] | object] | None = None, grace: Seconds = GRACE
    ) -> Coroutine[Any, Any, Any]:
        """
        Return `status[field]`, or `None` if no resource was created. Use this in a finalizer.

        An unknown outcome is resolved as in `create_once`, so the finalizer stays until that is done.
        """
        steps = _resolve(_InLoop(), StatusField(self._caller, field), None, find, _checked(grace, find=find))
        return self._calls.note("external.lookup", steps)

    def forget(self, field: str) -> Coroutine[Any, Any, None]:
        """Clear `status[field]`, because its resource no longer exists. The next `create_once` makes a new one."""
        return self._calls.note("external.forget", StatusField(self._caller, field).clear())


class BlockingExternal:
    """
    Create resources outside the cluster from a synchronous handler, with blocking methods like `External`'s.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(name: str, external: opkit.BlockingExternal, memo: opkit.Memo):
        external.create_once("id", lambda token: memo.api.create(name, tag=token), find=memo.api.find_by_tag)
    ```
    """

    def __init__(self, caller: Caller, calls: Calls) -> None:
        self._caller = caller
        self._calls = calls

    def create_once(
        self, field: str, create: _Function, *, find: _Function | None = None, grace: Seconds = GRACE
    ) -> Any:
        if (external := self._if_awaited()) is not None:
            return external.create_once(field, create, find=find, grace=grace)
        return self._run(field, create, find, _checked(grace, create=create, find=find))

    def lookup(self, field: str, *, find: _Function | None = None, grace: Seconds = GRACE) -> Any:
        if (external := self._if_awaited()) is not None:
            return external.lookup(field, find=find, grace=grace)
        return self._run(field, None, find, _checked(grace, find=find))

    def forget(self, field: str) -> None:
        if (external := self._if_awaited()) is not None:
            return cast(None, external.forget(field))
        return wait_for(StatusField(self._caller, field).clear(), self._caller.runtime.loop)

    def _if_awaited(self) -> External | None:
        """Return the async variant if the caller is a coroutine that a synchronous decorator has returned."""
        if not in_loop_thread(self._caller.runtime.loop):
            return None
        if not self._calls.may_await:
            raise RuntimeError("a synchronous handler's `external` can't be used in the event loop; make it async")
        return External(self._caller, self._calls)

    def _run(self, field: str, create: _Function | None, find: _Function | None, grace: float) -> Any:
        try:
            _resolve(_InThread(self._caller), StatusField(self._caller, field), create, find, grace).send(None)
        except StopIteration as end:
            return end.value
        raise AssertionError("unreachable: no step suspends in a thread")
