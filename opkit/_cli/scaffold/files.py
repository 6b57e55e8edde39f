"""Read the project templates, and substitute the new resource's names."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from opkit._cli.manifests.opkit_source import OpkitSource
from opkit._cli.scaffold.names import ResourceNames

_HERE = Path(__file__).parent

_VENDORED = "# opkit is not on PyPI. The Dockerfile and README.md install its wheel from _vendor/."


def project_files(names: ResourceNames, *, typed: bool, opkit: OpkitSource | None = None) -> dict[str, str]:
    """Return the contents of the project's files by relative path."""
    files = {**_read("common"), **_read("typed" if typed else "plain")}
    opkit = opkit or OpkitSource()
    extras = ["metrics", "models"] if typed else ["metrics"]
    # pyproject.toml cannot refer to a relative path, and a bare name would be looked up on PyPI.
    dependency = f'"{opkit.requirement(extras)}",' if opkit.url else _VENDORED

    def filled(text: str) -> str:
        text = names.substitute(text).replace("# <opkit dependency>", dependency)
        return text.replace("<opkit requirement>", opkit.requirement([*extras, "cel"]))

    return {names.substitute(name): filled(text) for name, text in files.items()}


def _read(folder: str) -> dict[str, str]:
    return {path.relative_to(_HERE / folder).as_posix(): path.read_text("utf-8") for path in _files(_HERE / folder)}


def _files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.is_dir():
            yield from _files(path) if path.name != "__pycache__" else ()
        else:
            yield path
