"""
The store: a whole API server without its HTTP. Start reading here.

Takes requests that are parsed already, each as one synchronous step; gives records, or raises `ApiError` with the
status and the reason of a real server. Never does I/O, waits, or asks for the time or for randomness on its own: both
are given. Bodies given to it are its own from then on; records that it gives are immutable text.

Only puts the parts together: storage keeps the objects, the catalog knows the kinds, `writes` change objects, and
controllers follow what has changed.
"""

from __future__ import annotations

import dataclasses
import datetime
import random
from collections.abc import Callable, Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.controllers.establishment import Establishment
from opkit._apiserver.controllers.garbage_collector import Garbage
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.builtin_kinds import builtin_kinds
from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage import pages
from opkit._apiserver.storage.pages import Page
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.shards import Sharding, Shards
from opkit._apiserver.storage.storage import Commit, Key, Storage
from opkit._apiserver.storage.watchers import Selection, Watcher
from opkit._apiserver.writes.apply import apply
from opkit._apiserver.writes.backend import NAMESPACES, Backend
from opkit._apiserver.writes.create import create
from opkit._apiserver.writes.delete import Deleted, delete
from opkit._apiserver.writes.evict import evict
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.stamps import Stamps
from opkit._apiserver.writes.update import patch, replace
from opkit._core.api.body import Raw

_FIRST_NAMESPACES = ("default", "kube-node-lease", "kube-public", "kube-system")


