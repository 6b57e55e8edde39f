"""
Implement the Kubernetes API verbs in memory, without HTTP.

Each request is one synchronous step that returns immutable records or raises `ApiError`. The store takes ownership of
the bodies passed to it. It does no I/O, and its clock and randomness are injected.
"""

import collections
import dataclasses
import datetime
import functools
import random
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Protocol

from opkit._apiserver import errors
from opkit._apiserver.admission import metadata
from opkit._apiserver.controllers import establishment
from opkit._apiserver.controllers.garbage_collector import GarbageCollector
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.builtin_kinds import builtin_kinds, plain_storage_kinds
from opkit._apiserver.kinds.catalog import Catalog
from opkit._apiserver.kinds.kind import METADATA_FIELDS, Endpoint, Kind
from opkit._apiserver.pod_logs import PodLogs
from opkit._apiserver.storage import pages
from opkit._apiserver.storage.pages import ListPage
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.shards import Sharding, ShardSelector
from opkit._apiserver.storage.storage import Commit, Key, Storage
from opkit._apiserver.storage.watchers import Selection, Watcher
from opkit._apiserver.webhooks.registered import Webhooks
from opkit._apiserver.writes.apply import apply
from opkit._apiserver.writes.context import NAMESPACES, Stamps, WriteContext
from opkit._apiserver.writes.create import create
from opkit._apiserver.writes.delete import DeleteResult, delete
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.subresources import POSTS
from opkit._apiserver.writes.update import patch, replace
from opkit._core.api.body import Raw, clone
from opkit._core.api.resource import Resource
from opkit.errors import ApiError

_FIRST_NAMESPACES = ("default", "kube-node-lease", "kube-public", "kube-system")


class CrdHook(Protocol):
    """Take over the requests that may create a CRD."""

    def __call__[T](self, write: Callable[[ClusterStore], T], /) -> T:
        """Return the result of `write`, which performs the request on the store that it is given."""


