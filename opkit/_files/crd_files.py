"""Find a project's CRD files, for the `event_injector` test fixture, `opkit check` and `opkit generate`."""

import contextlib
import os
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from opkit._files import reader

Warn = Callable[[str], object]

_CRD = "CustomResourceDefinition"
_INCOMPLETE = (
    "a CRD needs metadata.name, and group, names, scope and versions in its spec; "
    "if this is a patch or a template, name the output of `kustomize build` or `helm template`"
)
_RENDER = "run `helm template CHART --include-crds > crds.yaml`, and name that file"
_SUFFIXES = (".yaml", ".yml", ".json")
_BEFORE_DOCUMENT = re.compile(r"^(?=---\s)", re.MULTILINE)
_IS_CRD = re.compile(rf"""^(kind|\s*"kind"):\s*["']?{_CRD}\b""", re.MULTILINE)


def find_crds(folders: Iterable[Path], warn: Warn) -> Iterator[tuple[Path, dict[str, Any]]]:
    """
    Yield the CRDs in these directories, their direct subdirectories and `config/crds`, each with its file.

    Raises `FileError` if such a file is not text.
    """
    places = (place for folder in folders for place in (folder, *_entries(folder), folder / "config" / "crds"))
    for file in (file for place in dict.fromkeys(places) for file in _entries(place)):
        if file.suffix in _SUFFIXES and file.is_file():
            yield from ((file, crd) for crd in _crds(_documents(file, warn)))


def crds_in(files: Iterable[Path]) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield the CRDs in manifest files whose errors the caller reports, each with its file. Pipes are skipped."""
    for file in filter(Path.is_file, files):
        with contextlib.suppress(reader.FileError):
            yield from ((file, crd) for crd in _crds(_documents(file, lambda _: None)))


def read_named_crds(paths: Iterable[Path], warn: Warn) -> list[tuple[Path, dict[str, Any]]]:
    """
    Return the CRDs in these files and directory trees, each with its file.

    Raises `FileError` for a path without a CRD, and for a CRD that can't be read, such as a Helm template.
    """
    return [found for path in paths for found in _in_path(path, warn)]


def distinct_crds(found: Iterable[tuple[Path, dict[str, Any]]], warn: Warn) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield one complete CRD for each name: the first that is not v1beta1."""
    chosen: dict[str, tuple[Path, dict[str, Any]]] = {}
    for file, crd in sorted(found, key=lambda one: (not is_complete(one[1]), not is_v1(one[1]))):
        name = str(_field(crd, "metadata", "name"))
        if name not in chosen and not is_complete(crd):
            warn(f"Ignoring a CRD: {file}: {_INCOMPLETE}")
        elif name not in chosen:
            chosen[name] = file, crd
        elif is_complete(crd) and is_v1(crd) and crd["spec"] != chosen[name][1]["spec"]:
            warn(f"Ignoring a CRD: {file}: it differs from the {name} in {chosen[name][0]}, which is used")
    yield from chosen.values()


def is_v1(crd: dict[str, Any]) -> bool:
    """Return whether a CRD has the only apiVersion that Kubernetes still serves."""
    return crd.get("apiVersion") == "apiextensions.k8s.io/v1"


def only_crds(file: Path) -> list[dict[str, Any]]:
    """Return the CRDs in a file, or none if it has other objects too. Raises `FileError` for a Helm template."""
    text = reader.read_text(file)
    parts = [(line, part) for line, part in _parts(text) if re.search("^kind:", part, re.MULTILINE)]
    if not all(_IS_CRD.search(part) for _, part in parts):
        return []
    return [crd for line, part in parts for crd in _crds(_parse_named(part, file, line, text))]


def _in_path(path: Path, warn: Warn) -> list[tuple[Path, dict[str, Any]]]:
    if not os.path.exists(path):
        raise reader.FileError(f"{path}: there is no such file or directory; name a CRD file or its directory")
    files = _files_below(path, set(), warn) if path.is_dir() else [path]
    found = [(file, crd) for file in files for crd in _crds(_documents(file, warn, is_named=True))]
    if not found:
        raise reader.FileError(f"{path}: no CRD was found; name a YAML or JSON file with one, or its directory")
    if not any(is_complete(crd) for _, crd in found):
        raise reader.FileError(f"{found[0][0]}: no complete CRD was found; {_INCOMPLETE}")
    return found


