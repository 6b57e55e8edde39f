"""Create the CRDs of a test: those of typed classes, and those in the files beside the handlers."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from opkit import user_files
from opkit.apiserver.manifests import ManifestError
from opkit.cluster.body import Raw, clone
from opkit.errors import ApiError
from opkit.plan.plan import Plan
from opkit.simulation.kinds.kind import Endpoint
from opkit.simulation.store import Store

logger = logging.getLogger("opkit.testing")

_DEFINITION = "CustomResourceDefinition"
_SUFFIXES = frozenset({".yaml", ".yml", ".json"})

# Between two documents, as kubectl splits files before it reads them.
_SEPARATOR = re.compile(r"^---(?=\s)[^\n]*\n", re.MULTILINE)


def crds_of(store: Store) -> Endpoint:
    """Return the endpoint of a store's CRDs."""
    return store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")


def define(store: Store, plan: Plan, folders: Iterable[Path]) -> None:
    """Create the CRDs of the plan's typed classes, and those in these folders."""
    definitions = crds_of(store)
    typed = {body["metadata"]["name"]: body for body in plan.definitions}
    # What lies in a file of the same name was made of the class, and may be older than it is.
    found = [(file, body) for file, body in _found_in(folders) if body["metadata"]["name"] not in typed]
    for file, body in [*((None, clone(body)) for body in typed.values()), *found]:
        try:
            store.create(definitions, body)
        except ApiError as error:
            where = f"{file}: " if file is not None else ""
            raise ManifestError(f"{where}the definition {body['metadata']['name']} is refused: {error}") from error


def _found_in(folders: Iterable[Path]) -> Iterator[tuple[Path, Raw]]:
    """The definitions in the files of these folders, each once, with where it stands."""
    seen: set[str] = set()
    for folder in folders:
        for file in _files(folder):
            for body in _definitions(file):
                name = str(body["metadata"]["name"])
                if name not in seen:
                    seen.add(name)
                    yield file, body


def _files(folder: Path) -> Iterator[Path]:
    """The files beside the handlers, in the folders there, and where `opkit generate` puts definitions."""
    for place in [folder, *_listed(folder), folder / "config" / "crds"]:
        yield from (file for file in _listed(place) if file.suffix in _SUFFIXES)


def _listed(folder: Path) -> list[Path]:
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []  # no folder, or none that may be read


def _definitions(file: Path) -> Iterator[Raw]:
    """
    The definitions in a file. What else is there, in whatever language, is none of the injector's business.

    Each document is read for itself: one that can't be read, a template among them, does not hide the others.
    """
    try:
        text = user_files.read_text(file) if file.is_file() else ""
    except (OSError, user_files.FileError):
        yield from _in_whole_file(file)
        return
    line = 1
    for part in [text] if file.suffix == ".json" else _SEPARATOR.split(text):
        first_line, line = line, line + part.count("\n") + 1
        if _DEFINITION not in part:
            continue
        try:
            documents = user_files.parse_documents(part, file, first_line=first_line)
        except user_files.FileError as error:
            logger.warning("Ignoring a CRD: %s", error)
            continue
        for document in documents:
            yield from _in_document(document, file)


def _in_whole_file(file: Path) -> Iterator[Raw]:
    """Yield the CRDs of a file that is not valid text. It may only have a comment in a legacy encoding."""
    try:
        documents = user_files.read_documents(file)
    except (OSError, user_files.FileError) as error:
        logger.warning("Ignoring a file that may contain a CRD: %s", error)
        return
    for document in documents:
        yield from _in_document(document, file)


def _in_document(document: Any, file: Path) -> Iterator[Raw]:
    if not isinstance(document, dict):
        return
    if str(document.get("kind")).endswith("List") and isinstance(document.get("items"), list):
        for item in document["items"]:
            yield from _in_document(item, file)
    elif document.get("kind") == _DEFINITION:
        meta = document.get("metadata")
        if document.get("apiVersion") == "apiextensions.k8s.io/v1" and isinstance(meta, dict) and meta.get("name"):
            yield document
        else:
            logger.warning("Ignoring a CRD in %s: it needs apiVersion apiextensions.k8s.io/v1 and a name", file)


def permissive(plural: str, kind: str, group: str, version: str = "v1") -> dict[str, Any]:
    """The body of a definition, namespaced and with a status subresource, that takes any object."""
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"plural": plural, "singular": kind.lower(), "kind": kind, "listKind": f"{kind}List"},
            "versions": [
                {
                    "name": version,
                    "served": True,
                    "storage": True,
                    "subresources": {"status": {}},
                    "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
                }
            ],
        },
    }
