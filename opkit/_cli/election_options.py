"""Implement the leader election options of `opkit run`, and reject those of kopf's peering."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable
from typing import Any

import click

from opkit._cli.kopf_variables import ELECTION
from opkit._core.config.settings import LeaderElectionMode, Settings

_MODES = [mode.word for mode in LeaderElectionMode if mode is not LeaderElectionMode.CUSTOM]


@dataclasses.dataclass(frozen=True, slots=True)
class ElectionOptions:
    """Store the leader election options given on the command line."""

    mode: str | None
    lease: str | None
    lease_namespace: str | None
    identity: str | None

    def apply(self, settings: Settings) -> None:
        """Copy the leader election options that were given into the operator's settings."""
        election = settings.leader_election
        if self.mode is not None:
            election.mode = LeaderElectionMode(self.mode)
        if self.lease is not None:
            election.lease_name = self.lease
        if self.lease_namespace is not None:
            election.lease_namespace = self.lease_namespace
        if self.identity is not None:
            election.identity = self.identity


def election_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the leader election options, which the command receives as `election`."""

    @click.option(
        "--leader-election",
        type=click.Choice(_MODES),
        help="The leader election mode: none, single (one leader) or sharded (the objects are divided among replicas).",
    )
    @click.option("--standalone", is_flag=True, help="The same as --leader-election none, as in kopf.")
    @click.option("--lease", metavar="NAME", help="The name of the leader election Lease.")
    @click.option("--lease-namespace", metavar="NS", help="The Lease's namespace.  [default: that of the pod]")
    @click.option("--identity", metavar="NAME", help="This replica's identity in the Lease.  [default: the pod's name]")
    @functools.wraps(function)
    def wrapper(
        leader_election: str | None,
        standalone: bool,
        lease: str | None,
        lease_namespace: str | None,
        identity: str | None,
        **options: Any,
    ) -> Any:
        mode = leader_election
        if standalone and mode not in (None, "none"):
            raise click.UsageError(f"--standalone and --leader-election {mode} can't be combined")
        if options.get("processes") is not None:
            if standalone or mode not in (None, "sharded"):
                raise click.UsageError(
                    "--processes shards the objects, so it only works with --leader-election sharded"
                )
            mode = LeaderElectionMode.SHARDED.word
        if lease is not None and mode is None and not standalone:
            mode = LeaderElectionMode.SINGLE.value
        mode = LeaderElectionMode.NONE.value if standalone else mode
        if options.get("until_idle") and mode not in (None, "none"):
            other = "--leader-election" if options.get("processes") is None else "--processes"
            raise click.UsageError(
                f"--until-idle only works with a single replica, so it can't be combined with {other}"
            )
        return function(election=ElectionOptions(mode, lease, lease_namespace, identity), **options)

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
