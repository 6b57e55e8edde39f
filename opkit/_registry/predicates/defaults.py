"""
Decide which updates of a primary object trigger a reconcile, before the user's filters apply.

The filters take the new body first, and tolerate absent and null fields.
"""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, metadata
from opkit._core.api.external_records import changes_right_to_delete
from opkit._core.config.settings import ReconcileStrategy

# Metadata fields whose changes trigger no reconcile by default.
_IGNORED = ("annotations", "finalizers", "labels", "ownerReferences")

DefaultFilter = Callable[[Raw, Raw, Collection[str]], bool]
"""A default filter, called with the new body, the old body and this operator's finalizer names."""


def default_filter(strategy: ReconcileStrategy, *, metadata_only: bool = False) -> DefaultFilter:
    if strategy == ReconcileStrategy.BY_RESOURCE_VERSION:
        return by_resource_version
    return by_metadata if metadata_only else by_generation


def by_metadata(new: Raw, old: Raw, finalizers: Collection[str] = ()) -> bool:
    """Accept what `by_generation` does, and changes of the metadata, which is all that the handler can see."""
    return by_generation(new, old, finalizers) or bool(ignored_parts(new, old))


def by_resource_version(new: Raw, old: Raw, finalizers: Collection[str] = ()) -> bool:
    """Accept every change of the resourceVersion. Versions are opaque, so only equality is tested."""
    version = metadata(new).get("resourceVersion")
    # Without a version, assume a change.
    return version is None or version != metadata(old).get("resourceVersion")


def by_generation(new: Raw, old: Raw, finalizers: Collection[str] = ()) -> bool:
    """
    Accept changes to an object's spec, its deletion state, our finalizers or its right to delete an external resource.

    Every update is accepted for Pods, and for kinds without a generation, such as ConfigMaps.
    """
    now, before = new.get("metadata") or {}, old.get("metadata") or {}
    generation, earlier = now.get("generation"), before.get("generation")
    # A lower generation is also a change: etcd was restored and may hold a different spec.
    if generation is None or earlier is None or generation != earlier:
        return True
    # Only newer servers give Pods a generation, and phase changes do not increase it.
    if new.get("kind") == "Pod" and new.get("apiVersion") == "v1":
        return True
    # The reconcile restores a missing finalizer.
    if _misses_any(now, finalizers) or _misses_any(before, finalizers):
        return True
    return advances_deletion(new, old) or changes_right_to_delete(new, old)


def ignored_parts(new: Raw, old: Raw) -> tuple[str, ...]:
    """Return the changed parts of an object that trigger no reconcile by default, such as `labels` and `status`."""
    now, before = new["metadata"], old["metadata"]
    parts = [part for part in _IGNORED if now.get(part) != before.get(part)]
    if new.get("status") != old.get("status"):
        parts.append("status")
    return tuple(parts)


def advances_deletion(new: Raw, old: Raw) -> bool:
    now, before = metadata(new), metadata(old)
    return bool(now.get("deletionTimestamp")) and _deletion(now) != _deletion(before)


def _misses_any(meta: Raw, finalizers: Collection[str]) -> bool:
    if not finalizers:
        return False
    present = meta.get("finalizers") or ()
    return any(name not in present for name in finalizers)


def _deletion(meta: Raw) -> tuple[object, ...]:
    """Return the metadata that changes as an object's deletion progresses: generation, timestamp and finalizers."""
    return meta.get("generation"), meta.get("deletionTimestamp"), meta.get("finalizers") or []
