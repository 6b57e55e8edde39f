"""
Pass the requests of the kr8s library, which uses httpx, to the simulated cluster.

kr8s is async inside, and runs its blocking calls in the event loop of a background thread, its portal. Here they run in
a virtual loop instead, so that their waits take virtual time. Only requests for other servers still use the portal.
"""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import os
import sys
import types
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any, cast

import httpx
import yaml

from opkit.testing._libraries.destination import Destination, current_destination, destination_of, no_connections
from opkit.testing._libraries.developer import KUBECONFIG
from opkit.testing._time.loop import VirtualLoop
from opkit.testing._time.sockets import LoopWithoutSockets

# Virtual seconds that a blocking call may wait while the operator can't run.
_BLOCKING_TIMEOUT = 60.0

_is_blocking = contextvars.ContextVar("opkit_kr8s_is_blocking", default=False)

# The cache that was in use when each object class was defined.
_owners: weakref.WeakKeyDictionary[type, object] = weakref.WeakKeyDictionary()


class Cache(dict[str, Any]):
    """Replace `Api._instances`, and hold the rest of what kr8s caches, for one run of a test's handler modules."""

    def __init__(self) -> None:
        super().__init__()
        self.discovery: weakref.WeakKeyDictionary[Any, Any] = weakref.WeakKeyDictionary()
        self.token = object()
        """An identity that does not keep the cached objects alive."""

    @staticmethod
    def _key(thread_and_loop: object) -> str:
        # As with the real portal, all blocking callers share their APIs, and async callers don't get those.
        return "portal" if _is_blocking.get() else str(thread_and_loop).partition(".")[2]

    def __contains__(self, key: object) -> bool:
        return super().__contains__(self._key(key))

    def __getitem__(self, key: str) -> Any:
        return super().__getitem__(self._key(key))

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(self._key(key), value)


def api_class() -> Any:
    """Return the base class of kr8s's APIs. In the package, a function hides the name of its module."""
    return sys.modules["kr8s._api"].Api


def replacements(kr8s: Any, kubeconfig: str) -> list[tuple[Any, str, Any]]:
    """Return the owner, name and new value of each attribute to replace. `kubeconfig` is the simulated one's path."""
    api, auth, base = api_class(), kr8s._auth.KubeAuth, kr8s._objects.APIObject
    portal, authenticate = kr8s._async_utils.Portal, auth.reauthenticate
    if portal is _Portal:  # another injector is running
        return []

    async def reauthenticate(self: Any) -> None:
        if self.server and destination_of(self.server):
            return  # the simulated cluster ignores credentials
        source, context = self._kubeconfig_path_or_dict, self._use_context
        if not _is_default(source, kubeconfig):
            await _in_portal(portal, authenticate, self)  # kr8s reads files in threads that a virtual loop can't await
            return
        # Loading the developer's credentials could run a login command.
        self._kubeconfig_path_or_dict, self._use_context = _read(kubeconfig), None
        try:
            await authenticate(self)
        finally:
            self._kubeconfig_path_or_dict, self._use_context = source, context

    def get_session(self: Any) -> Any:
        destination = destination_of(self.auth.server)
        if destination is None and not _is_blocking.get():
            return vars(self)["_session"]
        return httpx.AsyncClient(
            transport=_Simulated(destination) if destination else _Forwarded(self, portal),
            base_url=self.auth.server,
            headers={"User-Agent": self.__version__, "Content-Type": "application/json"},
            timeout=self.timeout,
        )

    def set_session(self: Any, session: Any) -> None:
        vars(self)["_session"] = session

    def unless_simulated(method: Any) -> Any:
        async def call(self: Any) -> None:
            if destination_of(self.auth.server) is None:
                await (_in_portal(portal, method, self) if _is_blocking.get() else method(self))

        return call

    discover = inspect.unwrap(api.async_api_resources)  # without the global cache

    async def api_resources(self: Any) -> Any:
        discovery = api._instances.discovery
        if self not in discovery:
            discovery[self] = await discover(self)
        return discovery[self]

    def note_class(cls: type, /, **options: Any) -> None:
        super(base, cls).__init_subclass__(**options)
        _owners[cls] = api._instances.token

    def subclasses(cls: type) -> list[type]:
        # kr8s looks for a kind among all subclasses, and those of earlier tests exist until they are collected.
        token = api._instances.token
        found: list[type] = type.__subclasses__(cls)
        return [one for one in found if _owners.get(one, token) is token or _is_importable(one)]

    return [
        (kr8s._async_utils, "Portal", _Portal),
        (auth, "reauthenticate", reauthenticate),
        (api, "_session", property(get_session, set_session)),
        (api, "_create_session", unless_simulated(api._create_session)),
        # It would warn if the simulated server is newer than kr8s. Early versions have no such check.
        (api, "_check_version", unless_simulated(getattr(api, "_check_version", None))),
        (api, "async_api_resources", api_resources),
        (base, "__init_subclass__", classmethod(note_class)),
        (base, "__subclasses__", classmethod(subclasses)),
        # `get` measures its timeout with the wall clock, which the test may have frozen.
        (kr8s._objects, "time", types.SimpleNamespace(time=lambda: asyncio.get_running_loop().time())),
    ]