class Store:
    """
    A cluster's objects.

    `clock` gives the time for stamps (with a time zone), `rng` UIDs and generated names. With `collect_garbage` objects
    go with their owners and namespaces with what is in them; without it, as on a bare API server, nothing does.
    `history_limit` changes of each kind can be watched again, `buffer_limit` events wait for a reader. `is_empty`
    leaves out the namespaces that every cluster has, so that a state can be restored into it.
    """

    def __init__(
        self,
        clock: Callable[[], datetime.datetime],
        rng: random.Random,
        *,
        collect_garbage: bool = False,
        history_limit: int = 10_000,
        buffer_limit: int = 10_000,
        is_empty: bool = False,
    ) -> None:
        self._storage = Storage(history_limit, buffer_limit)
        self._catalog = Catalog(self._storage, builtin_kinds())
        self._backend = Backend(self._storage, self._catalog, Stamps(clock, rng))
        self._observers: list[Callable[[], None]] = []
        self.sharding = Sharding.OFF
        """What it makes of a `shardSelector`."""
        self._garbage = Garbage(self._backend) if collect_garbage else None
        # In this order: what is collected may be of a kind that is served only since this very change.
        self._storage.subscribe(self._tell)
        self._storage.subscribe(Establishment(self._backend).notice)
        if self._garbage is not None:
            self._storage.subscribe(self._garbage.notice)
        if not is_empty:
            for name in _FIRST_NAMESPACES:
                self.create(self._catalog[NAMESPACES].preferred, {"metadata": {"name": name}})

    @property
    def version(self) -> int:
        """The version of the last change."""
        return self._storage.version

    @version.setter
    def version(self, version: int) -> None:
        self._storage.version = version

    # Kinds

    def kinds(self) -> list[Kind]:
        """All kinds that are served now."""
        return self._catalog.all()

    def kind_at(self, key: Key) -> Kind | None:
        return self._catalog.get(key)

    def endpoint(self, group: str, version: str, plural: str) -> Endpoint:
        """What a URL names. Raises 404."""
        return self._catalog.endpoint(group, version, plural)

    def endpoint_of(self, body: Raw) -> Endpoint:
        """The endpoint for what a body says that it is. Raises 404."""
        return self._catalog.endpoint_of(body)

    def respell(self, key: Key, name: str, *, rename: bool) -> None:
        """Accept another name for a kind whose CRD was guessed. With `rename`, objects show that name."""
        kind = self._catalog[key]
        aliases = kind.aliases | {kind.kind, name}
        self._catalog.install(dataclasses.replace(kind, kind=name if rename else kind.kind, aliases=aliases))

    # Reading

    def find(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record | None:
        return self._backend.find(endpoint, name, namespace)

    def get(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record:
        """Raises 404."""
        return self._backend.get(endpoint, name, namespace)

    def records(self, endpoint: Endpoint, namespace: str | None = None) -> list[Record]:
        """All objects as they are now, in order."""
        return self._backend.records(endpoint, namespace)

    def list(
        self,
        endpoint: Endpoint,
        selection: Selection,
        *,
        limit: int = 0,
        token: str = "",
        exactly: int | None = None,
    ) -> Page:
        """
        List a page of at most `limit` objects (0: all), at the current version or `exactly` at an older one.

        Raises 400 for a bad selector or token, 410 for a token or a version that is too old.
        """
        _check_fields(endpoint, selection)
        if exactly is not None and exactly > self.version:
            raise errors.too_large_version(exactly, self.version)
        version = self.version if exactly is None else exactly
        collection = self._storage[endpoint.kind.key]
        page = pages.page(collection, selection, version, limit=limit, token=token, exact=exactly is not None)
        shards = selection.shards
        return dataclasses.replace(page, shards=shards.text) if shards is not None and shards.is_told else page

    def watch(self, endpoint: Endpoint, selection: Selection, since: int | None, notify: Callable[[], None]) -> Watcher:
        """
        Watch what comes after `since`; with none, all that exists comes first, as additions.

        Registering and taking what is there already is one step. Raises 400 for a bad selector, 410 if `since` is too
        old.
        """
        _check_fields(endpoint, selection)
        return self._storage[endpoint.kind.key].watch(selection, since, notify)

    def shards(self, selector: str | None) -> Shards | None:
        """The part of the objects that a `shardSelector` asks for, if this server heeds it. Raises 500."""
        if not selector or self.sharding is Sharding.OFF:
            return None
        return Shards.parse(selector, is_told=self.sharding is Sharding.ON)

    # Writing

    def create(
        self, endpoint: Endpoint, body: Raw, namespace: str | None = None, options: Options | None = None
    ) -> Record:
        return create(self._backend, endpoint, body, namespace, options or Options())

    def create_subresource(
        self, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
    ) -> Raw:
        """Post a body to `options.subresource` of an object, and return the response. Raises 404 or 405."""
        endpoint.require_subresource(options.subresource, name)
        if options.subresource != "eviction":
            raise errors.method_not_allowed("create")
        return evict(self._backend, endpoint, name, namespace, body, options)

    def replace(
        self, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options | None = None
    ) -> Record:
        """Never creates. A version in the body is a lock; custom resources need one."""
        return replace(self._backend, endpoint, name, namespace, body, options or Options())

    def patch(
        self,
        endpoint: Endpoint,
        name: str,
        namespace: str | None,
        change: Any,
        type: str = "merge",
        options: Options | None = None,
    ) -> Record:
        """`type` is merge, json, or (for built-in kinds) strategic. A version in the patch is a lock."""
        return patch(self._backend, endpoint, name, namespace, change, type, options or Options())

    def apply(
        self, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
    ) -> tuple[Record, bool]:
        """Server-side apply. Tells whether the object was created. Raises 409 with a cause per contested field."""
        return apply(self._backend, endpoint, name, namespace, body, options)

    def delete(
        self, endpoint: Endpoint, name: str, namespace: str | None, options: DeleteOptions | None = None
    ) -> Deleted:
        record = self.get(endpoint, name, namespace)
        return delete(self._backend, endpoint, record, options or DeleteOptions())

    def delete_collection(self, endpoint: Endpoint, selection: Selection, options: DeleteOptions | None = None) -> Page:
        """Delete all that is selected. Gives them as they were."""
        page = self.list(endpoint, selection)
        for record in page.records:
            # Controllers may have taken others along, or changed them, after the deletion of one.
            if self.find(endpoint, record.name, record.namespace) is record:
                delete(self._backend, endpoint, record, options or DeleteOptions())
        return page

    # The whole

    def observe(self, callback: Callable[[], None]) -> None:
        """Be told after each change, whatever it is: for keeping the state in a file."""
        self._observers.append(callback)

    def _tell(self, commit: Commit) -> None:
        for callback in self._observers:
            callback()

    def compact(self) -> None:
        """Forget all history: what was seen before can't be watched from, and continuation tokens end (410)."""
        self._storage.compact()

    def statistics(self) -> dict[str, int]:
        """How many objects and watchers there are, and the version."""
        return self._storage.statistics()

    def all_records(self) -> Iterator[tuple[Kind, Record]]:
        """Each object once, definitions first, then namespaces: in an order in which they can be restored."""
        first = (crds.KEY, NAMESPACES)
        for kind in sorted(self._catalog.stored(), key=lambda kind: kind.key not in first):
            for record in self._storage[kind.key].all():
                yield kind, record

    def restore(self, key: Key, body: Raw, version: int) -> None:
        """Load a stored object without validation, after its CRD. Call `resume` after the last one."""
        kind = self._catalog[key]
        record = Record.of(body, version)
        if crds.is_definition(kind):
            # Objects older than an edited CRD may lack the defaults of its schema.
            revised = version if body["metadata"].get("generation", 1) > 1 else 0
            self._catalog.install(dataclasses.replace(crds.kind_of(body), revised=revised))
        self._storage.put_back(kind.key, record)
        # Nothing is collected yet, because the owner may be restored later.
        if self._garbage is not None:
            self._garbage.track(Commit(kind.key, record, body))

    def resume(self, version: int) -> None:
        """Continue at this resource version once all objects are restored."""
        self.version = version
        # No history was restored, so clients that watch from an earlier version have to list again.
        self.compact()
        if self._garbage is not None:
            self._garbage.collect()


def _check_fields(endpoint: Endpoint, selection: Selection) -> None:
    for path, _, _ in selection.fields.terms:
        if path not in endpoint.kind.fields and path not in endpoint.version.selectable:
            raise errors.bad_request(f"field label not supported: {path}")
