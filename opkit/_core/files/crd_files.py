"""Find a project's CRD files, for the `event_injector` test fixture, `opkit check` and `opkit generate`."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from opkit._core.files import reader

Warn = Callable[[str], object]

_CRD = "CustomResourceDefinition"
_SUFFIXES = (".yaml", ".yml", ".json")
_BEFORE_DOCUMENT = re.compile(r"^(?=---\s)", re.MULTILINE)


def find_crds(folders: Iterable[Path], warn: Warn) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield the CRDs in these directories, their direct subdirectories and `config/crds`, each with its file."""
    places = (place for folder in folders for place in (folder, *_entries(folder), folder / "config" / "crds"))
    for file in (file for place in dict.fromkeys(places) for file in _entries(place)):
        if file.suffix in _SUFFIXES and file.is_file():
            yield from ((file, crd) for crd in _crds(_documents(file, warn)))


def named_crds(paths: Iterable[Path], warn: Warn) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield the CRDs in these files and directory trees, each with its file. Raises `FileError` for a path with none."""
    for path in paths:
        if not path.exists():
            raise reader.FileError(f"{path}: there is no such file or directory; name a CRD file or its directory")
        files = [one for one in sorted(path.rglob("*")) if one.suffix in _SUFFIXES] if path.is_dir() else [path]
        found = [(file, crd) for file in files if not file.is_dir() for crd in _crds(_documents(file, warn))]
        if not found:
            raise reader.FileError(f"{path}: no CRD was found; name a YAML or JSON file with one, or its directory")
        yield from found


def _entries(folder: Path) -> list[Path]:
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []  # not a directory, or not readable


def _documents(file: Path, warn: Warn) -> Iterator[Any]:
    """
    Yield a file's YAML documents that may be CRDs, each parsed separately so that one invalid template hides no others.
    """
    try:
        text = reader.read_text(file)
    except (OSError, reader.FileError):
        try:
            # Unlike `read_text`, this accepts a comment in a legacy encoding.
            yield from reader.read_documents(file)
        except (OSError, reader.FileError) as error:
            warn(f"Ignoring a file that may contain a CRD: {error}")
        return
    line = 1
    for part in _BEFORE_DOCUMENT.split(text):
        if _CRD in part:
            try:
                yield from reader.parse_documents(part, file, first_line=line)
            except reader.FileError as error:
                warn(f"Ignoring a CRD: {error}")
        line += part.count("\n")


def _crds(documents: Iterable[Any]) -> Iterator[dict[str, Any]]:
    for document in documents:
        if not isinstance(document, dict):
            continue
        if document.get("kind") == _CRD:
            yield document
        elif str(document.get("kind")).endswith("List") and isinstance(document.get("items"), list):
            yield from _crds(document["items"])
