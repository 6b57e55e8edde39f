"""
Hold the record of one handler call, which `cluster`, `cluster.sync` and `external` share.

It has no reference to the `Run`, because a cycle would keep the call's bodies until the next garbage collection.
"""

import asyncio
import contextlib
import dataclasses
import functools
import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence, Set
from typing import Any, Protocol

import msgspec

from opkit._client.transport.retries import own_conflict
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.owner_references import reference_to
from opkit._core.api.resource import Resource, ResourceSelector, TrackedResource, checked_name
from opkit._core.reconcile.report import Subject
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.parts import ControllerPlan, Handler, Watched
from opkit._runtime.apply.no_op_applies import OwnedCache
from opkit._runtime.cache.progress import version_number
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.children.collector_wait import CollectorWait
from opkit._runtime.children.missed_reads import MissedReads
from opkit._runtime.children.rules.marks import Marks
from opkit._runtime.children.state import ChildrenState
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.kind import KindState
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._runtime.scheduling.missing_kinds import MissingKinds
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.writer.own_writes import OwnWrite
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError, Conflict, NotFound
lazy from opkit._runtime.dynamic.kinds import DynamicKinds

CRD_KIND = "CustomResourceDefinition"

# A handler may poll its own object for a long time.
_MAX_READS = 100

# Seconds between attempts to resolve the kind of a new CRD.
# Each is a little longer than the limit on repeated discovery of a group.
_PAUSES = (0.3, 0.6, 1.1, 2.1, 4.1, 5.1)


class Definitions(dict[tuple[str, str], Resource]):
    """Collect the resources that CRD manifests define, by API version and kind."""

    def add(self, manifest: Raw) -> None:
        """Record the kind that a manifest defines, if it is a CRD. The API server reports a malformed one."""
        if manifest.get("kind") != CRD_KIND or manifest.get("apiVersion") != "apiextensions.k8s.io/v1":
            return
        with contextlib.suppress(AttributeError, KeyError, TypeError):
            spec, names = manifest["spec"], manifest["spec"]["names"]
            for version in (one["name"] for one in spec["versions"] if one["served"]):
                resource = Resource(
                    spec["group"],
                    version,
                    names["plural"],
                    kind=names["kind"],
                    singular=names.get("singular") or names["kind"].lower(),
                    shortcuts=frozenset(names.get("shortNames") or ()),
                    namespaced=spec["scope"] == "Namespaced",
                )
                self[resource.api_version, resource.kind] = resource

    def of(self, manifest: Raw) -> Resource | None:
        return self.get((manifest.get("apiVersion", ""), manifest.get("kind", ""))) if self else None


class Reach(msgspec.Struct, frozen=True):
    """Describe the children that a handler may write with `cluster.sync`."""

    owned: Sequence[Watched]
    """The watches of the resources that `owns=` names."""
    owning_any: Sequence[DynamicKinds]
    """The dynamic kinds of the controllers with `owns="*"`."""
    crosses_namespaces: bool


class Secondaries(Protocol):
    """Define what a call needs of its controller's secondary objects. `handlers/secondaries.py` has the details."""

    missing_kinds: MissingKinds

    def reach_of(self, handler: Handler) -> Reach: ...

    def caches_of(self, resource: Resource) -> Sequence[OwnedCache]: ...

    async def children(self, handler: Handler, primary: Raw, labels: str) -> Sequence[tuple[Resource, Raw]]: ...

    def has_only(self, primary: Raw, uids: Set[str]) -> bool: ...

    def referenced(self, primary: Raw, resource: Resource) -> Collection[tuple[str | None, str]] | None: ...

    def may_be_deleted(self, uid: str) -> bool: ...

    def check_complete(self, primary: Raw) -> None: ...

    def note_read(self, primary: Raw, resource: Resource, query: Any, found: Iterable[Raw]) -> None: ...


