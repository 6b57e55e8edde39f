"""Create the CRDs of a test: those of typed classes, and those in the files beside the handlers."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from opkit._apiserver.http.manifests import ManifestError
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw, clone
from opkit._core.files.crd_files import find_crds
from opkit._registry.plan.plan import Plan
from opkit.errors import ApiError

logger = logging.getLogger("opkit.testing")


def crds_of(store: ClusterStore) -> Endpoint:
    """Return the endpoint of a store's CRDs."""
    return store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")


def define(store: ClusterStore, plan: Plan, folders: Iterable[Path]) -> None:
    """Create the CRDs of the plan's typed classes, and those in these folders."""
    definitions = crds_of(store)
    typed = {body["metadata"]["name"]: body for body in plan.definitions}
    # A CRD file of the same name was generated from the class, and may be out of date.
    found = [(file, body) for file, body in _found_in(folders) if body["metadata"]["name"] not in typed]
    for file, body in [*((None, clone(body)) for body in typed.values()), *found]:
        try:
            store.create(definitions, body)
        except ApiError as error:
            where = f"{file}: " if file is not None else ""
            raise ManifestError(f"{where}the CRD {body['metadata']['name']} was rejected: {error}") from error


def _found_in(folders: Iterable[Path]) -> Iterator[tuple[Path, Raw]]:
    """Yield the first CRD of each name in these folders, with its file."""
    seen: set[str] = set()
    for file, body in find_crds(folders, logger.warning):
        name = body["metadata"].get("name") if isinstance(body.get("metadata"), dict) else None
        if body.get("apiVersion") != "apiextensions.k8s.io/v1" or not name:
            logger.warning("Ignoring a CRD in %s: it needs apiVersion apiextensions.k8s.io/v1 and a name", file)
        elif str(name) not in seen:
            seen.add(str(name))
            yield file, body


def permissive(plural: str, kind: str, group: str, version: str = "v1") -> dict[str, Any]:
    """Return a namespaced CRD with a status subresource that accepts any object."""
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
