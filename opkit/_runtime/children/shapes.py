"""
Find the children whose apply would change nothing, before their manifests are checked and marked (rule 7.25).

Most children of a kind have the same *shape*: the same `managedFields`, and marks that differ only in names and UIDs.
Whether an apply would change their ownership is decided once for each shape, by the code that prepares every apply.
For each child, only the handler's own fields are then compared. Any other result leaves the decision to `CachedApply`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Hashable
from typing import NamedTuple

import msgspec

from opkit._core.api.body import Body, Raw, clone
from opkit._core.api.marks import (
    GROUP_LABEL,
    INSTALLATION_LABEL,
    KEEP_ANNOTATION,
    OWNER_KIND_ANNOTATION,
    OWNER_LABEL,
    PARTS,
    PROVENANCE_ANNOTATION,
    find_mark,
)
from opkit._core.api.resource import Resource
from opkit._core.api.watch import LAST_APPLIED
from opkit._kubemodel.field_sets import field, name_of
from opkit._runtime.apply.field_record import record_key
from opkit._runtime.apply.no_op_applies import ComparedApply, OwnedCache, fields_of
from opkit._runtime.apply.owned_fields import OwnedFields
from opkit._runtime.children.decisions import ChildOptions
from opkit._runtime.children.executor import Executor
from opkit._runtime.children.manifests import encode_string_data, owner_reference
from opkit._runtime.children.marks import origin_of
from opkit._runtime.children.ownership import Ownership
from opkit._runtime.writer.unset_fields import may_have_null

AddMarks = Callable[[Raw, Raw], tuple[Raw, Ownership] | None]
"""A function that marks a manifest for a cached child. It returns `None` if the child needs more than an apply."""

_NOTHING: Raw = {}


class Shape(NamedTuple):
    """Describe children whose owner and marks an apply leaves as they are."""

    options: ChildOptions
    marks: list[tuple[str, tuple[str, ...]]]
    """The keys that opkit adds to the labels and to the annotations."""
    fields: OwnedFields
    """The managed fields, without those marks and the owner reference."""


@dataclasses.dataclass(eq=False, slots=True)
class Unchanged(ComparedApply):
    """Describe an apply that would not change a cached child."""

    child: Raw
    options: ChildOptions

    def is_current(self, executor: Executor) -> bool:
        """Return whether the comparison still holds after the handler call has waited."""
        meta = self.child["metadata"]
        found = executor.trusted_child("apply", self.resource, meta["name"], meta.get("namespace"))
        return found is not None and found[1] == self.child  # the cache may have deserialized it again

    def skip(self, executor: Executor) -> Body:
        """Record that the apply is not sent, and return a copy of the child."""
        executor.targets.definitions.add(self.manifest)
        executor.writer.skip_apply(self, self.child, executor.written_by)
        return Body.taking(msgspec.to_builtins(self.child))  # the fastest deep copy of plain JSON


@dataclasses.dataclass(eq=False, slots=True)
class ShapeComparison:
    """Compare manifests that have no marks with the cached children of the handled object."""

    executor: Executor
    owner: Raw
    reference: Raw

    def find_unchanged(
        self, resource: Resource, manifest: Raw, marks_key: Hashable, add_marks: AddMarks
    ) -> Unchanged | None:
        """Return the apply if it would change nothing. `marks_key` must hold all that `add_marks` differs in."""
        meta = manifest["metadata"]
        if (cached := self.executor.trusted_child("apply", resource, meta["name"], meta.get("namespace"))) is None:
            return None
        cache, child, packed = cached
        if packed is None or (marks := self._common_marks(child)) is None:
            return None
        model = cache.model(resource)
        key = (marks_key, marks, packed.compressed)
        try:
            shape: Shape | None = model.shapes[key]
        except KeyError:
            shape = self._decide(resource, cache, child, packed.unpack(), add_marks)
            model.shapes.put(key, shape, packed.size + len(repr(marks)))
        if shape is None or (body := self._as_sent(resource, manifest)) is None:
            return None
        if not model.is_no_op(body, child, shape.fields, packed.compressed):
            return None
        marked = _with_marks_of(child, shape, body, self.reference)
        return Unchanged(resource, marked, self.executor.manager, (cache,), child, shape.options)

    def _as_sent(self, resource: Resource, manifest: Raw) -> Raw | None:
        """Return a manifest without `stringData` and unset fields, or `None` if that needs a request."""
        if "stringData" in manifest and resource.kind_key == ("", "secrets"):
            manifest = clone(manifest)
            encode_string_data(manifest)
        if may_have_null(manifest):
            return self.executor.writer.unset.omit_without_request(resource, manifest)
        return manifest

    def _common_marks(self, child: Raw) -> Hashable:
        """Return a child's marks without names and UIDs, or `None` unless these are the child's and the owner's."""
        meta = child["metadata"]
        labels = meta.get("labels") or _NOTHING
        annotations = meta.get("annotations") or _NOTHING
        uid = self.reference["uid"]
        references = meta.get("ownerReferences")
        origin = annotations.get(PROVENANCE_ANNOTATION)
        if references not in (None, [self.reference]) or labels.get(OWNER_LABEL, uid) != uid:
            return None
        if origin is not None and origin != origin_of(child, self.executor.state.author.operator, self.owner, uid):
            return None
        return (
            references is None,
            origin is None,
            OWNER_LABEL in labels,
            record_key(self.executor.manager) in annotations,
            meta.get("namespace") == self.owner["metadata"].get("namespace"),
            labels.get(GROUP_LABEL),
            labels.get(INSTALLATION_LABEL),
            annotations.get(OWNER_KIND_ANNOTATION),
            annotations.get(KEEP_ANNOTATION),
        )

    def _decide(
        self, resource: Resource, cache: OwnedCache, child: Raw, entries: list[Raw], add_marks: AddMarks
    ) -> Shape | None:
        """Return a child's shape, or `None` if what opkit adds to a manifest could change the child."""
        fields = fields_of(entries, self.executor.manager, resource)
        if fields is None or self.reference["uid"] not in cache.owners(child):
            return None
        if self.executor.state.applies.migration.may_have_former_manager(entries):
            return None
        names = {key: child["metadata"][key] for key in ("name", "namespace") if key in child["metadata"]}
        empty = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": names}
        if (marked := add_marks(empty, child)) is None:
            return None
        manifest, ownership = marked
        model = cache.model(resource)
        added_fields, handler_fields = _split(fields.own)
        is_settled = ownership.is_settled(manifest, child, self.executor.state.author.operator)
        if not (is_settled and model.is_no_op(manifest, child, model.fields(added_fields, fields.others))):
            return None
        meta = manifest["metadata"]
        if meta.get("ownerReferences") != child["metadata"].get("ownerReferences"):
            return None
        marks: list[tuple[str, tuple[str, ...]]] = [(part, tuple(meta[part])) for part in PARTS if part in meta]
        return Shape(ownership.options, marks, model.fields(handler_fields, fields.others))


