"""
Send the API writes of opkit and of handlers.

A merge patch or an apply that would not change the cached body is skipped (see rules 7.4 and 7.25 in
the specification). Each response goes into the caches at once, so that they can recognize the watch event
that the write causes.
"""

import asyncio
import collections
import functools
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from opkit._client.transport.retries import has_unknown_outcome, is_unparsable, own_conflict
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.patch_fields import value_at
from opkit._core.api.patches import accounts_for_changes, would_change
from opkit._core.api.protocol import ClusterApi, PatchType, Propagation
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.secret_errors import redact_marked
from opkit._core.api.watch import cached_metadata
from opkit._leaderelection.leader_state import LeaderState, Period
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import EVERYONE, WrittenBy
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.writer.field_managers import is_last_writer
from opkit._runtime.writer.in_flight import InFlight
from opkit._runtime.writer.kind_schemas import KindSchemas
from opkit._runtime.writer.outages import Outages
from opkit._runtime.writer.parse_errors import as_invalid
from opkit._runtime.writer.unset_fields import UnsetFields, may_have_null
from opkit.errors import ApiError, Forbidden, NotFound, is_not_leading
lazy from opkit._client.injected.writes import ClientWrite


def version_of(raw: Raw) -> str | None:
    version: str | None = metadata(raw).get("resourceVersion")
    return version


def newest_of(first: Raw, second: Raw) -> Raw:
    """Return the later of two states of an object, or the first if their resource versions don't tell."""
    return second if first is not second and (version_number(second) or 0) > (version_number(first) or 0) else first


def with_precondition(
    patch: Raw | Sequence[Raw], known: Raw, subresource: str | None, *, is_exact: bool = False
) -> Raw | Sequence[Raw]:
    """
    Add a precondition to a patch, so that it applies to the object `known` and never to a recreated one.

    The server rejects a patch with another UID. Subresources may ignore the UID, so there the precondition is the
    resource version, as it is with `is_exact`. A resource version in the patch stays.
    """
    meta = known.get("metadata") or {}
    if not isinstance(patch, dict):
        uid = meta.get("uid")
        return [{"op": "test", "path": "/metadata/uid", "value": uid}, *patch] if uid else patch
    field = "uid" if subresource is None and not is_exact else "resourceVersion"
    if meta.get(field) is None or _has_version(patch):
        return patch
    return {**patch, "metadata": {**(patch.get("metadata") or {}), field: meta[field]}}


def _has_version(patch: object) -> bool:
    return bool(value_at(patch, ("metadata", "resourceVersion")))


def is_ours(patch: object, subresource: str | None, bodies: Sequence[Raw], response: Raw) -> bool:
    """
    Return whether the resource version in a response was certainly created by this patch.

    A no-op write returns the current version, which may come from another client. That client's watch event must not be
    ignored as our own: an extra reconcile is cheap, and a missed one is not.
    """
    made_for = metadata(patch).get("resourceVersion") if isinstance(patch, dict) else None
    if made_for is not None and made_for == version_of(response):
        return False  # the version is unchanged, so the write was a no-op
    for known in bodies:
        # A status patch conditional on the cached version is the only possible change, so skip the comparison.
        is_next = subresource == "status" and made_for is not None and made_for == version_of(known)
        if identity(known) == identity(response) and not is_next and not accounts_for_changes(patch, known, response):
            return False
    return True


def _had_effect(patch: object, partial: Sequence[Raw], response: Raw) -> bool:
    """Return whether a patch's precondition, or the cached metadata, shows that the patch was no no-op."""
    if isinstance(patch, dict) and (made_for := metadata(patch).get("resourceVersion")):
        return bool(made_for != version_of(response))
    after = cached_metadata(response)
    keys = ("labels", "annotations", "finalizers")
    differs = all(any(metadata(known).get(key) != metadata(after).get(key) for key in keys) for known in partial)
    return differs and is_ours(patch, None, partial, after)


# Attempts of a patch for one exact object, each with the object's current version.
_TRIES = 10

