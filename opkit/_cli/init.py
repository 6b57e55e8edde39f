"""Implement `opkit init`, which creates a working operator project."""

import contextlib
import importlib.util
import shlex
from pathlib import Path

import click

from opkit._cli.generate import generate
from opkit._cli.installation_options import opkit_source_option
from opkit._cli.output import Failure
from opkit._generate.image.opkit_source import OpkitSource
from opkit._generate.scaffold.files import ResourceNames, project_files

_NEXT = """\
Next:
    cd {folder}
    opkit dev        # run it without a cluster, reloading on changes
"""


@click.command()
@click.argument("name", type=click.Path(path_type=Path))
@click.option("--group", default="example.com", show_default=True, help="The API group of the custom resource.")
@click.option("--api-version", default="v1", show_default=True, help="Its API version, such as v1alpha1.")
@click.option("--kind", help="The kind of the custom resource.  [default: derived from NAME]")
@click.option("--cluster-scoped", is_flag=True, help="Make a kind whose objects have no namespace.")
@click.option("--plain", is_flag=True, help="Use dicts and a CRD file instead of pydantic models.")
@opkit_source_option
def init(
    name: Path,
    group: str,
    api_version: str,
    kind: str | None,
    cluster_scoped: bool,
    plain: bool,
    opkit_source: OpkitSource | None,
) -> None:
    """
    Create an operator project in the directory NAME.

    The project has a custom resource, a handler, tests, manifests, a Dockerfile and a wheel of opkit.

    Example: opkit init web-shop --group shops.example.com
    """
    try:
        names = ResourceNames.of(name.absolute().name, group, kind, api_version)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if not plain and importlib.util.find_spec("pydantic") is None:
        raise Failure("the project's models need pydantic: run `pip install pydantic`, or add --plain to use dicts")
    if name.exists() and (not name.is_dir() or any(name.iterdir())):
        raise Failure(f"{name} already exists and is not an empty directory")
    opkit = opkit_source or OpkitSource()
    for path, text in project_files(names, typed=not plain, namespaced=not cluster_scoped, opkit=opkit).items():
        (name / path).parent.mkdir(parents=True, exist_ok=True)
        (name / path).write_text(text, encoding="utf-8")
    # A URL is in pyproject.toml, where `generate` finds it.
    wheel = [] if opkit.file is None else ["--opkit-source", str(opkit.file)]
    # click keeps a command's first help option, and this call bypasses the group that adds `-h`.
    help_names = click.get_current_context().help_option_names
    # Suppress the "wrote ..." lines, since every file is new.
    with contextlib.chdir(name), contextlib.redirect_stdout(None), contextlib.redirect_stderr(None):
        generate.main(["--out", "config", *wheel], standalone_mode=False, help_option_names=help_names)
    click.echo(_NEXT.format(folder=shlex.quote(str(name))), nl=False)
