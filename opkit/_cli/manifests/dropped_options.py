"""Compare a generated Deployment with the previous one, and name the options that a regeneration has omitted."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from opkit._aliases.commands import in_legacy_form
from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.manifests import OPERATOR
from opkit._cli.manifests.webhook_changes import MALFORMED
from opkit._core.config.settings import LeaderElectionMode
from opkit._files import reader


def notes(folder: Path, installation: Installation) -> Iterator[str]:
    """Yield a line for each option that decided the scope of the Deployment in `folder`, and is missing now."""
    with contextlib.suppress(*MALFORMED):
        (before,) = (one for one in reader.read_documents(folder / OPERATOR) if one and one["kind"] == "Deployment")
        arguments = before["spec"]["template"]["spec"]["containers"][0]["args"]

        def values(option: str) -> str:
            prefixes = (f"{option}=", in_legacy_form(f"{option}=x").removesuffix("x"))
            return ",".join(one.partition("=")[2] for one in arguments if one.startswith(prefixes))

        changes = {}
        if (watched := values("--watch-namespace")) and not installation.served:
            changes[f"--watch-namespace {watched}"] = "watches all namespaces, with a ClusterRole"
        if (mode := values("--leader-election")) and not installation.is_elected:
            changes[f"--leader-election {LeaderElectionMode(mode).word}"] = "has no leader election"
        namespace = before["metadata"]["namespace"]
        if not installation.is_namespace_named and namespace != installation.namespace:
            changes[f"--operator-namespace {namespace}"] = f"runs in {installation.namespace}"
        for option, effect in changes.items():
            yield f"the operator now {effect}; if that is not intended, generate again with {option}, as before"
