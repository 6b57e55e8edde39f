"""Find the resources, namespaces and objects that one handler call names, for `cluster` and its `sync` alike."""

import contextlib
import dataclasses
import functools
import math
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

from opkit._client.transport.retries import own_conflict
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.owner_references import reference_to
from opkit._core.api.protocol import ClusterApi as Server
from opkit._core.api.resource import Resource, ResourceSelector, checked_name
from opkit._runtime.cache.progress import version_number
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.children.definitions import Definitions, once_served
from opkit._runtime.children.missed_reads import MissedReads
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.own_writes import OwnWrite
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError, Conflict, NotFound

# A handler may poll its own object for a long time.
_MAX_READS = 100


@dataclasses.dataclass(eq=False, slots=True)
class HandledObject:
    """Describe the object that a handler is called for."""

    resource: Resource
    raw: Raw
    uid: str
    may_attach: Callable[[Raw], bool]
    """A function that returns whether any controller of the resource handles an object."""
    finalizer_manager: str
    cleanup_record: finalizer_list.CleanupRecord
    own_writes: Sequence[OwnWrite]
    collector_wait: CollectorWait | None = None
    reads: list[Raw] = dataclasses.field(default_factory=list)
    """The states of the object that the handler has read, on which a list in its patch may be based."""
    on_child_write: Callable[[Raw, ChildWrite], None] | None = None
    """The loop detector's callback for each create and apply. It gets the handled object too."""
    missed_reads: MissedReads | None = None
    may_be_deleted: Callable[[str], bool] | None = None
    """In a reconcile, a function that returns whether a watch suggests that the object with a UID is being deleted."""

    async def check_exists(self, writer: Writer, resource: Resource, child: Raw) -> None:
        """Raise `ApiError` if a child that is about to be created has been deleted with this object (rule 13.18)."""
        if self.may_be_deleted is None or is_deleting(self.raw) or reference_to(child, self.uid) is None:
            return
        meta = child["metadata"]
        has_vanished = bool(writer.cached(resource, meta.get("name", ""), meta.get("namespace")))
        is_suspect = self.may_be_deleted(self.uid) or has_vanished
        if is_suspect and is_deleting(await writer.refresh(self.resource, self.raw)):
            raise Conflict(f"{reference(self.raw)} is being deleted, so it gets no new child")

    def note_write(self, write: ChildWrite) -> None:
        """Pass the write of another object on to the loop detector."""
        if self.on_child_write is not None and identity(write.response) != self.uid:
            self.on_child_write(self.raw, write)

    def note_read(self, found: Raw) -> None:
        """Remember an object that the handler has read, if it is a new state of the handled one."""
        if identity(found) == self.uid and found not in self.reads[-1:] and len(self.reads) < _MAX_READS:
            self.reads.append(found)

    def named(self, resource: Resource, name: str, namespace: str | None) -> Raw | None:
        """
        Return the body of the object being reconciled if the arguments name it, so that a write can require its UID.
        """
        if resource.kind_key != self.resource.kind_key:
            return None
        meta = metadata(self.raw)
        return self.raw if (name, namespace) == (meta.get("name"), meta.get("namespace")) else None


class Targets:
    """Resolve the kinds and namespaces of a handler call's requests, and remember what it has read."""

    def __init__(
        self, server: Server, writer: Writer, namespace: str | None, note_missing: Callable[[ResourceSelector], None]
    ) -> None:
        """Create the component. `note_missing` is called for each kind that the server does not serve."""
        self._server = server
        self._writer = writer
        self._namespace = namespace
        self._note_missing = note_missing
        self.definitions = Definitions()
        self.seen: dict[tuple[str, str | None, str], float] = {}
        """
        The resource versions of the watched objects that this handler call has read, by kind, namespace and name.

        The version of a missing object is infinite, because that is newer than any cached body.
        """

    async def get(self, resource: Resource, name: str, namespace: str | None) -> Raw:
        """Read an object from the API server. Raises `NotFound`."""

        async def request() -> Sequence[Raw]:
            return [await self._server.get(resource, name, namespace)]

        try:
            (found,) = await self.read(resource, request)
        except ApiError as error:
            error._target = (resource.kind, namespace, name)
            if isinstance(error, NotFound) and self._writer.cached(resource, name, namespace):
                self.seen[resource.kind_name, namespace, name] = math.inf
            raise
        return found

    async def read(self, resource: Resource, request: Callable[[], Awaitable[Sequence[Raw]]]) -> Sequence[Raw]:
        """Send a get or list request, and record the versions of the objects."""
        found = await self._writer.read(resource, request)
        for raw in found if self._writer.watches(resource) else ():
            meta = metadata(raw)
            self.seen[resource.kind_name, meta.get("namespace"), meta.get("name", "")] = version_number(raw) or 0
        return found

    async def discover(self, selector: ResourceSelector) -> Resource:
        """Return the resource that a selector names. Raises `ApiError`."""
        try:
            return await self._server.resolve(selector)
        except ApiError:
            self._note_missing(selector)
            raise

    @contextlib.contextmanager
    def handle_unknown_path(self, target: Resource) -> Iterator[None]:
        """
        Raise a plain `ApiError` for a 404 about an unknown URL path, which must not be mistaken for a missing object.

        The CRD may have been removed, but a proxy or an API server that is still starting also returns such a 404.
        """
        try:
            yield
        except NotFound as error:
            if not error.is_about_an_object:
                self._note_missing(ResourceSelector(target.plural, target.group))
            if "path" not in error.details:
                raise
            message = f"the server does not serve the path {error.details['path']}: {error.message}"
            raise ApiError(message, status=404, reason="Unsupported") from None

    def within(self, target: Resource, namespace: str | None) -> str | None:
        """Return the namespace of a request, which defaults to the handled object's."""
        if not target.namespaced:
            return None
        if namespace is not None:
            return checked_name(namespace, "namespace")
        if self._namespace is None:
            message = f"{target.kind_name} are namespaced, and this handler has no default namespace; specify one"
            raise ApiError(message, status=400, reason="BadRequest")
        return self._namespace

    def place(self, target: Resource, meta: Raw) -> str | None:
        """Set the namespace in a manifest's metadata, or remove it for a cluster-scoped resource, and return it."""
        namespace = self.within(target, meta.get("namespace"))
        if namespace is None:
            meta.pop("namespace", None)
        else:
            meta["namespace"] = namespace
        return namespace

    def resolve_kind(self, manifest: Raw) -> Awaitable[Resource]:
        """Return the resource of a manifest, and wait for it if this call has written its CRD."""
        selector = selector_of_kind(manifest["apiVersion"], manifest["kind"])
        if self.definitions.of(manifest) is None:
            return self.discover(selector)
        return once_served(functools.partial(self._server.resolve, selector))


@functools.lru_cache(maxsize=256)
def selector_of_kind(api_version: str, kind: str) -> ResourceSelector:
    """Return the selector for a manifest, which names its kind but not its plural."""
    group, _, version = api_version.rpartition("/")
    return ResourceSelector(name=kind, group=group, version=version)


@contextlib.contextmanager
def unmask_own_conflict(payload: Any) -> Iterator[None]:
    """
    If a retried write conflicts with its own first attempt, raise that attempt's error instead of `Conflict`.

    The first attempt may have succeeded, and after a `Conflict` a handler would make its change a second time.
    """
    try:
        yield
    except ApiError as error:
        if (earlier := own_conflict(error, payload)) is None:
            raise
        raise earlier from None