def find_unchanged_apply(
    executor: Executor, resource: Resource, manifest: Raw, ownership: Ownership
) -> Unchanged | None:
    """Return a `cluster.apply` whose only owner is the handled object, if it would change nothing."""
    meta = dict(manifest["metadata"])
    if executor.handled is None or meta.pop("ownerReferences") != [owner_reference(executor.handled.raw)]:
        return None

    def add_marks(empty: Raw, child: Raw) -> tuple[Raw, Ownership]:
        empty["metadata"]["ownerReferences"] = [ownership.reference]
        return ownership.with_origin(empty, stored=ownership.marks_of(child, executor.state.author.operator)), ownership

    marks_key = (ownership.options.adopt, ownership.options.rules)
    shapes = ShapeComparison(executor, ownership.owner, ownership.reference)
    return shapes.find_unchanged(resource, {**manifest, "metadata": meta}, marks_key, add_marks)


def _split(own: Raw) -> tuple[Raw, Raw]:
    """Split a FieldsV1 tree into the fields that opkit may add to a manifest or rewrite in it, and the others."""
    others = dict(own)
    meta = dict(others.pop(field("metadata"), {}))
    added = {}
    if (references := meta.pop(field("ownerReferences"), None)) is not None:
        added[field("ownerReferences")] = references
    for part in PARTS:
        keys = dict(meta.get(field(part), {}))
        if steps := [step for step in keys if find_mark(part, name_of(step)) or name_of(step) == LAST_APPLIED]:
            added[field(part)] = {step: keys.pop(step) for step in steps}
            meta[field(part)] = keys
            if not keys:
                del meta[field(part)]
    if meta:
        others[field("metadata")] = meta
    return {field("metadata"): added}, others


def _with_marks_of(child: Raw, shape: Shape, manifest: Raw, reference: Raw) -> Raw:
    """Return a manifest as it would be sent. The shape shows that it would get the marks that the child has."""
    stored = child["metadata"]
    meta = dict(manifest["metadata"])
    if "ownerReferences" in stored:
        meta["ownerReferences"] = [reference]  # not the cached list, because observers get the manifest
    for part, keys in shape.marks:
        values = meta[part] = dict(meta.get(part) or ())
        for key in keys:
            values[key] = stored[part][key]
    return {**manifest, "metadata": meta}
