"""Run the embedded API server in a background thread, so that a test can use blocking clients."""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from opkit._apiserver.embedded.manifests import apply, load
from opkit._apiserver.embedded.server import EmbeddedServer, embedded_server
from opkit._apiserver.faults import FaultPlan
from opkit._apiserver.store import ClusterStore


class EmbeddedCluster:
    """
    Serve a simulated Kubernetes API over HTTP on a free loopback port, for the duration of a `with` block.

    Connect with `kubeconfig`, or with `url` and `token`. `store` and `faults` belong to the server's thread, so use
    them only through `call`.

    ```python
    import subprocess

    from opkit.testing import EmbeddedCluster


    def test_with_kubectl():
        with EmbeddedCluster() as cluster:
            subprocess.run(["kubectl", "--kubeconfig", cluster.kubeconfig, "get", "namespaces"], check=True)
    ```
    """

    def __init__(self, manifests: Sequence[str | Path] = (), *, collect_garbage: bool = False) -> None:
        self.faults = FaultPlan()
        self._server = embedded_server(manifests, collect_garbage=collect_garbage, faults=self.faults)
        self._stack = contextlib.AsyncExitStack()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="embedded API server", daemon=True)
        self._running: EmbeddedServer | None = None

    @property
    def store(self) -> ClusterStore:
        return self._embedded.server.store

    @property
    def url(self) -> str:
        return self._embedded.server.url

    @property
    def token(self) -> str:
        return self._embedded.server.token

    @property
    def kubeconfig(self) -> Path:
        return self._embedded.kubeconfig

    @property
    def _embedded(self) -> EmbeddedServer:
        assert self._running is not None, (
            "the embedded API server is not running; use EmbeddedCluster in a `with` block"
        )
        return self._running

    def __enter__(self) -> EmbeddedCluster:
        self._thread.start()
        try:
            self._running = self._wait(self._stack.enter_async_context(self._server))
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._wait(self._stack.aclose())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def call[T](self, function: Callable[[], T]) -> T:
        """
        Run a function in the API server's thread and return its result. Only there may `store` and `faults` be used.
        """

        async def run() -> T:
            return function()

        return self._wait(run())

    def apply(self, *paths: str | Path) -> None:
        """Apply the manifests in these files and directories, CRDs first."""
        bodies = load(paths)
        if bodies:
            self._wait(apply(self.store, bodies))

    def _wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()
