"""
The writer: the one door to the API server, for opkit itself and for handlers.

Takes requests, gives the server's answers. A merge patch that would change nothing in the stored body is not sent
(semantics: 7.4). The answers go into the stores at once, and the events of these writes are known for echoes. Never
decides what to write.

Fences: what ties a patch to one very object, and an answer to the write that it is of.

Pure functions of bodies.
"""

from __future__ import annotations

import asyncio
import collections
import copy
import functools
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from opkit._client.transport.retries import has_unknown_outcome, own_conflict
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.patches import explains, would_change
from opkit._core.api.protocol import ClusterApi, PatchType, Propagation
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.secret_errors import redact_marked
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import EVERYONE, Origin
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.writer.ownership import Claim, Ownership
from opkit.errors import ApiError, NotFound, not_leading

if TYPE_CHECKING:
    from opkit._client.injected.writes import ClientWrite


def version_of(raw: Raw) -> object:
    return metadata(raw).get("resourceVersion")


def fenced(patch: Raw | Sequence[Raw], known: Raw, subresource: str | None) -> Raw | Sequence[Raw]:
    """
    The patch, with what ties it to the object that is known.

    A patch that names another UID is refused for the object itself. The status subresource takes no notice of it: there
    only the version tells the object from a later one of its name.
    """
    meta = known.get("metadata") or {}
    if not isinstance(patch, dict):
        uid = meta.get("uid")
        return [{"op": "test", "path": "/metadata/uid", "value": uid}, *patch] if uid else patch
    fence = "uid" if subresource is None else "resourceVersion"
    if meta.get(fence) is None:
        return patch
    return {**patch, "metadata": {**(patch.get("metadata") or {}), fence: meta[fence]}}


def is_ours(patch: object, subresource: str | None, bodies: Sequence[Raw], answer: Raw) -> bool:
    """
    Whether the answered version is surely that of this write, which was sent as this patch.

    A server answers a write that changes nothing with the version that it has: that can be someone else's, whose
    event is still on its way to us and must not be taken for an echo. A spare run is cheap, a lost one is not.
    """
    made_for = metadata(patch).get("resourceVersion") if isinstance(patch, dict) else None
    if made_for is not None and made_for == version_of(answer):
        return False  # what it was made for is what it left: nothing has changed
    for known in bodies:
        # Taken for the very state that is known, a status is all that lies between the two: no need to compare them.
        is_next = subresource == "status" and made_for is not None and made_for == version_of(known)
        if identity(known) == identity(answer) and not is_next and not explains(patch, known, answer):
            return False
    return True


# Tries of a patch that is meant for one very object, each for the version that it has by then.
_TRIES = 10

T = TypeVar("T")

# Sends a patch as it is given, for an object that is settled already.
_Send = Callable[[Raw | Sequence[Raw]], Awaitable[Raw]]


class ObjectGone(NotFound):
    """The object is not there any more, or another one has its name by now: there is nothing left to do for it."""

    @classmethod
    def was(cls, raw: Raw) -> ObjectGone:
        """The one that this body was of."""
        return cls(f"{reference(raw)} is gone", details={"name": metadata(raw).get("name")})


class Watched(Protocol):
    """A resource that is watched, as far as writes of it are concerned."""

    @property
    def observer(self) -> Observer:
        """Who is told of writes of its objects."""

    def bodies(self, name: str, namespace: str | None) -> Sequence[Raw]:
        """The newest body that has this name, as each stream shows it."""

    def begin_write(self, name: str, namespace: str | None) -> None: ...

    def end_write(
        self, name: str, namespace: str | None, answer: Raw | None, *, origin: Origin | None, created: bool
    ) -> None: ...

    def meet(self, found: Sequence[Raw], since: float) -> None:
        """The author's functions go by these objects, which a request has shown that began then (the loop's time)."""


class _Aimed:
    """A patch that is meant for one very object."""

    def __init__(self, writer: Writer, write: Write, known: Raw, send: _Send) -> None:
        self._writer, self._write, self._known, self._send = writer, write, known, send
        self.patch: Raw | Sequence[Raw] = write.body
        """As it was sent last."""

    async def send(self) -> Raw:
        """Send it with what makes the server refuse it for a namesake; again, if it refuses an old version."""
        write, known = self._write, self._known
        for tries_left in reversed(range(_TRIES)):
            self.patch = fenced(write.body, known, write.subresource)
            try:
                return await self._send(self.patch)
            except ApiError as error:
                if error.status not in (409, 422) or own_conflict(error, write.body):
                    raise
                found = await self._writer.after_refusal(error, write.resource, known)
                if not tries_left or version_of(found) == version_of(known):
                    raise  # that was about the patch itself
                known = found
        raise AssertionError("the last try gives or raises")


