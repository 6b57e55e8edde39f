"""
Decide which objects of an owned resource no handler can see, so that the cache keeps only their metadata.

The decision depends only on the object, and not on whether its owner exists. So an object becomes related only through
an event, which has its whole body.
"""

from collections.abc import Iterable

from opkit._core.api.body import Raw
from opkit._core.api.marks import GROUP_LABEL, OWNER_LABEL, PROVENANCE_ANNOTATION, find_mark
from opkit._core.api.resource import TrackedResource
from opkit._core.api.watch import cached_metadata

# Tools such as kapp and Rancher store a copy of the object in an annotation. No rule of opkit reads one this long.
_LONGEST_ANNOTATION = 1024


def is_unrelated(raw: Raw, owners: Iterable[TrackedResource]) -> bool:
    """Return whether an object is certainly no child of these resources, not even a restored or released one."""
    meta = raw["metadata"]
    labels, annotations = meta.get("labels") or {}, meta.get("annotations") or {}
    if GROUP_LABEL in labels or OWNER_LABEL in labels:
        return False
    if not isinstance(annotations, dict) or PROVENANCE_ANNOTATION in annotations:
        return False
    if meta.get("deletionTimestamp"):
        return False  # the condition of a finalizer may get it from any cache
    try:
        kinds = {reference["kind"] for reference in meta.get("ownerReferences") or ()}
    except TypeError, KeyError:
        return False
    return kinds.isdisjoint([owner.current.kind for owner in owners])


def metadata_of_unrelated(raw: Raw) -> Raw:
    """Return the part of an unrelated object that is cached. The object itself is not modified."""
    kept = cached_metadata(raw)
    meta = kept["metadata"]
    meta.pop("managedFields", None)
    if annotations := meta.get("annotations"):
        meta["annotations"] = {
            key: value
            for key, value in annotations.items()
            if len(str(value)) <= _LONGEST_ANNOTATION or find_mark("annotations", key)
        }
    return kept
