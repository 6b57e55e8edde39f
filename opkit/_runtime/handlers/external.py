"""Define the `external` argument of handlers (rules 24.2 to 24.15)."""

import asyncio
import datetime
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, cast

from opkit._core.api.external_records import GRACE
from opkit._core.reconcile.results import seconds
from opkit._registry.declarations.signature import takes_one_argument
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.external.state import ExternalState
from opkit._runtime.external.steps import Function, Steps
from opkit._runtime.handlers.copying import share_with_copies
from opkit._runtime.handlers.invoker import in_loop_thread, wait_for
from opkit._runtime.handlers.run import Calls

Seconds = float | datetime.timedelta


class _InLoop:
    """Run the steps for an async handler."""

    async def step[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return await coroutine

    async def call(self, function: Function, token: str) -> Any:
        return await result if inspect.isawaitable(result := function(token)) else result


class _InThread:
    """Run the steps for a synchronous handler, in its thread."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    async def step[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return wait_for(coroutine, self._loop)

    async def call(self, function: Function, token: str) -> Any:
        return wait_for(result, self._loop) if inspect.iscoroutine(result := function(token)) else result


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


def _check_adopt(adopt: object, find: object) -> None:
    if not isinstance(adopt, bool):
        raise TypeError(f"external: adopt must be True or False, not a {type(adopt).__name__}")
    if adopt and find is None:
        raise TypeError("external: adopt=True needs a find= function that looks for the resource by its name")


class External:
    """
    Create resources outside the cluster from an async handler, and keep their IDs in the status.

    An annotation on the object records each attempt before it is made, so that no failure, restart or second replica
    causes a duplicate. The kind needs the status subresource. Each function may be async or plain, and takes a token:
    a UUID that depends on the object's UID and the field, and changes only after `forget`.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    async def reconcile(name: str, external: opkit.External, memo: opkit.Memo):
        await external.create_once("id", lambda token: memo.api.create(name, tag=token), find=memo.api.find_by_tag)
    ```
    """

    __deepcopy__ = share_with_copies

    def __init__(self, call: ObjectCall, state: ExternalState, calls: Calls, started: datetime.datetime) -> None:
        self._call = call
        self._state = state
        self._calls = calls
        self._started = started

    def create_once(
        self,
        field: str,
        create: Callable[[str], Awaitable[object] | object],
        *,
        find: Callable[[str], Awaitable[object] | object] | None = None,
        grace: Seconds = GRACE,
        adopt: bool = False,
    ) -> Coroutine[Any, Any, Any]:
        """
        Return `status[field]`. If it is empty, call `create(token)`, and store and return its result, as JSON.

        If an earlier attempt has an unknown outcome, call `find(token)`, which returns the value or `None`. Raises
        `OutcomeUnknown` until that has found the resource, or has seen nothing for `grace` seconds; only then is
        `create` called again. Without `find`, it raises that error until a user resolves it.

        `create` can raise `opkit.NotCreated` or `opkit.Throttled` to say that it has certainly made nothing.

        For an object that was restored without its status, this raises `OutcomeUnknown` until the ID is restored too.
        With `adopt=True`, it calls `find` first, also for a new object, and takes the resource unless another object
        has it. That `find` must search by name, because a new object has a new token.
        """
        period = _checked(grace, create=create, find=find)
        _check_adopt(adopt, find)
        steps = Steps(_InLoop(), self._call, self._state, field, find)
        return self._calls.note("external.create_once", steps.create_once(create, period, adopt=adopt))

    def lookup(
        self, field: str, *, find: Callable[[str], Awaitable[object] | object] | None = None, grace: Seconds = GRACE
    ) -> Coroutine[Any, Any, Any]:
        """
        Return `status[field]`, or `None` if no resource was created. Use this in a finalizer.

        An unknown outcome is resolved as in `create_once`, so the finalizer stays until that is done. A finalizer also
        gets `None` if the ID was copied from another object, so that deleting a copy keeps the original's resource.
        It also does if no record shows that the object owns the resource.
        """
        steps = Steps(_InLoop(), self._call, self._state, field, find)
        return self._calls.note("external.lookup", steps.lookup(_checked(grace, find=find)))

    def forget(self, field: str, *, grace: Seconds | None = None) -> Coroutine[Any, Any, None]:
        """
        Clear `status[field]`, because its resource no longer exists. The next `create_once` uses a new token.

        Raises `OutcomeUnknown` within `grace` seconds of the creation, when the service may not show the resource yet.
        The default is the value that `create_once` had. Pass 0 if the handler has deleted the resource itself.
        """
        steps = Steps(_InLoop(), self._call, self._state, field)
        return self._calls.note("external.forget", steps.forget(seconds(grace, "grace"), self._started))


class BlockingExternal:
    """
    Create resources outside the cluster from a synchronous handler, with blocking methods like `External`'s.

    ```python
    @opkit.reconcile("widgets.v1.example.com")
    def reconcile(name: str, external: opkit.BlockingExternal, memo: opkit.Memo):
        external.create_once("id", lambda token: memo.api.create(name, tag=token), find=memo.api.find_by_tag)
    ```
    """

    __deepcopy__ = share_with_copies

    def __init__(self, call: ObjectCall, state: ExternalState, calls: Calls, started: datetime.datetime) -> None:
        self._call = call
        self._state = state
        self._calls = calls
        self._started = started

    def create_once(
        self, field: str, create: Function, *, find: Function | None = None, grace: Seconds = GRACE, adopt: bool = False
    ) -> Any:
        if (external := self._if_awaited()) is not None:
            return external.create_once(field, create, find=find, grace=grace, adopt=adopt)
        period = _checked(grace, create=create, find=find)
        _check_adopt(adopt, find)
        return _complete(self._steps(field, find).create_once(create, period, adopt=adopt))

    def lookup(self, field: str, *, find: Function | None = None, grace: Seconds = GRACE) -> Any:
        if (external := self._if_awaited()) is not None:
            return external.lookup(field, find=find, grace=grace)
        return _complete(self._steps(field, find).lookup(_checked(grace, find=find)))

    def forget(self, field: str, *, grace: Seconds | None = None) -> None:
        if (external := self._if_awaited()) is not None:
            return cast(None, external.forget(field, grace=grace))
        return _complete(self._steps(field).forget(seconds(grace, "grace"), self._started))

    def _if_awaited(self) -> External | None:
        """Return the async variant if the call is a coroutine that a synchronous decorator has returned."""
        if not in_loop_thread(self._state.loop):
            return None
        if not self._calls.may_await:
            raise RuntimeError("a synchronous handler's `external` can't be used in the event loop; make it async")
        return External(self._call, self._state, self._calls, self._started)

    def _steps(self, field: str, find: Function | None = None) -> Steps:
        return Steps(_InThread(self._state.loop), self._call, self._state, field, find)


def _complete[T](steps: Coroutine[Any, Any, T]) -> T:
    try:
        steps.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("unreachable: no step suspends in a thread")
