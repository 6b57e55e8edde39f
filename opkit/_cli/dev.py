"""
Implement `opkit dev`, which restarts the operator on file changes while the API server keeps running.

This process binds the web UI's port and passes it to each operator process, so nothing can take it between restarts.
A browser opens the web UI if the command runs interactively on a desktop.
"""

import asyncio
import contextlib
import os
import socket
import sys
import webbrowser
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import click

from opkit._cli.connection_options import chosen_cluster, embedded_environment
from opkit._cli.output import echo, report_errors
from opkit._cli.reload.reloader import Reloader
from opkit._cli.run import run
from opkit._cli.run_options.kopf_variables import KopfVariables
from opkit._cli.run_options.variables import DEV_OPTIONS, reject_unknown_variables
from opkit._cli.signals import on_signals
from opkit._endpoints.server.address import LOOPBACK, Address, parse_address
from opkit._generate.manifests.workload import UI_PORT
lazy from opkit._apiserver.embedded.server import embedded_server
lazy from opkit._cli.embedded.kubeconfig import written_kubeconfig
lazy from opkit._cli.embedded.webhooks import WebhookClient
lazy from opkit._cli.reload.contents import ManifestApplier
lazy from opkit._endpoints.server.listeners import bind


def _bind_ui(requested: str | None) -> list[socket.socket]:
    """
    Return listening sockets for `--ui`, or else for port 8091 as in generated Deployments, or else for any free port.

    Return none if that fails, so that the operator reports why.
    """
    for address in (f":{UI_PORT}", ":0") if requested is None else (requested,):
        with contextlib.suppress(OSError, ValueError):
            return bind(parse_address(address, "--ui"))
    return []


def is_desktop_session() -> bool:
    if not sys.stderr.isatty() or os.environ.get("SSH_CONNECTION"):
        return False
    return sys.platform == "darwin" or bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))


@contextlib.asynccontextmanager
async def open_in_browser(address: Address, url: str) -> AsyncIterator[None]:
    """Open the URL in a browser once an operator serves the address, unless the block ends first."""
    opening = asyncio.create_task(_open(address, url), name="page")
    try:
        yield
    finally:
        opening.cancel()
        await asyncio.wait({opening})


async def _open(address: Address, url: str) -> None:
    # The port is open from the start, but only a running operator closes a connection that has no request.
    with contextlib.suppress(OSError):
        reader, writer = await asyncio.open_connection(*address)
        with contextlib.closing(writer):
            writer.write_eof()
            await reader.read()
    # Starting a browser can block for a while.
    await asyncio.to_thread(webbrowser.open, url)


# The files of a new project that are applied when --apply is not given.
_MANIFESTS = ("config/crds", "sample.yaml")

_BrowserOpener = contextlib.AbstractAsyncContextManager[None]
"""A context manager that may open the web UI in a browser."""

_DEV_FLAGS = [flag for option in DEV_OPTIONS for flag in (*option.opts, *option.secondary_opts)]

_UNSUPPORTED_OPTIONS = {"until_idle": "--until-idle", "timeout": "--timeout", "processes": "--processes"}


