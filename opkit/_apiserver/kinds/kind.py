"""
What a kind is: its names, its versions, their subresources. Built-in or defined by a CRD, all are of this shape.

Takes what a table or a definition says; gives values that never change. An `Endpoint` is a kind in one served version,
which is what a URL names: it turns records into what clients read, and bodies into what is kept. Never finds objects.
"""

from __future__ import annotations

import dataclasses
import functools
import json
from collections.abc import Callable, Mapping

from opkit._apiserver import errors
from opkit._apiserver.schemas import structure
from opkit._apiserver.schemas.schema import Schema
from opkit._apiserver.storage.records import Record, decode, encode
from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource, version_rank

ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
METADATA_FIELDS = frozenset({"metadata.name", "metadata.namespace"})

Conversion = Callable[[Raw], Raw]


@dataclasses.dataclass(frozen=True, slots=True)
class Column:
    """One more column of a table, beside the name."""

    name: str
    type: str
    path: str
    description: str = ""
    format: str = ""
    priority: int = 0


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Version:
    """One version of a kind."""

    name: str
    subresources: frozenset[str] = frozenset()
    schema: Schema | None = None
    scale: Mapping[str, str] | None = None
    columns: tuple[Column, ...] = ()
    selectable: frozenset[str] = frozenset()
    """The paths that field selectors may name in this version, beside those of the kind."""
    served: bool = True
    is_storage: bool = False
    """Whether objects are kept in this version; only custom resources have versions that differ."""
    warning: str = ""
    """What clients are told that still use this version."""
    to_storage: Conversion | None = None
    from_storage: Conversion | None = None

    @property
    def has_status(self) -> bool:
        return "status" in self.subresources


@dataclasses.dataclass(frozen=True, slots=True, eq=False)
class Kind:
    """
    A kind of objects.

    `has_generation` tells whether `metadata.generation` is kept at all. `storage` is where the objects are:
    two kinds may show the same ones (core Events and those of events.k8s.io). `fields` are those that field
    selectors may name. `verbs` are those that exist. What was stored before `revised` may not be what the
    schema asks for, because that has changed since.
    """

    group: str
    plural: str
    kind: str
    versions: tuple[Version, ...]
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
    """Other spellings of `kind` that requests may use, if its CRD was guessed."""

    @property
    def key(self) -> tuple[str, str]:
        """Where the objects are kept."""
        return self.storage if self.storage[1] else (self.group, self.plural)

    @property
    def qualified(self) -> str:
        """The name in messages: `widgets.example.com`, or just `pods`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def served_versions(self) -> list[str]:
        """Best first."""
        names = [version.name for version in self.versions if version.served]
        return sorted(names, key=version_rank, reverse=True)

    def endpoint(self, version: str) -> Endpoint | None:
        """This kind in a served version."""
        for candidate in self.versions:
            if candidate.name == version and candidate.served:
                return Endpoint(self, candidate)
        return None

    @property
    def preferred(self) -> Endpoint:
        endpoint = self.endpoint(self.served_versions[0])
        assert endpoint is not None
        return endpoint


@dataclasses.dataclass(frozen=True, eq=False)
class Endpoint:
    """A kind in one served version."""

    kind: Kind
    version: Version

    @functools.cached_property
    def api_version(self) -> str:
        return f"{self.kind.group}/{self.version.name}" if self.kind.group else self.version.name

    @functools.cached_property
    def _stored(self) -> Schema | None:
        """The schema by which objects are kept, if they are of a custom resource."""
        return next((version.schema for version in self.kind.versions if version.is_storage), None)

    @functools.cached_property
    def _converts(self) -> bool:
        """Whether objects are kept by another schema than this version has."""
        mine, stored = self.version.schema, self._stored
        return mine is not None and stored is not None and mine.source != stored.source

    def _is_as_kept(self, record: Record) -> bool:
        """Whether this version shows a record's own text."""
        return self.version.from_storage is None and not self._converts and record.version >= self.kind.revised

    def view(self, body: Raw, version: int) -> Raw:
        """What this version shows of a stored body: pruned and with defaults, if its schema is not the one it had."""
        if self.version.from_storage is not None:
            return self.version.from_storage(body)
        if self._stored is not None and version < self.kind.revised:
            body = self._stored.complete(body, [])
        return self.version.schema.complete(body, []) if self._converts and self.version.schema is not None else body

    def kept(self, body: Raw) -> Raw:
        """What is stored of a completed body of this version."""
        if self._stored is None:
            return body
        kept = self._stored.complete(body, []) if self._converts else body
        return {key: value if key == "metadata" else structure.stored(value) for key, value in kept.items()}

    @functools.cached_property
    def prefix(self) -> bytes:
        """What stands before a record's own text to make the object in this version."""
        head = json.dumps({"apiVersion": self.api_version, "kind": self.kind.kind}, separators=(",", ":"))
        return head[:-1].encode() + b","

    def require_subresource(self, subresource: str, name: str) -> None:
        """Raises 404 unless it is there."""
        if subresource not in self.version.subresources:
            # Of a custom resource, a server says that the object is missing, though it is there.
            raise errors.no_such_resource() if self.kind.is_builtin else errors.not_found(self.kind, name)

    @property
    def list_kind(self) -> str:
        return self.kind.list_kind or f"{self.kind.kind}List"

    def encode(self, record: Record) -> bytes:
        """The object as JSON text in this version."""
        if not self._is_as_kept(record):
            return encode(self.decode(record))
        # Lists of thousands are put together from texts as they are kept: none of them is parsed.
        return self.prefix + record.data[1:]

    def encode_item(self, record: Record) -> bytes:
        """The object as an item of a list: those of built-in kinds don't repeat the kind."""
        if not self.kind.is_builtin:
            return self.encode(record)
        return record.data if self._is_as_kept(record) else encode(self.view(decode(record.data), record.version))

    def decode(self, record: Record) -> Raw:
        """The object as a dict of its own in this version."""
        body = self.view(decode(record.data), record.version)
        return {"apiVersion": self.api_version, "kind": self.kind.kind, **body}

    def to_storage(self, body: Raw) -> Raw:
        """What is kept of a body of this version: all but the two words that say the version."""
        kept = {key: value for key, value in body.items() if key not in ("apiVersion", "kind")}
        return self.version.to_storage(kept) if self.version.to_storage is not None else kept

    def event(self, type: str, record: Record) -> bytes:
        """One line of a watch stream."""
        return b'{"type":"' + type.encode() + b'","object":' + self.encode(record) + b"}\n"

    def resource(self) -> Resource:
        """The same in opkit's own words."""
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
