"""
Load YAML and JSON manifests and apply them: CRDs first, then namespaces, then the rest.

Server-side apply is used, so applying again is safe.
"""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.webhooks.admission import Webhook
from opkit._core.api.body import Raw, reference
from opkit._core.api.protocol import ApiRequest
from opkit._crd.placeholders import is_placeholder
from opkit._files import reader
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES
from opkit.errors import ApiError, NotFound, OpkitError
lazy from opkit._files.manifests import objects_in

_SUFFIXES = frozenset({".yaml", ".yml", ".json"})
_FIRST = ("CustomResourceDefinition", "Namespace")
_MANAGER = "opkit-apply"


class ManifestError(OpkitError):
    """Report a manifest that can't be read or applied."""


def load(sources: Iterable[str | Path | Raw]) -> list[Raw]:
    """Return the objects in these files, directory trees and documents, in apply order. Raises `ManifestError`."""
    bodies: list[Raw] = []
    for source in sources:
        if isinstance(source, dict):
            bodies += _objects("the manifest", source)
        else:
            bodies += [body for file in files_in(Path(source)) for body in _read(file)]
    return sorted(bodies, key=_rank)


def with_generated_crds(definitions: Sequence[Raw], bodies: Sequence[Raw]) -> list[Raw]:
    """
    Return the CRDs that opkit generated, followed by the objects from manifest files.

    A manifest's CRD with the same name as a generated one is dropped, because it may be outdated.
    """
    names = {body["metadata"]["name"] for body in definitions}
    rest = [body for body in bodies if body["kind"] != _FIRST[0] or body["metadata"]["name"] not in names]
    return [*definitions, *rest]


def needed_placeholders(store: ClusterStore, placeholders: Sequence[Raw], bodies: Sequence[Raw]) -> list[Raw]:
    """Return the placeholder CRDs for which neither these manifests nor the store has a real one."""
    crds = store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    given = {body["metadata"]["name"] for body in bodies if body["kind"] == _FIRST[0]}
    needed = []
    for crd in placeholders:
        name = crd["metadata"]["name"]
        stored = store.find(crds, name)
        if name not in given and (stored is None or is_placeholder(stored.body())):
            needed.append(crd)
    return needed


def files_in(path: Path) -> list[Path]:
    """Return the manifest files below a directory, or `[path]` for any other path. Raises `ManifestError`."""
    if not path.is_dir():
        return [path]
    files = []
    for folder, folders, names in os.walk(path, onerror=_raise_unreadable):  # does not follow symlinks, which may loop
        folders.sort()
        files += [Path(folder, name) for name in names if Path(name).suffix in _SUFFIXES]
    return sorted(file for file in files if file.is_file())


def _raise_unreadable(error: OSError) -> None:
    raise ManifestError(f"{error.filename} can't be read: {error.strerror}")


def _read(path: Path) -> list[Raw]:
    try:
        documents = reader.read_documents(path)
    except OSError as error:
        raise ManifestError(f"{path} can't be read: {error.strerror}") from None
    except reader.FileError as error:
        raise ManifestError(str(error)) from None
    return [
        body
        for number, document in enumerate(documents, 1)
        if document is not None
        for body in _objects(f"{path}: document {number}", document)
    ]


def _objects(where: str, document: Any) -> list[Raw]:
    try:
        return objects_in(where, document)
    except reader.FileError as error:
        raise ManifestError(str(error)) from None


def _rank(body: Raw) -> int:
    return _FIRST.index(body["kind"]) if body["kind"] in _FIRST else len(_FIRST)


async def apply(store: ClusterStore, bodies: Sequence[Raw]) -> list[Raw]:
    """
    Apply objects in order, and return them as stored. The namespace defaults to `default`.

    Raises `ApiError` for the first rejected object, and `ManifestError` for an unknown kind.
    """
    cluster = SimulatedCluster(store, drops_nulls=True)
    return [await _apply(cluster, body) for body in bodies]


def needs_webhooks(store: ClusterStore, body: Raw, registration: Raw | None, deferred: Sequence[Raw]) -> bool:
    """Return whether a manifest must wait until these webhooks are served. `deferred` are the earlier ones that do."""
    if registration is None:
        return False
    if deferred and deferred[0]["kind"] in _FIRST:  # later objects may depend on a CRD or a Namespace
        return True
    try:
        kind = store.endpoint_of(body).kind
    except NotFound:
        return False
    if kind.qualified in registration["conversions"]:
        return True
    served = [kind.preferred.sibling(name).resource() for name in kind.served_versions]
    entries = (entry for one in registration["configurations"] for entry in one["webhooks"])
    rules = (rule for entry in entries for rule in Webhook.parse(entry, is_mutating=False).rules)
    return any(rule.resource.select(served) for rule in rules)


async def apply_deferred(store: ClusterStore, body: Raw) -> None:
    """Apply an object that needs webhooks. Raises `ManifestError` with its name, which a denial lacks."""
    try:
        await apply(store, [body])
    except ApiError as error:
        raise ManifestError(f"cannot apply {body['kind']} {reference(body)}: {error}") from error


def _fix_for(store: ClusterStore, body: Raw) -> str:
    """Return the advice for a manifest whose kind is not served."""
    group, kind = body["apiVersion"].rpartition("/")[0], body["kind"]
    if served := [one.api_version for one in store.resources() if (one.group, one.kind) == (group, kind)]:
        return f"change its apiVersion to {' or '.join(served)}"
    if "." not in group or any((one.group, one.kind) == (group, kind) for one in BUILTIN_RESOURCES):
        return "it is misspelled, or Kubernetes has removed it or does not store it by default"
    return "is its CRD missing?"


async def _apply(cluster: SimulatedCluster, body: Raw) -> Raw:
    try:
        endpoint = cluster.store.endpoint_of(body)  # a CRD is established as soon as it is stored
    except NotFound:
        kind, version = body["kind"], body["apiVersion"]
        raise ManifestError(f"no kind {kind} is served in {version}: {_fix_for(cluster.store, body)}") from None
    meta = body["metadata"]
    where = (meta.get("namespace") or "default") if endpoint.kind.namespaced else None
    # Force, because the files must win over later changes by other field managers.
    request = ApiRequest("apply", endpoint.resource(), meta["name"], where, body=body, manager=_MANAGER, force=True)
    stored: Raw = await cluster.send(request)
    return stored