class _Dev(click.Command):
    """Accept the options of `opkit run`, and keep the raw arguments for the child processes."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[__name__] = [one for one in args if one not in _DEV_FLAGS]
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        reject_unknown_variables(ctx)
        KopfVariables(ctx)  # for the modules to watch; the child processes report the variables
        return super().invoke(ctx)


@click.pass_context
def _dev(context: click.Context, /, cluster: bool, browser: bool, **options: Any) -> int:
    """
    Run the handlers in PATHS (default: handlers.py), and restart the operator when one of its files changes.

    The operator connects to an embedded API server that keeps its objects across restarts, or with --cluster to the
    cluster in the kubeconfig. Without --apply, config/crds and sample.yaml are applied if they exist. On a desktop, the
    web UI opens in a browser. The other options are those of `opkit run`.

    Example: opkit dev handlers.py --apply manifests
    """
    _check_usage(options, has_cluster=cluster)
    command = [sys.executable, "-P", "-m", "opkit", "run", *context.meta[__name__]]
    page: _BrowserOpener = contextlib.nullcontext()
    ui_sockets = [context.with_resource(bound) for bound in _bind_ui(options["ui"])]
    if options["ui"] is None:
        address = Address(LOOPBACK, ui_sockets[0].getsockname()[1] if ui_sockets else UI_PORT)
        command += ["--ui", str(address)]
        url = f"{'https' if options['ui_tls'] else 'http'}://{address}/"
        _log(f"Web UI: {url}")
        if browser and is_desktop_session():
            page = open_in_browser(address, url)
    packages = (Path(name.partition(".")[0]) for name in options["module"])
    handler_paths = [*map(Path, options["paths"]), *packages] or [Path()]
    with report_errors(debug=options["debug"]), chosen_cluster(options["kubeconfig"], options["context"]):
        if cluster:
            # No CRDs are applied, because a half-written handler file must not change a real cluster.
            return asyncio.run(_run(Reloader(command, handler_paths, ui_sockets, contents=None, log=_log), page))
        manifests = options["apply"] or [path for path in _MANIFESTS if Path(path).exists()]
        if not options["apply"]:
            command += [f"--apply={path}" for path in manifests]  # the operator compares their CRDs with its classes
        data, kubeconfig = options["data"], options["write_kubeconfig"]
        command.append("--embedded")
        return asyncio.run(_run_embedded(command, handler_paths, ui_sockets, manifests, data, kubeconfig, page))


def _check_usage(options: dict[str, Any], *, has_cluster: bool) -> None:
    if sys.platform == "win32":
        raise click.UsageError("`opkit dev` does not work on Windows")
    if given := [option for name, option in _UNSUPPORTED_OPTIONS.items() if options[name]]:
        raise click.UsageError(f"{given[0]} is not supported by `opkit dev`; use `opkit run`")
    if not has_cluster and (options["kubeconfig"] or options["context"]):
        raise click.UsageError(
            "--kubeconfig and --context need --cluster; without it, `opkit dev` uses an embedded API server"
        )
    if has_cluster and (options["embedded"] or options["apply"] or options["data"] or options["write_kubeconfig"]):
        raise click.UsageError("--embedded, --apply, --data and --write-kubeconfig cannot be combined with --cluster")


def _log(text: str) -> None:
    echo(text, err=True)


async def _run_embedded(
    command: Sequence[str],
    handler_paths: Sequence[Path],
    ui_sockets: Sequence[socket.socket],
    manifests: Sequence[str],
    data: str | None,
    kubeconfig: Path | None,
    page: _BrowserOpener,
) -> int:
    async with embedded_server(data=data) as embedded:
        store = embedded.server.store
        contents = ManifestApplier(store, manifests, WebhookClient(store, embedded.kubeconfig), _log)
        with embedded_environment(embedded.kubeconfig), written_kubeconfig(embedded.kubeconfig, kubeconfig) as file:
            _log(f"The embedded API server is running. To use it: export KUBECONFIG={file}")
            async with contextlib.aclosing(contents):
                return await _run(Reloader(command, handler_paths, ui_sockets, contents=contents, log=_log), page)


async def _run(reloader: Reloader, page: _BrowserOpener) -> int:
    """Run the operator with reloading until a signal arrives. A second signal kills the child processes."""
    running = asyncio.create_task(reloader.run(), name="versions")

    def stop(_number: int) -> None:
        if running.cancelling():
            reloader.kill()
        else:
            running.cancel()

    async with page:
        with on_signals(stop), contextlib.suppress(asyncio.CancelledError):
            return await running
    return 0


dev = _Dev(
    "dev",
    callback=_dev,
    help=_dev.__doc__,
    params=[*run.params, *DEV_OPTIONS],
    # Share the environment variables of `opkit run`.
    context_settings={"auto_envvar_prefix": "OPKIT_RUN"},
)