class ClusterStore:
    """
    Store the objects of a simulated cluster, and implement the API verbs on them.

    `clock` returns timezone-aware timestamps, and `rng` generates UIDs and names. `collect_garbage` enables cascading
    deletion of dependents and namespace contents. `history_limit` is the number of changes kept per kind, and
    `buffer_limit` the number of events buffered per watch. `is_empty` omits the default namespaces, for loading a state
    file.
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
        self.webhooks = Webhooks()
        """The registered webhooks: see `opkit._apiserver.webhooks`."""
        self._catalog = Catalog(self._storage, (*builtin_kinds(), *plain_storage_kinds()), self.webhooks.converter)
        self._context = WriteContext(self._storage, self._catalog, Stamps(clock, rng), self.webhooks)
        self.admission = self._context.admission
        self._observers: list[Callable[[], None]] = []
        self._resources: tuple[list[Kind], list[Resource]] = ([], [])
        self.logs = PodLogs(clock)
        self.stale_version: int | None = None
        """A resourceVersion as of which lists are served, to simulate a client whose cache is behind."""
        self.sharding = Sharding.OFF
        """How this server treats the `shardSelector` parameter, which differs between Kubernetes versions."""
        self.on_new_crd: CrdHook | None = None
        """A hook with which a test fixture makes way for a CRD that it has guessed."""
        self._garbage = GarbageCollector(self._context) if collect_garbage else None
        # Establish CRDs before collecting garbage, which may involve a newly served kind.
        self._storage.subscribe(self._notify)
        self._storage.subscribe(functools.partial(establishment.on_commit, self._context))
        if self._garbage is not None:
            self._storage.subscribe(self._garbage.on_commit)
        if not is_empty:
            for name in _FIRST_NAMESPACES:
                self.create(self._catalog[NAMESPACES].preferred, {"metadata": {"name": name}})

    @property
    def version(self) -> int:
        """Return the resourceVersion of the last change."""
        return self._storage.version

    @version.setter
    def version(self, version: int) -> None:
        self._storage.version = version

    # Kinds

    def kinds(self) -> list[Kind]:
        return self._catalog.all()

    def resources(self) -> list[Resource]:
        """Return all served resources, in every version."""
        # Cached, because the resources are requested often and rarely change. A changed CRD produces a new Kind.
        if (kinds := self.kinds()) != self._resources[0]:
            self._resources = (kinds, [resource for kind in kinds for resource in kind.resources])
        return self._resources[1]

    def kind_at(self, key: Key) -> Kind | None:
        return self._catalog.get(key)

    def endpoint(self, group: str, version: str, plural: str) -> Endpoint:
        """Return a kind in one API version. Raises 404 if it is not served."""
        return self._catalog.endpoint(group, version, plural)

    def endpoint_for(self, resource: Resource) -> Endpoint:
        return self._catalog.endpoint(resource.group, resource.version, resource.plural)

    def endpoint_of(self, body: Raw) -> Endpoint:
        """Return the endpoint for a body's apiVersion and kind. Raises 404 if it is not served."""
        return self._catalog.endpoint_of(body)

    def add_kind_alias(self, key: Key, name: str, *, rename: bool) -> None:
        """
        Accept `name` as another spelling of a kind, such as `WebApp` for `Webapp`.

        A test fixture that guesses a CRD from a plural needs this. With `rename`, returned objects use the new
        spelling.
        """
        kind = self._catalog[key]
        aliases = kind.aliases | {kind.kind, name}
        self._catalog.install(dataclasses.replace(kind, kind=name if rename else kind.kind, aliases=aliases))

    # Reading

    def find(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record | None:
        return self._context.find(endpoint, name, namespace)

    def get(self, endpoint: Endpoint, name: str, namespace: str | None = None) -> Record:
        """Return a stored object. Raises 404 if it does not exist."""
        return self._context.get(endpoint, name, namespace)

    def records(self, endpoint: Endpoint, namespace: str | None = None) -> list[Record]:
        return self._context.records(endpoint, namespace)

    def list(
        self,
        endpoint: Endpoint,
        selection: Selection,
        *,
        limit: int = 0,
        token: str = "",
        exactly: int | None = None,
    ) -> ListPage:
        """
        Return a list page of at most `limit` objects (0 for all), as of now or as of the resourceVersion `exactly`.

        Raises 400 for an invalid selector or continue token, and 410 for an expired token or resourceVersion.
        """
        selection = _for_endpoint(endpoint, selection)
        if exactly is not None and exactly > self.version:
            raise errors.too_large_version(exactly, self.version)
        exactly = self.stale_version if exactly is None else exactly
        version = self.version if exactly is None else exactly
        collection = self._storage[endpoint.kind.key]

        def read() -> ListPage:
            return pages.page(collection, selection, version, limit=limit, token=token, exact=exactly is not None)

        if endpoint.has_converter and self.webhooks.dispatcher.current is not None:
            # Keep the page while it is converted, or a busy collection could never be listed.
            page = self.webhooks.dispatcher.once((endpoint.kind.key, repr(selection), limit, token, exactly), read)
            endpoint.prefetch(page.records)
        else:
            page = read()
        shards = selection.shards
        return dataclasses.replace(page, shards=shards.text) if shards is not None and shards.is_reported else page

    def watch(self, endpoint: Endpoint, selection: Selection, since: int | None, notify: Callable[[], None]) -> Watcher:
        """
        Watch the changes after the resourceVersion `since`, or if it is `None`, start with ADDED events for all
        objects.

        Raises 400 for an invalid selector, and 410 if `since` is too old.
        """
        selection = _for_endpoint(endpoint, selection)
        return self._storage[endpoint.kind.key].watch(selection, since, notify)

    def shards(self, selector: str | None) -> ShardSelector | None:
        """Parse a `shardSelector`, or return `None` if this server ignores it. Raises 500 for an invalid one."""
        if not selector or self.sharding is Sharding.OFF:
            return None
        return ShardSelector.parse(selector, is_reported=self.sharding is Sharding.ON)

    # Writing

    def create(
        self, endpoint: Endpoint, body: Raw, namespace: str | None = None, options: Options | None = None
    ) -> Record:
        given = options or Options()
        return self._creating(
            endpoint, body, given, lambda context, own: create(context, endpoint, own, namespace, given)
        )

    def _creating[T](
        self, endpoint: Endpoint, body: Raw, options: Options, write: Callable[[WriteContext, Raw], T]
    ) -> T:
        """Perform a write that may create an object, through `on_new_crd` if that is a CRD."""
        if self.on_new_crd is None or not crds.is_crd(endpoint.kind) or options.dry_run:
            return write(self._context, self._own(body))
        return self.on_new_crd(lambda store: write(store._context, clone(body)))

    def create_subresource(
        self, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
    ) -> Raw:
        """
        Handle a POST to an object's subresource, and return the response.

        Raises 404 for an unknown subresource, and 405 for one that accepts no POST.
        """
        endpoint.require_subresource(options.subresource, name, "create")
        handle, posted = POSTS[options.subresource]
        if (admission := self.admission(endpoint, "CREATE", name, namespace, options)) is not None:
            with errors.converting_decode_errors(posted):
                meta = {"name": name, "namespace": namespace, **metadata.clean(body, [])}
            body = {**posted.with_type_meta({}), **body, "metadata": meta}
            body = admission.mutate(body, None) or body
            admission.validate(body, None)
        # The webhooks of the main resource are not called: an eviction is no DELETE request.
        with self.webhooks.dispatcher.admitted():
            return handle(self._context, endpoint, name, namespace, body, options)

    def replace(
        self, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options | None = None
    ) -> Record:
        """Replace an object. The body's resourceVersion is a precondition, and required for custom resources."""
        return replace(self._context, endpoint, name, namespace, self._own(body), options or Options())

    def patch(
        self,
        endpoint: Endpoint,
        name: str,
        namespace: str | None,
        change: Any,
        type: str = "merge",
        options: Options | None = None,
    ) -> Record:
        """Patch an object. `type` is merge, json or strategic. A resourceVersion in the patch is a precondition."""
        return patch(self._context, endpoint, name, namespace, self._own(change), type, options or Options())

    def apply(
        self, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
    ) -> tuple[Record, bool]:
        """Return the object after a server-side apply, and whether it was created. Raises 409 on field conflicts."""
        return self._creating(
            endpoint, body, options, lambda context, own: apply(context, endpoint, name, namespace, own, options)
        )

    def _own(self, body: Any) -> Any:
        """Return a body that a write may modify. A request that waits for webhooks passes the same one again."""
        return body if self.webhooks.dispatcher.current is None else clone(body)

    def delete(
        self, endpoint: Endpoint, name: str, namespace: str | None, options: DeleteOptions | None = None
    ) -> DeleteResult:
        record = self.get(endpoint, name, namespace)
        return delete(self._context, endpoint, record, options or DeleteOptions())

    def touch(self, endpoint: Endpoint, name: str, namespace: str | None) -> None:
        """Give an object a new resourceVersion if it exists, as another client's write would."""
        if (record := self.find(endpoint, name, namespace)) is not None:
            self._storage.commit(endpoint.kind.key, record.body(), record, record.stored_as)

    def discard(self, endpoint: Endpoint, name: str, namespace: str | None) -> None:
        """Remove an object if it exists, without admission and despite its finalizers."""
        if (record := self.find(endpoint, name, namespace)) is not None:
            self._storage.remove(endpoint.kind.key, record)

    def overwrite(self, objects: Iterable[tuple[Key, Raw, str]]) -> None:
        """
        Store objects as they are, without admission. Each has its kind's key, and the version in which it is stored.

        Garbage is collected only after the last one, because they may own each other.
        """
        for key, body, stored_as in objects:
            record = self._storage.put(key, body, stored_as)
            if self._garbage is not None:
                self._garbage.track(Commit(key, record, body))
        if self._garbage is not None:
            self._garbage.collect()

    def delete_collection(
        self, endpoint: Endpoint, selection: Selection, options: DeleteOptions | None = None
    ) -> ListPage:
        """Delete all selected objects and return their previous state. A rejected deletion ends the request."""
        once = self.webhooks.dispatcher.once
        page = once("deleted page", lambda: self.list(endpoint, selection))
        left = once("not deleted", lambda: collections.deque(page.records))
        while left:
            # An earlier deletion may have cascaded to this object.
            record = self.find(endpoint, left[0].name, left[0].namespace)
            if record is not None and record.uid == left[0].uid:
                delete(self._context, endpoint, record, options or DeleteOptions())
            left.popleft()
        return page

    # Persistence and history

    def observe(self, callback: Callable[[], None]) -> None:
        """Register a callback for every change, for example to save the state."""
        self._observers.append(callback)

    def _notify(self, commit: Commit) -> None:
        for callback in self._observers:
            callback()

    def compact(self) -> None:
        """Discard all change history, so that watches and continue tokens from older resourceVersions get 410."""
        self._storage.compact()

    def statistics(self) -> dict[str, int]:
        """Return the numbers of stored objects and open watches, and the current resourceVersion."""
        return self._storage.statistics()

    def all_records(self) -> Iterator[tuple[Kind, Record]]:
        """Yield every object once, with CRDs and namespaces first, so that they can be restored in order."""
        first = (crds.KEY, NAMESPACES)
        for kind in sorted(self._catalog.stored(), key=lambda kind: kind.key not in first):
            for record in self._storage[kind.key].all():
                yield kind, record

    def restore(self, key: Key, body: Raw, version: int, stored_as: str = "") -> None:
        """
        Load one object from a state file without validating it.

        Restore a CRD before its custom objects, and call `resume` after the last object. `stored_as` is the version of
        a custom object that is not in its CRD's storage version.
        """
        kind = self._catalog[key]
        record = Record.of(body, version, stored_as or kind.storage_version)
        if crds.is_crd(kind):
            # Objects older than an edited CRD may lack the defaults of its schema.
            revised = version if body["metadata"].get("generation", 1) > 1 else 0
            self._catalog.install(dataclasses.replace(crds.kind_of(body), revised=revised))
        self._storage.restore(kind.key, record)
        # Nothing is collected yet, because the owner may be restored later.
        if self._garbage is not None:
            self._garbage.restore(Commit(kind.key, record, body))

    def resume(self, version: int) -> None:
        """Finish loading a state file: set the resourceVersion, discard the history and collect garbage."""
        self.version = version
        # No history was restored, so clients that watch from an earlier version have to list again.
        self.compact()
        if self._garbage is not None:
            self._garbage.collect()


def _for_endpoint(endpoint: Endpoint, selection: Selection) -> Selection:
    """Return a selection with the endpoint's kind. Raises `ApiError` for a field that can't be selected there."""
    for path, _, _ in selection.fields.terms:
        if path not in endpoint.kind.fields and path not in endpoint.version.selectable:
            raise errors.bad_request(f"field label not supported: {path}")
        if path not in METADATA_FIELDS and endpoint.has_converter and endpoint.version.name != endpoint.stores_as:
            message = (
                f"the simulated API server cannot select by {path} in {endpoint.api_version}, which needs conversion; "
                f"use the storage version, {endpoint.stores_as}"
            )
            raise ApiError.of(501, "NotImplemented", message)
    return dataclasses.replace(selection, kind=endpoint.kind.kind)