@dataclasses.dataclass(eq=False, slots=True)
class ControllerParts:
    plan: ControllerPlan
    full_name: str
    """The name that identifies the controller as the sender of its writes."""
    resource: TrackedResource
    selector: ControllerSelector
    selection: Selection
    finalizers: Finalizers
    scheduler: Scheduler
    secondaries: Secondaries
    kind: KindState
    on_child_write: Callable[[Raw, ChildWrite], None]
    """The loop detector's callback for each create and apply. It gets the handled object too."""


class HandlerCall(msgspec.Struct, eq=False, kw_only=True):
    """Describe a call of any handler, such as a poll or a webhook, and resolve what its requests name."""

    writer: Writer
    manager: str
    state: ChildrenState = msgspec.field(default_factory=ChildrenState)
    raw: Raw | None = None
    """The object that the handler is called for, if any."""
    namespace: str | None = None
    written_by: WrittenBy | None = None
    definitions: Definitions = msgspec.field(default_factory=Definitions)
    """The kinds whose CRDs the call has written, and which the API server serves only a moment later."""
    seen: dict[tuple[str, str | None, str], float] = {}
    """
    The resource versions of the watched objects that the call has read, by kind, namespace and name.

    The version of a missing object is infinite, because that is newer than any cached body.
    """

    def named(self, resource: Resource, name: str, namespace: str | None) -> Raw | None:
        """Return the body of the reconciled object if the arguments name it, so that a write can require its UID."""
        return None

    def note_missing(self, selector: ResourceSelector) -> None:
        """Record that the server does not serve a kind."""

    async def get(self, resource: Resource, name: str, namespace: str | None) -> Raw:
        """Read an object from the API server. Raises `NotFound`."""

        async def request() -> Sequence[Raw]:
            return [await self.writer.server.get(resource, name, namespace)]

        try:
            (found,) = await self.read(resource, request)
        except ApiError as error:
            error._target = (resource.kind, namespace, name)
            if isinstance(error, NotFound) and self.writer.cached(resource, name, namespace):
                self.seen[resource.kind_name, namespace, name] = math.inf
            raise
        return found

    async def read(self, resource: Resource, request: Callable[[], Awaitable[Sequence[Raw]]]) -> Sequence[Raw]:
        found = await self.writer.read(resource, request)
        for raw in found if self.writer.watches(resource) else ():
            meta = metadata(raw)
            self.seen[resource.kind_name, meta.get("namespace"), meta.get("name", "")] = version_number(raw) or 0
        return found

    async def discover(self, selector: ResourceSelector) -> Resource:
        """Return the resource that a selector names. Raises `ApiError`."""
        try:
            return await self.writer.server.resolve(selector)
        except ApiError as error:
            # Anyone who can install a CRD could otherwise break a handler that omits a declared group.
            groups = {one.group for one in self.state.declared if one.group and one.may_equal(selector)}
            if error.reason == "Ambiguous" and selector.group is None and len(groups) == 1:
                return await self.discover(ResourceSelector(selector.name, groups.pop(), selector.version))
            self.note_missing(selector)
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
                self.note_missing(ResourceSelector(target.plural, target.group))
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
        if self.namespace is None:
            message = f"{target.kind_name} are namespaced, and this handler has no default namespace; specify one"
            raise ApiError(message, status=400, reason="BadRequest")
        return self.namespace

    def place(self, target: Resource, meta: Raw) -> str | None:
        """Set the namespace in a manifest's metadata, or remove it for a cluster-scoped resource, and return it."""
        namespace = self.within(target, meta.get("namespace"))
        if namespace is None:
            meta.pop("namespace", None)
        else:
            meta["namespace"] = namespace
        return namespace

    async def resolve_kind(self, manifest: Raw) -> Resource:
        """Return the resource of a manifest, and wait for a while if this call has written its CRD."""
        selector = selector_of_kind(manifest["apiVersion"], manifest["kind"])
        if self.definitions.of(manifest) is None:
            return await self.discover(selector)
        for pause in _PAUSES:
            try:
                return await self.writer.server.resolve(selector)
            except ApiError as error:
                if error.status not in (400, 404):
                    raise
            await asyncio.sleep(pause)
        return await self.writer.server.resolve(selector)


