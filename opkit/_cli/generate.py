"""Implement `opkit generate`, which writes an operator's manifests and Dockerfile without contacting a cluster."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from opkit._cli.failure import Failure
from opkit._cli.generate_helm import chart_directory, write_chart
from opkit._cli.install_options import installation_options, known_kinds, opkit_source_option
from opkit._cli.loading import load_offline
from opkit._cli.manifests import (
    dropped_options,
    escalation,
    folder,
    kopf_needs,
    never_called,
    retention,
    webhook_changes,
    webhook_notes,
)
from opkit._cli.manifests import observed as from_record
from opkit._cli.manifests.helm.chart import Chart, is_generated
from opkit._cli.manifests.image import (
    BuildContext,
    Image,
    file_with_legacy_opkit,
    kopf_pin_notes,
    missing_extra_notes,
    outside_dependency_notes,
)
from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.kinds import Kinds
from opkit._cli.manifests.manifests import DEFINITIONS, Manifests, Part, file_of
from opkit._cli.manifests.opkit_source import OpkitSource
from opkit._cli.manifests.rules import (
    RoleScope,
    Rule,
    missing_rule_messages,
    plural_warnings,
    rules_for,
    scope_warnings,
)
from opkit._cli.manifests.serialization import as_json, as_yaml
from opkit._cli.manifests.usage import Usage
from opkit._cli.output import write, write_lines
from opkit._core.config.settings import LeaderElectionMode
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path
from opkit._version import __version__

_FOLDER = "config"

_HANDLER_FILES = ("handlers.py", "__init__.py")


def _with_part_argument(function: Callable[..., Any]) -> Callable[..., Any]:
    """Decorate the command to take an optional first argument, such as `crd` or `rbac`, out of `paths` as `part`."""

    @functools.wraps(function)
    def wrapper(paths: tuple[str, ...], **options: Any) -> Any:
        part = Part.ALL
        # Earlier releases took `helm` for a path.
        has_handlers = paths == (Part.HELM,) and any(Path("helm", one).is_file() for one in _HANDLER_FILES)
        if paths and paths[0] in tuple(Part) and not has_handlers:
            part, *rest = Part(paths[0]), *paths[1:]
            paths = tuple(rest)
        return function(paths=paths, part=part, **options)

    return wrapper


@click.command()
@click.argument("paths", nargs=-1, metavar=f"[{'|'.join(Part)}] [PATHS]...")
@_with_part_argument
@installation_options(load_offline)
@click.option("--image", help="The operator's container image.  [default: the operator's name]")
@click.option("--metrics-tls", metavar="DIR", help="Serve metrics over HTTPS, with a certificate mounted at this path.")
@click.option("--out", metavar="DIR", help="The output directory, or - for standard output (the default).")
@click.option("--check", is_flag=True, help="Write nothing; fail if the files in --out are out of date.")
@click.option(
    "-o",
    "--output",
    "form",
    type=click.Choice(["yaml", "json"]),
    default="yaml",
    show_default=True,
    help="The format of standard output. To write files, use --out.",
)
@click.option(
    "--observed",
    metavar="FILE",
    help="Restrict the RBAC rules to the API requests that `pytest --opkit-rbac FILE` recorded. With kopf handlers, "
    "also grant those that are not declared.",
)
@click.option("--monitoring", "monitored", is_flag=True, help="Include the ServiceMonitor and the PrometheusRule.")
@click.option("--no-create-namespace", is_flag=True, help="Omit the Namespace, because it already exists.")
@opkit_source_option
@click.option(
    "--force",
    is_flag=True,
    help="Replace an existing Dockerfile, .dockerignore and opkit wheel, and manifests that opkit did not generate.",
)
@click.option("--allow-breaking", is_flag=True, help="Accept CRD changes that break existing objects or clients.")
def generate(
    plan: Plan,
    source: BuildContext,
    installation: Installation,
    crds: tuple[Path, ...],
    part: Part,
    out: str | None,
    check: bool,
    form: str,
    observed: str | None,
    monitored: bool,
    force: bool,
    allow_breaking: bool,
    opkit_source: OpkitSource | None,
) -> int:
    """
    Generate the CRDs, RBAC, Deployment, webhook configurations, monitoring and Dockerfile for the handlers in PATHS.

    With --out, each part is written to its own file, along with a kustomization.yaml. `helm` writes a Helm chart
    there instead. With --check, the exit status is 1 if these files are out of date.

    Example: opkit generate handlers.py | kubectl apply -f -
    """
    if check and (part is Part.DOCKERFILE or out == "-"):
        raise click.UsageError(
            "--check compares the manifests in --out; it does not apply to the Dockerfile or to standard output"
        )
    is_written = out != "-" and (part is Part.DOCKERFILE or (part is Part.ALL and out is not None))
    is_replaced = force and not check and is_written
    if part in (Part.OPERATOR, Part.HELM, Part.ALL):
        installation = _for_image(installation, source, keeps_dockerfile=not is_replaced)
    if part in (Part.DOCKERFILE, Part.ALL):
        write_lines(kopf_pin_notes(source, None if is_replaced else source.folder / "Dockerfile"))
        write_lines(outside_dependency_notes(source))
    if part is Part.DOCKERFILE:
        _make_image(source, Image(source, plan, installation, opkit_source), out, force=force)
        write_lines(missing_extra_notes(source, installation))
        return 0
    chart_target = chart_directory(out) if part is Part.HELM else None
    part = Part.ALL if part is Part.HELM else part  # a chart has all manifests, and needs the same notes
    if plan.kopf_handlers and installation.election is LeaderElectionMode.SHARDED and part in (Part.OPERATOR, Part.ALL):
        raise Failure(
            "kopf handlers can't be sharded, so this Deployment would not start; use --leader-election single, or "
            "pass --ignore-kopf-handlers to deploy only opkit's handlers"
        )
    usage = Usage.read(observed) if observed is not None else None
    kinds = known_kinds(plan, source, crds)
    write_lines(never_called.notes(plan, kinds))
    rules, recorded = _rules(plan, installation, usage, kinds)
    if part in (Part.RBAC, Part.ALL):
        write_lines(from_record.notes(recorded))
        write_lines(scope_warnings(kinds, installation))
        write_lines(kopf_needs.notes(plan, kinds, installation, is_observed=usage is not None))
        write_lines(escalation.notes(plan, kinds, rules, recorded))
    is_missing = False
    if usage is not None and not plan.kopf_handlers:
        # The rule for the certificate's Secret must not hide that a handler reads other Secrets.
        of_handlers = rules_for(plan, dataclasses.replace(installation, webhook_certs=None), usage, kinds)
        is_missing = write_lines(missing_rule_messages(usage, of_handlers))
    manifests = Manifests(plan, installation, rules, kinds)
    write_lines(plural_warnings(kinds))
    is_printed = not check and out in (None, "-")
    previous = None if is_printed or chart_target else Path(out or _FOLDER)
    _print_webhook_notes(plan, kinds, installation, manifests, part, previous)
    if is_printed:
        if part is Part.ALL:
            write_lines(missing_extra_notes(source, installation))
        _print(manifests, part, form, monitored=monitored)
        return 0
    if form == "json":
        raise click.UsageError("-o json only works on standard output; files are always YAML")
    if Path(out or _FOLDER).is_file() or Path(out or _FOLDER).suffix in (".yaml", ".yml"):
        raise click.UsageError(f"--out must be a directory; for a single file, use `opkit generate ... > {out}`")
    if chart_target is not None:
        write_lines(missing_extra_notes(source, installation))
        chart = Chart(
            chart_target, plan, installation, kinds, lambda one: _rules(plan, one, usage, kinds)[0], monitored=monitored
        )
        has_failed = write_chart(chart, plan, manifests, check=check, force=force, allow_breaking=allow_breaking)
        return int(has_failed or (check and is_missing))
    target, used = Path(out or _FOLDER), [str(one) for one in manifests.undefined]
    if is_generated(target):
        raise click.UsageError(f"{target} has a Helm chart; run `opkit generate helm`, or choose another --out")
    included = retention.included_in(target, used)
    files = manifests.files(part, included, monitored=monitored)
    if not (check or force):
        _refuse_to_replace(folder.foreign_files(target, files))
    if part in (Part.CRD, Part.ALL):
        # Without its class, a generated CRD is the only definition of a kind that the handlers still use.
        files |= folder.released_crds(target, used)
    stale = folder.stale_files(target, files, part)
    removed = folder.stale_files(target, set(map(file_of, manifests.definitions)), Part.CRD)
    changes = folder.breaking_crd_changes(target / DEFINITIONS, removed, manifests.definitions)
    is_broken = part in (Part.CRD, Part.ALL) and not allow_breaking and write_lines(changes)
    if check:
        is_different = write_lines(folder.differences(target, files, stale), err=False)
        return int(is_different or is_broken or is_missing)
    if is_broken:
        raise Failure(folder.BREAKING)
    image = Image(source, plan, installation, opkit_source) if part is Part.ALL else None
    if image is not None:
        _check_wheel(source, image, source.folder, force=force)
    write_lines(folder.removed_configurations(target, files, part))
    if part in (Part.OPERATOR, Part.RBAC, Part.ALL):
        write_lines(dropped_options.notes(target, installation))
    changed = [name for name, text in files.items() if folder.read(target / name) != text]
    write_lines(folder.write(target, files, stale), err=False)
    if part is Part.ALL:
        write_lines(retention.notes(target, included, changed))
    if image is not None:
        if opkit_source is not None and not force and (source.folder / "Dockerfile").exists():
            write("--opkit-source has no effect on the existing Dockerfile; --force replaces it", err=True)
        _write_image(source, image, source.folder, force=force)
        write_lines(missing_extra_notes(source, installation))
    return 0


def _for_image(installation: Installation, source: BuildContext, *, keeps_dockerfile: bool) -> Installation:
    """Return the installation with options that the opkit in the project's image accepts."""
    if (file := file_with_legacy_opkit(source, keeps_dockerfile=keeps_dockerfile)) is None:
        return installation
    fix = "replace it with `opkit generate dockerfile --force`" if file.name == "Dockerfile" else "update that file"
    note = (
        f"{short_path(str(file))} installs an older opkit than {__version__}, so the Deployment keeps the legacy "
        f"names of its options; to upgrade the image, {fix} and rebuild"
    )
    write_lines([note])
    return dataclasses.replace(installation, has_legacy_image=True)


