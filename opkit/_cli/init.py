"""`opkit init`: a new project, which works as it is."""

from __future__ import annotations

import contextlib
import importlib.util
from pathlib import Path

import click

from opkit._cli.failure import Failure
from opkit._cli.generate import generate
from opkit._cli.install_options import opkit_source_option
from opkit._cli.manifests.opkit_source import OpkitSource
from opkit._cli.scaffold.files import project_files
from opkit._cli.scaffold.names import Names

_NEXT = """\
Next:
    cd {folder}
    opkit dev        # runs it without a cluster, and follows your changes
"""


@click.command()
@click.argument("name", type=click.Path(path_type=Path))
@click.option("--group", default="example.com", show_default=True, help="The API group of its custom resource.")
@click.option("--kind", help="The kind of its custom resource.  [default: made of the name]")
@click.option("--plain", is_flag=True, help="Without pydantic: objects are dicts, and the definition is a file.")
@opkit_source_option
def init(name: Path, group: str, kind: str | None, plain: bool, opkit_source: OpkitSource | None) -> None:
    """
    Make a new operator in the folder NAME.

    It has a custom resource with a handler, tests, manifests, a Dockerfile and a wheel of opkit.
    """
    try:
        names = Names.of(name.absolute().name, group, kind)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    if not plain and importlib.util.find_spec("pydantic") is None:
        raise Failure("typed resources need pydantic: run `pip install pydantic`, or add --plain")
    if name.exists() and (not name.is_dir() or any(name.iterdir())):
        raise Failure(f"{name} is there already, and not an empty folder")
    opkit = opkit_source or OpkitSource()
    for path, text in project_files(names, typed=not plain, opkit=opkit).items():
        (name / path).parent.mkdir(parents=True, exist_ok=True)
        (name / path).write_text(text, encoding="utf-8")
    # A URL is in pyproject.toml, where `generate` finds it.
    wheel = [] if opkit.file is None else ["--opkit-source", str(opkit.file)]
    # That each of its files is new goes without saying.
    with contextlib.chdir(name), contextlib.redirect_stdout(None), contextlib.redirect_stderr(None):
        generate.main(["--out", "config", *wheel], standalone_mode=False)
    click.echo(_NEXT.format(folder=name), nl=False)
