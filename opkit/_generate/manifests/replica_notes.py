"""Describe what an eviction can do to a Deployment without a PodDisruptionBudget."""

from collections.abc import Iterator
from pathlib import Path

from opkit._generate.deployment_options.installation import Installation


def without_budget(installation: Installation, file: Path | None = None) -> Iterator[str]:
    """Yield a line if the PodDisruptionBudget is left out by default. `file` has it, if it was written."""
    if installation.replicas > 1 and installation.disruption_budget is None:
        separately = f"run `kubectl apply -f {file}`, or " if file else ""
        yield (
            "without a PodDisruptionBudget, a node drain can evict all replicas at once; on Kubernetes 1.27 or newer, "
            f"{separately}include it with --disruption-budget; otherwise pass --no-disruption-budget"
        )
