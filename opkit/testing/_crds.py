"""
Install a test's CRDs: those generated from `@opkit.resource` classes, and those in YAML files beside the handlers.
"""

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
    """Return the simulated API server's endpoint for CustomResourceDefinitions."""
    return store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")


def define(store: ClusterStore, plan: Plan, folders: Iterable[Path]) -> None:
    """Install the CRDs generated from the operator's `@opkit.resource` classes, and those found in these folders."""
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
    """
    Yield each CRD found in these folders, with its file. If several have the same name, only the first is yielded.
    """
    seen: set[str] = set()
    for file, body in find_crds(folders, logger.warning):
        name = body["metadata"].get("name") if isinstance(body.get("metadata"), dict) else None
        if body.get("apiVersion") != "apiextensions.k8s.io/v1" or not name:
            logger.warning("Ignoring a CRD in %s: it needs apiVersion apiextensions.k8s.io/v1 and a name", file)
        elif str(name) not in seen:
            seen.add(str(name))
            yield file, body


def permissive_crd(plural: str, kind: str, group: str, version: str = "v1") -> dict[str, Any]:
    """Return the manifest of a namespaced CRD that accepts any fields and has a status subresource."""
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
