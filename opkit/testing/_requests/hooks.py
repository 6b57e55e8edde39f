"""Let the fault search follow and alter a test's use of its injector, and each API request of the operator."""

import asyncio
import contextlib
import contextvars
import dataclasses
from collections.abc import Callable, Collection, Mapping
from typing import Any

from opkit._apiserver.cluster import Execute
from opkit._apiserver.faults import Fault
from opkit._apiserver.kinds.kind import Endpoint
from opkit._core.api.body import metadata
from opkit._core.api.protocol import ApiRequest
from opkit.errors import ApiError
from opkit.testing._requests.connection import ProcessConnection

is_plain_list = contextvars.ContextVar("opkit_plain_list", default=False)
"""A flag that is true during a list that does not start a watch, and so is never behind."""

_ACTIONS = {"get": "reading", "create": "creating", "apply": "applying", "update": "replacing", "delete": "deleting"}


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
        return None

    def on_restart(self) -> Collection[str]:
        """Prepare for a process that replaces an ended one. Return the modules and globals that keep their state."""
        return ()

    def on_close(self) -> None:
        """Clean up before the operator is stopped."""


def has_version(request: ApiRequest) -> bool:
    body = request.body
    if isinstance(body, dict):
        parts = (body.get("metadata"), body.get("preconditions"))
        return any(isinstance(part, dict) and part.get("resourceVersion") for part in parts)
    return any(one.get("path") == "/metadata/resourceVersion" for one in _operations(body))


def describe_request(request: ApiRequest, exists: bool) -> str:
    """Describe a request, as in "creating Secret db". `exists` says whether its object does."""
    verb, resource, body = request.verb, request.resource, request.body
    if verb in ("list", "watch", "deletecollection"):
        action = {"list": "listing", "watch": "watching"}.get(verb, "deleting")
        return f"{action} {resource.plural}"
    meta = metadata(body) if isinstance(body, dict) and isinstance(body.get("metadata"), dict) else {}
    name = request.name or meta.get("name") or f"{meta.get('generateName', '')}*"
    namespace = request.namespace if resource.namespaced else None
    what = f"{resource.kind} {name if namespace in (None, 'default') else f'{namespace}/{name}'}"
    if request.subresource:
        return f"{'writing' if request.is_write else 'reading'} the {request.subresource} of {what}"
    edits = {one.get("op") for one in _operations(body) if str(one.get("path")).startswith("/metadata/finalizers")}
    if edits & {"add", "remove"}:
        return f"removing a finalizer from {what}" if "remove" in edits else f"adding a finalizer to {what}"
    return f"{_ACTIONS.get('create' if verb == 'apply' and not exists else verb, 'patching')} {what}"


def _operations(patch: object) -> list[dict[str, Any]]:
    return [one for one in patch if isinstance(one, dict)] if isinstance(patch, list | tuple) else []


@dataclasses.dataclass(frozen=True, slots=True)
class Interference:
    """Say what happens to a request: a fault of the server or the network, or something before and after it."""

    fault: Fault | None = None
    before: Callable[[], None] | None = None
    after: Callable[[], None] | None = None


class InterceptedConnection(ProcessConnection):
    """Ask `on_request` about each request. A request of a killed process never returns."""

    def __init__(self, *args: Any, on_request: Callable[[ApiRequest], Interference | None], **options: Any) -> None:
        super().__init__(*args, **options)
        self._on_request = on_request

    async def send(self, request: ApiRequest) -> Any:
        if request.verb != "list":
            return await super().send(request)
        token = is_plain_list.set(True)
        try:
            return await super().send(request)
        finally:
            is_plain_list.reset(token)

    async def _request(self, request: ApiRequest, execute: Execute[Any]) -> Any:
        self.check()
        disturbed = self._disturbed(request, execute)
        with contextlib.suppress(_Killed):
            return await super()._request(request, disturbed)
        return await asyncio.get_running_loop().create_future()

    def request_now[T](self, request: ApiRequest, execute: Execute[T]) -> T:
        disturbed = self._disturbed(request, execute)
        try:
            return super().request_now(request, disturbed)
        except _Killed:
            raise asyncio.CancelledError from None  # the caller blocks the event loop, so it can't be left waiting

    def _disturbed[T](self, request: ApiRequest, execute: Execute[T]) -> Execute[T]:
        interference = self._on_request(request)
        if interference is None:
            return execute
        pending = [interference.before] if interference.before is not None else []

        # This is called again after each webhook.
        def disturbed(endpoint: Endpoint) -> T:
            while pending:
                pending.pop()()
            self._raise_if_killed()
            try:
                if interference.fault is not None:
                    return self._execute(interference.fault, request, execute)
                response = execute(endpoint)
            except ApiError:
                self._finish(interference)
                raise
            self._finish(interference)
            return response

        return disturbed

    def _finish(self, interference: Interference) -> None:
        if interference.after is not None:
            interference.after()
        self._raise_if_killed()

    def _raise_if_killed(self) -> None:
        if self.is_cut:
            raise _Killed


class _Killed(Exception):
    """End a request of a process that was killed."""
