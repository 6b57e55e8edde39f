"""Decode and validate `metadata`, and protect the fields that the server manages."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import Cause, bad_value, forbidden_value, required, too_long
from opkit._apiserver.kinds.kind import Kind
from opkit._apiserver.schemas.schema import identity_causes
from opkit._core.api.body import Raw
from opkit._core.api.names import dns_label_problems, domain_problems, key_problems, segment_problems, value_problems
from opkit._kubemodel import decoding
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES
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


_ANNOTATIONS_LIMIT = 256 * 1024

_NAME_FORMATS: Mapping[tuple[str, str], Callable[[str], list[str]]] = {
    ("", "events"): segment_problems,
    ("", "namespaces"): dns_label_problems,
    ("", "services"): dns_label_problems,
    ("apps", "statefulsets"): dns_label_problems,
    ("policy", "poddisruptionbudgets"): segment_problems,
    ("rbac.authorization.k8s.io", "clusterrolebindings"): segment_problems,
    ("rbac.authorization.k8s.io", "clusterroles"): segment_problems,
    ("rbac.authorization.k8s.io", "rolebindings"): segment_problems,
    ("rbac.authorization.k8s.io", "roles"): segment_problems,
    # These include IPv6 addresses, and the APIService "v1.".
    **{(one.group, one.plural): segment_problems for one in BUILTIN_RESOURCES if one.is_plain_storage},
}
"""The validators of the resources whose names are not DNS subdomains."""

_STANDARD_FINALIZERS = frozenset({"kubernetes", "orphan", "foregroundDeletion"})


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
        found += causes(meta, is_builtin=False)
        yield from (Cause(cause.reason, f"{path}.{cause.field}", cause.message) for cause in found)


def name_causes(kind: Kind, meta: Raw) -> Iterator[Cause]:
    prefix = meta.get("generateName")
    if prefix and kind.key != ("", "replicationcontrollers"):  # of which kube-apiserver checks only the name
        for problem in _name_problems(kind.group, kind.plural, formats.as_prefix(prefix)):
            yield bad_value("metadata.generateName", prefix, problem)
    if name := meta.get("name"):
        for problem in _name_problems(kind.group, kind.plural, name):
            yield bad_value("metadata.name", name, problem)
    else:
        yield required("metadata.name", "name or generateName is required")


def causes(meta: Raw, *, is_builtin: bool) -> Iterator[Cause]:
    """Yield the validation errors of an object's labels, annotations, finalizers and owner references."""
    yield from _label_causes(meta.get("labels") or {})
    yield from _annotation_causes(meta.get("annotations") or {})
    yield from _finalizer_causes(meta.get("finalizers") or (), is_builtin)
    yield from _owner_causes(meta.get("ownerReferences") or ())


def change_causes(old: Raw, new: Raw) -> Iterator[Cause]:
    """Yield an error for each forbidden metadata change. Call this before `restore` overwrites the changes."""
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


def _name_problems(group: str, plural: str, name: str) -> list[str]:
    """Return the error messages for an invalid object name. The naming rules depend on the resource."""
    return _NAME_FORMATS.get((group, plural), domain_problems)(name)


def _label_causes(labels: Mapping[str, str]) -> Iterator[Cause]:
    for key, value in labels.items():
        yield from (bad_value("metadata.labels", key, problem) for problem in key_problems(key))
        yield from (bad_value("metadata.labels", value, problem) for problem in value_problems(value))


def _annotation_causes(annotations: Mapping[str, str]) -> Iterator[Cause]:
    size = 0
    for key, value in annotations.items():
        size += len(key) + len(value)
        # Unlike label keys, annotation keys may have capitals in the prefix.
        yield from (bad_value("metadata.annotations", key, problem) for problem in key_problems(key.lower()))
    if size > _ANNOTATIONS_LIMIT:
        yield too_long("metadata.annotations", _ANNOTATIONS_LIMIT)


def _finalizer_causes(finalizers: Sequence[str], is_builtin: bool) -> Iterator[Cause]:
    for index, name in enumerate(finalizers):
        if problems := key_problems(name):
            yield from (bad_value("metadata.finalizers", name, problem) for problem in problems)
        elif is_builtin and "/" not in name and name not in _STANDARD_FINALIZERS:
            yield bad_value(
                f"metadata.finalizers[{index}]",
                name,
                "name is neither a standard finalizer name nor is it fully qualified",
            )


def finalizer_warnings(new: Sequence[str], old: Sequence[str] = ()) -> Iterator[str]:
    """Yield the warnings for new finalizers of a custom resource that are not domain-qualified."""
    for name in sorted(set(new) - set(old) - _STANDARD_FINALIZERS):
        if "/" not in name:
            path = " including a path (/)" if "." in name else ""
            yield (
                f'metadata.finalizers: "{name}": prefer a domain-qualified finalizer name{path} to avoid accidental'
                " conflicts with other finalizer writers"
            )


def _owner_causes(owners: Sequence[Mapping[str, Any]]) -> Iterator[Cause]:
    path = "metadata.ownerReferences"
    for index, owner in enumerate(owners):
        for field in ("apiVersion", "kind", "name", "uid"):
            if not owner.get(field):
                yield required(f"{path}[{index}].{field}", "must not be empty")
    if sum(1 for owner in owners if owner.get("controller")) > 1:
        yield bad_value(path, len(owners), "Only one reference can have Controller set to true")
