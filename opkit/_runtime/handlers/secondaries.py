"""
Implement the `secondary` argument of handlers, a function that returns the secondary objects of their object.

It raises `NotSynced` instead of returning an incomplete list. The exception is another namespace that is forbidden and
has no known secondary object: a reconcile goes on without it, but can't delete anything (rule 13.6).
"""

import functools
from collections.abc import Collection, Iterable, Sequence, Set
from typing import Any, NamedTuple, cast

from opkit._core.api.body import Body, Raw, copy_json, identity, is_deleting, metadata, reference
from opkit._core.api.marks import OWNER_LABEL
from opkit._core.api.protocol import Topology
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.watch import EVERYTHING, MetadataBody, Watch, WatchOptions, name_parts
from opkit._core.config.settings import Role
from opkit._crd.objects import read_object, selector_of
from opkit._crd.write_back.readings import Readings
from opkit._logging import get_logger
from opkit._redaction.frames import hide_variables
from opkit._redaction.values import leaves
from opkit._registry.plan import options
from opkit._registry.plan.parts import ControllerPlan, Handler, Reference
from opkit._registry.plan.parts import Secondary as Mapped
from opkit._runtime.apply.no_op_applies import OwnedCache
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import Store, WrittenBy
from opkit._runtime.children.call import Reach
from opkit._runtime.children.missed_reads import MissedReads, Read
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Secondary
from opkit._runtime.observers.observer import Write
from opkit._runtime.resource.object_reader import ObjectReader
from opkit._runtime.scheduling.follow_ups import FollowUps
from opkit._runtime.scheduling.missing_kinds import MissingKinds
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.scheduling.sync_waits import WatchKey
from opkit.errors import ApiError, NotSynced, PermanentError
lazy from opkit._runtime.dynamic.kinds import DynamicKinds
lazy from opkit._runtime.dynamic.record import kind_of
lazy from opkit._runtime.handlers.dynamic_reads import UnwatchedReads, check_read, check_references

# The default of `name`. It is not `None`, which an unset field of a spec would turn into a request for a list.
_ALL = sentinel("_ALL")

_MAY_BE_STALE = "may be stale in the cache; they are listed from the API server before the next reconcile"

logger = get_logger("opkit.secondary")


class Query(NamedTuple):
    """Describe which objects of a resource a handler has asked for. `None` is a wildcard."""

    namespace: str | None
    name: str | None = None
    selectors: WatchOptions = EVERYTHING

    def covers(self, raw: Raw) -> bool:
        meta = metadata(raw)
        if self.namespace and meta.get("namespace") not in (None, self.namespace):
            return False
        try:
            return self.name in (None, meta.get("name")) and self.selectors.selects(raw)
        except ValueError:  # only the API server has checked the selectors
            return False


