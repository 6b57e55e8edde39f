"""Describe what an eviction can do to a Deployment without a Lease or without a PodDisruptionBudget."""

from collections.abc import Iterator
from pathlib import Path

from opkit._generate.deployment_options.installation import Installation

SET_OPTION = 'pass --leader-election single, or set leader-election = "single" in [tool.opkit] of pyproject.toml'


def without_lease(installation: Installation, fix: str = f"{SET_OPTION}, and stop the old Pod first") -> Iterator[str]:
    """Yield a line if the operator has no leader election, and the user has not chosen that."""
    if not installation.allows_several_pods and not installation.is_election_named:
        yield (
            "without leader election, an eviction or a node drain starts a new Pod while the old one still runs, so "
            f"both can reconcile the same object; {fix}; to accept the risk, pass --leader-election none"
        )


def without_budget(installation: Installation, file: Path | None = None) -> Iterator[str]:
    """Yield a line if the PodDisruptionBudget is left out by default. `file` has it, if it was written."""
    if installation.replicas > 1 and installation.disruption_budget is None:
        separately = f"run `kubectl apply -f {file}`, or " if file else ""
        yield (
            "without a PodDisruptionBudget, a node drain can evict all replicas at once; on Kubernetes 1.27 or newer, "
            f"{separately}include it with --disruption-budget; otherwise pass --no-disruption-budget"
        )