def _is_default(source: Any, simulated: str) -> bool:
    """Return whether a kubeconfig, as a path or a dict, is the simulated one or the developer's."""
    defaults = map(os.path.expanduser, (simulated, KUBECONFIG, "~/.kube/config"))
    return not isinstance(source, dict) and os.path.expanduser(source) in defaults


def _read(kubeconfig: str) -> Any:
    return yaml.safe_load(Path(kubeconfig).read_bytes())


def _is_importable(cls: type) -> bool:
    return getattr(sys.modules.get(cls.__module__), cls.__name__, None) is cls


class _Portal:
    """Run a blocking call's coroutine in a virtual loop."""

    def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        async def blocking() -> T:
            _is_blocking.set(True)
            return await function()

        destination = current_destination()
        process = destination.process() if destination is not None else None
        return process.wait(blocking()) if process is not None and process.loop.can_wait() else _run_alone(blocking())


def _run_alone[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in a loop of its own, for a caller that blocks the operator's loop or runs before it."""
    with contextlib.closing(LoopWithoutSockets()) as loop:
        task = loop.create_task(coroutine)
        loop.run_until(_BLOCKING_TIMEOUT)
        if loop.errors:
            raise loop.errors[0]
        if task.done():
            return task.result()
        task.cancel()
        loop.run_now()
    raise RuntimeError(
        "can't wait with a blocking kr8s call here, because virtual time would stop: wait in a synchronous handler's "
        "own thread, or use kr8s.asyncio"
    )


async def _in_portal[T](portal: Any, function: Callable[..., Awaitable[T]], *arguments: Any) -> T:
    """Await a function that needs sockets or threads. A virtual loop has neither, so it uses kr8s's real portal."""
    loop = asyncio.get_running_loop()
    if not isinstance(loop, VirtualLoop):
        return await function(*arguments)
    result: T = await loop.run_in_executor(None, portal().call, function, *arguments)
    return result


class _Body(httpx.AsyncByteStream):
    """Return the parts of a response's body until one is empty."""

    def __init__(self, read: Callable[[], Awaitable[bytes]], close: Callable[[], Awaitable[None]]) -> None:
        self._read, self._close = read, close

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while chunk := await self._read():
            yield chunk

    async def aclose(self) -> None:
        await self._close()


class _Simulated(httpx.AsyncBaseTransport):
    def __init__(self, destination: Destination) -> None:
        self._destination = destination

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        if "Upgrade" in request.headers:
            no_connections(request.url)
        content = await request.aread()
        async with _waiting(request, httpx.ConnectError):
            response = await self._destination.send(request.method, str(request.url), request.headers, content, None)
        if response.status == 404 and "metadata.name" in request.url.params.get("fieldSelector", ""):
            await asyncio.sleep(0.1)  # `get` repeats this request without a pause, until its timeout

        async def read() -> bytes:
            async with _waiting(request, httpx.ReadError):
                return await response.read_chunk()

        async def close() -> None:
            response.close()

        return httpx.Response(response.status, headers=list(response.headers.items()), stream=_Body(read, close))


@contextlib.asynccontextmanager
async def _waiting(request: httpx.Request, failure: type[httpx.TransportError]) -> AsyncIterator[None]:
    """Apply the request's timeout to a block, and raise its connection errors as httpx does."""
    try:
        async with asyncio.timeout(request.extensions["timeout"]["read"]):
            yield
    except TimeoutError as error:
        raise httpx.ReadTimeout("the request timed out", request=request) from error
    except ConnectionError as error:
        raise failure(str(error), request=request) from error


class _Forwarded(httpx.AsyncBaseTransport):
    """Send a blocking call's requests to a server of the test's choice, through the API's real session."""

    def __init__(self, api: Any, portal: Any) -> None:
        self._api = api
        self._in_portal = functools.partial(_in_portal, portal)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        if vars(self._api)["_session"] is None:
            await self._api._create_session()
        session: httpx.AsyncClient = vars(self._api)["_session"]
        request.headers = httpx.Headers({**session.headers, **request.headers})
        response = await self._in_portal(functools.partial(session.send, request, stream=True))
        chunks = aiter(cast(httpx.AsyncByteStream, response.stream))

        async def next_chunk() -> bytes:
            return await anext(chunks, b"")

        read, close = (functools.partial(self._in_portal, one) for one in (next_chunk, response.aclose))
        return httpx.Response(response.status_code, headers=response.headers, stream=_Body(read, close))
