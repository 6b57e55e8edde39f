"""Read from the API server which cluster this is, and which other objects name the same external resource."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import Collection
from typing import Any, NamedTuple

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.external_records import ExternalRecord, stored_id, stored_record
from opkit._core.api.protocol import ClusterApi, is_optional_request
from opkit._core.api.resource import CRDS, Resource
from opkit._core.timing.clock import Clock
from opkit._runtime.writer.writer import Writer
from opkit.errors import Forbidden, NotFound

# Without reuse, deleting a namespace would list all objects once for each of them.
_REUSE_SECONDS = 30.0


class Peer(NamedTuple):
    """Describe one object's relation to its external resource."""

    path: str
    value: Any
    record: ExternalRecord | None
    is_own_record: bool
    is_deleting: bool

    @classmethod
    def of(cls, raw: Raw, field: str) -> Peer:
        """Describe an object by one of its status fields."""
        record = stored_record(raw, field)
        is_own_record = record is not None and record.is_for(raw)
        return cls(reference(raw), stored_id(raw, field), record, is_own_record, is_deleting(raw))


class _Listing(NamedTuple):
    expires: float
    by_uid: dict[str, Peer]


class Peers:
    """List the objects of one resource. The cache would lack those outside this process's selectors and shards."""

    def __init__(self, resource: Resource, cluster: ClusterApi, clock: Clock) -> None:
        self.adoption = asyncio.Lock()
        """Held from the check that no object has an ID until it is stored."""
        self._resource = resource
        self._cluster = cluster
        self._clock = clock
        self._listings: dict[str, _Listing] = {}
        self._crd_uid: str | None = None
        self._crd_expires = -1.0

    async def crd_uid(self, writer: Writer) -> str | None:
        """Return the UID of the resource's CRD, or `None` if there is none, or RBAC does not allow reading it."""
        if self._clock.now() >= self._crd_expires:
            name = f"{self._resource.plural}.{self._resource.group}"
            previous = is_optional_request.set(True)
            try:
                with contextlib.suppress(Forbidden, NotFound):
                    self._crd_uid = identity(await writer.cancellable(lambda: self._cluster.get(CRDS, name)))
            finally:
                is_optional_request.reset(previous)
            self._crd_expires = self._clock.now() + _REUSE_SECONDS
        return self._crd_uid

    async def others(
        self, raw: Raw, field: str, namespaces: Collection[str | None], writer: Writer, *, may_reuse: bool = True
    ) -> dict[str, Peer]:
        """Return the other objects by UID, from a recent list that already shows `raw` in its present state."""
        listing = self._listings.get(field)
        if not (
            may_reuse
            and listing is not None
            and self._clock.now() < listing.expires
            and listing.by_uid.get(identity(raw)) == Peer.of(raw, field)
        ):
            listing = _Listing(self._clock.now() + _REUSE_SECONDS, {})
            for namespace in sorted(namespaces, key=str):
                # A deleted Role must not block the other namespaces, nor a deleted CRD the delete handlers.
                with contextlib.suppress(Forbidden, NotFound):
                    bodies = await writer.cancellable(functools.partial(self._cluster.list, self._resource, namespace))
                    listing.by_uid.update({identity(body): Peer.of(body, field) for body in bodies})
            self._listings[field] = listing
        return {uid: peer for uid, peer in listing.by_uid.items() if uid != identity(raw)}

    def note(self, raw: Raw, field: str) -> None:
        """Add the response to a write to the list that may be reused."""
        if (listing := self._listings.get(field)) is not None and self._clock.now() < listing.expires:
            listing.by_uid[identity(raw)] = Peer.of(raw, field)