def _rules(
    plan: Plan, installation: Installation, usage: Usage | None, kinds: Kinds
) -> tuple[dict[RoleScope, list[Rule]], dict[RoleScope, list[Rule]]]:
    """Return the operator's RBAC rules, and those of them that only the record `usage` asks for."""
    rules = rules_for(plan, installation, usage, kinds)
    if usage is None or not plan.kopf_handlers:
        return rules, {}
    recorded = from_record.recorded_rules(plan, installation, kinds, usage, rules)
    return from_record.merged(installation, rules, recorded), recorded


def _print_webhook_notes(
    plan: Plan, kinds: Kinds, installation: Installation, manifests: Manifests, part: Part, previous: Path | None
) -> None:
    """Print the notes about the webhooks, and about their changes since the manifests in the directory `previous`."""
    if part in (Part.CRD, Part.OPERATOR, Part.ALL):
        write_lines(webhook_notes.crd_notes(plan, kinds, installation))
        removed = list(webhook_notes.leftover_conversion_notes(plan, kinds, installation))
        removed += webhook_changes.removed_conversions(folder.generated_crds(previous) if previous else (), plan)
        write_lines(dict.fromkeys(removed))
    if part in (Part.OPERATOR, Part.ALL):
        write_lines(webhook_notes.notes(plan, kinds, installation))
        if previous is not None:
            write_lines(webhook_changes.narrowed_webhooks(previous, manifests.configurations))


