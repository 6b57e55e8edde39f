"""
Describe what the children of a kind have in common, so that `Comparer` can cache it. No I/O.

Most have the same *shape*: the same `managedFields`, and marks that differ only in names and UIDs.
"""

from collections.abc import Hashable
from typing import NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.marks import OWNER_LABEL, OWNERSHIP_MARKS, PARTS, PROVENANCE_ANNOTATION, find_mark
from opkit._core.api.tool_marks import LEFT_OUT
from opkit._kubemodel.field_sets import field, name_of
from opkit._runtime.apply.owned_fields import OwnedFields
from opkit._runtime.children.marks import origin_of
from opkit._runtime.children.ownership import Ownership

_NOTHING: Raw = {}
_REWRITTEN = ("opkit/", *(key for _, key in LEFT_OUT))
_COMMON_MARKS = [(part, key) for part, key in OWNERSHIP_MARKS if key not in (OWNER_LABEL, PROVENANCE_ANNOTATION)]


class Shape(NamedTuple):
    """Describe children whose owner and marks an apply leaves as they are."""

    marks: list[tuple[str, tuple[str, ...]]]
    """The keys that opkit adds to the labels and to the annotations."""
    fields: OwnedFields
    """The managed fields, without those marks and the owner reference."""

    def marked(self, manifest: Raw, child: Raw) -> Raw:
        """Return a manifest as it would be sent, which is with the owner and the marks that its child has."""
        stored = child["metadata"]
        meta = manifest["metadata"].copy()
        if "ownerReferences" in stored:
            meta["ownerReferences"] = [stored["ownerReferences"][0].copy()]  # a copy, because observers get it
        for part, keys in self.marks:
            values = meta[part] = meta.get(part, _NOTHING).copy()
            for key in keys:
                values[key] = stored[part][key]
        return {**manifest, "metadata": meta}


def is_plain(meta: Raw) -> bool:
    """Return whether opkit only adds to a manifest's metadata, and nothing in it affects what is added."""
    for part in PARTS:
        if part not in meta:
            continue
        if type(values := meta[part]) is not dict or not values:
            return False
        for key in values:
            if key.startswith(_REWRITTEN):
                return False
    return "ownerReferences" not in meta and "finalizers" not in meta


def common_marks(child: Raw, ownership: Ownership) -> Hashable:
    """Return a child's marks without names and UIDs, or `None` unless these are the child's and the owner's."""
    meta = child["metadata"]
    labels = meta.get("labels") or _NOTHING
    annotations = meta.get("annotations") or _NOTHING
    uid = ownership.reference["uid"]
    references = meta.get("ownerReferences")
    origin = annotations.get(PROVENANCE_ANNOTATION)
    if references not in (None, [ownership.reference]) or labels.get(OWNER_LABEL, uid) != uid:
        return None
    if origin is not None and origin != origin_of(child, ownership.author.operator, ownership.owner, uid):
        return None
    is_local = meta.get("namespace") == ownership.owner["metadata"].get("namespace")
    common: list[Hashable] = [references is None, OWNER_LABEL in labels, is_local, *annotations]
    for part, key in _COMMON_MARKS:
        common.append((labels if part == "labels" else annotations).get(key))
    return tuple(common)


def split_fields(own: Raw) -> tuple[Raw, Raw]:
    """Split a FieldsV1 tree into the fields that opkit may add to a manifest, and the others."""
    others = dict(own)
    meta = dict(others.pop(field("metadata"), {}))
    added = {}
    if (references := meta.pop(field("ownerReferences"), None)) is not None:
        added[field("ownerReferences")] = references
    for part in PARTS:
        keys = dict(meta.get(field(part), {}))
        if steps := [step for step in keys if find_mark(part, name_of(step))]:
            added[field(part)] = {step: keys.pop(step) for step in steps}
            meta[field(part)] = keys
            if not keys:
                del meta[field(part)]
    if meta:
        others[field("metadata")] = meta
    return {field("metadata"): added}, others
