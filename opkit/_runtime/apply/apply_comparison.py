"""
Work out whether a server-side apply would change an object, without sending it.

It would not if its field manager already owns exactly the manifest's fields, and these have the values that the server
would store. The manager's FieldsV1 tree guides the comparison. Every unclear case counts as a change.

The merge rules, defaults and normal forms of a kind come from `opkit._kubemodel`.
"""

import functools
import hashlib
from collections.abc import Callable, Hashable
from typing import Any

import msgspec

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.bounded_dict import BoundedDict
from opkit._kubemodel import decoding, field_sets, types
from opkit._kubemodel.errors import DecodeError
from opkit._kubemodel.field_rules import MergeRules, SchemaRules, type_rules
from opkit._kubemodel.structure import SchemaNode
from opkit._runtime.apply.owned_fields import MISSING, Difference, OwnedFields
from opkit._runtime.apply.sized_dict import SizedDict

# Bytes of `managedFields` as JSON, for each watch. Their shapes take up to 30 times as much.
_SHAPES_SIZE = 64 * 1024

# How many results of the normalization are kept for a kind. Each takes about 150 bytes.
_NORMAL_FORMS = 10_000

# Unlike `==`, MessagePack tells 1 from True. By default, a Decimal is encoded like its string.
# The hook encodes a `SecretText`, and rejects all but strings.
_ENCODER = msgspec.msgpack.Encoder(decimal_format="number", enc_hook=str.__str__)

# Malformed data from a handler, a schema or the cache must lead to a request, which the server then judges.
_MALFORMED = (AttributeError, LookupError, TypeError, ValueError, OverflowError, RecursionError, DecodeError)


class KindModel:
    """Compare applies with the objects of one kind, as the API server would merge and store them."""

    def __init__(self, resource: Resource, schema: Raw | None = None) -> None:
        """Create the model from the kind's Go type, or else from its OpenAPI v3 schema."""
        self.resource = resource
        self.shapes: SizedDict[Hashable, Any] = SizedDict(_SHAPES_SIZE)
        """The shapes of `Comparer`, which hold only for this schema."""
        self._normal_forms: BoundedDict[bytes, None] = BoundedDict(_NORMAL_FORMS)
        """The digests of the differences that normalization has explained, such as `0.5` and `500m`."""
        self._rules: MergeRules = SchemaRules(schema or {}, is_root=True)
        self._normalize: Callable[[Raw, list[str]], Raw] | None = None
        """A function that returns a manifest as it would be stored, and adds the fields that it drops to the list."""
        if (builtin := types.kind_type(resource.api_version, resource.kind)) is not None:
            self._rules, self._normalize = type_rules(builtin.name), functools.partial(decoding.decode, builtin.name)
        elif schema is not None:
            self._normalize = functools.partial(_normalize_custom, schema)

    @property
    def needs_schema(self) -> bool:
        """Return whether the kind's defaults and atomic maps are unknown."""
        return self._normalize is None

    def with_defaults(self, manifest: Raw) -> Raw:
        """Return a manifest with the defaults that the server adds, as far as they are known."""
        try:
            return manifest if self._normalize is None else self._normalize(manifest, decoding.DroppedFields())
        except _MALFORMED:
            return manifest

    def fields(self, own: Raw, others: list[Raw]) -> OwnedFields:
        """Prepare the FieldsV1 tree of an apply's field manager, given those of the other managers."""
        return OwnedFields(own, others, self._rules)

    def is_no_op(self, manifest: Raw, live: Raw, fields: OwnedFields, shape: bytes | None = None) -> bool:
        """
        Return whether an apply certainly changes neither the values of `live` nor their ownership.

        `shape` identifies the fields, so that manifests that differ from their objects alike are normalized only once.
        """
        differences: list[Difference] = []
        try:
            sent = _ownable(self.resource, manifest, live, fields.tree)
            if not (sent and fields.tree):
                return not (sent or fields.tree)
            if not fields.matches(sent, live, (), differences):
                return False
            return not differences or self._are_normal_forms(differences, sent, shape)
        except _MALFORMED:
            return False

    def _are_normal_forms(self, differences: list[Difference], sent: Raw, shape: bytes | None) -> bool:
        """Return whether the server would store all differing values as the object has them."""
        if self._normalize is None:
            return False
        digest = None if shape is None else _digest(differences, sent, shape)
        if digest in self._normal_forms:
            return True
        dropped = decoding.DroppedFields()
        stored = self._normalize(sent, dropped)
        # The server may know a field that the model does not.
        if dropped or not all(difference.vanishes_in(stored) for difference in differences):
            return False
        if digest is not None:
            self._normal_forms[digest] = None
        return True


def _digest(differences: list[Difference], manifest: Raw, shape: bytes) -> bytes | None:
    """Return a digest of all that decides on some differences, or `None` if a value can't be encoded."""
    values = [(path, sent) if live is MISSING else (path, sent, live) for path, sent, live, _ in differences]
    context = manifest if any(difference.needs_context for difference in differences) else None
    try:
        return hashlib.sha256(_ENCODER.encode((shape, values, context))).digest()
    except _MALFORMED:
        return None


def _normalize_custom(schema: Raw, manifest: Raw, dropped: list[str]) -> Raw:
    """Return a custom object with its schema's defaults, and its metadata in normal form."""
    stored = SchemaNode(schema, is_root=True).complete(manifest, dropped)
    return {**stored, "metadata": decoding.decode("meta.v1.ObjectMeta", manifest.get("metadata", {}), dropped)}


def _ownable(resource: Resource, manifest: Raw, live: Raw, own: Raw) -> Raw:
    """Return a manifest without the fields that only identify the object, or that the server ignores."""
    sent = manifest.copy()
    meta = sent.pop("metadata").copy()
    del sent["apiVersion"], sent["kind"], meta["name"]
    meta.pop("namespace", None)
    if "status" in sent and "status" in resource.subresources and field_sets.field("status") not in own:
        del sent["status"]
    for key in ("uid", "creationTimestamp"):
        if key in meta and meta[key] in (None, live["metadata"].get(key)):
            del meta[key]
    if meta:
        sent["metadata"] = meta
    return sent
