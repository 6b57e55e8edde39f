"""
The page of `opkit dev`: where it is, and how its author comes to see it.

It stays at one address over all versions of the operator, and is opened in the author's browser when the first of them
answers: only from a terminal on a desktop, since elsewhere nobody would see it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import sys
import webbrowser
from collections.abc import AsyncIterator

from opkit._cli.manifests.workload import PAGE_PORT
from opkit._endpoints.server.address import LOOPBACK, Address

_LOOK = 0.2


def free_address() -> Address:
    """Where a page can be: on loopback, at the port that it has in a cluster, too, unless that is taken."""
    for port in (PAGE_PORT, 0):
        with contextlib.suppress(OSError), socket.create_server((LOOPBACK, port)) as listener:
            return Address(LOOPBACK, listener.getsockname()[1])
    return Address(LOOPBACK, PAGE_PORT)  # and the operator says what is wrong with it


def has_viewer() -> bool:
    """Whether somebody sits at this machine who sees a window of a browser."""
    if not sys.stderr.isatty() or os.environ.get("SSH_CONNECTION"):
        return False
    return sys.platform == "darwin" or bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))


@contextlib.asynccontextmanager
async def opened(address: Address, url: str) -> AsyncIterator[None]:
    """Open the page at this URL as soon as its address answers, unless the block ends before."""
    opening = asyncio.create_task(_open(address, url), name="page")
    try:
        yield
    finally:
        opening.cancel()
        await asyncio.wait({opening})


async def _open(address: Address, url: str) -> None:
    while not await _answers(address):  # noqa: ASYNC110  (a port tells nobody when it is open)
        await asyncio.sleep(_LOOK)
    # A browser that is started by it may need a while.
    await asyncio.to_thread(webbrowser.open, url)


async def _answers(address: Address) -> bool:
    try:
        _, writer = await asyncio.open_connection(*address)
    except OSError:
        return False
    writer.close()
    return True
