"""Implement `opkit generate helm`, which writes or checks a Helm chart."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click

from opkit._cli.failure import Failure
from opkit._cli.manifests import folder, webhook_changes
from opkit._cli.manifests.helm.chart import CRDS, Chart, read_crd
from opkit._cli.manifests.manifests import KUSTOMIZATION, Manifests
from opkit._cli.output import write_lines
from opkit._registry.plan.plan import Plan


def chart_directory(out: str | None) -> Path:
    """Return the directory that `--out` names. Raises `UsageError` if it can't hold a chart."""
    if out in (None, "-"):
        raise click.UsageError("a chart needs a directory, as in --out chart")
    if ((target := Path(out or ".")) / KUSTOMIZATION).exists():
        # Helm would also install its crds/, and never upgrade them.
        raise click.UsageError(f"{target} has a {KUSTOMIZATION}; give the chart its own directory, as in --out chart")
    return target


def write_chart(
    chart: Chart, plan: Plan, manifests: Manifests, *, check: bool, force: bool, allow_breaking: bool
) -> bool:
    """Write a chart, or with `check`, print how it differs. Return whether that check has failed."""
    target = chart.target
    if not check:
        _refuse(chart.users_files(edited=False), "opkit did not generate {}; move your files, or choose another --out")
    if not (check or force):
        _refuse(
            chart.users_files(edited=True),
            "you have edited {}; move your changes to values.yaml or to a template of your own, and then pass --force "
            "to discard them",
        )
    previous = chart.generated_crds()
    removed = [path for path in chart.stale_files() if path in previous]
    for kind in manifests.undefined:
        # Without its class, a generated CRD is the only definition of a kind that the handlers still use.
        chart.release_crd(str(kind))
    write_lines(chart.notes(map(str, manifests.undefined)))
    write_lines(webhook_changes.removed_conversions(previous, plan, read_crd))
    changes = folder.breaking_crd_changes(target / CRDS, removed, manifests.definitions, read_crd)
    is_broken = not allow_breaking and write_lines(changes)
    if check:
        return write_lines(folder.differences(target, chart.files, chart.stale_files()), err=False) or is_broken
    if is_broken:
        raise Failure(folder.BREAKING)
    write_lines(folder.write(target, chart.files, chart.stale_files()), err=False)
    return False


def _refuse(paths: Sequence[Path], reason: str) -> None:
    if paths:
        raise Failure(f"no files were written, because {reason.format(', '.join(map(str, paths)))}")
