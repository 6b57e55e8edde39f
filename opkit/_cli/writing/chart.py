"""Implement `opkit generate helm`, which writes or checks a Helm chart."""

import functools
from collections.abc import Sequence
from pathlib import Path

import click

from opkit._cli.output import Failure, write_lines
from opkit._cli.writing.generation import Generation, WriteOptions
from opkit._generate.crds import crd_sizes
from opkit._generate.helm.chart import CRDS, Chart, read_crd
from opkit._generate.image.image_notes import missing_extra_notes
from opkit._generate.manifests import folder, network_policy, user_roles, webhook_notes, webhooks
from opkit._generate.manifests.manifests import KUSTOMIZATION
from opkit._generate.upgrades import old_installation, option_changes, retention


def chart_directory(out: str | None) -> Path:
    """Return the directory that `--out` names. Raises `UsageError` if it can't hold a chart."""
    if out in (None, "-"):
        raise click.UsageError("a chart needs a directory, as in --out chart")
    if ((target := Path(out or ".")) / KUSTOMIZATION).exists():
        # Helm would also install its crds/, and never upgrade them.
        raise click.UsageError(f"{target} has a {KUSTOMIZATION}; give the chart its own directory, as in --out chart")
    return target


def write_chart(generation: Generation, target: Path, options: WriteOptions) -> bool:
    """Write a chart, or with `check`, print how it differs. Return whether that check has failed."""
    manifests = generation.manifests()
    write_lines(missing_extra_notes(generation.plan, generation.source, generation.installation))
    chart = Chart(target, generation.plan, generation.installation, generation.kinds, generation.rules_of)
    option_changes.check_scope(target, chart.previous_defaults, chart.defaults)
    if not options.check:
        _refuse(chart.users_files(edited=False), "opkit did not generate {}; move your files, or choose another --out")
    if not (options.check or options.force):
        _refuse(
            chart.users_files(edited=True),
            "you have edited {}; move your changes to values.yaml or to a template of your own, and then pass --force "
            "to discard them",
        )
    previous = chart.generated_crds()
    removed = [path for path in chart.stale_files() if path in previous]
    write_lines(retention.handover_notes(generation.plan, [path.stem for path in removed]))
    for kind in manifests.undefined:
        # Without its class, a generated CRD is the only definition of a kind that the handlers still use.
        chart.release_crd(str(kind))
    write_lines(chart.notes(map(str, manifests.undefined)))
    if CRDS not in (folder.read(target / ".helmignore") or ""):
        write_lines(crd_sizes.chart_notes(chart.files, CRDS))
    write_lines(webhook_notes.removed_conversions(previous, generation.plan, read_crd))
    configurations = webhooks.configurations(generation.plan, chart.defaults, generation.kinds)
    write_lines(webhook_notes.narrowed_webhooks(chart.previous_configurations(), configurations))
    compare = functools.partial(folder.breaking_crd_changes, target / CRDS, removed, parse=read_crd)
    is_broken = not options.allow_breaking and generation.report_breaking_changes(manifests.definitions, compare)
    if options.check:
        return write_lines(folder.differences(target, chart.files, chart.stale_files()), err=False) or is_broken
    if is_broken:
        raise Failure(folder.BREAKING)
    write_lines(user_roles.notes(generation.plan, chart.defaults, generation.kinds))
    write_lines(network_policy.notes(generation.plan, chart.defaults))
    write_lines(chart.removed_roles())
    write_lines(
        old_installation.chart_notes(target, generation.installation, keeps_name="Chart.yaml" not in chart.files)
    )
    _write(chart)
    return False


def _write(chart: Chart) -> None:
    """Write a chart's files, and if any has changed, print the notes on its defaults and its version."""
    reminder = chart.version_reminder()
    if not write_lines(folder.write(chart.target, chart.files, chart.stale_files()), err=False):
        return
    if chart.previous_defaults is not None:
        write_lines(option_changes.dropped(chart.previous_defaults, chart.defaults))
    write_lines(filter(None, [reminder]))


def _refuse(paths: Sequence[Path], reason: str) -> None:
    if paths:
        raise Failure(f"no files were written, because {reason.format(', '.join(map(str, paths)))}")
