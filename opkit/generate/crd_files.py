"""Find the CRD files beside the handlers. They give the scope and the plural of resources that have no class."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from opkit import user_files
from opkit.generate.kinds import Kind, kind_of

_CRD = "CustomResourceDefinition"
_SUFFIXES = (".yaml", ".yml", ".json")
_BEFORE_DOCUMENT = re.compile(r"^(?=---\s)", re.MULTILINE)


def kinds_in_files(folders: Iterable[Path], warn: Callable[[str], object]) -> Iterator[Kind]:
    """Yield the kinds defined in these directories, their direct subdirectories and `config/crds`, nearest first."""
    places = (place for folder in folders for place in (folder, *_entries(folder), folder / "config" / "crds"))
    for file in (file for place in dict.fromkeys(places) for file in _entries(place)):
        if file.suffix in _SUFFIXES and file.is_file():
            for crd in _crds(_documents(file, warn)):
                try:
                    yield kind_of(crd, is_external=True)
                except (KeyError, TypeError, AttributeError):
                    warn(f"Ignoring a CRD: {file}: it needs spec.group, spec.names and spec.scope")


def _entries(folder: Path) -> list[Path]:
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []  # not a directory, or not readable


def _documents(file: Path, warn: Callable[[str], object]) -> Iterator[Any]:
    """Yield the documents that may be CRDs. Each is parsed alone, so that a template does not hide the others."""
    try:
        text = user_files.read_text(file)
    except (OSError, user_files.FileError):
        # A comment may be in a legacy encoding. Otherwise, nothing suggests a CRD, and unknown kinds get a warning.
        with contextlib.suppress(OSError, user_files.FileError):
            yield from user_files.read_documents(file, allow_duplicate_keys=True)
        return
    line = 1
    for part in _BEFORE_DOCUMENT.split(text):
        if _CRD in part:
            try:
                yield from user_files.parse_documents(part, file, first_line=line, allow_duplicate_keys=True)
            except user_files.FileError as error:
                warn(f"Ignoring a CRD: {error}")
        line += part.count("\n")


def _crds(documents: Iterable[Any]) -> Iterator[dict[str, Any]]:
    for document in documents:
        if not isinstance(document, dict):
            continue
        if document.get("kind") == _CRD and str(document.get("apiVersion")).startswith("apiextensions.k8s.io/"):
            # A kustomize patch of a CRD has no names, and says nothing about the kind.
            if isinstance(document.get("spec"), dict) and "names" in document["spec"]:
                yield document
        elif str(document.get("kind")).endswith("List") and isinstance(document.get("items"), list):
            yield from _crds(document["items"])
