"""
What a write works on: storage, the kinds that are served, and stamps.

Takes endpoints and names; gives records as they are now. Never changes anything by itself: writes and controllers do,
through `storage` and `catalog`.
"""

from __future__ import annotations

import dataclasses

from opkit._apiserver import errors
from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Storage
from opkit._apiserver.writes.stamps import Stamps

NAMESPACES = ("", "namespaces")
"""The key of the kind whose objects other objects are in."""


@dataclasses.dataclass(frozen=True, slots=True)
class Backend:
    """The server below its requests."""

    storage: Storage
    catalog: Catalog
    stamps: Stamps

    def find(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record | None:
        return self.storage[endpoint.kind.key].get(namespace or "", name)

    def get(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record:
        """Raises 404."""
        record = self.find(endpoint, name, namespace)
        if record is None:
            raise errors.not_found(endpoint.kind, name)
        return record

    def records(self, endpoint: Endpoint, namespace: str | None = None) -> list[Record]:
        """All objects as they are now, in order."""
        return list(self.storage[endpoint.kind.key].all(namespace))

    def namespace(self, name: str) -> Record | None:
        return self.storage[NAMESPACES].get("", name)
