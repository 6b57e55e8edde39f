"""Implement `opkit apiserver`, which runs the embedded API server without an operator."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

import click

from opkit._cli.signals import on_signals
from opkit.errors import ApiError, OpkitError
lazy from opkit._apiserver.embedded.server import embedded_server
lazy from opkit._cli.embedded.kubeconfig import copy_kubeconfig


@click.command()
@click.option("--port", type=click.IntRange(0, 65535), default=0, help="The port to listen on; 0 picks a free one.")
@click.option(
    "--write-kubeconfig",
    "kubeconfig",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the kubeconfig to this file, which must be new, empty or from an earlier run. By default, a temporary "
    "file that is removed on exit.",
)
@click.option(
    "--apply",
    "manifests",
    type=click.Path(exists=True, path_type=Path),
    multiple=True,
    help="A file or directory of manifests to apply at startup, CRDs first. May be repeated.",
)
@click.option(
    "--data",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Save the server's objects in this file, so that they survive a restart.",
)
@click.option(
    "--garbage-collection/--no-garbage-collection",
    default=True,
    help="Delete objects when their owner or namespace is deleted. On by default.",
)
def apiserver(
    port: int, kubeconfig: Path | None, manifests: Sequence[Path], data: Path | None, garbage_collection: bool
) -> None:
    """
    Run the embedded API server on loopback until interrupted, for use with kubectl or other clients.

    Example: opkit apiserver --apply config/crds --write-kubeconfig dev.kubeconfig
    """
    try:
        asyncio.run(_serve(port, kubeconfig, manifests, data, garbage_collection))
    except (ApiError, OpkitError) as error:
        raise click.ClickException(str(error)) from None
    except OSError as error:
        raise click.ClickException(f"cannot listen on port {port}: {error.strerror or error}") from None


async def _serve(
    port: int, kubeconfig: Path | None, manifests: Sequence[Path], data: Path | None, garbage_collection: bool
) -> None:
    async with embedded_server(manifests, data=data, port=port, collect_garbage=garbage_collection) as embedded:
        if kubeconfig is not None:
            # A script may pass a file from `mktemp`.
            copy_kubeconfig(embedded.kubeconfig, kubeconfig, "--kubeconfig", may_be_empty=True)
        interrupted = asyncio.Event()
        with on_signals(lambda _: interrupted.set()):
            click.echo(
                f"The embedded API server listens on {embedded.server.url}. To use it:\n\n"
                f"    export KUBECONFIG={kubeconfig or embedded.kubeconfig}\n"
            )
            await interrupted.wait()
