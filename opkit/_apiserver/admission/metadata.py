"""Decode and validate `metadata`, and protect the fields that the server manages."""

from collections.abc import Iterable, Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import names
from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import Cause, bad_value, forbidden_value, required
from opkit._apiserver.kinds.kind import Kind
from opkit._apiserver.schemas.schema import identity_causes
from opkit._core.api.body import Raw
from opkit._core.api.names import dns_label_problems, segment_problems
from opkit._kubemodel import decoding
from opkit._kubemodel.errors import DecodeError
from opkit._kubemodel.structure import SchemaValue

_TYPE = "meta.v1.ObjectMeta"

SYSTEM_FIELDS = (
    "uid",
    "creationTimestamp",
    "generation",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "resourceVersion",
)
"""The metadata fields that the API server manages. An update keeps their stored values, whatever the request says."""


def clean(body: Raw, unknown: list[str]) -> Raw:
    """
    Return a copy of a body's metadata without unknown, empty and null fields.

    The paths of unknown fields are added to `unknown`. Raises `DecodeError` for a value of the wrong type.
    """
    return _read(body.get("metadata"), "metadata", unknown)


def clean_embedded(owner: Raw, path: str, unknown: list[str]) -> Raw:
    """Return the metadata of the embedded resource at `path`, without unknown, empty and null fields."""
    try:
        return _read(owner["metadata"], f"{path}.metadata", unknown)
    except DecodeError as problem:
        shown = errors.show(owner["metadata"])
        raise DecodeError(f"{path}.metadata: Invalid value: {shown}: {problem}") from None


def _read(meta: Any, path: str, unknown: list[str]) -> Raw:
    if meta is None:
        return {}
    found: list[str] = []
    made = decoding.decode(_TYPE, meta, found)
    unknown += [f"{path}.{field}" for field in found]
    return made


def embedded_causes(resources: Iterable[SchemaValue]) -> Iterator[Cause]:
    """Validate the apiVersion, kind and metadata of embedded resources."""
    for nested in resources:
        path, value, _ = nested
        yield from identity_causes(nested)
        meta = value.get("metadata") or {}
        found = [bad_value("metadata.name", meta["name"], text) for text in segment_problems(meta.get("name") or "")]
        if space := meta.get("namespace"):
            found += [bad_value("metadata.namespace", space, text) for text in dns_label_problems(space)]
        found += names.label_causes(meta.get("labels") or {})
        found += names.annotation_causes(meta.get("annotations") or {})
        found += names.finalizer_causes(meta.get("finalizers") or (), is_builtin=False)
        found += names.owner_causes(meta.get("ownerReferences") or ())
        yield from (Cause(cause.reason, f"{path}.{cause.field}", cause.message) for cause in found)


def name_causes(kind: Kind, meta: Raw) -> Iterator[Cause]:
    """Yield the validation errors of a new object's `name` and `generateName`."""
    prefix = meta.get("generateName")
    if prefix and kind.key != ("", "replicationcontrollers"):  # of which kube-apiserver checks only the name
        for problem in names.name_problems(kind.group, kind.plural, formats.as_prefix(prefix)):
            yield bad_value("metadata.generateName", prefix, problem)
    if name := meta.get("name"):
        for problem in names.name_problems(kind.group, kind.plural, name):
            yield bad_value("metadata.name", name, problem)
    else:
        yield required("metadata.name", "name or generateName is required")


def causes(kind: Kind, meta: Raw) -> Iterator[Cause]:
    """Yield the validation errors of an object's labels, annotations, finalizers and owner references."""
    yield from names.label_causes(meta.get("labels") or {})
    yield from names.annotation_causes(meta.get("annotations") or {})
    yield from names.finalizer_causes(meta.get("finalizers") or (), kind.is_builtin)
    yield from names.owner_causes(meta.get("ownerReferences") or ())


def change_causes(old: Raw, new: Raw) -> Iterator[Cause]:
    """
    Yield a validation error for each forbidden metadata change. Call this before `restore` overwrites the changes.
    """
    # Other server-managed fields are restored silently, because clients send back whole objects.
    for field in ("uid", "deletionTimestamp", "deletionGracePeriodSeconds"):
        if field in new and new[field] != old.get(field):
            yield bad_value(f"metadata.{field}", new[field], "field is immutable")
    if old.get("deletionTimestamp"):
        added = [name for name in new.get("finalizers") or () if name not in (old.get("finalizers") or ())]
        if added:
            yield forbidden_value(
                "metadata.finalizers",
                "no new finalizers can be added if the object is being deleted, found new finalizers "
                f"{errors.show(added)}",
            )


def restore(old: Raw, new: Raw) -> None:
    """Copy the server-managed fields from the old metadata to the new."""
    for field in SYSTEM_FIELDS:
        if field in old:
            new[field] = old[field]
        else:
            new.pop(field, None)
    new["name"] = old["name"]
    if "namespace" in old:
        new["namespace"] = old["namespace"]
    else:
        new.pop("namespace", None)
