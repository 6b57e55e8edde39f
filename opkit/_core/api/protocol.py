"""
Define the API client interface that the runtime uses.

`opkit._client.remote` implements it over HTTP, and `opkit._apiserver.cluster` in memory. Requests raise only
`opkit.ApiError`, which is `Unreachable` if there was no response.
"""

import abc
import contextlib
import contextvars
import dataclasses
import enum
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from typing import Any, Literal, NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource, ResourceSelector
from opkit.errors import ApiError

PatchType = Literal["merge", "json", "strategic"]

Propagation = Literal["background", "foreground", "orphan"]
"""The propagation policy for the dependents of a deleted object."""

HTTP_METHODS = {
    "get": "GET",
    "list": "GET",
    "create": "POST",
    "update": "PUT",
    "patch": "PATCH",
    "apply": "PATCH",
    "delete": "DELETE",
}

is_optional_request = contextvars.ContextVar("opkit_optional_request", default=False)
"""A flag that is true during an API request that has a fallback, so that RBAC checks in tests don't require it."""


@contextlib.contextmanager
def optional_request(is_optional: bool = True) -> Iterator[None]:
    """Set `is_optional_request` for the requests in a block."""
    token = is_optional_request.set(is_optional)
    try:
        yield
    finally:
        is_optional_request.reset(token)


class Mark(enum.Enum):
    """Mark the start and the end of the initial list among the events that `ClusterApi.watch` yields."""

    BEGIN_LIST = "begin-list"
    """The start of a list: all watched objects follow as `LISTED` events, in one or more batches."""

    END_LIST = "end-list"
    """The end of a complete list, whose missing objects were deleted. A partial list lacks this mark."""


class EventType(enum.StrEnum):
    LISTED = "LISTED"
    ADDED = "ADDED"
    MODIFIED = "MODIFIED"
    DELETED = "DELETED"
    BOOKMARK = "BOOKMARK"


WatchEvent = tuple[EventType | str, Raw]
"""A watch event's type and object. It is a tuple for speed."""

Batch = Mark | Sequence[WatchEvent]
"""
One item that a watch yields: the start or end of a list, or the events that arrived together.

An empty sequence of events shows only that the connection is alive.
"""


@dataclasses.dataclass(frozen=True, slots=True)
class WatchScope:
    """Describe what one watch covers: a resource, and optionally a namespace and selectors."""

    resource: Resource
    namespace: str | None = None
    label_selector: str | None = None
    field_selector: str | None = None
    shards: str | None = None
    """The `shardSelector` query parameter, which limits a watch to some shards. Servers without support ignore it."""
    metadata_only: bool = False
    """Whether the objects have only `apiVersion`, `kind` and `metadata`."""
    managed_fields: bool = False
    """Whether listed objects must have their `metadata.managedFields`, which a client may otherwise omit."""

    def trim(self, batch: Batch) -> Batch:
        """Reduce the objects of a batch to the resource's `apiVersion` and `kind` and their metadata, if requested."""
        if not self.metadata_only or isinstance(batch, Mark):
            return batch
        head = {"apiVersion": self.resource.api_version, "kind": self.resource.kind}
        # A malformed object is left for the cache to report.
        return [
            (type_, {**head, "metadata": raw["metadata"]} if isinstance(raw, dict) and "metadata" in raw else raw)
            for type_, raw in batch
        ]

    def __str__(self) -> str:
        where = f" in {self.namespace}" if self.namespace is not None else ""
        which = ",".join(filter(None, (self.label_selector, self.field_selector)))
        part = " (metadata only)" if self.metadata_only else ""
        return f"{self.resource}{where}{f' with {which}' if which else ''}{part}"


