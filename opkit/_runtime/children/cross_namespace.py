"""
Do the garbage collector's work for children that can't have an owner reference (rules 13.27 to 13.30).

Such a *remote* child is in another namespace than its owner, or is cluster-scoped. It has a label with the owner's
UID, and a finalizer on the owner deletes it.

Once the garbage collector has processed an orphan deletion, the owner no longer shows it. So the owner also gets one
ordinary child, the *anchor*: the loss of its owner reference is the lasting evidence.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Any

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.children import ANCHOR_LABEL, CHILDREN_FINALIZER, OWNER_LABEL, remote_owner_of
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import dns_label
from opkit._registry.plan.parts import ANCHORS, Watched
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.store import Origin
from opkit._runtime.children.failures import Failures
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.adoption import reference_to
from opkit._runtime.writer.writer import Writer, version_of
from opkit.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound, is_not_leading

logger = logging.getLogger("opkit.objects")

FindChildren = Callable[[str], Awaitable[Sequence[tuple[Resource, Raw]]]]
"""A function that returns the known children that may match a label selector."""


def finalizer_name(operator: str) -> str:
    """Return the name of the finalizer that deletes an operator's remote children."""
    return CHILDREN_FINALIZER + dns_label(operator)[:51].rstrip("-")


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class RemoteChildren:
    """Manage the lifetime of one namespaced object's remote children, during one handler call."""

    resource: Resource
    owner: Raw
    namespaces: Collection[str | None]
    """The watched namespaces. `None` stands for the whole cluster."""
    origin: Origin
    manager: str
    finalizer_manager: str
    server: ClusterApi
    writer: Writer

    def check_watched(self, child: Raw) -> None:
        """Raise `ApiError` for a child that could be neither repaired nor found again."""
        namespace = metadata(child).get("namespace")
        if namespace is not None and None not in self.namespaces and namespace not in self.namespaces:
            message = (
                f"{child['kind']} {reference(child)} is not written, because the operator does not watch that "
                "namespace; create it, or add it with --watch-namespace"
            )
            raise ApiError(message, status=400, reason="BadRequest")

    async def prepare(self) -> None:
        """Make sure that the owner has the finalizer and the anchor, before a child is written. Raises `ApiError`."""
        writer, name = self.writer, finalizer_name(self.writer.adoption.operator)
        owner = await finalizer_list.append(
            writer,
            self.resource,
            writer.newest(self.resource, self.owner),
            lambda body: [] if name in finalizers(body) else [name],
            self.finalizer_manager,
        )
        if name not in finalizers(owner) or is_deleting(owner) != is_deleting(self.owner):
            raise self._too_late()
        anchors, namespace = await self.server.resolve(ANCHORS.resource), metadata(owner)["namespace"]
        # A new anchor says nothing about a deletion that has already begun.
        if is_deleting(owner) or writer.cached(anchors, self._anchor_name(), namespace):
            return
        if await self._read_anchor(anchors) is not None:
            return
        with contextlib.suppress(AlreadyExists):
            await writer.create(anchors, self._anchor(anchors), namespace, origin=self.origin, manager=self.manager)
        if is_deleting(await writer.refresh(self.resource, owner)):
            raise self._too_late()

    def _too_late(self) -> Conflict:
        return Conflict(f"{reference(self.owner)} is being deleted, so it gets no child outside its namespace")

    async def is_orphaned(self, live: Raw) -> bool:
        """Return whether the deletion of the owner, which was just read, keeps its children."""
        if "orphan" in finalizers(live):
            return True
        # Any other deletion leaves the anchor's owner reference, or deletes the anchor.
        anchor = await self._read_anchor(await self.server.resolve(ANCHORS.resource))
        return anchor is not None and reference_to(anchor, identity(live)) is None

    async def finalize(self, owned: Iterable[Watched], known: FindChildren) -> None:
        """Delete the remote children, or release them in an orphan deletion. `known` returns the cached ones."""
        if not is_deleting(self.owner):
            return  # it has only left a selector
        failures = Failures(is_enabled=True)
        children = await self._list(owned, known, failures)
        is_orphaned = await self.is_orphaned(await self.writer.fresh(self.resource, self.owner))
        for resource, child in children:
            try:
                await self.remove(resource, child, is_kept=is_orphaned)
            except ApiError as error:
                if not (isinstance(error, NotFound) and error.is_about_an_object):
                    failures.add(child, error)
        failures.check()
        if is_orphaned:  # last, because a repeated call would delete any child that still has its label
            anchors, namespace = await self.server.resolve(ANCHORS.resource), metadata(self.owner)["namespace"]
            with contextlib.suppress(NotFound):
                await self.writer.delete(anchors, self._anchor_name(), namespace, origin=self.origin)

    async def remove(self, resource: Resource, child: Raw, *, is_kept: bool = False) -> None:
        """Delete a child as it was just read. If it is kept, or another client has given it an owner, release it."""
        meta, what = metadata(child), f"{resource.kind} {reference(child)}"
        if is_kept or self.writer.adoption.has_foreign_owner(child, self.owner, self.manager):
            patch = {"metadata": {"resourceVersion": version_of(child), "labels": {OWNER_LABEL: None}}}
            options: Raw = {"origin": self.origin, "manager": self.manager, "seen": UNKNOWN}
            await self.writer.patch(resource, meta["name"], meta.get("namespace"), patch, **options)
            logger.info("Released %s, which is kept without %s.", what, reference(self.owner))
            return
        options = {"uid": identity(child), "version": version_of(child), "origin": self.origin}
        await self.writer.delete(resource, meta["name"], meta.get("namespace"), **options)
        logger.info("Deleted %s, a child of %s.", what, reference(self.owner))

    async def _list(
        self, owned: Iterable[Watched], known: FindChildren, failures: Failures
    ) -> list[tuple[Resource, Raw]]:
        """List the remote children from the API server, because the cache may lack another replica's last write."""
        uid, found = identity(self.owner), dict[str, tuple[Resource, Raw]]()
        for selector in dict.fromkeys(one.resource for one in owned if one != ANCHORS):
            try:
                resource = await self.server.resolve(selector)
            except NotFound:
                continue  # its CRD is not installed
            for namespace in sorted(self.namespaces, key=str) if resource.namespaced else [None]:
                try:
                    listed = await self._list_in(resource, namespace, known)
                except ApiError as error:
                    failures.add({"kind": resource.kind, "metadata": {"namespace": namespace, "name": "*"}}, error)
                    continue
                for raw in listed:
                    if remote_owner_of(raw) == uid and self.writer.adoption.has_created(raw) and not is_deleting(raw):
                        found[identity(raw)] = (resource, raw)
        return list(found.values())

    async def _list_in(self, resource: Resource, namespace: str | None, known: FindChildren) -> Sequence[Raw]:
        labels = f"{OWNER_LABEL}={identity(self.owner)}"
        try:
            return await self.writer.bounded(functools.partial(self.server.list, resource, namespace, labels))
        except Forbidden as error:
            # A deleted namespace takes the operator's Role with it, and must not block every deletion elsewhere.
            is_needed = namespace is None or is_not_leading(error)
            if is_needed or any(metadata(raw).get("namespace") == namespace for _, raw in await known(labels)):
                raise
        logger.warning(
            "Any %s of %s in the namespace %s are left behind, because the operator may not list them. If that "
            "namespace was deleted, remove it from --watch-namespace. Otherwise, delete them by the label %s.",
            resource.kind_name,
            reference(self.owner),
            namespace,
            labels,
        )
        return ()

    def _anchor_name(self) -> str:
        return f"{dns_label(self.writer.adoption.operator)}-anchor-{identity(self.owner)}"

    def _anchor(self, anchors: Resource) -> Raw:
        meta = metadata(self.owner)
        owner: dict[str, Any] = {"apiVersion": self.owner["apiVersion"], "kind": self.owner["kind"]}
        return {
            "apiVersion": anchors.api_version,
            "kind": anchors.kind,
            "metadata": {
                "name": self._anchor_name(),
                "namespace": meta["namespace"],
                "labels": {ANCHOR_LABEL: "true"},
                "ownerReferences": [{**owner, "name": meta["name"], "uid": meta["uid"]}],
            },
            "revision": 1,
            "data": {"purpose": "Shows opkit whether the owner's deletion keeps its children in other namespaces."},
        }

    async def _read_anchor(self, anchors: Resource) -> Raw | None:
        namespace = metadata(self.owner)["namespace"]
        try:
            return await self.writer.bounded(lambda: self.server.get(anchors, self._anchor_name(), namespace))
        except NotFound as error:
            if not error.is_about_an_object:
                raise
            return None