def _refuse_to_replace(paths: Sequence[Path]) -> None:
    if paths:
        raise Failure(
            f"no files were written, because opkit did not generate {', '.join(map(str, paths))}; move your files, "
            "choose another --out, or pass --force to replace them (and the Dockerfile)"
        )


def _check_wheel(source: BuildContext, image: Image, target: Path | None, *, force: bool) -> None:
    """Refuse to replace a user's file with opkit's wheel, which is written only with a new or printed Dockerfile."""
    if image.opkit is not None and not force and not (target and (target / "Dockerfile").exists()):
        _refuse_to_replace(image.opkit.foreign_files(source.folder))


def _print(manifests: Manifests, part: Part, form: str, *, monitored: bool) -> None:
    objects = manifests.in_order(part, monitored=monitored)
    if form == "json":
        write(as_json(objects), nl=False)
        return
    comment = manifests.comment() if part in (Part.CRD, Part.ALL) else ""
    write(comment + as_yaml(objects), nl=False)


def _make_image(source: BuildContext, image: Image, out: str | None, *, force: bool) -> None:
    target = Path(out) if out else source.folder
    _check_wheel(source, image, None if out == "-" else target, force=force)
    if out == "-":
        write(image.files()["Dockerfile"], nl=False)
        _vendor(source, image, force=force, err=True)
    elif (target / "Dockerfile").exists() and not force:
        raise Failure(f"{target / 'Dockerfile'} already exists; pass --force to replace it")
    else:
        _write_image(source, image, target, force=force)


def _write_image(source: BuildContext, image: Image, target: Path, *, force: bool) -> None:
    """Write the Dockerfile and .dockerignore into `target`, and opkit's wheel into the Docker build context."""
    # An existing Dockerfile may get opkit in another way.
    needs_wheel = force or not (target / "Dockerfile").exists()
    write_lines(folder.write(target, image.files(), replace=force), err=False)
    if needs_wheel:
        _vendor(source, image, force=force, err=False)


def _vendor(source: BuildContext, image: Image, *, force: bool, err: bool) -> None:
    if image.opkit is None:
        return
    try:
        written = image.opkit.vendor(source.folder, replace=force)
    except OSError as error:
        raise Failure(
            f"cannot write {source.folder / str(image.opkit.wheel)}: {error.strerror}; "
            "make the directory writable, or pass a URL with --opkit-source"
        ) from error
    if written is not None:
        write(f"wrote {written}", err=err)
    if image.hides_wheel():
        write(f".dockerignore excludes opkit's wheel from the image build; add the line !{image.opkit.wheel}", err=True)
