"""Print the manifests of `opkit generate`, write them with a kustomization, or check the written ones."""

import functools
from collections.abc import Iterator, Mapping
from pathlib import Path

import click

from opkit._cli.output import Failure, write, write_lines
from opkit._cli.project_options import is_from_project
from opkit._cli.writing.generation import Generation, WriteOptions
from opkit._cli.writing.image import check_wheel, refuse_to_replace, write_image
from opkit._generate.crds import crd_sizes
from opkit._generate.helm.chart import is_generated
from opkit._generate.image.image import Image
from opkit._generate.image.image_notes import missing_extra_notes
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.manifests import folder, network_policy, user_roles, webhook_notes
from opkit._generate.manifests.manifests import (
    DEFINITIONS,
    DISRUPTION_BUDGET,
    KUSTOMIZATION,
    RBAC,
    Manifests,
    Part,
    file_of,
)
from opkit._generate.manifests.serialization import as_json, as_yaml
from opkit._generate.manifests.workload import missing_budget_notes
from opkit._generate.upgrades import old_installation, option_changes, retention


def print_manifests(generation: Generation, form: str) -> None:
    manifests = generation.manifests()
    part = generation.part
    if part is Part.ALL:
        write_lines(missing_extra_notes(generation.plan, generation.source, generation.installation))
    if part.includes(Part.OPERATOR):
        # As comments, because a script may mix this stream with the manifests.
        write_lines(f"# {note}" for note in missing_budget_notes(generation.installation))
    if part.includes(Part.CRD):
        write_lines(f"# {note}" for note in crd_sizes.server_side_notes(manifests.definitions, "-f -"))
    write_lines(f"# {note}" for note in _access_notes(generation))
    if part.includes(Part.RBAC) and manifests.user_roles and user_roles.are_separate(generation.installation):
        write("# the viewer and editor roles need cluster-wide rights; --user-roles always includes them", err=True)
    objects = manifests.in_order(part, monitored=generation.monitored)
    if form == "json":
        write(as_json(objects), nl=False)
    else:
        write((manifests.comment() if part.includes(Part.CRD) else "") + as_yaml(objects), nl=False)


def write_manifests(generation: Generation, target: Path, options: WriteOptions, opkit: OpkitSource | None) -> bool:
    """Write the manifests and the Dockerfile, or with `check`, print how they differ. Return whether that failed."""
    if is_generated(target):
        raise click.UsageError(f"{target} has a Helm chart; run `opkit generate helm`, or choose another --out")
    manifests = generation.manifests()
    part, installation = generation.part, generation.installation
    if part.includes(Part.OPERATOR, Part.RBAC):
        option_changes.check_scope(target, option_changes.read_installation(target, installation), installation)
    if part.includes(Part.RBAC):
        option_changes.check_role_scope(target / RBAC, installation, generation.rules_of)
    write_lines(_webhook_changes(generation, manifests, target))
    undefined = [str(kind) for kind in manifests.undefined]
    included = retention.included_in(target, undefined)
    files = manifests.files(part, included, monitored=generation.monitored)
    if not (options.check or options.force):
        refuse_to_replace(folder.foreign_files(target, files))
    is_broken = False
    if part.includes(Part.CRD):
        write_lines(retention.handover_notes(generation.plan, retention.dropped_crds(target)))
        # Without its class, a generated CRD is the only definition of a kind that the handlers still use.
        files |= folder.released_crds(target, undefined)
        is_broken = not options.allow_breaking and _report_breaking_changes(generation, manifests, target)
    stale = folder.stale_files(target, files, part)
    if options.check:
        return write_lines(folder.differences(target, files, stale), err=False) or is_broken
    if is_broken:
        raise Failure(folder.BREAKING)
    image = Image(generation.source, generation.plan, generation.installation, opkit) if part is Part.ALL else None
    if image is not None:
        check_wheel(generation.source, image, generation.source.folder, force=options.force)
    changed = [name for name, text in files.items() if folder.read(target / name) != text]
    write_lines(_deployment_notes(generation, target, files, changed))
    if part.includes(Part.OPERATOR, Part.RBAC):
        write_lines(old_installation.kustomize_notes(target, generation.installation, manifests))
    write_lines(_access_notes(generation))
    write_lines(option_changes.access_notes(target, files, stale, generation.installation))
    write_lines(folder.write(target, files, stale), err=False)
    changed_crds = [crd for crd in manifests.definitions if file_of(crd) in changed]
    source = f"-k {target}" if included.crds else f"-f {target / DEFINITIONS}"
    write_lines(crd_sizes.server_side_notes(changed_crds, source))
    if image is not None:
        write_lines(retention.notes(target, included, changed, crd_sizes.apply_command(manifests.definitions)))
        _write_image(generation, image, opkit, force=options.force)
    return False


def _access_notes(generation: Generation) -> Iterator[str]:
    if generation.part.includes(Part.RBAC):
        yield from user_roles.notes(generation.plan, generation.installation, generation.kinds)
    if generation.part.includes(Part.OPERATOR):
        yield from network_policy.notes(generation.plan, generation.installation)


def _webhook_changes(generation: Generation, manifests: Manifests, target: Path) -> Iterator[str]:
    if generation.part.includes(Part.CRD, Part.OPERATOR):
        reported = generation.leftover_conversions()
        removed = webhook_notes.removed_conversions(folder.generated_crds(target), generation.plan)
        yield from (note for note in removed if note not in reported)
    if generation.part.includes(Part.OPERATOR):
        previous = webhook_notes.read_configurations(target)
        yield from webhook_notes.narrowed_webhooks(previous, manifests.configurations)


def _report_breaking_changes(generation: Generation, manifests: Manifests, target: Path) -> bool:
    removed = folder.stale_files(target, set(map(file_of, manifests.definitions)), Part.CRD)
    compare = functools.partial(folder.breaking_crd_changes, target / DEFINITIONS, removed)
    return generation.report_breaking_changes(manifests.definitions, compare)


def _deployment_notes(
    generation: Generation, target: Path, files: Mapping[str, str], changed: list[str]
) -> Iterator[str]:
    """Yield the notes on applying `files` in place of the manifests in `target`."""
    installation = generation.installation
    had_budget = DISRUPTION_BUDGET in (folder.read(target / KUSTOMIZATION) or "")
    if DISRUPTION_BUDGET in changed or (had_budget and KUSTOMIZATION in changed):
        yield from missing_budget_notes(installation, target / DISRUPTION_BUDGET)
    yield from folder.removed_configurations(target, files, generation.part)
    previous = option_changes.read_installation(target, installation)
    if previous is not None and generation.part.includes(Part.OPERATOR, Part.RBAC):
        yield from option_changes.dropped(previous, installation)
    if previous is not None and generation.part.includes(Part.OPERATOR):
        yield from option_changes.changed_election(previous, installation)


def _write_image(generation: Generation, image: Image, opkit: OpkitSource | None, *, force: bool) -> None:
    source = generation.source
    is_requested = opkit is not None and not is_from_project("opkit_source")
    if is_requested and not force and (source.folder / "Dockerfile").exists():
        write("--opkit-source has no effect on the existing Dockerfile; --force replaces it", err=True)
    write_image(source, image, source.folder, force=force)
    write_lines(missing_extra_notes(generation.plan, source, generation.installation))
