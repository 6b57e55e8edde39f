"""
Send the API writes of opkit and of handlers.

A merge patch or an apply that would not change the cached body is skipped (rule 7.25).
`caching.py` gives each response to the caches.
"""

import asyncio
import collections
import contextlib
import functools
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any

import msgspec

from opkit._client.transport.retries import has_unknown_outcome, is_unparsable, own_conflict
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.patches import value_at, would_change
from opkit._core.api.protocol import ApiRequest, ClusterApi, PatchType, Propagation, optional_request
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.secret_errors import redact_marked
from opkit._leaderelection.leader_state import LeaderState, Period
from opkit._runtime.cache.progress import UNKNOWN, version_number
from opkit._runtime.cache.store import EVERYONE, WrittenBy
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.writer.caching import CACHED_SUBRESOURCES, Caching, Exchange, SkippedApply, WatchedResource
from opkit._runtime.writer.kind_schemas import KindSchemas, UnsetFields, may_have_null
from opkit._runtime.writer.outages import Outages
from opkit._runtime.writer.rejections import as_invalid
from opkit.errors import ApiError, Forbidden, NotFound, is_not_leading
lazy from opkit._client.injected.writes import ClientWrite

_VERSION = ("metadata", "resourceVersion")


def version_of(raw: Raw) -> str | None:
    version: str | None = (raw.get("metadata") or {}).get("resourceVersion")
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
    if meta.get(field) is None or value_at(patch, _VERSION):
        return patch
    return {**patch, "metadata": {**(patch.get("metadata") or {}), field: meta[field]}}


# Attempts of a patch for one exact object, each with the object's current version.
_TRIES = 10

# Returns the error if a patch must not be applied to this state of its object.
_Check = Callable[[Raw], ApiError | None]

_Counts = collections.Counter[tuple[str, str, str]]
_Listener = Callable[[Write, Raw | None, WrittenBy | None], None]
_SkipListener = Callable[[Sequence[Write], WrittenBy], None]


class ObjectGone(NotFound):
    """Report that an object was deleted, or was recreated with the same name."""

    @classmethod
    def was(cls, raw: Raw) -> ObjectGone:
        return cls(f"{reference(raw)} is gone", details={"name": metadata(raw).get("name")})


class _Abortable(msgspec.Struct, eq=False):
    """Raise `ApiError` from the requests in the block if `Writer.abandon` is called, which takes no extra task."""

    waiting: dict[asyncio.Task[Any], Period]
    leader_state: LeaderState
    period: Period
    _task: asyncio.Task[Any] | None = None
    _earlier_cancellations: int = 0

    def __enter__(self) -> None:
        task = asyncio.current_task()
        if task is not None and task not in self.waiting:  # otherwise an enclosing request covers this one
            self._task, self._earlier_cancellations = task, task.cancelling()
            self.waiting[task] = self.period

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if (task := self._task) is None or self.waiting.pop(task, None) is not None:
            return
        # With more cancellations, the task itself is cancelled.
        if task.uncancel() <= self._earlier_cancellations and isinstance(error, asyncio.CancelledError):
            raise self.leader_state.rejection(self.period) from None


