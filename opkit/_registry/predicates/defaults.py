"""
The default filters: which updates of a primary object are worth a run, before the author's own filters.

Pure functions over two raw bodies, the new one first, as in the author's update filters. They never raise for
what a server may send: fields may be absent or null.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, metadata
from opkit._core.config.settings import ReconcileStrategy

# Of the metadata, what people and controllers write there.
_IGNORED = ("annotations", "finalizers", "labels", "ownerReferences")

DefaultFilter = Callable[[Raw, Raw, Collection[str]], bool]
"""
Whether an update, of the new and of the old body, is accepted by default.

The names are those of the finalizers that this operator puts on objects of this resource.
"""


def default_filter(strategy: ReconcileStrategy) -> DefaultFilter:
    return by_resource_version if strategy == ReconcileStrategy.BY_RESOURCE_VERSION else by_generation


def by_resource_version(new: Raw, old: Raw, finalizers: Collection[str] = ()) -> bool:
    """Every real change. Versions are opaque: equal or not is all that can be asked of them."""
    version = metadata(new).get("resourceVersion")
    # Where there is no version there is no saying that nothing changed.
    return version is None or version != metadata(old).get("resourceVersion")


def by_generation(new: Raw, old: Raw, finalizers: Collection[str] = ()) -> bool:
    """
    Accept changes of an object's spec, its deletion, and our finalizers on it.

    Every update is accepted for Pods, and for kinds without a generation, such as ConfigMaps.
    """
    now, before = new.get("metadata") or {}, old.get("metadata") or {}
    generation, earlier = now.get("generation"), before.get("generation")
    # A lower one is news too: the database was restored, and holds another spec than the one that was seen.
    if generation is None or earlier is None or generation != earlier:
        return True
    # Only newer servers give Pods a generation, and it does not count changes of the phase.
    if new.get("kind") == "Pod" and new.get("apiVersion") == "v1":
        return True
    # The run will put a lost finalizer back.
    if _misses_any(now, finalizers) or _misses_any(before, finalizers):
        return True
    return moves_deletion(new, old)


def ignored_parts(new: Raw, old: Raw) -> tuple[str, ...]:
    """What differs between two bodies of an object and is no reason for a run by default: `labels`, `status`, …"""
    now, before = new["metadata"], old["metadata"]
    parts = [part for part in _IGNORED if now.get(part) != before.get(part)]
    if new.get("status") != old.get("status"):
        parts.append("status")
    return tuple(parts)


def moves_deletion(new: Raw, old: Raw) -> bool:
    """Whether an update begins the deletion of an object, or moves it on."""
    now, before = metadata(new), metadata(old)
    return bool(now.get("deletionTimestamp")) and _deletion(now) != _deletion(before)


def _misses_any(meta: Raw, finalizers: Collection[str]) -> bool:
    if not finalizers:
        return False
    present = meta.get("finalizers") or ()
    return any(name not in present for name in finalizers)


def _deletion(meta: Raw) -> tuple[object, ...]:
    """What moves the deletion of a marked object on. Its status does not: each write of it would be a run."""
    return meta.get("generation"), meta.get("deletionTimestamp"), meta.get("finalizers") or []