class Secondaries:
    def __init__(
        self,
        plan: ControllerPlan,
        *,
        store: Store,
        scheduler: Scheduler,
        finalizers: Collection[Handler],
        group: list[Secondaries],
        dynamic: DynamicKinds | None,
        runtime: Runtime,
    ) -> None:
        """Add the new instance to `group`, which has those of all controllers of the resource."""
        self._plan = plan
        self._store = store
        self._scheduler = scheduler
        self._finalizers = finalizers
        self._group = group
        group.append(self)
        self._runtime = runtime
        self.dynamic = dynamic
        handlers = (plan.reconcile, plan.on_invalid, plan.delete)
        readers = {"secondary", "cluster"} if plan.owned else {"secondary"}
        self.is_used = dynamic is not None or any(
            one is not None and (one.takes_all or bool(readers & one.arguments)) for one in (*handlers, *finalizers)
        )
        """Whether any handler can call `secondary()` or `cluster.sync()`, which need to see their own writes."""
        self._may_read = any(one is not None and (one.takes_all or "secondary" in one.arguments) for one in handlers)
        """Whether one of the controller's own handlers can call `secondary()`."""
        self._hidden: set[tuple[str, str]] = set()
        """The resources for which a write outside the watch's selectors has been logged."""
        self._callers: set[Handler] = set()
        self._reach: dict[Handler, Reach] = {}
        self._readers: list[ObjectReader] = []
        self._named_readers: list[ObjectReader] = []
        """The readers that apply to every object. Those of a dynamic kind apply only to the objects that need it."""
        self.owned_caches: dict[tuple[str, str], list[OwnedCache]] = {}
        """By group and plural: the caches that can show that an apply would change nothing."""
        self._unserved: dict[ResourceSelector, str | None] = {}
        """Why each declared resource has no watch; `None` if the server has no such resource."""
        self._unrefreshed: dict[str, dict[ObjectReader, str]] = {}
        """By the UID of each object being reconciled: the readers that may be stale for it, and why."""
        self._omissions: dict[str, tuple[ObjectReader, NotSynced]] = {}
        """By the UID of each object being handled: why a result of `secondary()` may have been incomplete."""
        self._has_warned_of_omission = False
        self.missed_reads: dict[str, MissedReads] = {}
        """By the UID of each object being reconciled."""
        self.follow_ups = FollowUps()
        self.missing_kinds = MissingKinds(store, scheduler, plan.owns)

    @functools.cached_property
    def _unwatched_reads(self) -> UnwatchedReads:
        return UnwatchedReads(self._runtime.cluster)

    def attach(self, reader: ObjectReader, *, is_dynamic: bool) -> None:
        """Make a secondary resource available to the `secondary()` function of handlers."""
        self._readers.append(reader)
        if not is_dynamic:
            self._named_readers.append(reader)

    def detach(self, reader: ObjectReader) -> None:
        """Undo `attach` for a dynamic kind."""
        self._readers.remove(reader)

    def related_kinds(self) -> set[tuple[str, str]]:
        """Return the resources whose objects a mapper or a references function relates to this controller's."""
        return {reader.kind_key for reader in self._readers if not reader.is_owned}

    def _readers_of(self, primary: Raw) -> list[ObjectReader]:
        return self._named_readers if self.dynamic is None else [*self._named_readers, *self.dynamic.readers(primary)]

    def follow(self, relations: Sequence[Mapped | Reference], topology: Topology) -> None:
        """Record which of the declared secondary resources the API server does not serve."""
        declared = [*self._plan.owns, *(relation.resource for relation in relations)]
        self._unserved = {one: topology.unresolved.get(one) for one in declared if topology.resource_for(one) is None}
        for relation in relations:  # a chain has its earlier links first
            if (
                isinstance(relation, Reference)
                and relation.via
                and (cause := self._unserved.get(relation.via.resource))
            ):
                self._unserved[relation.resource] = cause
        self.missing_kinds.note_unserved(self._unserved)
        self.wake()

    def wake(self, watch: WatchKey | None = None) -> None:
        """Reconcile the objects whose handlers got `NotSynced` and need not wait any longer, despite their backoff."""
        for member in self._group:
            member._scheduler.on_synced(watch)

    def invalidate(self) -> None:
        """Make the next `secondary()` call list from the API server, because the caches may be stale."""
        for reader in self._readers:
            reader.invalidate()

    def forget(self, uid: str) -> None:
        """Forget a primary object's pending triggers and its writes with an unknown outcome."""
        self._scheduler.stop_waiting(uid)
        self.follow_ups.forget(uid)
        self.missing_kinds.forget(uid)
        if self.dynamic is not None:
            self.dynamic.forget(uid)
        for reader in self._readers:
            reader.forget(uid)

    async def prepare(self, primary: Raw, *handlers: Handler | None) -> None:
        """
        List possibly stale secondary objects from the API server before a handler is called, because `secondary()` does
        no I/O. Call `release` afterwards, even if this raises.
        """
        problems = self._unrefreshed[identity(primary)] = {}
        if self._may_read and self._sees_detached(primary, handlers[0]):
            self.missed_reads[identity(primary)] = MissedReads(functools.partial(self._show, primary))
        for member in self._visible_to(handlers[0]):
            if (dynamic := member.dynamic) is not None:
                if handlers[0] is not self._plan.reconcile or is_deleting(primary):  # its record was not restored
                    dynamic.hold(identity(primary), dynamic.kinds_with_children(identity(primary)))
                for function in dynamic.references.values():
                    function.hold(primary)
                await dynamic.waits.wait(dynamic.needs(primary))
            for reader in member._readers_of(primary):
                if not reader.is_owned:
                    reader.hold(primary)
                if reader.needs_refresh(primary):
                    problems[reader] = _MAY_BE_STALE
        # Most handlers with **kwargs never call it, and should not pay for the lists.
        if problems and any(one and ("secondary" in one.arguments or one in self._callers) for one in handlers):
            for reader in list(problems):
                try:
                    await reader.refresh(primary)
                    del problems[reader]
                except ApiError as error:
                    problems[reader] = f"can't be listed: {error}"

    def _sees_detached(self, primary: Raw, handler: Handler | None) -> bool:
        """Return whether a handler call is no cleanup, which would delete or await the children that users keep."""
        return (handler is self._plan.reconcile or handler is self._plan.on_invalid) and not is_deleting(primary)

    def _show(self, primary: Raw, resource: Resource, child: Raw) -> None:
        for reader in self._readers_of(primary):
            if reader.is_owned and reader.resource.kind_key == resource.kind_key:
                reader.show(child, primary)

    async def finish(self, primary: Raw) -> None:
        """Update the record of kinds after a successful reconcile, and raise an error if a kind can't be watched."""
        assert self.dynamic is not None
        if (settle := self.dynamic.after_success.get(identity(primary))) is not None:
            await settle()
        check_references(self.dynamic, primary)
        await self._unwatched_reads.check_spelling(identity(primary))

    def release(self, primary: Raw, handler: Handler) -> None:
        """Drop what `prepare` has listed for a handler call."""
        uid = identity(primary)
        self._unrefreshed.pop(uid, None)
        self._omissions.pop(uid, None)
        self.missed_reads.pop(uid, None)
        for member in self._visible_to(handler):
            if member.dynamic is not None:
                member.dynamic.release(uid)
                self._unwatched_reads.release(uid)
            for reader in member._readers:
                if not (reader.is_owned and reader.is_cached):  # watched children need nothing for one call
                    reader.release(uid)
        if uid not in self._store:
            self.forget(uid)

    def bind(self, handler: Handler, primary: Raw, readings: Readings | None = None) -> Secondary:
        """Return the `secondary` argument of one handler call: a function that reads the object's related objects."""

        def secondary(
            resource: Any, name: str | _ALL | None = _ALL, namespace: str | None = None, *, source: object = None
        ) -> Any:
            if name is not _ALL and name is not None and not isinstance(name, str):
                raise TypeError(f"secondary() takes the name of one object as a string, not a {type(name).__name__}")
            self._callers.add(handler)
            words = name_parts(resource)
            cls = words[0] if words and isinstance(words[0], type) else None
            try:
                bodies = self._runtime.in_loop(self._read_and_note, resource, primary, handler, name, namespace, source)
                found = [_typed(cls, body, primary, readings) for body in bodies] if cls else bodies
            except Exception as error:
                hide_variables(error)  # like `hides_variables`, which is too slow to apply for each run
                raise
            return found if name is _ALL else next(iter(found), None)

        return cast(Secondary, secondary)

    def may_be_deleted(self, uid: str) -> bool:
        """Return whether a watch suggests that the deletion of a reconciled object has begun during its run."""
        self._scheduler.require_read_if_lost_child(uid)
        cached = self._store.get(uid)
        return cached is None or is_deleting(cached) or self._store.freshness.is_outdated(cached)

    def check_complete(self, primary: Raw) -> None:
        """Raise `NotSynced` if `secondary()` has left out a forbidden namespace in this call for a primary object."""
        if (omission := self._omissions.get(identity(primary))) is not None:
            reader, error = omission
            self._retry(identity(primary), error, is_timed=reader.needs_refresh(primary))
            raise error

    def _note_omissions(self, primary: Raw, handler: Handler, readers: Iterable[ObjectReader]) -> None:
        """Record that a result lacks a forbidden namespace. A cleanup, which is not repeated, gets `NotSynced`."""
        for reader in readers:
            if (error := reader.omission(primary)) is not None:
                if handler is not self._plan.reconcile:
                    self._retry(identity(primary), error, is_timed=reader.needs_refresh(primary))
                    raise error
                self._omissions[identity(primary)] = (reader, error)
                if not self._has_warned_of_omission:
                    self._has_warned_of_omission = True
                    logger.warning("Reconciles of %s delete nothing for now, because %s.", reference(primary), error)

    def note_read(self, primary: Raw, resource: Resource, query: Query, found: Iterable[Raw]) -> None:
        readers = [reader for reader in self._readers if reader.resource.kind_key == resource.kind_key]
        self._note_read(primary, readers, query, found)
        if self._plan.owned_any and not any(reader.is_owned for reader in readers):
            self._note_unwatched_read(primary, kind_of(resource), query, found)

    def _note_unwatched_read(self, primary: Raw, kind: ResourceSelector, query: Query, found: Iterable[Raw]) -> None:
        if identity(primary) in self._unrefreshed:  # a task that a handler has started may read after `release`
            replay = functools.partial(self._note_read, primary, query=query, found=list(found))
            self._unwatched_reads.add(identity(primary), kind, replay)

    def _note_read(self, primary: Raw, readers: Iterable[ObjectReader], query: Query, found: Iterable[Raw]) -> None:
        if self._runtime.settings.queue.role is Role.WORK:
            return  # the process that watches does not know a worker's writes, so they trigger a run anyway
        uids = set(map(identity, found))

        def was_absent(reader: ObjectReader, raw: Raw) -> bool:
            return identity(raw) not in uids and query.covers(raw) and reader.includes(raw, primary)

        for reader in readers:
            self.follow_ups.note_read(
                identity(primary), reader.resource, query.name, functools.partial(was_absent, reader)
            )

    def reach_of(self, handler: Handler) -> Reach:
        """Return the children that a handler may write. All controllers exist before the first call."""
        if handler not in self._reach:
            members = self._visible_to(handler)
            self._reach[handler] = Reach(
                owned=[one for member in members for one in member._plan.owned],
                owning_any=[one.dynamic for one in members if one.dynamic is not None and one._plan.owned_any],
                crosses_namespaces=any(member._plan.cross_namespace for member in members),
            )
        return self._reach[handler]

    def caches_of(self, resource: Resource) -> Sequence[OwnedCache]:
        """Return the caches with which an apply to this resource may be compared."""
        if self._runtime.client_writes:  # an async handler may not have yielded since its write
            self._runtime.flush_client_writes()
        return self.owned_caches.get(resource.kind_key, ())

    async def children(self, handler: Handler, primary: Raw, labels: str) -> list[tuple[Resource, Raw]]:
        """
        Return at least the metadata of a primary object's children that match a label selector, and possibly others.

        A resource that is not synced or can't be listed is left out, and the object is reconciled again later.
        """
        self._runtime.flush_client_writes()
        uid, members = identity(primary), self._visible_to(handler)
        is_reconcile = handler is self._plan.reconcile
        found: dict[str, tuple[Resource, Raw]] = {}
        for reader in [reader for member in members for reader in member._readers_of(primary) if reader.is_owned]:
            is_refreshed = uid in self._unrefreshed and reader not in self._unrefreshed[uid]
            try:
                if self._omissions:
                    self.check_complete(primary)
                for raw in await reader.children(primary, labels, is_refreshed=is_refreshed, is_reconcile=is_reconcile):
                    found[identity(raw)] = (reader.resource, raw)
            except (NotSynced, ApiError) as error:
                logger.info("Not pruning the %s of %s yet: %s", reader.resource.kind_name, reference(primary), error)
                self._retry(uid, error, is_timed=not reader.is_cached)
        for member in members:
            if member._unserved and any(map(member._unserved.get, member._plan.owns)):
                self._retry(uid, is_timed=False)
            if member.dynamic is not None and _lacks_kinds(member.dynamic, primary):
                self._retry(uid, is_timed=not self._scheduler.runs_here)
        return list(found.values())

    def has_only(self, primary: Raw, uids: Set[str]) -> bool:
        """Return whether a reconciled object certainly has no children but these, as far as `children` would tell."""
        self._runtime.flush_client_writes()
        if self._omissions or any(self._unserved.values()):
            return False
        uid = identity(primary)
        for reader in self._readers_of(primary):
            if reader.is_owned and not reader.has_only(uid, uids):
                return False
        return self.dynamic is None or not _lacks_kinds(self.dynamic, primary)

    def referenced(self, primary: Raw, resource: Resource) -> set[tuple[str | None, str]] | None:
        """Return the names of a kind that a primary object refers to. If they are unknown, retry, and return `None`."""
        readers = [reader for reader in self._named_readers if reader.resource.kind_key == resource.kind_key]
        try:
            names = {name for reader in readers for name in reader.referenced(primary)}
            for function in self.dynamic.references.values() if self.dynamic is not None else ():
                function.check(primary)
                names.update(function.names_in(primary, resource, with_refused=True))
            return names
        except (NotSynced, PermanentError) as error:
            logger.info("Not pruning the %s of %s yet: %s", resource.kind_name, reference(primary), error)
            self._retry(identity(primary), error, is_timed=isinstance(error, NotSynced))
            return None

    def _retry(self, uid: str, error: Exception | None = None, *, is_timed: bool) -> None:
        """Reconcile an object again after the lists that an error needs, and with `is_timed` also after a delay."""
        if is_timed:
            self._scheduler.schedule_refresh(uid)
        self._scheduler.wait_for_sync(uid, error._awaited if isinstance(error, NotSynced) else None)

    def _visible_to(self, handler: Handler | None) -> list[Secondaries]:
        """Return the controllers whose secondary resources a handler reads: its own, or for a finalizer all."""
        return self._group if handler in self._finalizers else [self]

    def _read_and_note(
        self,
        resource: Any,
        primary: Raw,
        handler: Handler,
        child: str | _ALL | None,
        namespace: str | None,
        source: object,
    ) -> list[Body]:
        found = self._read(resource, primary, handler, child, namespace, source)
        is_incomplete = child is _ALL or (child and not found)
        if is_incomplete and (missed := self.missed_reads.get(identity(primary))) is not None:
            repeat = functools.partial(self._read, resource, primary, handler, child, namespace, source)
            read = Read(selector_of(name_parts(resource)), set(map(identity, found)), repeat)
            missed.add(None if child is _ALL else child, read)
        return found

    def _read(
        self,
        resource: Any,
        primary: Raw,
        handler: Handler,
        child: str | _ALL | None,
        namespace: str | None,
        source: object,
    ) -> list[Body]:
        self._runtime.flush_client_writes()  # an async handler may not have yielded since its write
        readers = self._readers_for(resource, primary, handler)
        if self.dynamic is not None and not readers:
            query = Query(namespace, None if child is _ALL else child)
            self._note_unwatched_read(primary, selector_of(name_parts(resource)), query, ())
        if source is not None and readers:
            readers = _from_source(readers, source)
        found = self._read_nearest(readers, primary, handler, child, namespace)
        if found and isinstance(child, str) and namespace is None and source is None:
            self._check_not_in_place_of_child(readers, primary, handler, found[0])
        return found

    def _read_nearest(
        self,
        readers: list[ObjectReader],
        primary: Raw,
        handler: Handler,
        child: str | _ALL | None,
        namespace: str | None,
    ) -> list[Body]:
        # A list of an object's own Secrets must not also have the credentials of what it refers to.
        direct = [reader for reader in readers if reader.via is None]
        chained = [reader for reader in readers if reader.via is not None]
        if child is _ALL or not (direct and chained):
            return self._read_from(direct or chained, primary, handler, child, namespace)
        if found := self._read_from(direct, primary, handler, child, namespace):
            return found
        if namespace is not None or not self._named_in(direct, primary, handler, child):
            return self._read_from(chained, primary, handler, child, namespace)
        # Nor may those credentials stand in for a missing object whose name a user has chosen.
        own = metadata(primary).get("namespace")
        return self._read_from(chained, primary, handler, child, own) if own else []

    def _check_not_in_place_of_child(
        self, readers: list[ObjectReader], primary: Raw, handler: Handler, found: Body
    ) -> None:
        """Raise `PermanentError` if a read that may have meant a child has found another namespace's non-child."""
        if found.namespace in (None, metadata(primary).get("namespace")):
            return
        owned, resource = [reader for reader in readers if reader.is_owned], readers[0].resource
        # With `owns="*"`, a kind has no reader before its first child.
        may_own = owned or any(dynamic.covers(resource) for dynamic in self.reach_of(handler).owning_any)
        children = self._read_all(owned, primary, handler, None, found.name)  # these may have other names too
        if may_own and not any(identity(child) == identity(found) for _, child in children):
            # A handler may take `LookupError` for a missing child. Users read the text, so it omits the namespace.
            raise PermanentError(
                f"secondary() found no child {resource.kind} {found.name}, but another namespace's object with that "
                "name; pass namespace= to say which one the handler needs"
            )

    def _named_in(
        self, readers: list[ObjectReader], primary: Raw, handler: Handler, name: str | None
    ) -> set[str | None]:
        """Return the namespaces in which a primary object refers to a name, whether or not such an object exists."""
        namespaces = set[str | None]().union(*(reader.namespaces_of(primary, name or "") for reader in readers))
        if namespaces or not any(reader.is_invalid_referrer(primary) for reader in readers):
            return namespaces
        # An invalid object may refer to any name. But its cleanup still needs those that come from a provider.
        may_refer = handler is self._plan.reconcile or name in set(leaves(primary.get("spec")))
        return {metadata(primary).get("namespace")} if may_refer else set()

    def _readers_for(self, resource: Any, primary: Raw, handler: Handler) -> list[ObjectReader]:
        """Return the readers of the resource that a handler names. Raises `LookupError` or `NotSynced`."""
        members = self._visible_to(handler)
        internal = {reader.namespace_reader for member in members for reader in member._named_readers}
        available = [reader for member in members for reader in member._readers_of(primary) if reader not in internal]
        reasons = {kind: reason for member in members for kind, reason in member._unserved.items()}
        selector = selector_of(name_parts(resource))
        readers = _selected(available, selector, resource)
        unserved = [kind for kind in reasons if kind.may_equal(selector)]
        if reasons and all(any(kind.matches_kind(reader.resource) for kind in reasons) for reader in readers):
            self.missing_kinds.add(identity(primary), selector)
        dynamic = [member.dynamic for member in members if member.dynamic is not None]
        for one in dynamic:
            check_read(one, primary, selector, is_reconcile=handler is self._plan.reconcile, has_reader=bool(readers))
        if not readers and not unserved:
            if not dynamic:
                raise _not_watched(self._plan.name, resource, available, reasons)
            for function in (function for one in dynamic for function in one.references.values()):
                function.check(primary)
        for kind in unserved:
            if (reason := reasons[kind]) is not None:
                self._retry(identity(primary), is_timed=False)
                raise NotSynced(f"{kind} can't be watched yet: {reason}")
        return readers

    def _read_from(
        self,
        readers: list[ObjectReader],
        primary: Raw,
        handler: Handler,
        child: str | _ALL | None,
        namespace: str | None,
    ) -> list[Body]:
        own = metadata(primary).get("namespace")
        if namespace is None and child is not _ALL and own in self._named_in(readers, primary, handler, child):
            namespace = own
        ranked = self._read_all(readers, primary, handler, namespace, None if child is _ALL else child or "")
        if len(readers) > 1:
            # If several watches have an object, prefer a whole body, and then the newest.
            ranked.sort(key=lambda pair: (not pair[0].options.metadata_only, version_number(pair[1]) or 0))
        found = {(reader.resource.kind_key, reference(raw)): raw for reader, raw in ranked}
        partial = {id(raw) for reader, raw in ranked if reader.options.metadata_only}
        narrowed = _narrowed(list(found.values()), primary, child, namespace)
        # A refused reference must not look absent, nor may a third namespace's object stand in for it.
        if child is _ALL or not any(metadata(raw).get("namespace") == own for raw in narrowed):
            for reader in readers:
                reader.check_allowed(primary, namespace, None if child is _ALL else child or "")
        if child is _ALL or (child and not narrowed):
            query = Query(namespace, None if child is _ALL else child)
            _check_watched(readers, primary, query)
            self._note_read(primary, readers, query, narrowed)
            self._note_omissions(primary, handler, readers if namespace is None else ())
        return [(MetadataBody if id(raw) in partial else Body).taking(copy_json(raw)) for raw in narrowed]

    def _read_all(
        self, readers: list[ObjectReader], primary: Raw, handler: Handler, namespace: str | None, name: str | None
    ) -> list[tuple[ObjectReader, Raw]]:
        """Return the objects of these readers, each with its reader. Raises `NotSynced`, and has the run repeated."""
        uid = identity(primary)
        needed = [link for reader in readers for link in _chain_of(reader)]
        problems = self._unrefreshed.get(uid, {})
        try:
            for reader in needed:
                if reader in problems:
                    raise NotSynced(f"{reader.resource.kind_name} {problems[reader]}")
            with_detached = self._sees_detached(primary, handler)
            return [
                (reader, raw)
                for reader in readers
                for raw in reader.read(primary, namespace, name, with_detached=with_detached)
            ]
        except NotSynced as error:
            is_timed = any(reader in problems or reader.needs_refresh(primary) for reader in needed)
            self._retry(uid, error, is_timed=is_timed)
            raise

    def on_write(self, write: Write, response: Raw | None, written_by: WrittenBy | None) -> None:
        """Show one of the operator's writes to the readers of its resource."""
        for selector in self._unserved:
            if selector.select([write.resource]):
                self._unserved[selector] = self._unserved[selector] or ("the resource's CRD has just been installed")
        uid = written_by[1] if written_by is not None else None
        primary = uid if uid in self._store or any(uid in member._store for member in self._group) else None
        readers = [reader for reader in self._readers if reader.kind_key == write.resource.kind_key]
        for reader in readers:
            reader.on_write(write, response, primary)
        if response is not None and primary in self.missed_reads:
            self.missed_reads[primary].written.add(identity(response))
        if response is not None and _may_add_child(write):
            self._warn_if_hidden(readers, response)
            if written_by is not None and written_by[0] == self._scheduler.full_name:
                if self.dynamic is not None:
                    self._unwatched_reads.replay(written_by[1], write.resource, readers)
                if self.follow_ups.is_used:
                    self.follow_ups.note_written(written_by[1], write.resource, response)
        elif write.verb == "delete" and uid is not None and uid in self._unrefreshed:
            self.follow_ups.note_deleted(uid)

    def _warn_if_hidden(self, readers: list[ObjectReader], raw: Raw) -> None:
        """Warn once per resource about a written child that the selectors of all its watches exclude."""
        owned = [one for one in readers if one.is_owned]
        for one in owned:
            if one.options.selects(raw):
                return
        if owned and owned[0].is_related(raw) and owned[0].resource.kind_key not in self._hidden:
            self._hidden.add(owned[0].resource.kind_key)
            logger.warning(
                "%s %s does not match the selector in owns= (%s), so its changes trigger no reconcile, secondary() "
                "omits it, and cluster.sync() never prunes it. Change the object or the selector.",
                raw.get("kind"),
                reference(raw),
                owned[0].options,
            )


