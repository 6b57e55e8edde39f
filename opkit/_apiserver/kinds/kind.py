"""
Describe kinds and their versions, both built-in and custom.

An `Endpoint` is a kind in one served version. It converts between stored records and API bodies.
"""

import dataclasses
import functools
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Protocol

from opkit._apiserver import errors
from opkit._apiserver.schemas.schema import Schema
from opkit._apiserver.storage.records import Record, decode, encode
from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource, version_rank
from opkit._kubemodel import structure

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
SUBRESOURCE_VERBS = {
    "binding": ("create",),
    "ephemeralcontainers": ("get", "patch", "update"),
    "eviction": ("create",),
    "finalize": ("update",),
    "log": ("get",),
    "resize": ("get", "patch", "update"),
    "scale": ("get", "patch", "update"),
    "status": ("get", "patch", "update"),
    "token": ("create",),
}
METADATA_FIELDS = frozenset({"metadata.name", "metadata.namespace"})

Conversion = Callable[[Raw], Raw]


class Converter(Protocol):
    def converts(self, kind: Kind) -> bool:
        """Return whether a kind has a conversion webhook."""

    def is_bypassed(self) -> bool:
        """Return whether the current request stores objects in its own API version."""

    def convert(self, kind: Kind, bodies: Sequence[Raw], api_version: str, is_partial: bool = False) -> list[Raw]:
        """Return copies of objects in another API version. Raises 500 if the webhook fails."""


@dataclasses.dataclass(frozen=True, slots=True)
class PrinterColumn:
    """Describe one column that `kubectl get` prints, as in a CRD's `additionalPrinterColumns`."""

    name: str
    type: str
    path: str
    description: str = ""
    format: str = ""
    priority: int = 0


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class KindVersion:
    name: str
    subresources: frozenset[str] = frozenset()
    schema: Schema | None = None
    scale: Mapping[str, str] | None = None
    columns: tuple[PrinterColumn, ...] = ()
    selectable: frozenset[str] = frozenset()
    """The additional paths that field selectors may use in this version."""
    served: bool = True
    is_storage: bool = False
    """Whether this is the storage version of a custom resource."""
    warning: str = ""
    """The deprecation warning for clients that use this version."""
    to_storage: Conversion | None = None
    from_storage: Conversion | None = None

    @property
    def has_status(self) -> bool:
        return "status" in self.subresources


