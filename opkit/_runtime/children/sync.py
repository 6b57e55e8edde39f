"""
Implement `cluster.sync`: write the children of the handled object, and prune those that are no longer listed.

See rules 13.13 to 13.19 in docs/specification.md.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Awaitable, Collection, Iterable, Mapping, Sequence
from typing import Any, Protocol

from opkit._core.api.body import Body, Raw, identity, metadata, reference
from opkit._core.api.children import (
    GROUP_LABEL,
    INSTALLATION_LABEL,
    ORIGIN_ANNOTATION,
    OWNER_LABEL,
    CreateOnly,
    group_label_value,
    group_of,
    installation_of,
    origin_of,
)
from opkit._core.api.resource import Resource
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.children.definitions import Definitions
from opkit._runtime.children.failures import Failures
from opkit._runtime.children.manifests import add_owner, list_of, manifest_of
from opkit._runtime.children.pruning import Parent, Pruner
from opkit._runtime.writer.adoption import DATA_KINDS, Decision, Owner, controller_of, has_reference, has_same_name
from opkit._runtime.writer.writer import Writer
from opkit.errors import AlreadyExists, ApiError

_Key = tuple[tuple[str, str], str | None, str]
"""The identity of a child in all API versions: its group and plural, its namespace and its name."""

Synced = dict[str, set[_Key]]
"""The children that one handler call has passed to `cluster.sync`, by group."""


class ManifestWriter(Protocol):
    """Define the steps of `cluster.apply` and `cluster.create` that `cluster.sync` reuses."""

    def _place(self, target: Resource, meta: Raw) -> str | None: ...

    def _resolve_kind(self, manifest: Raw) -> Awaitable[Resource]: ...

    async def _send_apply(
        self, target: Resource, prepared: Raw, owner: Owner | None, *, force: bool, is_complete: bool
    ) -> Body: ...

    async def _send_create(self, target: Resource, prepared: Raw) -> Body: ...

    async def _is_terminating(self, owner: Raw) -> bool: ...

    async def _get(
        self, resource: Resource, name: str, namespace: str | None, missing_ok: bool, subresource: None
    ) -> Any: ...


@dataclasses.dataclass(eq=False, slots=True)
class _Child:
    resource: Resource
    manifest: Raw
    is_create_only: bool
    key: _Key
    owner: Owner

    def has_other_group(self, stored: Raw) -> bool:
        """Return whether the stored child is labeled with another group."""
        return group_of(stored) not in (None, self.manifest["metadata"]["labels"][GROUP_LABEL])

    def may_be_foreign(self, stored: Raw) -> bool:
        """Return whether the stored child seems to belong to another group or owner."""
        if self.has_other_group(stored):
            return True
        return not self.owner.owns(stored) and (self.owner.adopt is False or controller_of(stored) is not None)

    def __str__(self) -> str:
        return f"{self.resource.kind} {reference(self.manifest)}"


def as_list(children: Iterable[Any]) -> list[Any]:
    """Return the argument of `cluster.sync` as a list. Raises `TypeError` for a single body."""
    if isinstance(children, (Mapping, str, bytes)) or not isinstance(children, Iterable):
        raise TypeError(f"cluster.sync() takes a list of bodies, not a {type(children).__name__}")
    return list(children)


def _unpack(body: Any, manifests: list[tuple[Raw, bool]], is_create_only: bool = False) -> Any:
    """Append the manifests of one argument, each with whether it is create-only. Return it with their indexes."""
    if isinstance(body, CreateOnly):
        body, is_create_only = body.body, True
    if body is None:
        return None
    if isinstance(body, (list, tuple, bool, str)):
        raise TypeError(
            f"cluster.sync(): each child must be a body or None, not a {type(body).__name__}; unpack a nested list "
            "with *, and write `body if condition else None` for an optional child"
        )
    if (found := list_of(body)) is not None:
        return {**found, "items": [_unpack(one, manifests, is_create_only) for one in found["items"]]}
    manifests.append((manifest_of(body, "sync", overwrites=not is_create_only), is_create_only))
    return len(manifests) - 1


def _pack(layout: Any, stored: Sequence[Body]) -> Body | None:
    """Replace the indexes in a result of `_unpack` with the stored bodies."""
    if isinstance(layout, dict):
        return Body({**layout, "items": [_pack(one, stored) for one in layout["items"]]})
    return None if layout is None else stored[layout]


class ChildSync:
    """Serve one `cluster.sync` call."""

    def __init__(self, parent: Parent, cluster: ManifestWriter, writer: Writer, synced: Synced) -> None:
        self._parent = parent
        self._cluster = cluster
        self._writer = writer
        self._synced = synced
        self._manifests: list[tuple[Raw, bool]] = []
        self._earlier_crds = Definitions()
        self._parent_key = _key_of(parent.resource, parent.raw)

    async def sync(self, bodies: Sequence[Any], group: str | None, adopt: bool | None) -> list[Body | None]:
        """Validate all bodies, write them in order, and then prune the group's other children."""
        if group is not None and not (isinstance(group, str) and group):
            raise TypeError(f"cluster.sync(): group must be a non-empty string, not {group!r}")
        if not isinstance(adopt, bool | None):
            raise TypeError(f"cluster.sync(): adopt must be True, False or None, not {adopt!r}")
        name = group or self._parent.controller
        if group is None and self._parent.manager in self._parent.other_managers():
            raise ValueError(
                f"cluster.sync(): two controllers of {self._parent.resource.kind_name} are named {name!r}, so they "
                "would delete each other's children; rename one with controller="
            )
        label = group_label_value(name)
        layout = [_unpack(body, self._manifests) for body in bodies]
        children = [await self._prepare(*one, label, adopt) for one in self._manifests]
        pruner = Pruner(self._parent, self._writer, label, lambda kind, raw: self._is_listed(_key_of(kind, raw)))
        # A finalizer that syncs a backup Job must not delete the server that the reconcile handler created.
        may_prune = self._parent.is_reconciling or group is not None or not bodies
        if not may_prune:
            await self._reject_pruning(pruner, children)
        failures, stored = Failures(is_enabled=self._parent.crosses_namespaces), list[Body]()
        for child in children:
            try:
                await self._reject_foreign(child)
            except ApiError as error:
                failures.add(child.manifest, error)
        self._reserve(name, children)
        if self._parent.remote is not None and any(child.owner.is_remote for child in children):
            await self._parent.remote.prepare()
        for child in children:
            try:
                if not failures.blocks(child.manifest):
                    stored.append(await self._write(child))
            except ApiError as error:
                failures.add(child.manifest, error)
        if may_prune:
            await pruner.prune(failures)
        failures.check()
        return [_pack(one, stored) for one in layout]

    async def _prepare(self, manifest: Raw, is_create_only: bool, label: str, adopt: bool | None) -> _Child:
        meta = manifest["metadata"]
        if not isinstance(labels := meta.get("labels") or {}, dict):
            raise TypeError(f"cluster.sync(): metadata.labels must be a dict, not a {type(labels).__name__}")
        meta["labels"] = {**labels, GROUP_LABEL: label}
        resource = await self._resource_of(manifest)
        self._cluster._place(resource, meta)
        child = _Child(
            resource, manifest, is_create_only, _key_of(resource, manifest), self._add_owner(manifest, adopt)
        )
        if child.key == self._parent_key:
            raise ValueError(f"cluster.sync(): {child} is the handled object, which can't own itself")
        self._check_watched(child)
        return child

    def _add_owner(self, manifest: Raw, adopt: bool | None) -> Owner:
        """Name the handled object in a manifest: in an owner reference, or in a label if that is impossible."""
        parent, meta = self._parent, manifest["metadata"]
        namespace = metadata(parent.raw).get("namespace")
        is_terminating = functools.partial(self._cluster._is_terminating, parent.raw)
        if parent.remote is not None and meta.get("namespace") != namespace:
            meta["labels"][OWNER_LABEL] = identity(parent.raw)
            named = {"kind": parent.resource.kind, "name": reference(parent.raw), "uid": identity(parent.raw)}
            return Owner(parent.raw, named, is_terminating, adopt=False, is_remote=True)
        # All children of a cluster-scoped object are outside its namespace.
        is_strict = adopt is None and parent.crosses_namespaces and namespace is None
        return Owner(parent.raw, add_owner(manifest, parent.raw), is_terminating, False if is_strict else adopt)

    async def _resource_of(self, manifest: Raw) -> Resource:
        """Return the resource of a child. One that an earlier child defines need not be served yet."""
        self._earlier_crds.add(manifest)
        if (defined := self._earlier_crds.of(manifest)) is not None:
            return defined
        try:
            return await self._cluster._resolve_kind(manifest)
        except ApiError as error:
            listed = Definitions()
            for one, _ in self._manifests:
                listed.add(one)
            if error.status not in (400, 404) or listed.of(manifest) is None:
                raise
        raise ValueError(f"cluster.sync(): {manifest['kind']} {reference(manifest)} precedes its CRD; list that first")

    def _check_watched(self, child: _Child) -> None:
        """Raise `ValueError` unless a watch in `owns=` covers a child. Without one, it could never be pruned."""
        resource, unmatched = child.resource, None
        for one in self._parent.owned:
            if one.resource.matches_kind(resource):
                # An existing create-only child keeps its own labels, so those of the manifest prove nothing.
                if child.is_create_only or one.watch.selects_labels(child.manifest):
                    return
                unmatched = unmatched or one.watch
        if unmatched is None:
            raise ValueError(
                f"cluster.sync(): can't write {child}, because its kind is not in owns=; add {resource.kind_name!r} to "
                "owns= in @opkit.reconcile"
            )
        raise ValueError(
            f"cluster.sync(): the labels of {child} don't match the selector in owns= "
            f"({unmatched.label_selector}), so it would not be watched; change its labels or the selector"
        )

    async def _reject_pruning(self, pruner: Pruner, children: Collection[_Child]) -> None:
        keys = {child.key for child in children}
        for resource, raw in await pruner.candidates():
            if _key_of(resource, raw) not in keys:
                raise ValueError(
                    f"cluster.sync() outside the reconcile handler would delete {resource.kind} {reference(raw)}; pass "
                    f"another group= to keep the reconcile handler's children, or group={self._parent.controller!r} to "
                    "delete them"
                )

    async def _reject_foreign(self, child: _Child) -> None:
        """Raise before any write if the cache suggests, and the server confirms, that a child is not ours to write."""
        if self._parent.remote is not None and child.owner.is_remote:
            self._parent.remote.check_watched(child.manifest)
        if any(map(child.may_be_foreign, self._cached(child))) and (live := await self._read(child)) is not None:
            self._check_not_taken(child, live)

    def _cached(self, child: _Child) -> Sequence[Raw]:
        _, namespace, name = child.key
        return self._writer.cached(child.resource, name, namespace)

    def _check_not_taken(self, child: _Child, live: Raw) -> None:
        self._writer.adoption.is_foreign(live, child.owner)  # raises for an object that must not be written
        # Each controller would overwrite the label, and so trigger the other, forever.
        if child.has_other_group(live) and (rivals := self._parent.other_labelers(live)):
            raise ValueError(
                f"cluster.sync(): {child} is also synced by the controller {min(rivals)}; list it in only one. To move "
                f"it, remove its label {GROUP_LABEL} while the operator is stopped"
            )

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
        if self._earlier_crds.of(child.manifest) is not None:
            child.resource = await self._cluster._resolve_kind(child.manifest)
        self._add_installation(child)
        self._add_origin(child)
        if child.is_create_only:
            stored = await self._create_once(child)
        else:
            stored = await self._cluster._send_apply(
                child.resource, child.manifest, child.owner, force=True, is_complete=True
            )
        self._parent.pruning.note_synced(self._parent.raw, stored)
        return stored

    def _add_installation(self, child: _Child) -> None:
        """Label a child with the installation. Replace another's label only once, or the two would alternate."""
        state, installation = self._parent.pruning, self._writer.adoption.installation
        if not state.has_shared_name:
            return
        for known in self._cached(child):
            if installation is None or state.was_synced(known):
                installation = installation_of(known) or installation
        if installation is not None:
            child.manifest["metadata"]["labels"][INSTALLATION_LABEL] = installation

    def _add_origin(self, child: _Child) -> None:
        """Annotate a child whose adoption needs a record. One from an earlier release is not rewritten for that."""
        needs_record = child.is_create_only or child.resource.kind_key in DATA_KINDS or child.owner.adopt is False
        if not needs_record:
            return
        is_older = any(has_reference(raw, child.owner.reference) and not origin_of(raw) for raw in self._cached(child))
        meta = child.manifest["metadata"]
        if (child.is_create_only or not is_older) and isinstance(annotations := meta.get("annotations") or {}, dict):
            origin = self._writer.adoption.origin(child.manifest, child.owner)
            meta["annotations"] = {**annotations, ORIGIN_ANNOTATION: origin}

    async def _create_once(self, child: _Child) -> Body:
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
        """Return an existing create-only child, after updating its owner reference and opkit's marks."""
        self._check_not_taken(child, live)
        adoption, wanted = self._writer.adoption, child.owner.reference
        decision = await adoption.decide(child.resource, live, child.owner, is_create_only=True)
        if decision in (Decision.FOREIGN, Decision.OMIT):
            return live
        meta, changes = metadata(live), dict[str, Any]()
        # The garbage collector can't follow a reference in an API version that is no longer served.
        if not child.owner.is_remote and (
            decision is Decision.ADOPT or (controller_of(live) or {}).get("apiVersion") != wanted["apiVersion"]
        ):
            others = [one for one in meta.get("ownerReferences") or () if not has_same_name(one, wanted)]
            changes["ownerReferences"] = [*others, wanted]
        if decision is Decision.ADOPT:
            changes["annotations"] = {ORIGIN_ANNOTATION: origin_of(child.manifest)}
        labels = {GROUP_LABEL: group_of(child.manifest), INSTALLATION_LABEL: installation_of(child.manifest)}
        is_labeled = (group_of(live), installation_of(live)) == tuple(labels.values())
        # A child that `sync` did not write stays unlabeled, and so is never pruned.
        if not is_labeled and (group_of(live) is not None or (decision is Decision.ADOPT and child.owner.adopt)):
            changes["labels"] = labels
        if child.owner.is_remote and not (is_labeled and child.owner.owns(live)):
            changes["labels"] = {**labels, OWNER_LABEL: wanted["uid"]}
        if not changes:
            return live
        patch = {"metadata": {"resourceVersion": meta.get("resourceVersion"), **changes}}
        options: Raw = {"origin": self._parent.origin, "manager": self._parent.manager, "seen": UNKNOWN}
        with adoption.reporting(decision, live, child.owner):
            return await self._writer.patch(child.resource, meta["name"], meta.get("namespace"), patch, **options)


def _key_of(resource: Resource, raw: Raw) -> _Key:
    meta = metadata(raw)
    return resource.kind_key, meta.get("namespace") if resource.namespaced else None, meta["name"]