# The subresources whose requests and responses always have the form of the object. A Scale, for example, does not.
_CACHED = (None, "status")


# Returns the error if a patch must not be applied to this state of its object.
_Check = Callable[[Raw], ApiError | None]

# Sends a patch unmodified to an object that is already chosen.
_Send = Callable[[Raw | Sequence[Raw]], Awaitable[Raw]]

_Counts = collections.Counter[tuple[str, str, str]]
_Listener = Callable[[Write, Raw | None, WrittenBy | None], None]
_SkipListener = Callable[[Write, WrittenBy | None], None]


class ObjectGone(NotFound):
    """Report that an object was deleted, or was recreated with the same name."""

    @classmethod
    def was(cls, raw: Raw) -> ObjectGone:
        """Return an `ObjectGone` error for the object with this body."""
        return cls(f"{reference(raw)} is gone", details={"name": metadata(raw).get("name")})


class WatchedResource(Protocol):
    """Define how `Writer` reads and updates the caches of a watched resource."""

    @property
    def observer(self) -> Observer:
        """Return the observer of writes to this resource."""

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each of the resource's caches of whole objects."""

    def partial_bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the newest body with this name from each of the resource's metadata-only caches."""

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

    def holds_for(self, response: Raw) -> bool:
        """Return whether the apply would also change nothing in the object as a later write has returned it."""


class _PinnedPatch:
    """Send a patch to the object with a given UID, and never to a recreated object with the same name."""

    def __init__(self, writer: Writer, write: Write, known: Raw, send: _Send, check: _Check | None = None) -> None:
        self._writer = writer
        self._write = write
        self._known = known
        self._send = send
        self._check = check
        self.patch: Raw | Sequence[Raw] = write.body
        """The patch as it was last sent, including its UID or resource version precondition."""

    async def send(self) -> Raw:
        """
        Send the patch with its UID or resource version precondition, and retry if only the resource version was stale.
        """
        write, known = self._write, self._known
        is_exact = self._check is not None and write.subresource is None
        for tries_left in reversed(range(_TRIES)):
            self.patch = with_precondition(write.body, known, write.subresource, is_exact=is_exact)
            try:
                return await self._send(self.patch)
            except ApiError as error:
                if error.status not in (409, 422) or own_conflict(error, write.body) or is_unparsable(error):
                    raise
                # The check must not need a permission that the patch alone does not.
                found = await self._writer.read_after_rejection(error, write.resource, known, may_list=is_exact)
                if not tries_left or version_of(found) == version_of(known) or _has_version(write.body):
                    raise  # the patch itself was rejected
                if self._check is not None and (conflict := self._check(found)) is not None:
                    raise conflict from None
                known = found
        raise AssertionError("unreachable: the last attempt to send the patch returns or raises")


class _SharedState:
    """Hold what the operator's `Writer` shares with the writers of its handler calls."""

    def __init__(self, cluster: ClusterApi, observer: Observer, leader_state: LeaderState, counts: _Counts) -> None:
        self.cluster = cluster
        self.observer = observer
        self.reports_writes = observer.wants("on_write")
        self.leader_state = leader_state
        self.counts = counts
        self.pruned_status_fields: set[tuple[object, ...]] = set()
        self.unset = UnsetFields(cluster)
        self.schemas = KindSchemas(cluster)
        self.forbidden_lists = Outages()
        self.listeners: list[_Listener] = []
        self.skip_listeners: list[_SkipListener] = []
        self.in_flight = InFlight(leader_state)
        self.watched: Callable[[Resource], WatchedResource | None] = lambda resource: None