def _lacks_kinds(dynamic: DynamicKinds, primary: Raw) -> bool:
    """Return whether an object may have children of a dynamic kind that has not been discovered."""
    return any(need.watch.is_uncertain for need in dynamic.child_needs(primary))


def _typed(cls: type, body: Body, primary: Raw, readings: Readings | None) -> Any:
    return read_object(cls, body, readings, is_other=identity(body) != identity(primary))


def _may_add_child(write: Write) -> bool:
    """Return whether a write can create a child, or adopt one, as `create_only` does with a patch."""
    if write.subresource:
        return False
    patched = metadata(write.body) if write.verb == "patch" and isinstance(write.body, dict) else {}
    is_adoption = "ownerReferences" in patched or OWNER_LABEL in (patched.get("labels") or ())
    return is_adoption or write.verb in ("create", "apply")


def _selected(available: list[ObjectReader], selector: ResourceSelector, resource: Any) -> list[ObjectReader]:
    """Return the readers of a resource; for an `opkit.watch`, only those with its options."""
    of_kind = [reader for reader in available if selector.matches_kind(reader.resource)]
    readers = [reader for reader in of_kind if selector.select([reader.resource])]
    if not isinstance(resource, Watch):
        return readers
    wanted = options.watch(resource)
    return [reader for reader in readers if reader.options == wanted]


