"""
Implement `cluster.sync`: write the children of the handled object, and prune those that are no longer listed.

The cache only proposes children to prune. Each is read from the API server before it is deleted, and so is the handled
object, because a deletion can't be undone. See rules 13.13 to 13.19 in docs/reference/guarantees.md.
"""

from __future__ import annotations

import contextlib
import dataclasses
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Protocol

from opkit._core.api.body import Body, Raw, identity, is_deleting, metadata, reference
from opkit._core.api.children import GROUP_LABEL, CreateOnly, group_label_value, group_of
from opkit._core.api.resource import Resource
from opkit._registry.plan.parts import Watched
from opkit._runtime.cache.store import Origin
from opkit._runtime.handlers.manifests import manifest_of
from opkit._runtime.writer.field_managers import managers_of_label
from opkit._runtime.writer.ownership import already_owned, controller_of, has_same_name
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import AlreadyExists, Conflict, NotFound

logger = logging.getLogger("opkit.objects")

_Key = tuple[tuple[str, str], str | None, str]
"""The identity of a child in all API versions: its group and plural, its namespace and its name."""

Synced = dict[str, set[_Key]]
"""The children that one handler call has passed to `cluster.sync`, by group."""


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Parent:
    """Describe the handled object and its controller, as far as `cluster.sync` needs them."""

    resource: Resource
    raw: Raw
    operator: str
    controller: str
    manager: str
    origin: Origin
    is_reconciling: bool
    """Whether the reconcile handler is running, as opposed to a finalizer, a delete handler or `on_invalid`."""
    owned: Sequence[Watched]
    other_managers: Callable[[], Collection[str]]
    """A function that returns the field managers of this operator's other controllers that reconcile the object."""
    find: Callable[[str], Awaitable[Sequence[tuple[Resource, Raw]]]]
    """A function that returns the known children that may match a label selector."""
    requeue: Callable[[], object]


class ManifestWriter(Protocol):
    """Define the steps of `cluster.apply` and `cluster.create` that `cluster.sync` reuses."""

    async def _complete(self, prepared: Raw, owner: Raw) -> Resource: ...

    async def _send_apply(self, target: Resource, prepared: Raw, *, is_owned: bool, force: bool) -> Body: ...

    async def _send_create(self, target: Resource, prepared: Raw) -> Body: ...

    async def _get(
        self, resource: Resource, name: str, namespace: str | None, missing_ok: bool, subresource: None
    ) -> Any: ...


@dataclasses.dataclass(eq=False, slots=True)
class _Child:
    resource: Resource
    manifest: Raw
    is_create_only: bool
    key: _Key

    def other_owner(self, stored: Raw) -> Raw | None:
        """Return the stored child's controller, unless that is the handled object or a deleted one of its name."""
        other = controller_of(stored)
        return None if other is None or has_same_name(other, controller_of(self.manifest) or {}) else other

    def has_other_group(self, stored: Raw) -> bool:
        """Return whether the stored child is labeled with another group."""
        return group_of(stored) not in (None, group_of(self.manifest))

    def __str__(self) -> str:
        return f"{self.resource.kind} {reference(self.manifest)}"


def as_list(children: Iterable[Any]) -> list[Any]:
    """Return the argument of `cluster.sync` as a list. Raises `TypeError` for a single body."""
    if isinstance(children, (Mapping, str, bytes)) or not isinstance(children, Iterable):
        raise TypeError(f"cluster.sync() takes a list of bodies, not a {type(children).__name__}")
    return list(children)