def _files_below(folder: Path, seen: set[str], warn: Warn) -> Iterator[Path]:
    """Yield a directory's manifests, then those of its subdirectories. Symbolic links are followed once."""
    if (real := os.path.realpath(folder)) in seen:
        return
    seen.add(real)
    try:
        entries = sorted(one for one in folder.iterdir() if not one.name.startswith("."))
    except OSError as error:
        warn(f"Ignoring a directory that may contain a CRD: {error}")
        return
    yield from (one for one in entries if one.suffix in _SUFFIXES and os.path.isfile(one))
    for one in filter(os.path.isdir, entries):
        # A link to a parent would bring in the rest of the project.
        if not Path(real).is_relative_to(os.path.realpath(one)):
            yield from _files_below(one, seen, warn)


def is_complete(crd: dict[str, Any]) -> bool:
    """Return whether a document defines a resource, unlike a kustomize patch."""
    needed = [("metadata", "name"), ("spec", "group"), ("spec", "names")]
    if is_v1(crd):
        needed += [("spec", "scope"), ("spec", "versions")]
    return all(_field(crd, *path) for path in needed)


def _field(crd: dict[str, Any], section: str, key: str) -> Any:
    return crd[section].get(key) if isinstance(crd.get(section), dict) else None


def _entries(folder: Path) -> list[Path]:
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []  # not a directory, or not readable


def _documents(file: Path, warn: Warn, *, is_named: bool = False) -> Iterator[Any]:
    """Yield the documents that may be CRDs. Each is parsed alone, so that an invalid one hides no others."""
    try:
        data = reader.read_bytes(file)
    except (OSError, reader.FileError) as error:
        warn(f"Ignoring a file that may contain a CRD: {error}")
        return
    # Other files may have any encoding. UTF-16 has NUL bytes.
    if _CRD.encode() not in data.replace(b"\0", b""):
        return
    text = reader.with_final_newline(reader.decode(data, file))
    for line, part in _parts(text):
        if is_named and _IS_CRD.search(part):
            yield from _parse_named(part, file, line, text)
        elif _CRD in part:
            try:
                yield from reader.parse_documents(part, file, first_line=line)
            except reader.FileError as error:
                hint = "; if it is a Helm template, use the output of `helm template`" if "{{" in part else ""
                warn(f"Ignoring a CRD: {error}{hint}")


def _parse_named(part: str, file: Path, line: int, text: str) -> list[Any]:
    """Parse one CRD in the `text` of a file. Raises `FileError` if it is invalid, or a Helm template."""
    # In a chart, even valid YAML may depend on an `if` in another document. Elsewhere, braces are the CRD's own text.
    if "{{" in text and _is_among_templates(file):
        raise reader.FileError(f"{file}:{line}: the CRD is in a Helm template, which opkit does not render; {_RENDER}")
    try:
        return reader.parse_documents(part, file, first_line=line)
    except reader.FileError as error:
        if "{{" in part:
            raise reader.FileError(f"{error}; if it is a Helm template, {_RENDER}") from None
        raise


def _is_among_templates(file: Path) -> bool:
    folders = (folder for folder in file.absolute().parents if folder.name == "templates")
    return any(folder.with_name("Chart.yaml").is_file() for folder in folders)


def _parts(text: str) -> Iterator[tuple[int, str]]:
    """Yield the text of each YAML document, with the number of its first line."""
    line = 1
    for part in _BEFORE_DOCUMENT.split(text):
        yield line, part
        line += part.count("\n")


def _crds(documents: Iterable[Any]) -> Iterator[dict[str, Any]]:
    for document in documents:
        if not isinstance(document, dict):
            continue
        if document.get("kind") == _CRD:
            yield document
        elif str(document.get("kind")).endswith("List") and isinstance(document.get("items"), list):
            yield from _crds(document["items"])
