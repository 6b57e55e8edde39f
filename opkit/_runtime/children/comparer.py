"""
Decide from the cache whether an apply would change a child (rules 7.25 to 7.27). No I/O.

Most children of a kind have the same *shape*: the same `managedFields`, and marks that differ only in names and UIDs.
What follows from a shape is worked out once. Each child also keeps its last *verdict* that an apply changes nothing,
which holds for as long as the manifest and the child, apart from its status, stay the same.
"""

from collections.abc import Hashable
from typing import NamedTuple

import msgspec

from opkit._core.api.body import Raw, identity
from opkit._core.api.marks import OWNER_LABEL, OWNERSHIP_MARKS, PARTS, PROVENANCE_ANNOTATION, find_mark
from opkit._core.api.resource import Resource
from opkit._core.api.tool_marks import LEFT_OUT
from opkit._kubemodel.field_sets import field, name_of
from opkit._runtime.apply.no_op_applies import Comparison, Fields, OwnedCache, fields_of
from opkit._runtime.cache.applied_fields import AddedMarks, PackedEntries
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.children.rules.inherited import needed_opt_out
from opkit._runtime.children.rules.manifests import add_owner, encode_string_data
from opkit._runtime.children.rules.marks import HELM_POLICY_ANNOTATION, origin_of
from opkit._runtime.children.rules.ownership import Ownership, has_same_marks
from opkit._runtime.writer.kind_schemas import may_have_null
lazy from opkit._runtime.apply.apply_comparison import KindModel, OwnedFields

# A named tuple evaluates its annotations, so an alias keeps this import lazy.
type _OwnedFields = OwnedFields

_NOTHING: Raw = {}
_REWRITTEN = ("opkit/", HELM_POLICY_ANNOTATION, *(key for _, key in LEFT_OUT))
_COMMON_MARKS = [(part, key) for part, key in OWNERSHIP_MARKS if key not in (OWNER_LABEL, PROVENANCE_ANNOTATION)]

_Cached = tuple[OwnedCache, Raw, PackedEntries | None]


_encode = msgspec.msgpack.Encoder(decimal_format="number", enc_hook=str.__str__).encode


class Shape(NamedTuple):
    """Describe children whose owner and marks an apply leaves as they are."""

    marks: AddedMarks
    fields: _OwnedFields
    """The managed fields, without those marks and the owner reference."""


def compare_unmarked(call: ObjectCall, resource: Resource, manifest: Raw, ownership: Ownership) -> Comparison | None:
    """
    Compare a manifest that has no owner and no marks yet. The result's manifest has those of the child.

    Return `None` if the child's shape does not show that they stay, or if the comparison needs a request.
    """
    if "stringData" in manifest and resource.kind_key == ("", "secrets"):
        encode_string_data(manifest)
    body = call.writer.unset.omit_without_request(resource, manifest) if may_have_null(manifest) else manifest
    if body is None or "resourceVersion" in body["metadata"]:
        return None
    if (cached := find(call, "apply", resource, body["metadata"])) is None or (packed := cached[2]) is None:
        return None
    cache, child, _ = cached
    model = cache.model(resource)
    verdicts, uid, inputs = cache.store.verdicts, identity(child), _hash_of_apply(body, packed, ownership, model)
    if (verdict := verdicts.get(uid)) is not None and verdict[0] == inputs:
        marks, is_no_op = verdict[1], True
    elif (shape := _known_shape(call, resource, body, cached, ownership, model)) is not None:
        marks, is_no_op = shape.marks, model.is_no_op(body, child, shape.fields, packed.compressed)
        if is_no_op and inputs is not None:
            verdicts[uid] = (inputs, marks)
    else:
        return None
    if "ownerReferences" not in child["metadata"] and needed_opt_out(body, ownership.owner):
        return None
    sent = _marked(body, child, marks)
    return Comparison(resource, sent, call.manager, cache, child, is_no_op, not is_no_op and model.needs_schema)


def compare(
    call: ObjectCall, resource: Resource, manager: str, ownership: Ownership | None, manifest: Raw
) -> Comparison | None:
    """Compare a manifest with its child. Return `None` if the cache can't decide, or the ownership may change."""
    meta = manifest["metadata"]
    if "resourceVersion" in meta or (cached := find(call, "apply", resource, meta)) is None:
        return None
    cache, child, packed = cached
    if packed is None or (settled := _settled_fields(call, resource, manager, ownership, manifest, cached)) is None:
        return None
    model = cache.model(resource)
    is_no_op = model.is_no_op(manifest, child, model.fields(*settled), packed.compressed)
    return Comparison(resource, manifest, manager, cache, child, is_no_op, not is_no_op and model.needs_schema)


def is_current(call: ObjectCall, comparison: Comparison) -> bool:
    """Return whether a comparison still holds after the handler call has waited."""
    cached = find(call, "apply", comparison.resource, comparison.child["metadata"])
    return cached is not None and cached[1] == comparison.child  # the cache may have deserialized it again


def may_skip(call: ObjectCall, verb: str, resource: Resource) -> bool:
    """Return whether the cache may save a request."""
    return call.trusts_cache and not call.state.switches.must_send(verb, resource)


def find(call: ObjectCall, verb: str, resource: Resource, meta: Raw) -> _Cached | None:
    """Return a child, with its cache and its managed fields, if these may save a request of its owner."""
    name = meta["name"]
    namespace = meta.get("namespace")
    seen = call.seen.get((resource.kind_name, namespace, name), 0) if call.seen else 0
    for cache in call.controller.secondaries.caches_of(resource):
        if (found := cache.trusted_child(resource, name, namespace, seen)) is not None:
            return (cache, *found) if may_skip(call, verb, resource) else None
    return None