class Writer:
    """Send API writes, enforcing leadership and UID preconditions."""

    def __init__(
        self, cluster: ClusterApi, observer: Observer, leader_state: LeaderState, counts: _Counts | None = None
    ) -> None:
        """Create the writer. `counts` counts writes by resource, verb and result: sent, skipped or failed."""
        self.server = cluster
        self.pruned_status_fields: set[tuple[object, ...]] = set()
        """The status fields that the API server is known to prune, whose patches are not retried."""
        self.unset = UnsetFields(cluster)
        self.schemas = KindSchemas(cluster)
        self.forbidden_lists = Outages()
        self.listeners: list[_Listener] = []
        """The callbacks for each API write. They get the response, or `None` if the outcome is unknown."""
        self.skip_listeners: list[_SkipListener] = []
        self._observer = observer
        self._reports_writes = observer.wants("on_write")
        self._reports_skips = observer.wants("on_skipped_write")
        self._leader_state = leader_state
        self._counts: _Counts = collections.Counter() if counts is None else counts
        self._watched: Callable[[Resource], WatchedResource | None] = lambda resource: None
        self._waiting: dict[asyncio.Task[Any], Period] = {}  # ordered, so that simulations are repeatable
        """The tasks that await a response."""
        self._skips: dict[tuple[str, str, str | None, str | None], dict[str, SkippedApply]] = {}
        """The applies that one call has skipped, by API version, plural, namespace and name; then by manager."""
        self._period: Period | None = None

    def set_lookup(self, watched: Callable[[Resource], WatchedResource | None]) -> None:
        """Set the function that looks up the caches of a resource, before any call of `for_run`."""
        self._watched = watched

    def watches(self, resource: Resource) -> bool:
        """Return whether a resource is watched, in which case the cache keeps the responses to writes."""
        return self._watched(resource) is not None

    def unobserved(self) -> Writer:
        """Return a `Writer` that does not report its writes to observers, for opkit's own Kubernetes Events."""
        writer = Writer(self.server, Observer(), self._leader_state, self._counts)
        writer._waiting = self._waiting
        return writer

    def for_run(self, uid: str = "", period: Period | None = None) -> Writer:
        """
        Return a `Writer` for one handler call. Once leadership or the claim on the object with this UID is lost, or
        else `period`, it rejects all writes, even if that is regained.
        """
        writer = object.__new__(Writer)  # `copy.copy` takes several times as long
        vars(writer).update(vars(self), _skips={}, _period=period or self._leader_state.period_of(uid))
        return writer

    @property
    def has_expired(self) -> bool:
        """Return whether this writer belongs to a handler call whose leadership or claim was lost."""
        return self._period is not None and self._period.has_ended

    def check_leading(self) -> None:
        """Raise `ApiError` if this replica may no longer write."""
        self._leader_state.check(self._period)

    def abandon(self, period: Period | None = None) -> None:
        """
        Cancel the API requests in flight of one period, or all, because another process may have taken over.

        They raise `ApiError`, and the outcome of the writes is unknown.
        """
        for task in [task for task, its_period in self._waiting.items() if period in (None, its_period)]:
            task.cancel()
            del self._waiting[task]

    def newest(self, resource: Resource, raw: Raw) -> Raw:
        """Return the newest cached body with the same UID, or `raw` if there is none."""
        watched, meta = self._watched(resource), raw["metadata"]
        for body in watched.bodies(meta["name"], meta.get("namespace")) if watched is not None else ():
            if body is raw or identity(body) == identity(raw):
                return body
        return raw

    def cached(self, resource: Resource, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the cached bodies with this name, which may have only their metadata."""
        watched = self._watched(resource)
        return (watched.bodies(name, namespace) or watched.partial_bodies(name, namespace)) if watched else ()

    def cached_whole(self, resource: Resource, name: str, namespace: str | None) -> Sequence[Raw]:
        """Return the cached bodies with this name, except those that have only their metadata."""
        watched = self._watched(resource)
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
        watched = self._watched(resource)
        bodies = watched.bodies(name, namespace) if watched is not None else ()
        if watched is not None and not bodies and subresource in CACHED_SUBRESOURCES:
            await self.read_if_unrelated(resource, name, namespace)
            bodies = watched.bodies(name, namespace)
        if target is not None and watched is not None and bodies and not (len(bodies) == 1 and bodies[0] is target):
            cached, bodies = await self._cached_target(resource, target, watched, bodies)
            target = newest_of(cached, target)
        write = Write("patch", resource, name, namespace, subresource, patch)
        is_cached = subresource in CACHED_SUBRESOURCES
        if type == "merge" and is_cached and self._skip_if_unchanged(watched, write, bodies, seen):
            return bodies[0]
        if not is_cached:
            check = None
        if target is not None and check is not None and (conflict := check(target)) is not None:
            raise conflict
        request = ApiRequest("patch", resource, name, namespace, subresource, patch, manager, patch_type=type)
        with self.sending(write, written_by, manager) as exchange:
            if target is None:
                exchange.response = await self.server.send(request)
            else:
                exchange.sent, exchange.response = await self._send_pinned(request, target, check)
        return exchange.response

    def skip_status_patch(self, resource: Resource, raw: Raw, patch: Raw) -> bool:
        """Skip a patch of the status subresource if it changes nothing in `raw`, and that is still the cached body."""
        name, namespace = raw["metadata"]["name"], raw["metadata"].get("namespace")
        watched = self._watched(resource)
        bodies = watched.bodies(name, namespace) if watched is not None else ()
        if len(bodies) != 1 or bodies[0] != raw:  # the cache may have deserialized it again
            return False
        return self._skip_if_unchanged(watched, Write("patch", resource, name, namespace, "status", patch), bodies, 0)

    def _skip_if_unchanged(
        self, watched: WatchedResource | None, write: Write, bodies: Sequence[Raw], seen: float
    ) -> bool:
        """Record a merge patch as skipped if it would change no cached body, and return whether so."""
        for body in bodies:  # check every store, because one may lag
            if would_change(body, write.body) or (seen and (version_number(body) or 0) < seen):
                return False
        if bodies:
            self._note_skipped(watched, write, bodies[0])
        return bool(bodies)

    async def _send_pinned(
        self, request: ApiRequest, known: Raw, check: _Check | None
    ) -> tuple[Raw | Sequence[Raw], Raw]:
        """
        Send a patch to the object `known`, and never to a recreated one. Retry if only the resource version was stale.

        Return the patch with its last precondition, and the response.
        """
        is_exact = check is not None and request.subresource is None
        for tries_left in reversed(range(_TRIES)):
            pinned = with_precondition(request.body, known, request.subresource, is_exact=is_exact)
            try:
                return pinned, await self.server.send(request._replace(body=pinned))
            except ApiError as error:
                if error.status not in (409, 422) or own_conflict(error, request.body) or is_unparsable(error):
                    raise
                # The check must not need a permission that the patch alone does not.
                found = await self.read_after_rejection(error, request.resource, known, may_list=is_exact)
                if not tries_left or version_of(found) == version_of(known) or value_at(request.body, _VERSION):
                    raise  # the patch itself was rejected
                if check is not None and (conflict := check(found)) is not None:
                    raise conflict from None
                known = found
        raise AssertionError("unreachable: the last attempt to send the patch returns or raises")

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
            found = await self.cancellable(lambda: self.server.get(resource, meta["name"], meta.get("namespace")))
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
            found = await self.cancellable(lambda: self.server.list(resource, namespace, labels))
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
            self.server.list, resource, meta.get("namespace"), None, f"metadata.name={meta['name']}"
        )
        for found in await self.cancellable(request):
            if identity(found) == identity(raw):
                return found
        raise ObjectGone.was(raw)

    async def refresh(self, resource: Resource, raw: Raw) -> Raw:
        """Read an object as `get_or_list` does, and cache the result like the response to a write."""
        name, namespace, found = metadata(raw)["name"], metadata(raw).get("namespace"), None
        if (watched := self._watched(resource)) is None:
            return await self.get_live(resource, raw)
        watched.begin_write(name, namespace)
        try:
            found = await self.get_or_list(resource, raw)
        finally:
            watched.end_write(name, namespace, found, written_by=None, created=False)
        return found

    async def read_if_unrelated(self, resource: Resource, name: str, namespace: str | None) -> None:
        """
        Before a write, cache the whole of an object that is no child.

        Only that shows whether a patch can be skipped, and whether a response has another client's change too.
        """
        watched = self._watched(resource)
        if watched is not None and (cached := watched.unrelated_body(name, namespace)) is not None:
            with contextlib.suppress(ApiError), optional_request():  # the write is then sent, and may cause a run
                await self.refresh(resource, cached)

    def require_read(self, resource: Resource, raw: Raw) -> None:
        """Have an object read before its next run, unless the response to a write shows its state first."""
        if (watched := self._watched(resource)) is not None:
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
        return await self.server.resolve(ResourceSelector(resource.plural, resource.group))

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
            body = await self.unset.omit(resource, body)
        write = Write("create", resource, metadata(body).get("name"), namespace, None, body)
        with self.sending(write, written_by, manager) as exchange:
            exchange.response = await self.server.create(resource, body, namespace, manager=manager)
        return exchange.response

    def skip_applies(self, comparisons: Iterable[SkippedApply], written_by: WrittenBy | None) -> None:
        """Record applies that are not sent, because they would not change their children."""
        self._leader_state.check(self._period)
        writes = []
        for comparison in comparisons:
            resource, manifest = comparison.resource, comparison.manifest
            name, namespace = manifest["metadata"]["name"], manifest["metadata"].get("namespace")
            skips = self._skips.setdefault((resource.api_version, resource.plural, namespace, name), {})
            skips[comparison.manager] = comparison
            writes.append(Write("apply", resource, name, namespace, None, manifest))
            self._note_skipped(self._watched(resource), writes[-1], comparison.child)
        if written_by is not None:
            for listener in self.skip_listeners:
                listener(writes, written_by)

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
        await self.read_if_unrelated(resource, name, namespace)
        with self.sending(Write("replace", resource, name, namespace, None, body), written_by, manager) as exchange:
            exchange.response = await self.server.replace(resource, name, namespace, body, manager=manager)
        return exchange.response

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
        with self.sending(Write("delete", resource, name, namespace, None, None), written_by) as exchange:
            exchange.response = await self.server.delete(
                resource, name, namespace, uid=uid, version=version, propagation=propagation, grace_period=grace_period
            )
        return exchange.response

    async def post(
        self, resource: Resource, name: str, namespace: str | None, subresource: str, body: Raw, *, manager: str
    ) -> Raw:
        send = functools.partial(
            self.server.create, resource, namespace=namespace, name=name, subresource=subresource, manager=manager
        )
        with self.sending(Write("create", resource, name, namespace, subresource, body), None) as exchange:
            try:
                exchange.response = await send(body)
            except ApiError as error:
                # Kubernetes 1.21 and older know only the beta version.
                if error.status != 400 or 'no kind "Eviction" is registered' not in error.message:
                    raise
            if exchange.response is None:
                self.check_leading()
                exchange.response = await send({**body, "apiVersion": "policy/v1beta1"})
        return exchange.response

    @contextlib.contextmanager
    def sending(self, write: Write, written_by: WrittenBy | None, manager: str | None = None) -> Iterator[Exchange]:
        """
        Fence, count and cache the write that the block sends to `server`. The block sets the exchange's response.

        It may send several requests, and must call `check_leading` before each further write.
        """
        self._leader_state.check(self._period)
        if self._reports_writes:
            self._observer.on_write(write)
        resource = write.resource
        skips = self._skips.get((resource.api_version, resource.plural, write.namespace, write.name), {})
        if write.verb == "apply" and manager is not None:
            skips.pop(manager, None)
        exchange = Exchange(write, write.body, written_by, manager)
        watched = self._watched(resource)
        with Caching(exchange, watched, skips):
            try:
                with self._abortable():
                    yield exchange
            except BaseException as error:
                self._report_failure(write, error, written_by)
                raise
            self._counts[resource.kind_name, write.verb, "sent"] += 1
            self._notify(write, exchange.response, written_by)
        is_post = write.verb == "create" and write.subresource is not None
        if exchange.response is not None and not is_post and metadata(exchange.response).get("name"):
            (watched.observer if watched else self._observer).on_settled_write(
                identity(exchange.response), write, True, ""
            )

    def _report_failure(self, write: Write, error: BaseException, written_by: WrittenBy | None) -> None:
        """Count a failed write, and complete its error. Raises `Invalid` instead if the server can't parse the body."""
        self._counts[write.resource.kind_name, write.verb, "failed"] += 1
        if not isinstance(error, ApiError):
            if not isinstance(error, TypeError | ValueError):  # with these, it could not be serialized
                self._notify(write, None, written_by)
            return
        redact_marked(error, write.body)
        error._target = (write.resource.kind, write.namespace, write.name)
        if has_unknown_outcome(error):
            self._notify(write, None, written_by)
        if is_unparsable(error):
            invalid = as_invalid(error, write)
            invalid._target = error._target
            raise invalid from None

    def _notify(self, write: Write, response: Raw | None, written_by: WrittenBy | None) -> None:
        if write.subresource not in CACHED_SUBRESOURCES and response and response.get("kind") != write.resource.kind:
            response = written_by = None  # a Scale or a Status does not show the object; see `record`
        for listener in self.listeners:
            listener(write, response, written_by)

    def _abortable(self) -> _Abortable:
        return _Abortable(self._waiting, self._leader_state, self._period or self._leader_state.period)

    def record(self, sent: ClientWrite, written_by: WrittenBy | None) -> None:
        """
        Report a write that a handler sent with the `kubernetes` or pykube library, so that `secondary()` reflects it.
        """
        watched = self._watched(sent.resource)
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
        for listener in self.listeners:
            listener(write, sent.response, written_by)
        if watched is not None and sent.response is not None and sent.verb != "delete":
            watched.track([sent.response], asyncio.get_running_loop().time() - (time.monotonic() - sent.began))

    async def read(self, resource: Resource, request: Callable[[], Awaitable[Sequence[Raw]]]) -> Sequence[Raw]:
        """
        Send a handler's get or list request, and remember the objects so that a later list can reveal their deletion.
        """
        begun = asyncio.get_running_loop().time()
        found = await self.cancellable(request)
        if (watched := self._watched(resource)) is not None:
            watched.track(found, begun)
        return found

    async def cancellable[T](self, request: Callable[[], Awaitable[T]]) -> T:
        """Send an API request that opkit cancels when leadership is lost, even for a handler in a thread."""
        if not self._leader_state.is_elected:
            return await request()
        with self._abortable():
            return await request()

    def _note_skipped(self, watched: WatchedResource | None, write: Write, cached: Raw) -> None:
        observer = watched.observer if watched is not None else self._observer
        observer.on_settled_write(identity(cached), write, False, "would change nothing")
        if self._reports_skips:
            self._observer.on_skipped_write(write)
        self._counts[write.resource.kind_name, write.verb, "skipped"] += 1