@dataclasses.dataclass(frozen=True, slots=True)
class LogOptions:
    """Select a part of a container's log, as PodLogOptions do. Raises `ValueError` for an invalid number."""

    container: str | None = None
    tail_lines: int | None = None
    since_seconds: int | None = None
    previous: bool = False
    timestamps: bool = False
    limit_bytes: int | None = None

    def __post_init__(self) -> None:
        for name, least in (("tail_lines", 0), ("since_seconds", 1), ("limit_bytes", 1)):
            value = getattr(self, name)
            if value is not None and (type(value) is not int or value < least):
                raise ValueError(f"{name} must be an integer of at least {least}, not {value!r}")


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Topology:
    """Describe the resources and namespaces that are currently available to watch."""

    resources: frozenset[Resource]
    namespaces: frozenset[str | None]
    """The namespaces to watch; `{None}` means all of them with one watch."""
    claims: Mapping[ResourceSelector, Resource] = dataclasses.field(default_factory=dict)
    """The API resource that each resource name in the handlers' decorators resolves to."""
    unresolved: Mapping[ResourceSelector, str] = dataclasses.field(default_factory=dict)
    """
    The resource names that can't be watched although their objects may exist, each with the reason.

    One that has been watched before also keeps its claim.
    """
    answered: frozenset[object] = frozenset()
    """The keys of the `Lookups` that are reflected here."""
    lookup_errors: Mapping[ResourceSelector, ApiError] = dataclasses.field(default_factory=dict)
    """Why some of those have no resource, as `lookup_error` describes it."""
    complete_patterns: frozenset[str] = frozenset()
    """The namespace patterns all of whose existing matches are in `namespaces`."""

    @classmethod
    def of(
        cls,
        claims: Mapping[ResourceSelector, Resource],
        namespaces: Iterable[str | None],
        unresolved: Mapping[ResourceSelector, str] | None = None,
        answered: Iterable[object] = (),
        lookup_errors: Mapping[ResourceSelector, ApiError] | None = None,
        complete_patterns: frozenset[str] = frozenset(),
    ) -> Topology:
        resources, reasons = frozenset(claims.values()), unresolved or {}
        errors = lookup_errors or {}
        return cls(resources, frozenset(namespaces), claims, reasons, frozenset(answered), errors, complete_patterns)

    def resource_for(self, selector: ResourceSelector) -> Resource | None:
        if self.claims:
            return self.claims.get(selector)
        found = selector.select(self.resources)
        return found[0] if len(found) == 1 else None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Topology) and self._shape() == other._shape()

    def __hash__(self) -> int:
        return hash((self.resources, self.namespaces))

    def _shape(self) -> tuple[object, ...]:
        claims = {selector: resource.shape for selector, resource in self.claims.items()}
        resources = frozenset(resource.shape for resource in self.resources)
        errors = {selector: error.message for selector, error in self.lookup_errors.items()}
        return resources, self.namespaces, claims, self.unresolved, self.answered, errors, self.complete_patterns


class Lookups:
    """Hold the resource names that are known only at run time, each with its API group, for `ClusterApi.topology`."""

    def __init__(self) -> None:
        self.selectors: dict[object, ResourceSelector] = {}
        self.pending: set[object] = set()
        """The keys whose API group has yet to be scanned. This outlasts a failure of discovery."""
        self._listeners: list[Callable[[], None]] = []

    def add(self, key: object, selector: ResourceSelector) -> None:
        """Ask for a resource. Each key gets an answer, even if another has the same selector."""
        self.selectors[key] = selector
        self.pending.add(key)
        self._notify()

    def remove(self, key: object) -> None:
        """Undo `add`."""
        del self.selectors[key]
        self.pending.discard(key)
        self._notify()

    @contextlib.contextmanager
    def notifying(self, listener: Callable[[], None]) -> Iterator[None]:
        """Call a function after each change, for the duration of the block."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def _notify(self) -> None:
        for listener in self._listeners:
            listener()


class ApiRequest(NamedTuple):
    verb: str
    """An RBAC verb, or `apply` for a server-side apply."""
    resource: Resource
    name: str | None = None
    namespace: str | None = None
    subresource: str | None = None
    body: Any = None
    """An object, a patch, or the DeleteOptions of a deletion."""
    manager: str | None = None
    dry_run: bool = False
    force: bool = False
    patch_type: PatchType = "merge"
    label_selector: str | None = None
    field_selector: str | None = None
    log: LogOptions | None = None
    """The options of a request for a container's log, whose response is bytes."""

    @property
    def is_write(self) -> bool:
        return self.verb in ("create", "update", "patch", "apply", "delete", "deletecollection")


type _Response[T] = Coroutine[Any, Any, T]


