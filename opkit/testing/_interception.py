"""Show each API request of a simulated operator to a hook, which may make it fail or kill the operator."""

import asyncio
import builtins
import contextlib
import contextvars
import dataclasses
from collections.abc import Callable
from typing import Any

from opkit._apiserver.cluster import NOTHING_SENT, Sent
from opkit._apiserver.faults import Fault
from opkit._apiserver.kinds.kind import Endpoint
from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import Resource
from opkit.errors import ApiError
from opkit.testing._connection import ProcessConnection

is_plain_list = contextvars.ContextVar("opkit_plain_list", default=False)
"""A flag that is true during a list that does not start a watch, and so is never behind."""

_ACTIONS = {"get": "reading", "create": "creating", "apply": "applying", "update": "replacing", "delete": "deleting"}


@dataclasses.dataclass(frozen=True, slots=True)
class Request:
    """Describe an API request of the operator."""

    verb: str
    resource: Resource
    subresource: str | None
    sent: Sent

    @property
    def is_write(self) -> bool:
        return self.verb not in ("get", "list", "watch")

    @property
    def has_version(self) -> bool:
        """Return whether the request is conditional on a resource version."""
        body = self.sent.body
        if isinstance(body, dict):
            parts = (body.get("metadata"), body.get("preconditions"))
            return any(isinstance(part, dict) and part.get("resourceVersion") for part in parts)
        return any(one.get("path") == "/metadata/resourceVersion" for one in self._operations)

    @property
    def _operations(self) -> list[dict[str, Any]]:
        body = self.sent.body
        return [one for one in body if isinstance(one, dict)] if isinstance(body, list | tuple) else []

    def describe(self, exists: bool) -> str:
        """Describe the request, as in "creating Secret db". `exists` says whether its object does."""
        if self.verb in ("list", "watch", "deletecollection"):
            action = {"list": "listing", "watch": "watching"}.get(self.verb, "deleting")
            return f"{action} {self.resource.plural}"
        body = self.sent.body
        meta = metadata(body) if isinstance(body, dict) and isinstance(body.get("metadata"), dict) else {}
        name = self.sent.name or meta.get("name") or f"{meta.get('generateName', '')}*"
        namespace = self.sent.namespace if self.resource.namespaced else None
        what = f"{self.resource.kind} {name if namespace in (None, 'default') else f'{namespace}/{name}'}"
        if self.subresource:
            return f"{'writing' if self.is_write else 'reading'} the {self.subresource} of {what}"
        edits = {one.get("op") for one in self._operations if str(one.get("path")).startswith("/metadata/finalizers")}
        if edits & {"add", "remove"}:
            return f"removing a finalizer from {what}" if "remove" in edits else f"adding a finalizer to {what}"
        return f"{_ACTIONS.get('create' if self.verb == 'apply' and not exists else self.verb, 'patching')} {what}"


@dataclasses.dataclass(frozen=True, slots=True)
class Interference:
    """Say what happens to a request: a fault of the server or the network, or something before and after it."""

    fault: Fault | None = None
    before: Callable[[], None] | None = None
    after: Callable[[], None] | None = None


class InterceptedConnection(ProcessConnection):
    """Ask `on_request` about each request. A request of a killed process never returns."""

    def __init__(self, *args: Any, on_request: Callable[[Request], Interference | None], **options: Any) -> None:
        super().__init__(*args, **options)
        self._on_request = on_request

    async def list(self, *arguments: Any, **options: Any) -> builtins.list[Raw]:
        token = is_plain_list.set(True)
        try:
            return await super().list(*arguments, **options)
        finally:
            is_plain_list.reset(token)

    async def _request(
        self, verb: str, resource: Resource, subresource: str | None, request: Any, *, sent: Sent = NOTHING_SENT
    ) -> Any:
        self.check()
        disturbed = self._disturbed(Request(verb, resource, subresource, sent), request)
        with contextlib.suppress(_Killed):
            return await super()._request(verb, resource, subresource, disturbed, sent=sent)
        return await asyncio.get_running_loop().create_future()

    def request_now[T](
        self, verb: str, resource: Resource, subresource: str | None, request: Callable[[Endpoint], T], *, sent: Sent
    ) -> T:
        disturbed = self._disturbed(Request(verb, resource, subresource, sent), request)
        try:
            return super().request_now(verb, resource, subresource, disturbed, sent=sent)
        except _Killed:
            raise asyncio.CancelledError from None  # the caller blocks the event loop, so it can't be left waiting

    def _disturbed[T](self, request: Request, execute: Callable[[Endpoint], T]) -> Callable[[Endpoint], T]:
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
                    return self._execute(interference.fault, request.resource, execute)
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
