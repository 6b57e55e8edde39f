"""Run an embedded API server in its own thread, so that it keeps answering while the caller's event loop is blocked."""

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any

from opkit._apiserver.embedded.server import EmbeddedServer
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw


@dataclasses.dataclass(frozen=True, slots=True)
class ServerThread:
    _running: EmbeddedServer
    _loop: asyncio.AbstractEventLoop

    @property
    def kubeconfig(self) -> Path:
        return self._running.kubeconfig

    @property
    def deferred(self) -> Sequence[Raw]:
        return self._running.deferred

    async def call[T](self, function: Callable[[ClusterStore], T]) -> T:
        """Call a function with the store in the server's thread, the only one that may use it."""

        async def call(store: ClusterStore) -> T:
            return function(store)

        return await self.run(call)

    async def run[T](self, function: Callable[[ClusterStore], Coroutine[Any, Any, T]]) -> T:
        """Run a coroutine function with the store in the server's event loop."""
        running = asyncio.run_coroutine_threadsafe(function(self._running.server.store), self._loop)
        return await asyncio.wrap_future(running)


@contextlib.asynccontextmanager
async def in_own_thread(
    server: contextlib.AbstractAsyncContextManager[EmbeddedServer],
    loop_factory: Callable[[], asyncio.AbstractEventLoop] | None = None,
) -> AsyncIterator[ServerThread]:
    """Enter `server` in a new thread for the duration of the block. Its errors on entry and exit are raised here."""
    started: concurrent.futures.Future[ServerThread] = concurrent.futures.Future()
    stopping: concurrent.futures.Future[None] = concurrent.futures.Future()
    ended: concurrent.futures.Future[None] = concurrent.futures.Future()
    for future in (started, stopping, ended):
        future.set_running_or_notify_cancel()  # a cancelled waiter must not cancel it

    async def serve() -> None:
        async with server as running:
            started.set_result(ServerThread(running, asyncio.get_running_loop()))
            await asyncio.wrap_future(stopping)

    def run() -> None:
        try:
            with asyncio.Runner(loop_factory=loop_factory) as runner:
                runner.run(serve())
        except BaseException as error:
            if started.done():
                ended.set_exception(error)
                return
            started.set_exception(error)
        ended.set_result(None)

    threading.Thread(target=run, name="opkit-apiserver", daemon=True).start()
    try:
        yield await asyncio.wrap_future(started)
    finally:
        stopping.set_result(None)
        await asyncio.wrap_future(ended)
