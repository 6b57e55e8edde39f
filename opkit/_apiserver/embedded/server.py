"""Start an embedded API server with its store, initial manifests and kubeconfig. The caller handles signals."""

import contextlib
import dataclasses
import os
import random
import secrets
import socket
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path

from opkit._apiserver.embedded.manifests import apply, load, needed_placeholders, needs_webhooks, with_generated_crds
from opkit._apiserver.embedded.state import StateSaver, locked, open_store
from opkit._apiserver.faults import FaultPlan
from opkit._apiserver.http.server import ApiServer, write_kubeconfig
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._core.timing.clock import time_of_day


@dataclasses.dataclass(frozen=True, slots=True)
class EmbeddedServer:
    server: ApiServer
    kubeconfig: Path
    deferred: Sequence[Raw] = ()
    """The manifests that have not been applied, because they need webhooks."""


@dataclasses.dataclass(frozen=True, slots=True, repr=False)
class Reservation:
    """Store the bound socket and the credentials of an embedded API server that has not started yet."""

    sock: socket.socket
    token: str
    kubeconfig: Path


@contextlib.contextmanager
def reserve() -> Iterator[Reservation]:
    """Bind a loopback port and write a kubeconfig for it, so that clients can be configured before the server runs."""
    with socket.socket() as sock, tempfile.TemporaryDirectory(prefix="opkit-") as folder:
        sock.bind(("127.0.0.1", 0))
        url, token = f"http://127.0.0.1:{sock.getsockname()[1]}", secrets.token_hex(16)
        yield Reservation(sock, token, write_kubeconfig(Path(folder) / "kubeconfig", url, token))


@contextlib.asynccontextmanager
async def embedded_server(
    manifests: Sequence[str | Path] = (),
    *,
    objects: Sequence[Raw] = (),
    definitions: Sequence[Raw] = (),
    placeholders: Sequence[Raw] = (),
    data: str | Path | None = None,
    port: int = 0,
    reservation: Reservation | None = None,
    collect_garbage: bool = True,
    faults: FaultPlan | None = None,
    defer_for: Raw | None = None,
) -> AsyncIterator[EmbeddedServer]:
    """
    Run a server for the duration of the block, after applying `definitions` (CRDs) and the manifests.

    `objects` are manifests that are already loaded. `data` is a file that persists the state. Port 0 selects a free
    port, and a `reservation` overrides `port`. The kubeconfig is a temporary file. Raises `ManifestError` or `ApiError`
    if a manifest can't be applied, `StateError` for the state file, and `OSError` if the port is in use.

    `defer_for` is a registration of webhooks. The manifests that need them are left for the caller to apply.
    `placeholders` are CRDs that are applied only if there is no real one.
    """
    # Read the manifests first, so that an invalid file leaves nothing behind.
    bodies = [*load(manifests), *objects]
    file = _state_file(Path(data)) if data is not None else None
    async with contextlib.AsyncExitStack() as stack:
        if file is not None:
            stack.enter_context(locked(file))
        store = open_store(file, lambda is_empty: _new_store(is_empty, collect_garbage))
        await apply(store, [*definitions, *needed_placeholders(store, placeholders, bodies)])
        deferred: list[Raw] = []
        for body in with_generated_crds(definitions, bodies)[len(definitions) :]:
            if needs_webhooks(store, body, defer_for, deferred):
                deferred.append(body)
            else:
                await apply(store, [body])
        if file is not None:
            await stack.enter_async_context(StateSaver(store, file))
        if reservation is None:
            server = ApiServer(store, port=port, faults=faults)
            kubeconfig = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="opkit-"))) / "kubeconfig"
        else:
            server = ApiServer(store, sock=reservation.sock, token=reservation.token, faults=faults)
            kubeconfig = reservation.kubeconfig
        await stack.enter_async_context(server)
        yield EmbeddedServer(server, server.kubeconfig(kubeconfig), deferred)


def _state_file(path: Path) -> Path:
    """Return the target of a symbolic link, which a save would otherwise replace, or else the path itself."""
    return Path(os.path.realpath(path)) if path.is_symlink() else path


def _new_store(is_empty: bool, collect_garbage: bool) -> ClusterStore:
    return ClusterStore(time_of_day, random.Random(), collect_garbage=collect_garbage, is_empty=is_empty)