@dataclasses.dataclass(frozen=True, eq=False)
class Kind:
    """
    Describe a Kubernetes kind: its names, versions and verbs.

    `has_generation` is whether `metadata.generation` is maintained. `storage` is the (group, plural) of another kind
    whose stored objects this kind shares, as for Events. `fields` are the paths that field selectors support. `revised`
    is the resourceVersion of the last schema change; older objects may not match the schema.
    """

    group: str
    plural: str
    kind: str
    versions: tuple[KindVersion, ...]
    namespaced: bool = True
    singular: str = ""
    list_kind: str = ""
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    is_builtin: bool = True
    has_generation: bool = True
    fields: frozenset[str] = METADATA_FIELDS
    storage: tuple[str, str] = ("", "")
    revised: int = 0
    aliases: frozenset[str] = frozenset()
    """
    Other spellings of the kind's name that requests may use.

    A test fixture that has to guess a CRD from a plural may get the spelling wrong, such as `Webapp` for `WebApp`.
    """
    converter: Converter | None = None
    is_plain_storage: bool = False
    """Whether Kubernetes has this kind, but it is served like a custom resource. `is_builtin` is then false."""

    @property
    def has_crd(self) -> bool:
        return not self.is_builtin and not self.is_plain_storage

    @functools.cached_property
    def names(self) -> frozenset[str]:
        """Return the lowercase names by which a client can refer to this kind without its API group."""
        return frozenset(map(str.lower, (self.plural, self.singular or self.kind, self.kind, *self.short_names)))

    @property
    def storage_version(self) -> str:
        """Return the name of a custom resource's storage version, or an empty string for a built-in kind."""
        return next((version.name for version in self.versions if version.is_storage), "")

    @property
    def key(self) -> tuple[str, str]:
        """Return the (API group, plural) under which this kind's objects are stored."""
        return self.storage if self.storage[1] else (self.group, self.plural)

    @property
    def qualified(self) -> str:
        """Return the name for messages, such as `widgets.example.com` or `pods`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def served_versions(self) -> list[str]:
        """Return the served versions, preferred first."""
        names = [version.name for version in self.versions if version.served]
        return sorted(names, key=version_rank, reverse=True)

    @functools.cached_property
    def resources(self) -> tuple[Resource, ...]:
        """Describe this kind in each served version, the preferred first."""
        endpoints = map(self.endpoint, self.served_versions)
        return tuple(endpoint.resource() for endpoint in endpoints if endpoint is not None)

    def endpoint(self, version: str) -> Endpoint | None:
        """Return this kind in one API version, or `None` if that version is not served."""
        for candidate in self.versions:
            if candidate.name == version and candidate.served:
                return Endpoint(self, candidate)
        return None

    @property
    def preferred(self) -> Endpoint:
        if not self.served_versions:  # the server still handles its stored objects
            return Endpoint(self, next(version for version in self.versions if version.is_storage))
        endpoint = self.endpoint(self.served_versions[0])
        assert endpoint is not None
        return endpoint


@dataclasses.dataclass(frozen=True, eq=False)
class Endpoint:
    """Represent a kind in one served API version, and convert its objects from and to their stored form."""

    kind: Kind
    version: KindVersion

    @functools.cached_property
    def api_version(self) -> str:
        return f"{self.kind.group}/{self.version.name}" if self.kind.group else self.version.name

    @functools.cached_property
    def _stored(self) -> Schema | None:
        """Return the storage schema of a custom resource, or `None` for a built-in kind."""
        return next((version.schema for version in self.kind.versions if version.is_storage), None)

    @functools.cached_property
    def _converts(self) -> bool:
        """Return whether this version's schema differs from the storage schema."""
        mine, stored = self.version.schema, self._stored
        return mine is not None and stored is not None and mine.source != stored.source

    @property
    def has_converter(self) -> bool:
        """Return whether a webhook converts this kind. Webhooks can be registered at any time."""
        return self.kind.converter is not None and self.kind.converter.converts(self.kind)

    @property
    def stores_as(self) -> str:
        """Return the version in which a write to this endpoint stores a custom object."""
        is_bypassed = self.has_converter and self.kind.converter is not None and self.kind.converter.is_bypassed()
        return self.version.name if is_bypassed else self.kind.storage_version

    def sibling(self, name: str) -> Endpoint:
        """Return this kind in another version, which need not be served or even be in the CRD any more."""
        return Endpoint(self.kind, next((one for one in self.kind.versions if one.name == name), KindVersion(name)))

    def with_type_meta(self, body: Raw) -> Raw:
        return {"apiVersion": self.api_version, "kind": self.kind.kind, **_untyped(body)}

    def convert(self, body: Raw, target: Endpoint, *, is_partial: bool = False, prunes: bool = True) -> Raw:
        """Convert an object from this API version to another. The result has `apiVersion` and `kind`."""
        if self.api_version == target.api_version:
            return self.with_type_meta(body)
        if self.kind.is_builtin:
            return target.with_type_meta(target.from_stored(self.to_storage(body), 0))
        if self.has_converter and self.kind.converter is not None:
            (body,) = self.kind.converter.convert(
                self.kind, [self.with_type_meta(body)], target.api_version, is_partial
            )
        return target.with_type_meta(target.version.schema.prune(body) if prunes and target.version.schema else body)

    def prefetch(self, records: Iterable[Record]) -> None:
        """Convert the stored objects that need it together, instead of calling the webhook for each `decode`."""
        if self.has_converter and self.kind.converter is not None:
            foreign = [(self.sibling(one.stored_as), one) for one in records if one.stored_as != self.version.name]
            if bodies := [source.with_type_meta(source._defaulted(one.body())) for source, one in foreign]:
                self.kind.converter.convert(self.kind, bodies, self.api_version)

    def prepare_response(self, stored: Raw) -> None:
        """Convert an object back before it is stored, because a request can't wait for a webhook after that."""
        if self.has_converter:
            self.from_stored(stored, 0, self.stores_as)

    def _defaulted(self, body: Raw) -> Raw:
        return body if self.version.schema is None else self.version.schema.complete(body, [])

    def _needs_no_conversion(self, record: Record) -> bool:
        if self.has_converter:
            return record.stored_as == self.version.name and record.version >= self.kind.revised
        return self.version.from_storage is None and not self._converts and record.version >= self.kind.revised

    def from_stored(self, body: Raw, version: int, stored_as: str = "") -> Raw:
        """Convert a stored object to this API version, pruned and defaulted if it was stored under another schema."""
        if self.version.from_storage is not None:
            return self.version.from_storage(body)
        if self.has_converter:
            source = self.sibling(stored_as)
            return _untyped(source.convert(source._defaulted(body), self))
        if self._stored is not None and version < self.kind.revised:
            body = self._stored.complete(body, [])
        return self.version.schema.complete(body, []) if self._converts and self.version.schema is not None else body

    def stored_form(self, body: Raw) -> Raw:
        """
        Return a custom object as it is stored: pruned and defaulted by the storage version's schema, with 1.0 written
        as 1.

        A built-in object is returned unchanged.
        """
        if self._stored is None:
            return body
        if self.has_converter:
            target = self.sibling(self.stores_as)
            kept = target._defaulted(_untyped(self.convert(body, target)))
        else:
            kept = self._stored.complete(body, []) if self._converts else body
        return {key: value if key == "metadata" else structure.stored(value) for key, value in kept.items()}

    @functools.cached_property
    def prefix(self) -> bytes:
        """Return the opening bytes of an object's JSON, with `apiVersion` and `kind`, which the stored JSON omits."""
        head = json.dumps({"apiVersion": self.api_version, "kind": self.kind.kind}, separators=(",", ":"))
        return head[:-1].encode() + b","

    def require_subresource(self, subresource: str, name: str, verb: str | None = None) -> None:
        """Raise 404 unless this version has the subresource, and 405 if that does not support the `verb`."""
        if subresource not in self.version.subresources:
            # For a custom resource, kube-apiserver reports the object itself as not found.
            raise errors.no_such_resource() if self.kind.is_builtin else errors.not_found(self.kind, name)
        if verb is not None and verb not in SUBRESOURCE_VERBS[subresource]:
            raise errors.method_not_allowed(verb)

    @property
    def list_kind(self) -> str:
        return self.kind.list_kind or f"{self.kind.kind}List"

    def encode(self, record: Record) -> bytes:
        """Return a stored object as JSON in this API version."""
        if not self._needs_no_conversion(record):
            return encode(self.decode(record))
        # Reuse the stored JSON, so that large lists need no parsing.
        return self.prefix + record.data[1:]

    def encode_item(self, record: Record) -> bytes:
        """Return the JSON of a list item. As in kube-apiserver, built-in kinds omit apiVersion and kind."""
        if not self.kind.is_builtin:
            return self.encode(record)
        return (
            record.data
            if self._needs_no_conversion(record)
            else encode(self.from_stored(decode(record.data), record.version))
        )

    def decode(self, record: Record) -> Raw:
        """Return a stored object as a new dict in this API version."""
        body = self.from_stored(decode(record.data), record.version, record.stored_as)
        return {"apiVersion": self.api_version, "kind": self.kind.kind, **body}

    def to_storage(self, body: Raw) -> Raw:
        """Remove apiVersion and kind from a body, and convert it to the storage version."""
        kept = _untyped(body)
        return self.version.to_storage(kept) if self.version.to_storage is not None else kept

    def event(self, type: str, record: Record) -> bytes:
        return b'{"type":"' + type.encode() + b'","object":' + self.encode(record) + b"}\n"

    def resource(self) -> Resource:
        kind = self.kind
        return Resource(
            group=kind.group,
            version=self.version.name,
            plural=kind.plural,
            kind=kind.kind,
            singular=kind.singular or kind.kind.lower(),
            shortcuts=frozenset(kind.short_names) | kind.aliases,
            categories=frozenset(kind.categories),
            subresources=self.version.subresources,
            namespaced=kind.namespaced,
            preferred=kind.served_versions[0] == self.version.name,
            verbs=frozenset(kind.verbs),
        )


def _untyped(body: Raw) -> Raw:
    return {key: value for key, value in body.items() if key not in ("apiVersion", "kind")}
