"""
`opkit dev`: the operator while its author writes, on an API server that stays.

The page of `opkit dev`: where it is, and how its author comes to see it.

It stays at one address over all versions of the operator, and is opened in the author's browser when the first of them
answers: only from a terminal on a desktop, since elsewhere nobody would see it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import sys
import webbrowser
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path
from typing import Any

import click

from opkit._cli.connection_options import chosen_cluster, embedded_environment
from opkit._cli.failure import told_plainly
from opkit._cli.manifests.workload import PAGE_PORT
from opkit._cli.output import echo
from opkit._cli.reload.reloader import Install, Versions
from opkit._cli.run import run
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


# Of a new project: what is applied without --apply.
_MANIFESTS = ("config/crds", "sample.yaml")

_Page = contextlib.AbstractAsyncContextManager[None]
"""Shows the page in a browser, or does not."""

# Options that `opkit run` does not have.
_OURS = ("--cluster", "--browser", "--no-browser")

_WITHOUT = {"until_idle": "--until-idle", "timeout": "--timeout", "processes": "--processes"}


class _Dev(click.Command):
    """Takes the options of `opkit run`, and keeps them as they were written, for the processes to come."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[__name__] = [one for one in args if one not in _OURS]
        return super().parse_args(ctx, args)


@click.pass_context
def _dev(context: click.Context, /, cluster: bool, browser: bool, **options: Any) -> int:
    """
    Run the operator from the handlers in PATHS, and start it anew whenever one of its files changes.

    It works on an API server of its own, which keeps its objects meanwhile. With --cluster, it works on the cluster of
    the kubeconfig. Without PATHS, it runs the handlers.py of this folder; without --apply, it applies the definitions
    in config/crds, and sample.yaml. All other options are those of `opkit run`.

    On a desktop, the operator's page is opened in your browser; --no-browser leaves that to you.
    """
    if sys.platform == "win32":
        raise click.UsageError("`opkit dev` does not work on Windows")
    if given := [option for name, option in _WITHOUT.items() if options[name]]:
        raise click.UsageError(f"{given[0]} does not go with `opkit dev`: use `opkit run`")
    if not cluster and (options["kubeconfig"] or options["context"]):
        raise click.UsageError("to use the cluster of a kubeconfig, add --cluster")
    if cluster and (options["embedded"] or options["applied"] or options["data"]):
        raise click.UsageError(
            "--embedded, --apply and --data are for the embedded server, which --cluster goes without"
        )
    command = [sys.executable, "-P", "-m", "opkit", "run", *context.meta[__name__]]
    page: _Page = contextlib.nullcontext()
    if options["page"] is None:
        address = free_address()
        command += ["--page", str(address)]
        url = f"{'https' if options['page_tls'] else 'http'}://{address}/"
        _say(f"The operator's page: {url}")
        if browser and has_viewer():
            page = opened(address, url)
    places = [*map(Path, options["paths"]), *(Path(name.partition(".")[0]) for name in options["modules"])] or [Path()]
    with told_plainly(debug=options["debug"]), chosen_cluster(options["kubeconfig"], options["context"]):
        if cluster:
            return asyncio.run(_run(Versions(command, places, others=tuple, install=_nothing, say=_say), page))
        manifests = options["applied"] or [path for path in _MANIFESTS if Path(path).exists()]
        return asyncio.run(_embedded([*command, "--embedded"], places, manifests, options["data"], page))


def _say(text: str) -> None:
    echo(text, err=True)


async def _nothing(_: object) -> None:
    """What a real cluster contains is not for a file that is being written to decide."""


async def _embedded(
    command: Sequence[str], places: Sequence[Path], manifests: Sequence[str], data: str | None, page: _Page
) -> int:
    from opkit._apiserver.http.embedded import embedded_server
    from opkit._cli.reload.contents import Contents

    async with embedded_server(data=data) as embedded:
        contents = Contents(embedded.server.store, manifests)
        install: Install = contents.renew
        with embedded_environment(embedded.kubeconfig):
            _say(f"The embedded API server is running. To use it: export KUBECONFIG={embedded.kubeconfig}")
            return await _run(Versions(command, places, others=contents.files, install=install, say=_say), page)


async def _run(versions: Versions, page: _Page) -> int:
    """Run until the first signal; the second ends everything at once."""
    running = asyncio.create_task(versions.run(), name="versions")
    async with page:
        with _signals(running, versions), contextlib.suppress(asyncio.CancelledError):
            return await running
    return 0


@contextlib.contextmanager
def _signals(running: asyncio.Task[int], versions: Versions) -> Iterator[None]:
    loop = asyncio.get_running_loop()

    def heed() -> None:
        if not running.cancelling():
            running.cancel()
        else:
            versions.kill()

    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, heed)
    try:
        yield
    finally:
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.remove_signal_handler(number)


dev = _Dev(
    "dev",
    callback=_dev,
    help=_dev.__doc__,
    params=[
        *run.params,
        click.Option(["--cluster"], is_flag=True, help="Work on the cluster of the kubeconfig."),
        click.Option(["--browser/--no-browser"], default=True, help="Open the operator's page, on a desktop."),
    ],
    # What the environment says is for both.
    context_settings={"auto_envvar_prefix": "OPKIT_RUN"},
)
"""The command."""
