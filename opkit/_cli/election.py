"""
The options of `opkit run` that say how several replicas agree on who works.

Takes them over the settings in a file of handlers; what is not given here stays as it is there.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

import click

from opkit._core.config.choices import LeaderElectionMode
from opkit._core.config.settings import Settings
from opkit._core.slotted import slotted

_MODES = [LeaderElectionMode.NONE.value, LeaderElectionMode.SINGLE.value, LeaderElectionMode.SCOPED.value]


@slotted(frozen=True)
class ElectionOptions:
    """What was asked for."""

    mode: str | None
    lease: str | None
    lease_namespace: str | None
    identity: str | None

    def apply(self, settings: Settings) -> None:
        """Put it into the settings."""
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
    """The options, given to the command as `election`."""

    @click.option("--leader-election", "mode", type=click.Choice(_MODES), help="How replicas agree on who works.")
    @click.option("--standalone", is_flag=True, help="The same as --leader-election none, as in kopf.")
    @click.option("--lease", metavar="NAME", help="The Lease that replicas compete for.")
    @click.option("--lease-namespace", metavar="NS", help="Its namespace.  [default: that of the pod]")
    @click.option("--identity", metavar="NAME", help="The name of this replica in the Lease.  [default: the pod's]")
    @functools.wraps(function)
    def wrapper(
        mode: str | None,
        standalone: bool,
        lease: str | None,
        lease_namespace: str | None,
        identity: str | None,
        **options: Any,
    ) -> Any:
        if standalone and mode not in (None, "none"):
            raise click.UsageError(f"--standalone and --leader-election {mode} can't be combined")
        if options.get("processes") is not None:
            if standalone or mode not in (None, "scoped"):
                raise click.UsageError("--processes shares the objects: it only works with --leader-election scoped")
            mode = LeaderElectionMode.SCOPED.value
        if lease is not None and mode is None and not standalone:
            mode = LeaderElectionMode.SINGLE.value
        mode = LeaderElectionMode.NONE.value if standalone else mode
        if options.get("until_idle") and mode not in (None, "none"):
            other = "--leader-election" if options.get("processes") is None else "--processes"
            raise click.UsageError(f"--until-idle is for one replica: it can't be combined with {other}")
        return function(election=ElectionOptions(mode, lease, lease_namespace, identity), **options)

    return wrapper
