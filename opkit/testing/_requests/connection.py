"""Connect a simulated operator process to the simulated API server."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import Any

from opkit._apiserver.cluster import Execute, SimulatedCluster
from opkit._apiserver.faults import Fault
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks.exchange import Exchange
from opkit._core.api.protocol import ApiRequest, Batch, WatchScope
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._runtime.observers.observer import Write
from opkit.errors import ApiError
from opkit.testing._crds.guesses import PlaceholderCrds
from opkit.testing._requests.usage import REQUESTS, Attributes, of_request
lazy from opkit.testing._requests.http import client
lazy from opkit.testing._requests.http.messages import Response
lazy from opkit.testing._requests.rbac import Authorizer


class ProcessConnection(SimulatedCluster):
    """Act as one simulated operator process's client of the simulated API server, until that process is killed."""

    is_cut = False

    authorizer: Authorizer | None = None
    """The check of `production_rbac`, if the test has that option."""

    pending_watches = 0
    """The number of watch requests that are still awaiting their response."""

    def __init__(self, store: ClusterStore, guesses: PlaceholderCrds | None = None, **options: Any) -> None:
        super().__init__(store, **options)
        self._guesses = guesses
        self.http_watches: set[asyncio.Task[None]] = set()
        """The tasks that serve the watches of kopf and of handlers' own clients."""
        self.on_write: Callable[[Write], None] = lambda write: None
        """A callback for the writes of kopf and of handlers' own clients."""

    def learn(self, selector: ResourceSelector) -> None:
        """Correct the guessed names of a placeholder CRD, so that the simulated cluster serves this resource."""
        if self._guesses is not None:
            self._guesses.learn(selector)

    def has_injected_fault(self, verb: str, resource: Resource) -> bool:
        """Return whether the test has injected a fault that such a request would meet, so that it must be sent."""
        return self.faults.affects(verb, resource.plural)

    def has_injected_error(self, verb: str, resource: Resource) -> bool:
        return self.faults.will_fail(verb, resource.plural)

    async def resolve(self, selector: ResourceSelector) -> Resource:
        self.learn(selector)
        return await super().resolve(selector)

    def authorize_now(self, request: Attributes | None, body: object = None) -> None:
        """Raise `Forbidden` if RBAC denies a request. Discovery has no attributes, and needs no permission."""
        if self.authorizer is not None and request is not None:
            self.check()
            self.authorizer.check(request, body)

    async def authorize(self, request: Attributes | None, body: object = None) -> None:
        """Raise `Forbidden` if RBAC denies a request, after yielding to the event loop as any response does."""
        try:
            self.authorize_now(request, body)
        except ApiError:
            await asyncio.sleep(0)
            raise

    def watch(self, scope: WatchScope, **options: Any) -> AsyncGenerator[Batch]:
        batches = super().watch(scope, **options)
        return batches if self.authorizer is None else self._authorized_watch(scope, batches)

    async def _authorized_watch(self, scope: WatchScope, batches: AsyncGenerator[Batch]) -> AsyncGenerator[Batch]:
        async with contextlib.aclosing(batches):
            for verb in ("list", "watch"):
                request = ApiRequest(verb, scope.resource, None, scope.namespace, field_selector=scope.field_selector)
                await self.authorize(of_request(request))
            async for batch in batches:
                yield batch

    async def _send[T](self, request: ApiRequest, execute: Execute[T], status: Callable[[], int] = lambda: 200) -> T:
        if self.authorizer is not None:
            await self.authorize(of_request(request), request.body)
        return await super()._send(request, execute, status)

    async def request(
        self,
        method: str,
        path: str,
        *,
        payload: Any = None,
        params: Mapping[str, str] | None = None,
        media_type: str = "application/json",
        user_agent: str | None = None,
        backoffs: Sequence[float] | None = None,
        total: float | None = None,
        takes_turns: bool = False,
    ) -> Response:
        """Send one of kopf's HTTP requests, once, and return the response. Raises `ApiError`."""
        headers = {"Content-Type": media_type, "User-Agent": user_agent or "opkit"}
        return await client.request(self, method, path, payload, params, headers, total)

    async def discover[T](self, read: Callable[[], T]) -> T:
        """Send a request that names no resource, and return what `read` returns when it arrives."""
        await asyncio.sleep(0)
        return read()

    def request_now[T](self, request: ApiRequest, execute: Execute[T]) -> T:
        """Execute a request for a caller that blocks the event loop, and for which no time can pass."""
        REQUESTS.note(request)
        fault = self.faults.take(request.verb, request.resource.plural, request.subresource)
        return self._execute_now(fault, request, execute)

    def _execute_now[T](self, fault: Fault, request: ApiRequest, execute: Execute[T]) -> T:
        exchange = Exchange(self.store.webhooks.dispatcher, lambda: self._execute(fault, request, execute), self.user)
        if not exchange.attempt():
            raise RuntimeError(
                f"can't send this request for {request.resource.plural} here, because it needs a webhook that can't "
                "run while the client blocks: send it from a synchronous handler's own thread, or await an async client"
            )
        return exchange.result()

    def cut(self) -> None:
        """Make all further API requests fail, because the simulated process was killed."""
        self.is_cut = True

    async def _request[T](self, request: ApiRequest, execute: Execute[T]) -> T:
        self.check()
        REQUESTS.note(request)
        return await super()._request(request, execute)

    def check(self) -> None:
        """Raise `ApiError` if the process was killed."""
        if self.is_cut:
            raise ApiError.of(0, message="the simulated operator process was killed")