class ChildSync:
    """Serve one `cluster.sync` call."""

    def __init__(self, parent: Parent, cluster: ManifestWriter, writer: Writer, synced: Synced) -> None:
        self._parent = parent
        self._cluster = cluster
        self._writer = writer
        self._synced = synced

    async def sync(self, bodies: Sequence[Any], group: str | None) -> list[Body | None]:
        """Validate all bodies, write them in order, and then prune the group's other children."""
        if group is not None and not (isinstance(group, str) and group):
            raise TypeError(f"cluster.sync(): group must be a non-empty string, not {group!r}")
        name = group or self._parent.controller
        if group is None and self._parent.manager in self._parent.other_managers():
            raise ValueError(
                f"cluster.sync(): two controllers of {self._parent.resource.kind_name} are named {name!r}, so they "
                "would delete each other's children; rename one with controller="
            )
        label = group_label_value(name)
        entries = [None if body is None else await self._prepare(body, label) for body in bodies]
        children = [child for child in entries if child is not None]
        # A finalizer that syncs a backup Job must not delete the server that the reconcile handler created.
        may_prune = self._parent.is_reconciling or group is not None or not bodies
        if not may_prune:
            await self._reject_pruning(label, children)
        for child in children:
            await self._reject_foreign(child)
        self._reserve(name, children)
        stored = [None if child is None else await self._write(child) for child in entries]
        if may_prune:
            await self._prune(label)
        return stored

    async def _prepare(self, body: Any, label: str) -> _Child:
        is_create_only = isinstance(body, CreateOnly)
        body = body.body if is_create_only else body
        if isinstance(body, (list, tuple, bool, str)):
            raise TypeError(
                f"cluster.sync(): each child must be a body or None, not a {type(body).__name__}; unpack a nested list "
                "with *, and write `body if condition else None` for an optional child"
            )
        manifest = manifest_of(body, "sync", overwrites=not is_create_only)
        meta = manifest["metadata"]
        if not isinstance(labels := meta.get("labels") or {}, dict):
            raise TypeError(f"cluster.sync(): metadata.labels must be a dict, not a {type(labels).__name__}")
        meta["labels"] = {**labels, GROUP_LABEL: label}
        resource = await self._cluster._complete(manifest, self._parent.raw)
        child = _Child(resource, manifest, is_create_only, _key_of(resource, manifest))
        if child.key == _key_of(self._parent.resource, self._parent.raw):
            raise ValueError(f"cluster.sync(): {child} is the handled object, which can't own itself")
        self._check_watched(child)
        return child

    def _check_watched(self, child: _Child) -> None:
        """Raise `ValueError` unless a watch in `owns=` covers a child. Without one, it could never be pruned."""
        resource = child.resource
        watches = [one.watch for one in self._parent.owned if one.resource.matches_kind(resource)]
        if not watches:
            raise ValueError(
                f"cluster.sync(): can't write {child}, because its kind is not in owns=; add {resource.kind_name!r} to "
                "owns= in @opkit.reconcile"
            )
        # An existing create-only child keeps its own labels, so those of the manifest prove nothing.
        if not child.is_create_only and not any(watch.selects_labels(child.manifest) for watch in watches):
            raise ValueError(
                f"cluster.sync(): the labels of {child} don't match the selector in owns= "
                f"({watches[0].label_selector}), so it would not be watched; change its labels or the selector"
            )

    async def _reject_pruning(self, label: str, children: Collection[_Child]) -> None:
        keys = {child.key for child in children}
        for resource, raw in await self._candidates(label):
            if _key_of(resource, raw) not in keys:
                raise ValueError(
                    f"cluster.sync() outside the reconcile handler would delete {resource.kind} {reference(raw)}; pass "
                    f"another group= to keep the reconcile handler's children, or group={self._parent.controller!r} to "
                    "delete them"
                )

    async def _reject_foreign(self, child: _Child) -> None:
        """Raise before any write if the cache suggests, and the server confirms, that a child is not ours to write."""
        _, namespace, name = child.key
        cached = self._writer.cached(child.resource, name, namespace)
        is_suspect = any(child.other_owner(raw) or child.has_other_group(raw) for raw in cached)
        if is_suspect and (live := await self._read(child)) is not None:
            self._check_not_taken(child, live)

    def _check_not_taken(self, child: _Child, live: Raw) -> None:
        if (other := child.other_owner(live)) is not None:
            raise already_owned(live, other)
        # Each controller would overwrite the label, and so trigger the other, forever.
        if child.has_other_group(live) and (rivals := self._other_labelers(live)):
            raise ValueError(
                f"cluster.sync(): {child} is also synced by the controller {min(rivals)}; list it in only one. To move "
                f"it, remove its label {GROUP_LABEL} while the operator is stopped"
            )

    def _other_labelers(self, live: Raw) -> set[str]:
        """Return the field managers of the object's other controllers that have set a child's group label."""
        if not self._parent.is_reconciling:
            return set()  # any of the controllers may call a finalizer
        return managers_of_label(live, GROUP_LABEL).intersection(self._parent.other_managers()) - {self._parent.manager}

    def _reserve(self, group: str, children: Iterable[_Child]) -> None:
        """Record a group and its children, or raise `ValueError` for a repetition, also by a concurrent call."""
        if group in self._synced:
            raise ValueError(
                f"cluster.sync() was already called for the group {group!r} in this run, and each call deletes the "
                "children of the other; pass all children in one list, or give each call its own group="
            )
        keys: set[_Key] = set()
        for child in children:
            if child.key in keys or self._is_listed(child.key):
                raise ValueError(f"cluster.sync(): {child} is listed twice in this run; remove or rename one")
            keys.add(child.key)
        self._synced[group] = keys

    def _is_listed(self, key: _Key) -> bool:
        return any(key in keys for keys in self._synced.values())

    async def _write(self, child: _Child) -> Body:
        if not child.is_create_only:
            cached = self._writer.cached(child.resource, child.key[2], child.key[1])
            if cached and controller_of(cached[0]) is None:
                logger.info("Adopting %s, which exists without a controller; it will be deleted like any child.", child)
            return await self._cluster._send_apply(child.resource, child.manifest, is_owned=True, force=True)
        # Read first: a create is a write for admission and quotas, even if the object exists.
        live = await self._read(child)
        if live is None:
            try:
                return await self._cluster._send_create(child.resource, child.manifest)
            except AlreadyExists:
                if (live := await self._read(child)) is None:
                    raise
        return Body.of(await self._keep(child, live))

    async def _read(self, child: _Child) -> Raw | None:
        _, namespace, name = child.key
        live: Raw | None = await self._cluster._get(child.resource, name, namespace, True, None)
        return live

    async def _keep(self, child: _Child, live: Raw) -> Raw:
        """Return an existing create-only child, after updating the marks that would otherwise get it deleted."""
        self._check_not_taken(child, live)
        if (controller := controller_of(live)) is None:
            return live  # provided by someone else, so it must outlive the handled object
        meta, changes = metadata(live), dict[str, Any]()
        if controller.get("uid") != identity(self._parent.raw):
            # As in `apply`, a recreated owner inherits the child, but its predecessor must not take it back.
            await self._writer.fresh(self._parent.resource, self._parent.raw)
            others = [one for one in meta["ownerReferences"] if one is not controller]
            changes["ownerReferences"] = [*others, controller_of(child.manifest)]
        if child.has_other_group(live):
            changes["labels"] = {GROUP_LABEL: group_of(child.manifest)}
        if not changes:
            return live
        patch = {"metadata": {"resourceVersion": meta.get("resourceVersion"), **changes}}
        origin, manager = self._parent.origin, self._parent.manager
        return await self._writer.patch(
            child.resource, meta["name"], meta.get("namespace"), patch, origin=origin, manager=manager
        )

    async def _candidates(self, label: str) -> list[tuple[Resource, Raw]]:
        found = await self._parent.find(f"{GROUP_LABEL}={label}")
        obsolete = [(resource, raw) for resource, raw in found if self._is_obsolete(resource, raw, label)]
        return sorted(obsolete, key=lambda one: (one[0].kind_name, reference(one[1])))

    def _is_obsolete(self, resource: Resource, raw: Raw, label: str) -> bool:
        return (
            group_of(raw) == label
            and not self._is_listed(_key_of(resource, raw))
            and (controller_of(raw) or {}).get("uid") == identity(self._parent.raw)
            and not is_deleting(raw)
        )

    async def _prune(self, label: str) -> None:
        candidates = await self._candidates(label)
        if not candidates or not await self._is_parent_current():
            return
        for resource, raw in candidates:
            try:
                live = await self._writer.fresh(resource, raw)
            except ObjectGone:
                continue
            if not self._is_obsolete(resource, live, label) or not self._is_ours(live):
                continue
            meta = metadata(live)
            try:
                await self._writer.delete(
                    resource, meta["name"], meta.get("namespace"), uid=identity(live), origin=self._parent.origin
                )
            except (NotFound, Conflict):
                # Fine if the child was deleted or recreated in the meantime.
                with contextlib.suppress(ObjectGone):
                    await self._writer.fresh(resource, live)
                    raise
            else:
                logger.info("Pruned %s %s, which cluster.sync() no longer lists.", resource.kind, reference(live))

    async def _is_parent_current(self) -> bool:
        """Return whether the handler saw the current spec. An older one could lack a child that is wanted now."""
        try:
            live = await self._writer.fresh(self._parent.resource, self._parent.raw)
        except ObjectGone:
            return False
        # Neither test is enough: a changed CRD can add defaults, and a status write can increase the generation.
        generation = metadata(self._parent.raw).get("generation")
        is_same_generation = generation is not None and generation == metadata(live).get("generation")
        if is_same_generation or _content(live) == _content(self._parent.raw):
            return True
        self._parent.requeue()
        return False

    def _is_ours(self, raw: Raw) -> bool:
        """Return whether a child's group label may be trusted, because no other client or controller has set it."""
        if self._other_labelers(raw):
            return False
        managers = managers_of_label(raw, GROUP_LABEL)
        return not managers or any(one.startswith(f"{self._parent.operator}/") for one in managers)


def _key_of(resource: Resource, raw: Raw) -> _Key:
    meta = metadata(raw)
    return resource.kind_key, meta.get("namespace") if resource.namespaced else None, meta["name"]


def _content(raw: Raw) -> Raw:
    return {key: value for key, value in raw.items() if key not in ("apiVersion", "kind", "metadata", "status")}
