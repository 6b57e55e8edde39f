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
"""The storage key of Namespaces."""


@dataclasses.dataclass(frozen=True, slots=True)
class Backend:
    """Give writes and controllers access to the store's internals."""

    storage: Storage
    catalog: Catalog
    stamps: Stamps

    def find(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record | None:
        return self.storage[endpoint.kind.key].get(namespace or "", name)

    def get(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record:
        """Return an object's record. Raises 404."""
        record = self.find(endpoint, name, namespace)
        if record is None:
            raise errors.not_found(endpoint.kind, name)
        return record

    def records(self, endpoint: Endpoint, namespace: str | None = None) -> list[Record]:
        """Return the current records, sorted by key."""
        return list(self.storage[endpoint.kind.key].all(namespace))

    def namespace(self, name: str) -> Record | None:
        return self.storage[NAMESPACES].get("", name)
