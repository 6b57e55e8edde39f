"""
Connect the embedded API server to an operator's webhooks, which may run in another process.

Each operator process listens on a Unix socket in the private directory of the server's kubeconfig, while its handlers
can be called. That needs no certificate, and no other user can connect.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import aiohttp.web

from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks.transport import install
from opkit._core.api.body import Raw, serialize
from opkit._endpoints.server import listeners
from opkit._endpoints.webhooks.routes import route_group
from opkit._runtime.operator import Operator
from opkit.errors import StartupError

_PREFIX = "webhooks-"

_POLL_INTERVAL = 0.05


@contextlib.asynccontextmanager
async def serving(operator: Operator, kubeconfig: Path, process: int = 0) -> AsyncIterator[None]:
    """Serve the webhooks of the operator that runs in the block to the embedded API server with this kubeconfig."""
    host, path = operator._internals.webhooks, kubeconfig.with_name(f"{_PREFIX}{process}")
    assert host is not None
    async with contextlib.AsyncExitStack() as stack:

        async def start() -> None:
            runner = await stack.enter_async_context(listeners.serving([route_group(operator)]))
            try:
                await aiohttp.web.UnixSite(runner, path, backlog=listeners.BACKLOG).start()
            except OSError as error:
                raise StartupError(
                    f"cannot serve webhooks at {path}: {error.strerror or error}; set TMPDIR to a shorter path"
                ) from error
            stack.callback(path.unlink, missing_ok=True)

        host.before_watching.append(start)
        host.before_closing.append(stack.aclose)
        yield


class WebhookClient:
    """Send the reviews of an embedded API server to any operator process. Use it in the server's event loop."""

    def __init__(self, store: ClusterStore, kubeconfig: Path) -> None:
        self._store = store
        self._folder = kubeconfig.parent

    def register(self, registration: Raw | None) -> None:
        install(self._store.webhooks, registration, self._call)

    async def wait_until_served(self) -> None:
        """Wait until an operator process accepts reviews."""
        await self._post("/", {}, 1)

    async def _call(self, path: str, review: Raw, timeout: float) -> Raw:
        try:
            # A running operator responds within 90 % of the timeout.
            async with asyncio.timeout(0.98 * timeout):
                response = await self._post(path, review, timeout)
        except TimeoutError:
            response = "the operator is not running, or its event loop is blocked"
        if isinstance(response, str):
            raise RuntimeError(response)
        return response

    async def _post(self, path: str, review: Raw, timeout: float) -> Raw | str:
        """Return the response of the first process that gives one, or its error text. Waits through a restart."""
        url, headers = f"http://operator{path}?timeout={timeout:g}s", {"Content-Type": "application/json"}
        while True:
            for socket in self._folder.glob(f"{_PREFIX}*"):
                with contextlib.suppress(aiohttp.ClientConnectionError):
                    async with (
                        aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(socket))) as session,
                        session.post(url, data=serialize(review), headers=headers) as response,
                    ):
                        found: Raw | str = await response.json() if response.ok else (await response.text()).strip()
                        return found
            await asyncio.sleep(_POLL_INTERVAL)
