"""Implement the leader election options of `opkit run`, and reject those of kopf's peering."""

import functools
from collections.abc import Callable
from typing import Any

import click

from opkit._cli.run_options.kopf_variables import ELECTION
from opkit._core.config.settings import LeaderElectionMode


def election_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--standalone` and `--identity`, and pass the mode that all options imply as `leader_election`."""

    @click.option("--standalone", is_flag=True, help="The same as --leader-election none, as in kopf.")
    @click.option("--identity", metavar="NAME", help="This replica's identity in the Lease.  [default: the pod's name]")
    @functools.wraps(function)
    def wrapper(leader_election: str | None, standalone: bool, **options: Any) -> Any:
        mode = leader_election
        if standalone and mode not in (None, "none"):
            raise click.UsageError(f"--standalone and --leader-election {mode} can't be combined")
        if options.get("processes") is not None:
            if standalone or mode not in (None, "sharded"):
                raise click.UsageError(
                    "--processes shards the objects, so it only works with --leader-election sharded"
                )
            mode = LeaderElectionMode.SHARDED.word
        if options["lease"] is not None and mode is None and not standalone:
            mode = LeaderElectionMode.SINGLE.value
        mode = LeaderElectionMode.NONE.value if standalone else mode
        if options.get("until_idle") and mode not in (None, "none"):
            other = "--leader-election" if options.get("processes") is None else "--processes"
            raise click.UsageError(
                f"--until-idle only works with a single replica, so it can't be combined with {other}"
            )
        return function(leader_election=mode, **options)

    return wrapper


def kopf_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add hidden options that reject kopf's `run` flags and name their replacements."""
    options = (
        click.option("--dev", is_flag=True, hidden=True, expose_value=False, callback=_rejecting("use `opkit dev`")),
        click.option("-P", "--peering", hidden=True, expose_value=False, callback=_rejecting(ELECTION)),
        click.option("-p", "--priority", hidden=True, expose_value=False, callback=_rejecting(ELECTION)),
    )
    for option in options:
        function = option(function)
    return function


def _rejecting(instead: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    def reject(context: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value and not context.resilient_parsing:
            raise click.UsageError(f"{parameter.opts[-1]} is a kopf option that opkit does not support: {instead}")

    return reject
