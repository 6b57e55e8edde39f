"""Implement `opkit generate`, which writes an operator's manifests and Dockerfile without contacting a cluster."""

from pathlib import Path

import click

from opkit._cli.installation_options import installation_options, known_kinds, opkit_source_option
from opkit._cli.loading import load_offline
from opkit._cli.output import write_lines
from opkit._cli.project_options import is_from_project, with_project_defaults
from opkit._cli.writing.generation import Generation, WriteOptions
from opkit._cli.writing.image import make_image, review_image
from opkit._cli.writing.kustomize import print_manifests, write_manifests
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.table import MONITORING, OPTIONS
from opkit._generate.image import python_version
from opkit._generate.image.build_context import BuildContext
from opkit._generate.image.image import Image
from opkit._generate.image.image_notes import (
    kopf_pin_notes,
    missing_extra_notes,
    older_opkit_notes,
    outside_dependency_notes,
)
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.manifests.manifests import Part
from opkit._generate.rbac.usage import Usage
from opkit._registry.plan.plan import Plan
lazy from opkit._cli.writing.chart import chart_directory, write_chart

_FOLDER = "config"


def _without_part(context: click.Context, argument: click.Parameter, words: tuple[str, ...]) -> tuple[str, ...]:
    """Return the paths among the arguments, and pass an optional first one, such as `crd`, to the command as `part`."""
    has_part = bool(words) and words[0] in tuple(Part)
    context.params["part"] = Part(words[0]) if has_part else Part.ALL
    return with_project_defaults(context, argument, words[1:] if has_part else words)


@click.command()
@click.argument("paths", nargs=-1, metavar=f"[{'|'.join(Part)}] [PATHS]...", is_eager=True, callback=_without_part)
@installation_options(load_offline, OPTIONS)
@click.option("--out", metavar="DIR", help="The output directory, or - for standard output (the default).")
@click.option(
    "--check",
    is_flag=True,
    help="Write nothing; fail if the files in --out are out of date, or if .dockerignore admits a credential.",
)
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
@opkit_source_option
@click.option(
    "--force",
    is_flag=True,
    help="Replace an existing Dockerfile and opkit wheel, and manifests that opkit did not generate. Update "
    ".dockerignore, keeping your lines.",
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
    force: bool,
    allow_breaking: bool,
    opkit_source: OpkitSource | None,
) -> int:
    """
    Generate the CRDs, RBAC, Deployment, webhook configurations, monitoring and Dockerfile for the handlers in PATHS.

    With --out, each part is written to its own file, along with a kustomization.yaml. `helm` writes a Helm chart
    there instead. With --check, the exit status is 1 if these files are out of date. The options' defaults come from
    [tool.opkit] in pyproject.toml. If a CRD is too large for a plain `kubectl apply`, the command to use is printed.

    Example: opkit generate handlers.py --image registry.example.com/shop-operator:0.1.0 --out config
    """
    if is_from_project("out") and (part is Part.DOCKERFILE or form == "json"):
        out = None  # the project's directory is for YAML manifests
    target = _target(part, out, form, check=check)
    replaces_dockerfile = force and not check and target is not None and part is Part.ALL
    replaces_dockerfile |= force and part is Part.DOCKERFILE and out != "-"
    if part in (Part.ALL, Part.HELM) and not replaces_dockerfile:
        python_version.check_dockerfile(source.folder)
    if part.includes(Part.DOCKERFILE):
        write_lines(kopf_pin_notes(source, None if replaces_dockerfile else source.folder / "Dockerfile"))
        write_lines(outside_dependency_notes(source))
    if part is Part.DOCKERFILE:
        make_image(source, Image(source, plan, installation, opkit_source), out, force=force)
        write_lines(missing_extra_notes(plan, source, installation))
        return 0
    generation = Generation(
        plan=plan,
        source=source,
        installation=installation,
        usage=Usage.read(observed) if observed is not None else None,
        kinds=known_kinds(plan, source, crds),
        part=Part.ALL if part is Part.HELM else part,  # a chart has all manifests, and needs the same notes
        monitored=installation.value(MONITORING),
    )
    options = WriteOptions(check=check, force=force, allow_breaking=allow_breaking)
    has_failed = False
    if target is None:
        print_manifests(generation, form)
    elif part is Part.HELM:
        has_failed = write_chart(generation, target, options)
    else:
        has_failed = write_manifests(generation, target, options, opkit_source)
    if generation.part is Part.ALL and (source.folder / "Dockerfile").is_file():
        exposes_credentials = review_image(source)
        has_failed |= check and exposes_credentials
    if generation.part.includes(Part.OPERATOR):
        # As comments, because a script may mix this stream with the manifests.
        write_lines(f"# {note}" for note in older_opkit_notes(source.folder))
    return int(has_failed or (check and bool(generation.undeclared_requests())))


def _target(part: Part, out: str | None, form: str, *, check: bool) -> Path | None:
    """Return the directory of the manifests or the chart, or `None` if there is none. Raises `UsageError`."""
    if check and (part is Part.DOCKERFILE or out == "-"):
        raise click.UsageError(
            "--check compares the manifests in --out; it does not apply to the Dockerfile or to standard output"
        )
    if part is Part.HELM:
        target = chart_directory(out)
    elif part is Part.DOCKERFILE or (not check and out in (None, "-")):
        return None
    else:
        target = Path(out or _FOLDER)
    if form == "json":
        raise click.UsageError("-o json only works on standard output; files are always YAML")
    if target.is_file() or target.suffix in (".yaml", ".yml"):
        raise click.UsageError(f"--out must be a directory; for a single file, use `opkit generate ... > {out}`")
    return target