class ObjectCall(HandlerCall, kw_only=True):
    controller: ControllerParts
    handler: Handler
    subject: Subject
    raw: Raw
    uid: str
    written_by: WrittenBy
    resource: Resource
    """The served version of the object's resource, which may be newer than that of `raw`."""
    is_reconciling: bool
    """Whether the reconcile handler is running, as opposed to a finalizer, a delete handler or `on_invalid`."""
    trusts_cache: bool = False
    """
    Whether the cache may save a request. A resync repairs a stale cache. A finalizer or a delete handler may be the
    last run, so no later event could do that.
    """
    may_loop: bool = False
    """Whether only secondary objects have triggered this reconcile, so that its writes may belong to a loop."""
    is_gone: bool = False
    """Whether the handler is a delete handler whose object is not known to exist."""
    own_writes: list[OwnWrite] = []
    own_reads: list[Raw] = []
    """The states of the object that the handler has read, on which a list in its patch may be based."""
    pruning_delays: list[float] = []
    used_external_fields: set[str] = set()
    collector_wait: CollectorWait | None = None
    missed_reads: MissedReads | None = None

    @property
    def is_cleanup(self) -> bool:
        return not self.is_reconciling and self.handler is not self.controller.plan.on_invalid

    def named(self, resource: Resource, name: str, namespace: str | None) -> Raw | None:
        if resource.kind_key != self.resource.kind_key:
            return None
        meta = metadata(self.raw)
        return self.raw if (name, namespace) == (meta.get("name"), meta.get("namespace")) else None

    def note_missing(self, selector: ResourceSelector) -> None:
        self.controller.secondaries.missing_kinds.add(self.uid, selector)

    def note_read(self, found: Raw) -> None:
        """Remember an object that the handler has read, if it is a new state of the handled one."""
        if identity(found) == self.uid and found not in self.own_reads[-1:] and len(self.own_reads) < _MAX_READS:
            self.own_reads.append(found)

    def note_write(self, write: ChildWrite) -> None:
        """Pass a write of another object on to the loop detector."""
        if identity(write.response) != self.uid:
            self.controller.on_child_write(self.raw, write)

    async def check_exists(self, resource: Resource, child: Raw) -> None:
        """Raise `ApiError` if a child that is about to be created has been deleted with this object (rule 13.18)."""
        if not self.is_reconciling or is_deleting(self.raw) or reference_to(child, self.uid) is None:
            return
        meta = child["metadata"]
        has_vanished = bool(self.writer.cached(resource, meta.get("name", ""), meta.get("namespace")))
        is_suspect = self.controller.secondaries.may_be_deleted(self.uid) or has_vanished
        if is_suspect and is_deleting(await self.refresh()):
            raise Conflict(f"{reference(self.raw)} is being deleted, so it gets no new child")

    def refresh(self) -> Awaitable[Raw]:
        """Read the object from the API server. Raises `ObjectGone`."""
        return self.writer.refresh(self.resource, self.raw)

    def requeue(self, after: float) -> None:
        self.pruning_delays.append(after)
        self.controller.scheduler.schedule(self.uid, after, Trigger.REQUEUE)

    def other_managers(self) -> list[str]:
        """Return the field managers of the kind's other controllers that reconcile the object."""
        return [
            selector.field_manager
            for selection in self.controller.kind.selections
            for selector in selection.selectors
            if selector is not self.controller.selector and selector.may_reconcile(self.raw)
        ]

    def other_controllers(self, marks: Marks) -> Collection[str]:
        """Return the field managers of the object's other controllers that have synced a child."""
        if not self.is_reconciling:
            return ()  # any of the controllers may call a finalizer
        managers = marks.synced_by
        if self.manager in marks.attached_by:
            managers &= marks.attached_by  # any other one has only called a finalizer of an earlier owner
        return managers.intersection(self.other_managers()) - {self.manager}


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