class Writer:
    """The door."""

    def __init__(
        self,
        cluster: ClusterApi,
        observer: Observer,
        lead: LeaderState,
        counts: collections.Counter[tuple[str, str, str]] | None = None,
        ownership: Ownership | None = None,
    ) -> None:
        """`counts` are of writes by resource, verb and result: sent, skipped or failed."""
        self._cluster = cluster
        self._observer = observer
        self._tells_writes = observer.wants("on_write")
        self._lead = lead
        self._counts = counts if counts is not None else collections.Counter()
        self.not_kept: set[tuple[object, ...]] = set()
        """Parts of a status that a resource, served in this way, does not keep."""
        self._ownership = ownership or Ownership(cluster)
        self.listeners: list[Callable[[Write, Raw | None, Origin | None], None]] = []
        """Called with the response to each write, or with `None` if its outcome is unknown."""
        self._turn: int | None = None
        self._under_way: set[asyncio.Task[Any]] = set()
        self._watched: Callable[[Resource], Watched | None] = lambda resource: None

    def look_into(self, watched: Callable[[Resource], Watched | None]) -> None:
        """Say who tells which resources are watched at this moment."""
        self._watched = watched

    def watches(self, resource: Resource) -> bool:
        """Whether objects of this resource are watched at this moment: the answers to writes are shared then."""
        return self._watched(resource) is not None

    def unobserved(self) -> Writer:
        """A door of the same kind for what is no part of anybody's work: no observer is told of it."""
        writer = Writer(self._cluster, Observer(), self._lead, self._counts)
        writer._under_way = self._under_way
        return writer

    def for_run(self) -> Writer:
        """The door for a run that begins now: it closes for good with the lead, though this process may lead again."""
        if not self._lead.is_elected:
            return self
        writer = copy.copy(self)
        writer._turn = self._lead.turn
        return writer

    def abandon(self) -> None:
        """
        Give up all requests that are under way: another process may be at work by the time they arrive.

        They raise an `ApiError`, and writes may or may not have been carried out.
        """
        for request in self._under_way:
            request.cancel()

    def newest(self, resource: Resource, raw: Raw) -> Raw:
        """The newest body that is known of this very object: the given one, if no stream shows it."""
        watched, meta, uid = self._watched(resource), metadata(raw), identity(raw)
        bodies = watched.bodies(meta["name"], meta.get("namespace")) if watched is not None else ()
        return next((body for body in bodies if identity(body) == uid), raw)

    async def patch(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        patch: Raw | Sequence[Raw],
        *,
        type: PatchType = "merge",
        subresource: str | None = None,
        origin: Origin | None = EVERYONE,
        manager: str | None = None,
        only: Raw | None = None,
        seen: int = 0,
    ) -> Raw:
        """
        Patch an object and return the response, or the cached body if the patch would change nothing in it.

        With `only`, raises `ObjectGone` instead of patching a recreated object with the same name. `seen` is a resource
        version that the caller has read; an older cache does not prevent the request.
        """
        watched = self._watched(resource)
        bodies = watched.bodies(name, namespace) if watched is not None else ()
        if only is not None and watched is not None and bodies:
            only, bodies = await self._meant(resource, only, watched, bodies)
        write = Write("patch", resource, name, namespace, subresource, patch)
        if type == "merge" and bodies:
            for body in bodies:
                if would_change(body, patch) or (seen and (version_number(body) or 0) < seen):
                    break
            else:  # by whatever stream: while one lags, they differ
                self._settled(watched, write, bodies[0], sent=False, why="would change nothing")
                self._observer.on_skipped_write(write)
                self._counts[resource.kind_name, write.verb, "skipped"] += 1
                return bodies[0]
        send = functools.partial(
            self._cluster.patch, resource, name, namespace, type=type, subresource=subresource, manager=manager
        )
        if only is None:
            return await self._send(write, functools.partial(send, patch), watched, origin)
        aimed = _Aimed(self, write, only, send)
        return await self._send(write, aimed.send, watched, origin, aimed=aimed)

    async def _meant(
        self, resource: Resource, only: Raw, watched: Watched, bodies: Sequence[Raw]
    ) -> tuple[Raw, Sequence[Raw]]:
        """
        The newest body that is known of this very object, and the bodies of it. Raises `ObjectGone` if it is replaced.

        Streams that disagree on that, since one of them lags, can't tell who came first: the server is asked. Raises
        `ApiError` if it does not answer.
        """
        uid = identity(only)
        known = [body for body in bodies if identity(body) == uid]
        if not known:
            raise ObjectGone.was(only)
        if len(known) < len(bodies):
            await self.fresh(resource, only)
            meta = metadata(only)
            bodies = watched.bodies(meta["name"], meta.get("namespace"))  # time has passed
        return known[0], bodies

    async def fresh(self, resource: Resource, raw: Raw) -> Raw:
        """
        The object as the server has it: is it still the same one?

        Raises `ObjectGone` if it is gone or replaced. Any other `ApiError` means that the server has not answered that:
        it
        has failed, refuses to tell, or does not serve the path, which says nothing of the object.
        """
        meta = metadata(raw)
        try:
            found = await self.bounded(lambda: self._cluster.get(resource, meta["name"], meta.get("namespace")))
        except NotFound as error:
            if not error.is_about_an_object:
                raise
            raise ObjectGone.was(raw) from error
        if identity(found) != identity(raw):
            raise ObjectGone.was(raw)
        return found

    async def after_refusal(self, error: ApiError, resource: Resource, raw: Raw) -> Raw:
        """The object as it is after this refusal of a write. Who may not look takes the refusal as it is."""
        try:
            return await self.fresh(resource, raw)
        except ObjectGone:
            raise
        except ApiError:
            raise error from None

    async def served_now(self, resource: Resource) -> Resource:
        """The version of this kind that the server prefers now. Raises `NotFound` if it serves none."""
        return await self._cluster.resolve(ResourceSelector(resource.plural, resource.group))

    async def create(
        self,
        resource: Resource,
        body: Raw,
        namespace: str | None,
        *,
        origin: Origin | None = EVERYONE,
        manager: str | None = None,
        has_owner: bool = False,
    ) -> Raw:
        """Create an object. Raises `AlreadyExists`."""
        write = Write("create", resource, metadata(body).get("name"), namespace, None, body)
        create = self._ownership.create if has_owner else self._cluster.create
        request = functools.partial(create, resource, body, namespace, manager=manager)
        return await self._send(write, request, self._watched(resource), origin, created=True)

    async def apply(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        body: Raw,
        *,
        manager: str,
        force: bool = False,
        origin: Origin | None = EVERYONE,
        claim: Claim | None = None,
    ) -> Raw:
        """Apply an object. Raises `Conflict` if another manager owns a field, and with a `claim`, `AlreadyOwned`."""
        watched = self._watched(resource)
        cached = watched.bodies(name, namespace) if watched is not None else ()
        # The answer does not tell whether the object is new. If no stream has shown it, it is taken to be.
        created = watched is not None and not cached
        write = Write("apply", resource, name, namespace, None, body)
        request = functools.partial(self._cluster.apply, resource, name, namespace, body, manager=manager, force=force)
        if claim is not None:
            request = functools.partial(
                self._ownership.apply,
                resource,
                body,
                claim,
                cached,
                manager=manager,
                force=force,
                fence=functools.partial(self._lead.check, self._turn),
            )
        return await self._send(write, request, watched, origin, created=created)

    async def replace(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        body: Raw,
        *,
        origin: Origin | None = EVERYONE,
        manager: str | None = None,
    ) -> Raw:
        """Put a whole body in the place of the one on the server. Raises `Conflict` if that has changed since."""
        write = Write("replace", resource, name, namespace, None, body)
        request = functools.partial(self._cluster.replace, resource, name, namespace, body, manager=manager)
        return await self._send(write, request, self._watched(resource), origin)

    async def delete(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        *,
        uid: str | None = None,
        propagation: Propagation = "background",
        origin: Origin | None = None,
    ) -> Raw:
        """Ask for a deletion; with `uid` only of that very object."""
        # No echo is expected: a deletion concerns everybody, the handler that asked for it too.
        self._lead.check(self._turn)
        write = Write("delete", resource, name, namespace, None, None)
        if self._tells_writes:
            self._observer.on_write(write)
        request = functools.partial(self._cluster.delete, resource, name, namespace, uid=uid, propagation=propagation)
        answer = await self._ask(write, request, origin)
        self._settled(self._watched(resource), write, answer)
        return answer

    async def evict(self, pods: Resource, name: str, namespace: str | None, body: Raw) -> Raw:
        """Post an Eviction and return the Status. As for a deletion, no echo is expected."""
        self._lead.check(self._turn)
        write = Write("create", pods, name, namespace, "eviction", body)
        if self._tells_writes:
            self._observer.on_write(write)
        send = functools.partial(self._cluster.create, pods, namespace=namespace, name=name, subresource="eviction")

        async def request() -> Raw:
            try:
                return await send(body)
            except ApiError as error:
                # Kubernetes 1.21 and older know only the beta version.
                if error.status != 400 or 'no kind "Eviction" is registered' not in error.message:
                    raise
            self._lead.check(self._turn)
            return await send({**body, "apiVersion": "policy/v1beta1"})

        return await self._ask(write, request, None)

    async def _send(
        self,
        write: Write,
        request: Callable[[], Awaitable[Raw]],
        watched: Watched | None,
        origin: Origin | None,
        created: bool = False,
        aimed: _Aimed | None = None,
    ) -> Raw:
        self._lead.check(self._turn)
        begun = _now()
        if self._tells_writes:
            self._observer.on_write(write)
        if watched is None or write.name is None:
            answer = await self._ask(write, request, origin)
            if watched is not None:  # its name was made by the server, so no event could be held back for it
                _settle_unnamed(watched, answer, origin, begun)
            self._settled(watched, write, answer)
            return answer
        watched.begin_write(write.name, write.namespace)
        settled: Raw | None = None
        try:
            settled = await self._ask(write, request, origin)
            sent = write.body if aimed is None else aimed.patch
            known = watched.bodies(write.name, write.namespace)
            if not created and not is_ours(sent, write.subresource, known, settled):
                origin = None
        except ApiError as error:
            if error.status == 409 and isinstance(write.body, dict) and metadata(write.body).get("name"):
                watched.meet([write.body], begun)  # it is there, whoever made it
            raise
        finally:
            watched.end_write(write.name, write.namespace, settled, origin=origin, created=created)
        watched.meet([settled], begun)
        self._settled(watched, write, settled)
        return settled

    def record(self, sent: ClientWrite, origin: Origin | None) -> None:
        """Notify the listeners of a write that an injected client has sent."""
        watched = self._watched(sent.resource)
        if watched is None and sent.response is None:
            return
        if sent.is_confirmed and sent.response is None:
            # Blaming the run would make a handler that scales and then reads fail every time.
            origin = None
        write = Write(sent.verb, sent.resource, sent.name, sent.namespace, sent.subresource, None)
        for listener in self.listeners:
            listener(write, sent.response, origin)
        if watched is not None and sent.response is not None and sent.verb != "delete":
            watched.meet([sent.response], _now() - (time.monotonic() - sent.began))

    async def read(self, resource: Resource, request: Callable[[], Awaitable[Sequence[Raw]]]) -> Sequence[Raw]:
        """Read objects for a function of the author's."""
        begun = _now()
        found = await self.bounded(request)
        if (watched := self._watched(resource)) is not None:
            watched.meet(found, begun)
        return found

    async def _ask(self, write: Write, request: Callable[[], Awaitable[Raw]], origin: Origin | None) -> Raw:
        """Send a write, count its result and notify the listeners."""
        result, answer, is_rejected = "failed", None, False
        try:
            answer = await self.bounded(request)
            result = "sent"
        except ApiError as error:
            is_rejected = not has_unknown_outcome(error)
            redact_marked(error, write.body)
            raise
        except (TypeError, ValueError):  # could not be serialized
            is_rejected = True
            raise
        finally:
            self._counts[write.resource.kind_name, write.verb, result] += 1
            for listener in () if is_rejected else self.listeners:
                # The response to an eviction does not say whether the Pod is gone or terminating.
                listener(write, None if write.subresource == "eviction" else answer, origin)
        return answer

    def bounded(self, request: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """
        Send a request, a read too, that `abandon` can end, whoever waits for it: a thread can't let go by itself.
        """
        return self._bounded(request) if self._lead.is_elected else request()

    async def _bounded(self, request: Callable[[], Awaitable[T]]) -> T:
        async def send() -> T:
            return await request()

        sending = asyncio.get_running_loop().create_task(send(), name="request")
        self._under_way.add(sending)
        sending.add_done_callback(self._under_way.discard)
        try:
            return await sending
        except asyncio.CancelledError:
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise
            raise not_leading(in_doubt=self._lead.is_open) from None

    def _settled(self, watched: Watched | None, write: Write, body: Raw, *, sent: bool = True, why: str = "") -> None:
        if metadata(body).get("name"):
            observer = watched.observer if watched is not None else self._observer
            observer.on_settled_write(identity(body), write, sent, why)


def _now() -> float:
    return asyncio.get_running_loop().time()


def _settle_unnamed(watched: Watched, answer: Raw, origin: Origin | None, begun: float) -> None:
    meta = metadata(answer)
    name, namespace = meta.get("name"), meta.get("namespace")
    if name and not watched.bodies(name, namespace):
        watched.begin_write(name, namespace)
        watched.end_write(name, namespace, answer, origin=origin, created=True)
        watched.meet([answer], begun)
