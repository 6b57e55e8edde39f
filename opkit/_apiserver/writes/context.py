"""Bundle the dependencies of a write: storage, the catalog of kinds, and the generator of timestamps and UIDs."""

from __future__ import annotations

import dataclasses

from opkit._apiserver import errors
from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Storage
from opkit._apiserver.writes.stamps import Stamps

NAMESPACES = ("", "namespaces")
"""The (API group, plural) under which Namespaces are stored."""


@dataclasses.dataclass(frozen=True, slots=True)
class WriteContext:
    """Give the write functions and simulated controllers the storage, the served kinds, and new timestamps and UIDs."""

    storage: Storage
    catalog: Catalog
    stamps: Stamps

    def find(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record | None:
        return self.storage[endpoint.kind.key].get(namespace or "", name)

    def get(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record:
        """Return a stored object. Raises 404 if it does not exist."""
        record = self.find(endpoint, name, namespace)
        if record is None:
            raise errors.not_found(endpoint.kind, name)
        return record

    def records(self, endpoint: Endpoint, namespace: str | None = None) -> list[Record]:
        """Return the stored objects of one kind, sorted by namespace and name."""
        return list(self.storage[endpoint.kind.key].all(namespace))

    def namespace(self, name: str) -> Record | None:
        return self.storage[NAMESPACES].get("", name)
