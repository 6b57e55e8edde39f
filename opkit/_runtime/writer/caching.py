"""
Hold back an object's watch events during a write, and then give the response to the caches.

So they can recognize the event that the write causes.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Protocol

import msgspec

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import Resource
from opkit._runtime.cache.progress import UNKNOWN
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.writer.own_changes import is_ours, is_ours_by_metadata
from opkit.errors import ApiError

CACHED_SUBRESOURCES = (None, "status")
"""The subresources whose requests and responses always have the form of the object. A Scale, for example, does not."""


class WatchedResource(Protocol):
    """Define how `Writer` reads and updates the caches of a watched resource."""

    @property
    def observer(self) -> Observer:
        """Return the observer of writes to this resource."""

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each of the resource's caches of whole objects."""

    def partial_bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each of the resource's metadata-only caches."""

    def unrelated_body(self, name: str, namespace: str | None) -> Raw | None:
        """Return the metadata of an object that no cache has whole, because it is no child."""

    def begin_write(self, name: str, namespace: str | None) -> None: ...

    def end_write(
        self, name: str, namespace: str | None, response: Raw | None, *, written_by: WrittenBy | None, created: bool
    ) -> None: ...

    def mark_stale(self, name: str | None, namespace: str | None, version: float = UNKNOWN) -> None:
        """
        Record a write whose result the caches don't get, and the resource version that it has made.

        Without a name, it affects the whole namespace.
        """

    def track(self, found: Sequence[Raw], since: float) -> None:
        """
        Remember objects that a handler has read or written, so that a later list can reveal their deletion.

        `since` is the event loop's time when the API request started.
        """


class SkippedApply(Protocol):
    """Define what `Writer` needs to know about an apply that was not sent."""

    resource: Resource
    manifest: Raw
    manager: str
    child: Raw

    def holds_for(self, response: Raw) -> bool:
        """Return whether the apply would also change nothing in the object as a later write has returned it."""


class Exchange(msgspec.Struct, eq=False):
    """Hold what the block of `Writer.sending` has sent and received."""

    write: Write
    sent: Any
    """The body as it was last sent, with the precondition that a patch gets."""
    written_by: WrittenBy | None
    manager: str | None
    response: Raw | None = None


class Caching(msgspec.Struct, eq=False):
    """Update the caches of a resource around the block that sends a write."""

    exchange: Exchange
    watched: WatchedResource | None
    skips: Mapping[str, SkippedApply]
    """The applies to the object that the same handler call has skipped, by field manager."""
    _begun: float = 0.0
    _is_creation: bool = False

    def __enter__(self) -> None:
        write, watched = self.exchange.write, self.watched
        if watched is None:
            return
        is_post = write.verb == "create" and write.subresource is not None
        if is_post or write.verb == "delete" or write.subresource not in CACHED_SUBRESOURCES:
            # The response may not be the object. Every controller gets the watch event, also the one that caused it.
            watched.mark_stale(write.name, write.namespace)
            self.watched = None
            return
        self._begun = asyncio.get_running_loop().time()
        if write.name is None:
            return  # the server generates it, so the events can't be held back
        # The response to an apply does not say whether the object is new. Assume so if it is not cached.
        self._is_creation = write.verb == "create" or (
            write.verb == "apply"
            and not (watched.bodies(write.name, write.namespace) or watched.partial_bodies(write.name, write.namespace))
        )
        watched.begin_write(write.name, write.namespace)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        write, watched, response = self.exchange.write, self.watched, self.exchange.response
        if watched is None:
            return
        if error is None and response is not None:
            if write.name is None:
                self._add_unnamed(watched, response)
            else:
                self._add(watched, write.name, response)
        elif write.name is not None:
            self._abandon(watched, write.name, error)

    def _add(self, watched: WatchedResource, name: str, response: Raw) -> None:
        namespace, written_by = self.exchange.write.namespace, None
        try:
            if self._is_own_change(watched, name, response):
                written_by = self.exchange.written_by
        finally:
            watched.end_write(name, namespace, response, written_by=written_by, created=self._is_creation)
        watched.track([response], self._begun)

    def _add_unnamed(self, watched: WatchedResource, response: Raw) -> None:
        name, namespace = metadata(response).get("name"), metadata(response).get("namespace")
        if name and not watched.bodies(name, namespace) and not watched.partial_bodies(name, namespace):
            watched.begin_write(name, namespace)
            watched.end_write(name, namespace, response, written_by=self.exchange.written_by, created=True)
            watched.track([response], self._begun)

    def _abandon(self, watched: WatchedResource, name: str, error: BaseException | None) -> None:
        write, written_by = self.exchange.write, self.exchange.written_by
        is_conflict = isinstance(error, ApiError) and error.status == 409
        try:
            if is_conflict and isinstance(write.body, dict) and metadata(write.body).get("name"):
                watched.track([write.body], self._begun)  # the object exists
        finally:
            watched.end_write(name, write.namespace, None, written_by=written_by, created=self._is_creation)

    def _is_own_change(self, watched: WatchedResource, name: str, response: Raw) -> bool:
        """Return whether the write has certainly made all the changes between the cached object and the response."""
        exchange, write = self.exchange, self.exchange.write
        for skip in self.skips.values():
            if not skip.holds_for(response):
                return False  # the skip was based on a stale cache, and this event may be the only sign of that
        if self._is_creation:
            return True
        known = watched.bodies(name, write.namespace)
        if not is_ours(exchange.sent, write.subresource, known, response):
            return False
        if known or not (partial := watched.partial_bodies(name, write.namespace)):
            return True
        if watched.unrelated_body(name, write.namespace) is not None:
            return False  # `Writer.read_if_unrelated` has failed
        return is_ours_by_metadata(exchange.sent, partial, response, exchange.manager, exchange.written_by)
