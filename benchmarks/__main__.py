"""Run the benchmarks, and print or save their results."""

import asyncio
import contextlib
import dataclasses
import datetime
import importlib.metadata
import json
import os
import platform
import pstats
import sys
from pathlib import Path
from typing import Any

import click

from benchmarks.baseline import exported
from benchmarks.measures import Row
from benchmarks.operators import CREATE_OR_UPDATE, OPERATORS, NotBuilt
from benchmarks.options import Options
from benchmarks.process import PEERS
from benchmarks.rows import ROWS
from benchmarks.server import serving
from benchmarks.table import render

# Benchmarks that need no shared server.
_SERVERLESS = frozenset(
    {"queue", "sync", "memory", "ownership", "shared", "typed", "page", "first", "steady", "steady-scale"}
    | {"faults", "schema", "samples", "growth", "calls", "variants"}
)

_PEERS = (*PEERS, *OPERATORS[1:], CREATE_OR_UPDATE)

_LIBRARIES = ("opkit", "kopf", "aiohttp", "uvloop")


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("rows", nargs=-1, type=click.Choice(list(ROWS)))
@click.option("--full", is_flag=True, help="Use the full sizes: 50,000 objects and more. All benchmarks take an hour.")
@click.option("--objects", type=click.IntRange(min=1), help="Number of objects, instead of the benchmark's default.")
@click.option("--changes", type=click.IntRange(min=1), help="Number of changes or writes in each round.")
@click.option("--rounds", type=click.IntRange(min=1), help="Number of rounds for each peer.")
@click.option(
    "--peer",
    "peers",
    multiple=True,
    type=click.Choice(_PEERS),
    help="Only these peers. May be repeated.",
)
@click.option(
    "--baseline",
    "revision",
    metavar="REV",
    help="Add opkit at this git revision as a peer in work, steady, steady-scale, calls, variants and samples.",
)
@click.option(
    "--json", "file", type=click.Path(dir_okay=False, path_type=Path), help="Also write the results to this file."
)
@click.option(
    "--profile", type=click.Path(file_okay=False, path_type=Path), help="Write profiles of opkit to this directory."
)
def main(rows: tuple[str, ...], file: Path | None, revision: str | None, **given: Any) -> None:
    """Run the benchmarks ROWS (default: all) for opkit and its peers."""
    try:
        baseline = click.get_current_context().with_resource(exported(revision)) if revision else None
    except NotBuilt as error:
        raise click.BadParameter(str(error), param_hint="--baseline") from None
    options = Options(baseline=baseline, **given)
    if options.profile is not None:
        options.profile.mkdir(parents=True, exist_ok=True)
    measured = asyncio.run(_measure(rows or tuple(ROWS), options))
    if file is not None:
        file.write_text(json.dumps({**_surroundings(), "rows": [row.as_dict() for row in measured]}, indent=2) + "\n")
    if options.profile is not None:
        _show_profiles(options.profile)


async def _measure(names: tuple[str, ...], options: Options) -> list[Row]:
    measured = []
    async with contextlib.AsyncExitStack() as stack:
        if not _SERVERLESS.issuperset(names):
            server = await stack.enter_async_context(serving())
            options = dataclasses.replace(options, server=server)
            click.echo(f"Measured on {server.kind}.\n")
        for name in names:
            row = await ROWS[name](options)
            click.echo(render(row) + "\n")
            measured.append(row)
    return measured


def _show_profiles(folder: Path) -> None:
    for profile in sorted(folder.glob("*.pstats")):
        click.echo(f"{profile}: functions by internal time")
        pstats.Stats(str(profile)).sort_stats("tottime").print_stats(30)


def _surroundings() -> dict[str, Any]:
    """Return the versions and the machine that the results depend on."""
    versions = {}
    for library in _LIBRARIES:
        with contextlib.suppress(importlib.metadata.PackageNotFoundError):
            versions[library] = importlib.metadata.version(library)
    return {
        "at": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "python": platform.python_version(),
        "machine": f"{platform.machine()}, {os.cpu_count()} cores",
        "system": platform.platform(),
        "versions": versions,
    }


if __name__ == "__main__":
    if sys.argv[1:2] == ["soak"]:  # a pass/fail check with its own options
        from benchmarks import soak

        sys.exit(soak.main(sys.argv[2:]))
    if sys.argv[1:2] == ["replicas"]:
        from benchmarks import replicas

        sys.exit(replicas.main(sys.argv[2:]))
    if sys.argv[1:2] == ["workers"]:
        from benchmarks import workers

        sys.exit(workers.main(sys.argv[2:]))
    main()