class Writer:
    """Send API writes, enforcing leadership and UID preconditions."""

    def __init__(
        self, cluster: ClusterApi, observer: Observer, leader_state: LeaderState, counts: _Counts | None = None
    ) -> None:
        """Create the writer. `counts` counts writes by resource, verb and result: sent, skipped or failed."""
        self._shared = _SharedState(
            cluster, observer, leader_state, collections.Counter() if counts is None else counts
        )
        self._skips: dict[tuple[Resource, str | None, str | None], dict[str, SkippedApply]] = {}
        """The applies that one handler call has skipped, by resource, namespace and name, and then by field manager."""
        self._period: Period | None = None

    @property
    def pruned_status_fields(self) -> set[tuple[object, ...]]:
        """Return the status fields that the API server is known to prune, whose patches are not retried."""
        return self._shared.pruned_status_fields

    @property
    def unset(self) -> UnsetFields:
        """Return what removes unset fields from manifests."""
        return self._shared.unset

    @property
    def schemas(self) -> KindSchemas:
        """Return what finds the fields that the API server drops."""
        return self._shared.schemas

    @property
    def forbidden_lists(self) -> Outages:
        """Return the record of the lists that the API server denies."""
        return self._shared.forbidden_lists

    @property
    def listeners(self) -> list[_Listener]:
        """Return the callbacks for each API write. They get the response, or `None` if the outcome is unknown."""
        return self._shared.listeners

    @property
    def skip_listeners(self) -> list[_SkipListener]:
        """Return the callbacks for each skipped apply."""
        return self._shared.skip_listeners

    def set_lookup(self, watched: Callable[[Resource], WatchedResource | None]) -> None:
        """Set the function that looks up the caches of a resource."""
        self._shared.watched = watched

    def watches(self, resource: Resource) -> bool:
        """Return whether a resource is watched, in which case the cache keeps the responses to writes."""
        return self._shared.watched(resource) is not None

    def unobserved(self) -> Writer:
        """
        Return a `Writer` for the Kubernetes Events that opkit itself posts, which does not report its writes to
        observers.
        """
        shared = self._shared
        writer = Writer(shared.cluster, Observer(), shared.leader_state, shared.counts)
        writer._shared.in_flight = shared.in_flight
        return writer

    def for_run(self, uid: str = "") -> Writer:
        """
        Return a `Writer` for one handler call. Once leadership or the claim on the object with this UID is lost, it
        rejects all writes, even if that is regained.
        """
        return _RunWriter(self._shared, self._shared.leader_state.period_of(uid))

    @property
    def has_expired(self) -> bool:
        """Return whether this writer belongs to a handler call whose leadership or claim was lost."""
        return self._period is not None and self._period.has_ended

    def check_leading(self) -> None:
        """Raise `ApiError` if this replica may no longer write."""
        self._shared.leader_state.check(self._period)

    def abandon(self, period: Period | None = None) -> None:
        """
        Cancel the API requests in flight of one period, or all, because another process may have taken over.

        They raise `ApiError`, and the outcome of the writes is unknown.
        """
        self._shared.in_flight.abandon(period)

    def newest(self, resource: Resource, raw: Raw) -> Raw:
        """Return the newest cached body with the same UID, or `raw` if there is none."""
        watched, meta, uid = self._shared.watched(resource), metadata(raw), identity(raw)
        bodies = watched.bodies(meta["name"], meta.get("namespace")) if watched is not None else ()
        return next((body for body in bodies if identity(body) == uid), raw)

    def cached(self, resource: Resource, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the cached bodies with this name, which may have only their metadata."""
        watched = self._shared.watched(resource)
        return (watched.bodies(name, namespace) or watched.partial_bodies(name, namespace)) if watched else ()

    def cached_whole(self, resource: Resource, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the cached bodies with this name, except those that have only their metadata."""
        watched = self._shared.watched(resource)
        return watched.bodies(name, namespace) if watched else ()

    async def patch(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        patch: Raw | Sequence[Raw],
        *,
        type: PatchType = "merge",
        subresource: str | None = None,
        written_by: WrittenBy | None = EVERYONE,
        manager: str | None = None,
        target: Raw | None = None,
        seen: float = 0,
        check: _Check | None = None,
    ) -> Raw:
        """
        Patch an object and return the response, or the cached body if the patch would change nothing in it.

        `target` is the body of the intended object: if that was recreated with the same name, `ObjectGone` is raised.
        `seen` is a resource version that the caller has read; the patch is never skipped because of an older cached
        body. A patch of a subresource other than the status is never skipped, and its response is not cached.
        With `check`, the patch is applied only to a state of the target for which that function returns no error.
        """
        watched = self._shared.watched(resource)
        bodies = watched.bodies(name, namespace) if watched is not None else ()
        if target is not None and watched is not None and bodies:
            cached, bodies = await self._cached_target(resource, target, watched, bodies)
            target = newest_of(cached, target)
        write = Write("patch", resource, name, namespace, subresource, patch)
        is_cached = subresource in _CACHED
        if type == "merge" and bodies and is_cached:
            for body in bodies:
                if would_change(body, patch) or (seen and (version_number(body) or 0) < seen):
                    break
            else:  # check every store, because one may lag
                self._skipped(watched, write, bodies[0])
                return bodies[0]
        send = functools.partial(
            self._shared.cluster.patch, resource, name, namespace, type=type, subresource=subresource, manager=manager
        )
        if not is_cached:
            request = functools.partial(send, patch) if target is None else _PinnedPatch(self, write, target, send).send
            response = await self._send_uncached(write, request, written_by)
            self._settled(watched, write, response)
            return response
        if target is None:
            return await self._send(write, functools.partial(send, patch), watched, written_by, manager)
        if check is not None and (conflict := check(target)) is not None:
            raise conflict
        pinned = _PinnedPatch(self, write, target, send, check)
        return await self._send(write, pinned.send, watched, written_by, manager, pinned=pinned)

    async def _cached_target(
        self, resource: Resource, target: Raw, watched: WatchedResource, bodies: Sequence[Raw]
    ) -> tuple[Raw, Sequence[Raw]]:
        """
        Return the newest cached body of a write's target, and all cached bodies with its name.

        Raises `ObjectGone` if the object was recreated with another UID. If the caches disagree because one lags, the
        object is read from the API server, which can raise `ApiError`.
        """
        uid = identity(target)
        known = [body for body in bodies if identity(body) == uid]
        if not known:
            raise ObjectGone.was(target)
        if len(known) < len(bodies):
            await self.get_live(resource, target)
            meta = metadata(target)
            bodies = watched.bodies(meta["name"], meta.get("namespace"))  # the caches may have changed
        return known[0], bodies

    async def get_live(self, resource: Resource, raw: Raw) -> Raw:
        """
        Read an object from the API server. Raises `ObjectGone` if it was deleted or recreated.

        Any other `ApiError` says nothing about the object: the request failed, was forbidden, or the path is not
        served.
        """
        meta = metadata(raw)
        try:
            found = await self.cancellable(
                lambda: self._shared.cluster.get(resource, meta["name"], meta.get("namespace"))
            )
        except NotFound as error:
            if not error.is_about_an_object:
                raise
            raise ObjectGone.was(raw) from error
        if identity(found) != identity(raw):
            raise ObjectGone.was(raw)
        return found

    async def list_live(self, resource: Resource, namespace: str | None, labels: str | None = None) -> Sequence[Raw]:
        """List objects from the API server, and update `forbidden_lists`. Raises `ApiError`."""
        try:
            found = await self.cancellable(lambda: self._shared.cluster.list(resource, namespace, labels))
        except Forbidden as error:
            if not is_not_leading(error):
                self.forbidden_lists.note_failure(resource, namespace)
            raise
        self.forbidden_lists.note_success(resource, namespace)
        return found

    async def get_or_list(self, resource: Resource, raw: Raw) -> Raw:
        """Read an object as `get_live` does. If the operator's role lacks `get`, list it if its kind is watched."""
        try:
            return await self.get_live(resource, raw)
        except Forbidden:
            if not self.watches(resource):
                raise
        meta = metadata(raw)
        request = functools.partial(
            self._shared.cluster.list, resource, meta.get("namespace"), None, f"metadata.name={meta['name']}"
        )
        for found in await self.cancellable(request):
            if identity(found) == identity(raw):
                return found
        raise ObjectGone.was(raw)

    async def refresh(self, resource: Resource, raw: Raw) -> Raw:
        """Read an object as `get_or_list` does, and cache the result like the response to a write."""
        name, namespace, found = metadata(raw)["name"], metadata(raw).get("namespace"), None
        if (watched := self._shared.watched(resource)) is None:
            return await self.get_live(resource, raw)
        watched.begin_write(name, namespace)
        try:
            found = await self.get_or_list(resource, raw)
        finally:
            watched.end_write(name, namespace, found, written_by=None, created=False)
        return found

    def require_read(self, resource: Resource, raw: Raw) -> None:
        """Have an object read before its next run, unless the response to a write shows its state first."""
        if (watched := self._shared.watched(resource)) is not None:
            watched.mark_stale(metadata(raw)["name"], metadata(raw).get("namespace"))

    async def read_after_rejection(
        self, error: ApiError, resource: Resource, raw: Raw, *, may_list: bool = False
    ) -> Raw:
        """Read an object after a rejected write. If the read fails, raise the write's error instead."""
        try:
            return await (self.get_or_list if may_list else self.get_live)(resource, raw)
        except ObjectGone:
            raise
        except ApiError:
            raise error from None

    async def preferred_version(self, resource: Resource) -> Resource:
        """Return the server's preferred version of a kind. Raises `NotFound` if none is served."""
        return await self._shared.cluster.resolve(ResourceSelector(resource.plural, resource.group))

    async def create(
        self,
        resource: Resource,
        body: Raw,
        namespace: str | None,
        *,
        written_by: WrittenBy | None = EVERYONE,
        manager: str | None = None,
    ) -> Raw:
        """Create an object. Raises `AlreadyExists`."""
        if may_have_null(body):
            body = await self._shared.unset.omit(resource, body)
        write = Write("create", resource, metadata(body).get("name"), namespace, None, body)
        request = functools.partial(self._shared.cluster.create, resource, body, namespace, manager=manager)
        return await self._send(write, request, self._shared.watched(resource), written_by, manager, created=True)

    async def apply(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        body: Raw,
        *,
        manager: str,
        written_by: WrittenBy | None = EVERYONE,
        send: Callable[[], Awaitable[Raw]] | None = None,
    ) -> Raw:
        """Server-side apply an object. `send` replaces the plain request, and may retry it. Raises `Conflict`."""
        self._skips.get((resource, namespace, name), {}).pop(manager, None)
        watched = self._shared.watched(resource)
        # The response does not say whether the object is new. Assume so if it is not cached.
        created = watched is not None and not self.cached(resource, name, namespace)
        send = send or functools.partial(
            self._shared.cluster.apply, resource, name, namespace, body, manager=manager, force=False
        )
        return await self._send(
            Write("apply", resource, name, namespace, None, body), send, watched, written_by, manager, created=created
        )

    def skip_apply(self, comparison: SkippedApply, child: Raw, written_by: WrittenBy | None) -> None:
        """Record an apply that is not sent, because it would not change a child."""
        self.check_leading()
        meta = comparison.manifest["metadata"]
        write = Write("apply", comparison.resource, meta["name"], meta.get("namespace"), None, comparison.manifest)
        self._skips.setdefault((write.resource, write.namespace, write.name), {})[comparison.manager] = comparison
        self._skipped(self._shared.watched(write.resource), write, child)
        for listener in self._shared.skip_listeners:
            listener(write, written_by)

    async def replace(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        body: Raw,
        *,
        written_by: WrittenBy | None = EVERYONE,
        manager: str | None = None,
    ) -> Raw:
        """Replace an object. Raises `Conflict` if it has changed since the body was read."""
        write = Write("replace", resource, name, namespace, None, body)
        request = functools.partial(self._shared.cluster.replace, resource, name, namespace, body, manager=manager)
        return await self._send(write, request, self._shared.watched(resource), written_by, manager)

    async def delete(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        *,
        uid: str | None = None,
        version: str | None = None,
        propagation: Propagation = "background",
        grace_period: int | None = None,
        written_by: WrittenBy | None = None,
    ) -> Raw:
        """Delete an object; with `uid` or `version`, only if it has that UID or resource version."""
        # Expect no echo: every controller must see a deletion, including the one that requested it.
        write = Write("delete", resource, name, namespace, None, None)
        request = functools.partial(
            self._shared.cluster.delete, resource, name, namespace, uid=uid, propagation=propagation
        )
        if version is not None:
            request = functools.partial(request, version=version)
        if grace_period is not None:
            request = functools.partial(request, grace_period=grace_period)
        response = await self._send_uncached(write, request, written_by)
        self._settled(self._shared.watched(resource), write, response)
        return response

    async def post(
        self, resource: Resource, name: str, namespace: str | None, subresource: str, body: Raw, *, manager: str
    ) -> Raw:
        """Post a body, such as an Eviction, to a subresource of an object, and return the response."""
        send = functools.partial(
            self._shared.cluster.create,
            resource,
            namespace=namespace,
            name=name,
            subresource=subresource,
            manager=manager,
        )

        async def request() -> Raw:
            try:
                return await send(body)
            except ApiError as error:
                # Kubernetes 1.21 and older know only the beta version.
                if error.status != 400 or 'no kind "Eviction" is registered' not in error.message:
                    raise
            self.check_leading()
            return await send({**body, "apiVersion": "policy/v1beta1"})

        return await self._send_uncached(Write("create", resource, name, namespace, subresource, body), request, None)

    async def _send_uncached(
        self, write: Write, request: Callable[[], Awaitable[Raw]], written_by: WrittenBy | None
    ) -> Raw:
        """
        Send a write whose response may not be the object, and therefore stays out of the caches.

        Its watch event is not ignored as the operator's own write, as for a deletion.
        """
        self.check_leading()
        if self._shared.reports_writes:
            self._shared.observer.on_write(write)
        if (watched := self._shared.watched(write.resource)) is not None:
            watched.mark_stale(write.name, write.namespace)
        return await self._request(write, request, written_by)

    async def _send(
        self,
        write: Write,
        request: Callable[[], Awaitable[Raw]],
        watched: WatchedResource | None,
        written_by: WrittenBy | None,
        manager: str | None,
        created: bool = False,
        pinned: _PinnedPatch | None = None,
    ) -> Raw:
        self.check_leading()
        begun = _now()
        if self._shared.reports_writes:
            self._shared.observer.on_write(write)
        if watched is None or write.name is None:
            response = await self._request(write, request, written_by)
            if watched is not None:  # the server generated the name, so its events could not be held back
                _settle_unnamed(watched, response, written_by, begun)
            self._settled(watched, write, response)
            return response
        watched.begin_write(write.name, write.namespace)
        settled: Raw | None = None
        try:
            settled = await self._request(write, request, written_by)
            sent = write.body if pinned is None else pinned.patch
            known = watched.bodies(write.name, write.namespace)
            skips = self._skips.get((write.resource, write.namespace, write.name), {}).values()
            if not all(skip.holds_for(settled) for skip in skips):
                written_by = None  # the skip was based on a stale cache, and this event may be the only sign of that
            elif not created and not is_ours(sent, write.subresource, known, settled):
                written_by = None
            elif not created and not known and (partial := watched.partial_bodies(write.name, write.namespace)):
                # Without the old content, only managedFields can show that another client did not change it.
                is_certain = is_last_writer(settled, manager) and is_ours(sent, None, partial, cached_metadata(settled))
                if written_by is not None and (written_by == EVERYONE or written_by[1] == identity(settled)):
                    is_certain = is_certain or _had_effect(sent, partial, settled)
                written_by = written_by if is_certain else None
        except ApiError as error:
            if error.status == 409 and isinstance(write.body, dict) and metadata(write.body).get("name"):
                watched.track([write.body], begun)  # the object exists
            raise
        finally:
            watched.end_write(write.name, write.namespace, settled, written_by=written_by, created=created)
        watched.track([settled], begun)
        self._settled(watched, write, settled)
        return settled

    def record(self, sent: ClientWrite, written_by: WrittenBy | None) -> None:
        """
        Report a write that a handler sent with the `kubernetes` or pykube library, so that `secondary()` reflects it.
        """
        watched = self._shared.watched(sent.resource)
        if watched is None and sent.response is None:
            return
        if watched is not None and (sent.name or sent.verb == "delete"):
            version = version_number(sent.response) if sent.verb != "delete" else None
            watched.mark_stale(sent.name, sent.namespace, version or UNKNOWN)
        if sent.is_confirmed and sent.response is None:
            # Don't tie it to the reconcile, or a handler that scales an object and then calls `secondary()` would
            # always fail.
            written_by = None
        write = Write(sent.verb, sent.resource, sent.name, sent.namespace, sent.subresource, None)
        for listener in self._shared.listeners:
            listener(write, sent.response, written_by)
        if watched is not None and sent.response is not None and sent.verb != "delete":
            watched.track([sent.response], _now() - (time.monotonic() - sent.began))

    async def read(self, resource: Resource, request: Callable[[], Awaitable[Sequence[Raw]]]) -> Sequence[Raw]:
        """
        Send a handler's get or list request, and remember the objects so that a later list can reveal their deletion.
        """
        begun = _now()
        found = await self.cancellable(request)
        if (watched := self._shared.watched(resource)) is not None:
            watched.track(found, begun)
        return found

    async def _request(self, write: Write, request: Callable[[], Awaitable[Raw]], written_by: WrittenBy | None) -> Raw:
        """Send a write, count its result and notify the listeners."""
        result, response, is_rejected = "failed", None, False
        try:
            response = await self._shared.in_flight.send(request, self._period or self._shared.leader_state.period)
            result = "sent"
        except ApiError as error:
            is_rejected = not has_unknown_outcome(error)
            redact_marked(error, write.body)
            error._target = (write.resource.kind, write.namespace, write.name)
            if is_unparsable(error):
                invalid = as_invalid(error, write)
                invalid._target = error._target
                raise invalid from None
            raise
        except TypeError, ValueError:  # could not be serialized
            is_rejected = True
            raise
        finally:
            self._shared.counts[write.resource.kind_name, write.verb, result] += 1
            written: Raw | None = response
            if write.subresource not in _CACHED and response and response.get("kind") != write.resource.kind:
                written = written_by = None  # a Scale or a Status does not show the object; see `record`
            for listener in () if is_rejected else self._shared.listeners:
                listener(write, written, written_by)
        return response

    def cancellable[T](self, request: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """
        Send an API request in a way that lets opkit cancel it when leadership is lost, even for a handler in a thread.
        """
        state = self._shared.leader_state
        return self._shared.in_flight.send(request, self._period or state.period) if state.is_elected else request()

    def _skipped(self, watched: WatchedResource | None, write: Write, cached: Raw) -> None:
        self._settled(watched, write, cached, sent=False, why="would change nothing")
        self._shared.observer.on_skipped_write(write)
        self._shared.counts[write.resource.kind_name, write.verb, "skipped"] += 1

    def _settled(
        self, watched: WatchedResource | None, write: Write, body: Raw, *, sent: bool = True, why: str = ""
    ) -> None:
        if metadata(body).get("name"):
            observer = watched.observer if watched is not None else self._shared.observer
            observer.on_settled_write(identity(body), write, sent, why)


class _RunWriter(Writer):
    """Send the API writes of one handler call, with the shared state of the operator's `Writer`."""

    def __init__(self, shared: _SharedState, period: Period) -> None:
        self._shared = shared
        self._skips = {}
        self._period = period


def _now() -> float:
    return asyncio.get_running_loop().time()


def _settle_unnamed(watched: WatchedResource, response: Raw, written_by: WrittenBy | None, begun: float) -> None:
    meta = metadata(response)
    name, namespace = meta.get("name"), meta.get("namespace")
    if name and not watched.bodies(name, namespace) and not watched.partial_bodies(name, namespace):
        watched.begin_write(name, namespace)
        watched.end_write(name, namespace, response, written_by=written_by, created=True)
        watched.track([response], begun)