def _hash_of_apply(manifest: Raw, packed: PackedEntries, ownership: Ownership, model: KindModel) -> int | None:
    """Return a hash of all that a verdict depends on apart from the child's body, or `None` if it can't be kept."""
    if "status" in manifest:
        return None
    try:
        content = _encode(manifest)
    except TypeError, ValueError, OverflowError, RecursionError:
        return None
    owner = (*ownership.reference.values(), ownership.owner["metadata"].get("namespace"))
    return hash(
        (content, packed.compressed, owner, ownership.manager, ownership.options, ownership.author, model.number)
    )


def _known_shape(
    call: ObjectCall, resource: Resource, manifest: Raw, cached: _Cached, ownership: Ownership, model: KindModel
) -> Shape | None:
    """Return a child's shape, if it has one that holds for a manifest. It is worked out for the first such child."""
    _, child, packed = cached
    if packed is None or not _is_plain(manifest["metadata"]) or (common := _common_marks(child, ownership)) is None:
        return None
    key = (ownership.options, common, packed.compressed)
    try:
        shape: Shape | None = model.shapes[key]
    except KeyError:
        shape = _shape_of(call, resource, cached, ownership)
        model.shapes.put(key, shape, packed.size + len(repr(common)))
    return shape


def _marked(manifest: Raw, child: Raw, marks: AddedMarks) -> Raw:
    """Return a manifest as it would be sent, which is with the owner and the marks that its child has."""
    stored = child["metadata"]
    meta = manifest["metadata"].copy()
    if "ownerReferences" in stored:
        meta["ownerReferences"] = [stored["ownerReferences"][0].copy()]  # a copy, because observers get it
    for part, keys in marks:
        values = meta[part] = meta.get(part, _NOTHING).copy()
        for key in keys:
            values[key] = stored[part][key]
    return {**manifest, "metadata": meta}


def _entries_of(call: ObjectCall, cached: _Cached) -> list[Raw]:
    """Return a child's `managedFields`, or none unless its changes reconcile the handled object."""
    cache, child, packed = cached
    return packed.unpack() if packed is not None and call.uid in cache.owners(child) else []


def _settled_fields(
    call: ObjectCall, resource: Resource, manager: str, ownership: Ownership | None, manifest: Raw, cached: _Cached
) -> Fields | None:
    """Return a child's managed fields, unless an apply would change who owns the child or those fields."""
    if ownership is not None and not ownership.is_settled(manifest, cached[1], call.state.author.operator):
        return None
    entries = _entries_of(call, cached)
    may_migrate = len(entries) > 1 and manager == call.manager
    if may_migrate and call.state.applies.migration.has_former_manager(manifest, call.uid, entries):
        return None
    return fields_of(entries, manager, resource)


def _shape_of(call: ObjectCall, resource: Resource, cached: _Cached, ownership: Ownership) -> Shape | None:
    """Return a child's shape, or `None` if what opkit adds to a manifest could change the child."""
    cache, child, _ = cached
    if call.state.applies.migration.may_have_former_manager(_entries_of(call, cached)):
        return None  # that depends on the handler's fields
    names = {key: child["metadata"][key] for key in ("name", "namespace") if key in child["metadata"]}
    empty = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": names}
    if not ownership.options.is_cross_namespace:
        add_owner(empty, ownership.owner, ownership.reference)
    manifest = ownership.prepared(empty, child)
    if ownership.options.group is not None and not has_same_marks(manifest, child):
        return None
    meta = manifest["metadata"]
    fields = _settled_fields(call, resource, call.manager, ownership, manifest, cached)
    if fields is None or meta.get("ownerReferences") != child["metadata"].get("ownerReferences"):
        return None
    model = cache.model(resource)
    added_fields, handler_fields = _split_fields(fields.own)
    if ownership.reference["uid"] in repr(handler_fields):
        return None  # the key of a shape has a placeholder for it
    if not model.is_no_op(manifest, child, model.fields(added_fields, fields.others)):
        return None
    marks: list[tuple[str, tuple[str, ...]]] = [(part, tuple(meta[part])) for part in PARTS if part in meta]
    return Shape(marks, model.fields(handler_fields, fields.others))


def _is_plain(meta: Raw) -> bool:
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


def _common_marks(child: Raw, ownership: Ownership) -> Hashable:
    """Return a child's marks without names and UIDs, or `None` unless these are the child's and the owner's."""
    meta = child["metadata"]
    labels = meta.get("labels") or _NOTHING
    annotations = meta.get("annotations") or _NOTHING
    uid = ownership.reference["uid"]
    references = meta.get("ownerReferences")
    origin = annotations.get(PROVENANCE_ANNOTATION)
    if references not in (None, [ownership.reference]) or labels.get(OWNER_LABEL, uid) != uid:
        return None
    if HELM_POLICY_ANNOTATION in annotations:
        return None  # its value may retain the child
    if origin is not None and origin != origin_of(child, ownership.author.operator, ownership.owner, uid):
        return None
    is_local = meta.get("namespace") == ownership.owner["metadata"].get("namespace")
    common: list[Hashable] = [references is None, OWNER_LABEL in labels, is_local, *annotations]
    for part, key in _COMMON_MARKS:
        common.append((labels if part == "labels" else annotations).get(key))
    return tuple(common)


def _split_fields(own: Raw) -> tuple[Raw, Raw]:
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
