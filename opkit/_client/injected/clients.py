"""Create and close the clients that handlers receive. Their libraries are optional, and imported on first use."""

import importlib
from collections.abc import Mapping
from typing import Any

from opkit._client.injected.credentials import ClientCredentials, CredentialSource
from opkit._client.injected.writes import OnWrite as OnWrite
from opkit._client.transport.fence import Fence
from opkit._client.transport.responses import ServerWarnings
from opkit.errors import CredentialsError

_PACKAGES = {
    "kubernetes": "kubernetes",
    "kubernetes.aio": "--upgrade kubernetes",
    "kubernetes_asyncio": "kubernetes_asyncio",
    "pykube": "pykube-ng",
}

ASYNC_LIBRARIES = ("kubernetes.aio", "kubernetes_asyncio")


def make_client(
    library: str,
    source: CredentialSource,
    fence: Fence | None = None,
    on_write: OnWrite = lambda write: None,
    warnings: ServerWarnings | None = None,
) -> Any:
    """
    Return a client of a library, such as `kubernetes` or `kubernetes.aio`, for these credentials.

    In the caller's thread, the client runs the leadership check `fence` before each write, and calls `on_write` after
    each write that the server did not reject. Raises `CredentialsError` if the library is not installed.
    """
    try:
        module = importlib.import_module(f"{__package__}.{library.replace('.', '_')}_client")
    except ImportError as error:
        raise CredentialsError(
            f"a handler takes a {library} client as an argument, but the library is not installed: pip "
            f"install {_PACKAGES[library]}"
        ) from error
    return module.new_client(ClientCredentials(source, fence, warnings or ServerWarnings()), on_write)


async def close_clients(clients: Mapping[str, Any]) -> None:
    """Close the connections that belong to the event loop. `clients` are results of `make_client`, by library."""
    for library in ASYNC_LIBRARIES:
        if library in clients:
            await clients[library].rest_client.pool_manager.disconnect()