def _from_source(readers: list[ObjectReader], function: object) -> list[ObjectReader]:
    """Return the readers of one mapper or references function. Raises `LookupError`."""
    sources = {reader: reader.source for reader in readers if reader.source is not None}
    if found := [reader for reader, source in sources.items() if function in (source.function, source.resolve())]:
        return found
    declared = ", ".join(sorted({source.name for source in sources.values()})) or "there is none"
    raise LookupError(
        f"secondary(): source= must be the function itself that @opkit.references or @opkit.secondary declares for "
        f"{readers[0].resource.kind_name} ({declared})"
    )


def _not_watched(
    controller: str, resource: Any, available: list[ObjectReader], unserved: Iterable[ResourceSelector]
) -> LookupError:
    watched = sorted({reader.resource.plural for reader in available} | {kind.name for kind in unserved})
    if not watched:
        return LookupError(f"{controller} watches no secondary resources; name them in owns=[...]")
    shown = resource.__name__ if isinstance(resource, type) else repr(resource)
    return LookupError(f"{controller} does not watch {shown} as secondary; it watches: {', '.join(watched)}")


def _check_watched(readers: list[ObjectReader], primary: Raw, query: Query) -> None:
    """Raise `NotSynced` if a result may lack an object, because a reference names an unwatched namespace."""
    for reader in readers:
        reader.check_watched(primary, query.namespace, query.name)
        for link in _chain_of(reader.via):
            link.check_watched(primary, None, None)


def _chain_of(reader: ObjectReader | None) -> list[ObjectReader]:
    return [] if reader is None else [*_chain_of(reader.via), *_chain_of(reader.namespace_reader), reader]


def _narrowed(found: list[Raw], primary: Raw, name: str | _ALL | None, namespace: str | None) -> list[Raw]:
    """Return the secondary objects that the arguments `name` and `namespace` of `secondary()` select, sorted."""
    if namespace is not None:
        found = [raw for raw in found if metadata(raw).get("namespace") in (namespace, None)]
    if name is _ALL:
        return sorted(found, key=reference)
    found = [raw for raw in found if metadata(raw).get("name") == name]
    found = [raw for raw in found if metadata(raw).get("namespace") == metadata(primary).get("namespace")] or found
    if len(found) > 1:
        raise LookupError(f"secondary() found {' and '.join(sorted(map(reference, found)))}; pass namespace=")
    return found