class ClusterApi(abc.ABC):
    """
    Access a Kubernetes API server.

    Each verb builds an `ApiRequest` for `send`. The verbs are not `async`, so that they add no frame to a stack.
    """

    @abc.abstractmethod
    async def send(self, request: ApiRequest) -> Any:
        """Send a request, and return the response that its verb's method describes."""

    def get(
        self, resource: Resource, name: str, namespace: str | None = None, *, subresource: str | None = None
    ) -> _Response[Raw]:
        return self.send(ApiRequest("get", resource, name, namespace, subresource))

    def logs(self, pods: Resource, name: str, namespace: str | None, options: LogOptions) -> _Response[bytes]:
        """Return a container's log. It has at most `options.limit_bytes`, even if the server sends more."""
        return self.send(ApiRequest("get", pods, name, namespace, "log", log=options))

    def list(
        self,
        resource: Resource,
        namespace: str | None = None,
        label_selector: str | None = None,
        field_selector: str | None = None,
    ) -> _Response[Sequence[Raw]]:
        return self.send(
            ApiRequest("list", resource, None, namespace, label_selector=label_selector, field_selector=field_selector)
        )

    def create(
        self,
        resource: Resource,
        body: Raw,
        namespace: str | None = None,
        *,
        manager: str | None = None,
        dry_run: bool = False,
        name: str | None = None,
        subresource: str | None = None,
    ) -> _Response[Raw]:
        """
        Create an object. As in all writes, `manager` is the field manager.

        A `dry_run` is validated but not persisted. With `subresource`, the body is posted to that subresource of the
        object `name`, as for an Eviction.
        """
        return self.send(ApiRequest("create", resource, name, namespace, subresource, body, manager, dry_run))

    def patch(
        self,
        resource: Resource,
        name: str,
        namespace: str | None,
        patch: Raw | Sequence[Raw],
        *,
        type: PatchType = "merge",
        subresource: str | None = None,
        manager: str | None = None,
        dry_run: bool = False,
    ) -> _Response[Raw]:
        return self.send(
            ApiRequest("patch", resource, name, namespace, subresource, patch, manager, dry_run, patch_type=type)
        )

    def replace(
        self, resource: Resource, name: str, namespace: str | None, body: Raw, *, manager: str | None = None
    ) -> _Response[Raw]:
        return self.send(ApiRequest("update", resource, name, namespace, body=body, manager=manager))

    def delete(
        self,
        resource: Resource,
        name: str,
        namespace: str | None = None,
        *,
        uid: str | None = None,
        propagation: Propagation = "background",
        version: str | None = None,
        grace_period: int | None = None,
    ) -> _Response[Raw]:
        """
        Delete an object. If it has another UID or resource version than a given `uid` or `version`, the request
        fails with 409. `grace_period` is in seconds, and `None` means the object's own.

        The propagation policy is always sent, because the default differs by kind: Jobs would orphan their Pods.
        """
        options: Raw = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": propagation.capitalize()}
        if uid is not None:
            options["preconditions"] = {"uid": uid}
        if version is not None:
            options.setdefault("preconditions", {})["resourceVersion"] = version
        if grace_period is not None:
            options["gracePeriodSeconds"] = grace_period
        return self.send(ApiRequest("delete", resource, name, namespace, body=options))

    @abc.abstractmethod
    async def resolve(self, selector: ResourceSelector) -> Resource:
        """Return the API resource that a selector names. Raises `ApiError` if it names none or several."""

    @abc.abstractmethod
    async def scan(self, group: str) -> Sequence[Resource]:
        """Return the resources in all versions of an API group."""

    @abc.abstractmethod
    async def schema(self, resource: Resource) -> Raw | None:
        """Return the OpenAPI v3 schema of a resource, or `None` if the server has not published one."""

    @abc.abstractmethod
    def watch(
        self,
        scope: WatchScope,
        *,
        since: str | None = None,
        cached: bool = False,
        inactivity_timeout: float | None = None,
    ) -> AsyncGenerator[Batch]:
        """
        List and then watch the objects in `scope`, without reconnecting.

        Yields BEGIN_LIST, batches of LISTED events, END_LIST, a BOOKMARK with the list's resourceVersion, and then
        batches of changes and bookmarks. The first bookmark carries the list's `shardInfo` if the server supports
        `shards`. A `cached` list comes from the server's watch cache, which is cheaper but may be stale; later changes
        follow as events. With `since` (the resourceVersion of any event or bookmark), the list is skipped. With
        `scope.metadata_only`, objects have only `apiVersion`, `kind` and `metadata`, whatever the server sends.

        The iterator ends when the server ends the watch, and closing it closes the connection. Raises `ApiError` with
        status 410 if `since` is too old, and `Unreachable` if nothing arrives for `inactivity_timeout` seconds.
        """

    @abc.abstractmethod
    def topology(
        self,
        selectors: frozenset[ResourceSelector],
        namespaces: frozenset[str],
        clusterwide: bool,
        lookups: Lookups | None = None,
    ) -> AsyncGenerator[Topology]:
        """Yield the available resources and matching namespaces, initially and after each change. Never ends."""
