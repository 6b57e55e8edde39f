"""
Write the children of the handled object, and prune those that are no longer listed.

See rules 13.14 to 13.18 in the specification.
"""

import asyncio
import contextlib
import functools
import itertools
from collections.abc import Awaitable, Collection, Iterable, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from opkit._core.api.body import Body, Raw, identity, reference
from opkit._core.api.children import DATA_KINDS, group_label_value
from opkit._core.api.marks import GROUP_LABEL, KEEP_ANNOTATION, PARTS, group_of
from opkit._core.api.owner_references import controlling_uid, reference_to, references_of
from opkit._core.api.protocol import Propagation
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import path_of
from opkit._logging import get_logger
from opkit._redaction.frames import hides_variables
from opkit._runtime.apply.no_op_applies import Comparison
from opkit._runtime.children import comparer, writes
from opkit._runtime.children.call import CRD_KIND, Definitions, ObjectCall, Reach
from opkit._runtime.children.collector_wait import FinalizerPostponed
from opkit._runtime.children.copies import remove_applied_finalizers, without_copies
from opkit._runtime.children.reports import describe
from opkit._runtime.children.rules.copied_marks import CopiedMarks
from opkit._runtime.children.rules.decisions import ChildOptions, WriteAction, decide_write, is_deleted_with_owner
from opkit._runtime.children.rules.manifests import (
    ChildKey,
    Listed,
    add_owner,
    check_selectors,
    key_of,
    manifest_of,
    owner_reference,
    pack,
    retained_names,
    unpack,
)
from opkit._runtime.children.rules.marks import (
    HELM_POLICY_ANNOTATION,
    Marks,
    Relation,
    has_keep_policy,
    is_cross_namespace,
    is_retained_by_policy,
)
from opkit._runtime.children.rules.ownership import Ownership, has_same_marks
from opkit._runtime.children.sync.pruning import Pruner
from opkit._runtime.writer.field_managers import is_only_applied_by
from opkit._runtime.writer.writer import version_of
from opkit.errors import AlreadyExists, ApiError, Conflict, InvalidType, InvalidValue, NotFound, is_not_leading
lazy from opkit._runtime.children.sync.cross_namespace import CrossNamespaceChildren, Failures
lazy from opkit._runtime.children.sync.recorded_kinds import KindRecord
lazy from opkit._runtime.children.sync.replacement import Replacement
lazy from opkit._runtime.children.sync.replacement_rules import rejects_content, with_digest
lazy from opkit._runtime.children.sync.retention import Retention

logger = get_logger("opkit.objects")

# Attempts to mark a child that keeps changing.
_TRIES = 4

# Seconds for which a cancelled call still detaches retained children.
_AFTER_CANCELLATION = 2.0


class Synced(msgspec.Struct, eq=False):
    """Collect the groups and the children that one handler call has written."""

    groups: set[str] = set()
    children: dict[ChildKey, ChildOptions] = {}
    retention: Retention | None = None
    """Set by the first retained child."""
    kinds: KindRecord | None = None
    """The owner's record of kinds, with `owns="*"`."""
    applied: dict[ChildKey, tuple[Resource, Raw, str]] = {}
    """The children that `cluster.apply` has written in this call, each with the group that it has stayed in."""

    def record_of(self, call: ObjectCall, reach: Reach) -> KindRecord:
        if self.kinds is None:
            self.kinds = KindRecord(call, reach.owning_any[0])
        return self.kinds


class _Child(msgspec.Struct, eq=False):
    resource: Resource
    manifest: Raw
    """The manifest with the marks of a new child."""
    ownership: Ownership
    known_marks: Marks | None = None
    """The marks of the cached child, if they differ from the manifest's."""
    comparison: Comparison | None = None
    """The comparison with the cached child, if its shape allowed one before the first write."""
    listed_finalizers: Collection[str] = ()
    """The finalizers in the handler's manifest, including those that are left out."""
    propagation: Propagation | None = None
    """How the child is deleted if it can't be updated, or `None` if it must not be."""


class ChildSync:
    def __init__(self, call: ObjectCall, synced: Synced) -> None:
        reach = call.controller.secondaries.reach_of(call.handler)
        call.resource = call.controller.resource.current  # the version may have changed while the handler waited
        self._call = call
        self._state = call.state
        self._synced = synced
        self._kinds = synced.record_of(call, reach) if reach.owning_any else None
        self._manifests: list[Listed] = []
        self._reference = owner_reference(call.raw)
        self._earlier_crds = Definitions()
        self._ownerships: dict[tuple[bool, ...], Ownership] = {}
        self._crosses_namespaces = reach.crosses_namespaces
        self._failures = Failures() if self._crosses_namespaces else None
        """The errors that are raised only after the other namespaces are written."""
        self._has_waited = self._crosses_namespaces
        """Whether the caches may have changed since the first comparison."""

    @hides_variables
    async def sync(self, bodies: Sequence[Any], group: str | None, adopt: bool | None) -> list[Body | None]:
        """Validate all bodies, write them in order, and then prune the group's other children."""
        if group is not None and not (isinstance(group, str) and group):
            raise TypeError(f"cluster.sync(): group must be a non-empty string, not {group!r}")
        if not isinstance(adopt, bool | None):
            raise TypeError(f"cluster.sync(): adopt must be True, False or None, not {adopt!r}")
        name = group or self._call.controller.plan.name
        if group is None and self._call.manager in self._call.other_managers():
            raise InvalidValue(
                f"cluster.sync(): two controllers of {self._call.resource.kind_name} are named {name!r}, so they "
                "would delete each other's children; rename one with controller="
            )
        label = group_label_value(name)
        # A finalizer that syncs a backup Job must not delete the server that the reconcile handler created.
        may_prune = self._call.is_reconciling or group is not None or not bodies
        children: list[_Child] = []
        try:
            layout = [unpack(body, self._manifests) for body in bodies]
            for listed in self._manifests:
                check_selectors(listed.manifest, "sync")
            if self._kinds is not None:
                await self._kinds.watch_all([listed.manifest for listed in self._manifests])
            for listed in self._manifests:
                if listed.manifest.get("kind") == CRD_KIND:
                    self._earlier_crds.add(listed.manifest)
                children.append(self._prepare_cached(listed, label, adopt) or await self._prepare(listed, label, adopt))
            if self._synced.retention is not None and self._synced.retention.implied:
                await self._retain_containers(children, self._synced.retention.implied, label, adopt)
            if self._synced.applied:
                await self._ungroup_applied(label, children)
            if not may_prune:
                await self._reject_pruning(label, children)
            stored = await self._write_all(name, children)
        except (Exception, FinalizerPostponed) as error:
            await self._detach_retained(bodies, label, adopt)
            # Before all manifests are prepared, a listed child could look obsolete.
            if isinstance(error, ApiError) and may_prune and len(children) == len(self._manifests):
                await self._pruner_for(label, children).name_waiting(error, None)
            raise
        except asyncio.CancelledError:  # an earlier write may exceed the handler's timeout in every run
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_AFTER_CANCELLATION):
                    await self._detach_retained(bodies, label, adopt)
            raise
        failures = self._failures
        if has_failed_write := failures is not None and bool(failures.errors):
            await self._detach_retained(bodies, label, adopt)
        if may_prune:
            await self._prune(label, stored)
        try:
            if failures is not None:
                failures.check()
        except ApiError as error:
            if may_prune and has_failed_write:
                await self._pruner_for(label, children).name_waiting(error, failures)
            raise
        return [pack(part, stored) for part in layout]

    async def _ungroup_applied(self, label: str, children: Collection[_Child]) -> None:
        """Take the children that the handler has applied, but not listed, out of a group, so that none is pruned."""
        listed = {key_of(child.resource, child.manifest) for child in children} | self._synced.children.keys()
        for key, (resource, manifest, group) in list(self._synced.applied.items()):
            if key not in listed and group == label:
                live = await writes.get(self._call, resource, manifest)
                if live is not None and group_of(live) == label and self._call.uid == controlling_uid(live):
                    await writes.patch_metadata(self._call, resource, live, {"labels": {GROUP_LABEL: None}})

    async def _prune(self, label: str, stored: Sequence[Body]) -> None:
        call = self._call
        # The children of other controllers and namespaces need the full search.
        is_simple = call.is_reconciling and not self._crosses_namespaces and not self._state.relabeled
        if not (is_simple and call.controller.secondaries.has_only(call.raw, set(map(identity, stored)))):
            await Pruner(call, label, self._synced.children).prune(self._failures)
        elif self._state.postponed:  # only consecutive postponements count
            self._state.postponed.pop((self._reference["uid"], label), None)

    def _prepare_cached(self, listed: Listed, label: str, adopt: bool | None) -> _Child | None:
        """Return what `_prepare` would, and a comparison, if the child's shape shows that it keeps its marks."""
        manifest = listed.manifest
        # Whether the server ignores a status depends on its current subresources.
        if listed.is_create_only or listed.propagation or "status" in manifest:
            return None
        if (resource := self._known_resource(manifest)) is None:
            return None
        if not resource.namespaced and "namespace" in manifest["metadata"]:
            # The listed manifest keeps its namespace, because the CRD may have been recreated with another scope.
            manifest = {**manifest, "metadata": dict(manifest["metadata"])}
            del manifest["metadata"]["namespace"]
        ownership = self._ownership(listed, manifest, resource, label, adopt)
        if (comparison := comparer.compare_unmarked(self._call, resource, manifest, ownership)) is None:
            return None
        child = _Child(resource, {**manifest, "metadata": comparison.manifest["metadata"]}, ownership, None, comparison)
        if comparison.cache.has_selector:
            self._check_watched(child)  # the child may match only through another client's label
        return child

    def _known_resource(self, manifest: Raw) -> Resource | None:
        """Return the resource of an unchecked manifest, and complete that. Leave any error to `_prepare`."""
        try:
            resource = self._state.resources[manifest["apiVersion"], manifest["kind"]]
            meta = manifest["metadata"]
            if not isinstance(meta["name"], str):
                return None
            if resource.namespaced:
                self._call.place(resource, meta)
        except LookupError, TypeError, ValueError, ApiError:
            return None
        for part in PARTS:
            if meta.get(part) == {}:  # the marks would fill it
                del meta[part]
        return resource

    async def _prepare(self, listed: Listed, label: str, adopt: bool | None) -> _Child:
        self._has_waited = True
        manifest = listed.manifest if listed.is_checked else manifest_of(listed.manifest, "sync")
        meta = manifest["metadata"]
        for part in ("labels", "annotations"):
            if not isinstance(values := meta.get(part) or {}, dict):
                raise InvalidType(f"cluster.sync(): metadata.{part} must be a dict, not a {type(values).__name__}")
        resource = await self._resource_of(manifest)
        namespace = self._call.place(resource, meta)
        owner = self._call.raw
        listed = replace(listed, is_retained=listed.is_retained or KEEP_ANNOTATION in (meta.get("annotations") or ()))
        if has_policy := await self._has_retaining_policy(listed, resource, manifest):
            listed = replace(listed, is_retained=True)
        elif has_keep_policy(manifest) and not listed.propagation:  # there, it must still prevent a replacement
            # A stored copy would retain the child once the owner has lost the annotation.
            del meta["annotations"][HELM_POLICY_ANNOTATION]
        ownership = self._ownership(listed, manifest, resource, label, adopt)
        if has_policy and self._synced.retention is not None:
            self._synced.retention.imply_containers(key_of(resource, manifest))
        if not ownership.options.is_cross_namespace:
            add_owner(manifest, owner, self._reference)
        copies = CopiedMarks([owner], manifest, is_child=True)
        manifest = await without_copies(self._call, resource, copies)
        if listed.propagation and not (listed.is_create_only or ownership.options.holds_data):
            manifest = with_digest(manifest)
        cached_bodies = self._call.writer.cached(resource, meta["name"], namespace)
        child = _Child(resource, ownership.prepared(manifest, next(iter(cached_bodies), None)), ownership)
        child.listed_finalizers = meta.get("finalizers") or ()
        child.propagation = listed.propagation
        for other in references_of(manifest) if listed.is_retained else ():
            if reference_to(owner, other.get("uid", "")) is not None:
                self._state.reports.retained_with_owner(manifest, other)
        if key_of(resource, manifest) == key_of(self._call.resource, owner):
            raise InvalidValue(f"cluster.sync(): {_describe(child)} is the handled object, which can't own itself")
        for cached in cached_bodies:
            if not has_same_marks(child.manifest, cached):
                self._follow_marks(child, cached)
        self._check_watched(child)
        return child

    async def _has_retaining_policy(self, listed: Listed, resource: Resource, manifest: Raw) -> bool:
        """Return whether a child has a resource policy that retains it, and that its write won't remove."""
        meta, owner = manifest["metadata"], self._call.raw
        if has_keep_policy(manifest):
            return is_retained_by_policy(resource, manifest, owner)
        cached = self._call.writer.cached(resource, meta["name"], meta.get("namespace"))
        if not any(is_retained_by_policy(resource, stored, owner) for stored in cached):
            return False
        if listed.is_create_only:
            return True
        live = await writes.get(self._call, resource, manifest) or {}  # the cache has no managedFields
        path = path_of("metadata", "annotations", HELM_POLICY_ANNOTATION)
        return has_keep_policy(live) and not is_only_applied_by(live, path, self._call.manager)

    async def _retain_containers(
        self, children: list[_Child], keys: Collection[ChildKey], label: str, adopt: bool | None
    ) -> None:
        """Retain the Namespace and the CRD of each child that its resource policy retains."""
        for index, (listed, child) in enumerate(zip(self._manifests, children, strict=True)):
            if key_of(child.resource, child.manifest) in keys:
                children[index] = await self._prepare(replace(listed, is_retained=True), label, adopt)

    def _ownership(self, listed: Listed, placed: Raw, resource: Resource, label: str, adopt: bool | None) -> Ownership:
        """Return how a manifest is owned, once it has its namespace. Most children of a call share the result."""
        call = self._call
        is_outside = self._crosses_namespaces and is_cross_namespace(call.raw, placed)
        traits = (resource.kind_key in DATA_KINDS, listed.is_create_only, listed.is_retained, is_outside)
        if traits not in self._ownerships:
            # All children of a cluster-scoped object are outside its namespace.
            is_strict = adopt is None and self._crosses_namespaces and not call.resource.namespaced
            options = ChildOptions(label, False if is_strict else adopt, *traits)
            ownership = Ownership(call.raw, self._reference, options, self._state.author, call.manager)
            self._ownerships[traits] = ownership
            if listed.is_retained and self._synced.retention is None:
                self._synced.retention = Retention()
        return self._ownerships[traits]

    def _follow_marks(self, child: _Child, stored: Raw) -> None:
        """Note the marks of a stored child, and name another author in its manifest if that one must stay."""
        child.known_marks = child.ownership.marks_of(stored, self._state.author.operator)
        child.ownership = replace(child.ownership, author=self._state.author_for(stored, child.known_marks))
        child.manifest = child.ownership.prepared(child.manifest, stored)

    async def _resource_of(self, manifest: Raw) -> Resource:
        """Return the resource of a child. One that an earlier child defines need not be served yet."""
        if (defined := self._earlier_crds.of(manifest)) is not None:
            return defined
        try:
            resource = await self._call.resolve_kind(manifest)
        except ApiError as error:
            listed = Definitions()
            for entry in self._manifests:
                listed.add(entry.manifest)
            if error.status in (400, 404) and self._kinds is not None:
                self._kinds.note_missing(manifest)
            if error.status not in (400, 404) or listed.of(manifest) is None:
                raise
        else:
            self._state.resources[resource.api_version, resource.kind] = resource
            return resource
        raise InvalidValue(
            f"cluster.sync(): {manifest['kind']} {reference(manifest)} precedes its CRD; list that first"
        )

    def _check_watched(self, child: _Child) -> None:
        """Raise `ValueError` unless a watch in `owns=` covers a child. Without one, it could never be pruned."""
        resource, unmatched = child.resource, None
        if self._kinds is not None and self._kinds.covers(resource):
            return
        for one in self._call.controller.secondaries.reach_of(self._call.handler).owned:
            if one.resource.matches_kind(resource):
                # An existing create-only child keeps its own labels, so those of the manifest prove nothing.
                if child.ownership.options.is_create_only or one.watch.selects_labels(child.manifest):
                    return
                unmatched = unmatched or one.watch
        if unmatched is None:
            raise InvalidValue(
                f"cluster.sync(): can't write {_describe(child)}, because its kind is not in owns=; add "
                f"{resource.kind_name!r} to owns= in @opkit.reconcile"
            )
        raise InvalidValue(
            f"cluster.sync(): the labels of {_describe(child)} don't match the selector in owns= "
            f"({unmatched.label_selector}), so it would not be watched; change its labels or the selector"
        )

    def _pruner_for(self, label: str, children: Collection[_Child]) -> Pruner:
        """Return a pruner that spares this call's children, even if they are not reserved yet."""
        keys = {key_of(child.resource, child.manifest) for child in children} | self._synced.children.keys()
        return Pruner(self._call, label, keys)

    async def _reject_pruning(self, label: str, children: Collection[_Child]) -> None:
        for resource, raw in await self._pruner_for(label, children).obsolete():
            group = self._call.controller.plan.name
            raise InvalidValue(
                f"cluster.sync() outside the reconcile handler would delete {resource.kind} {reference(raw)}; pass "
                f"another group= to keep the reconcile handler's children, or group={group!r} to delete them"
            )

    async def _check_stored(self, child: _Child, marks: Marks) -> None:
        """Raise before any write if the cache suggests, and the server confirms, that a child is not ours to write."""
        options = child.ownership.options
        is_suspect = marks.group not in (None, options.group) or decide_write(marks, options) is WriteAction.REJECT
        # Only `managedFields` tells a second installation from a backup that was applied over the child.
        is_contested = self._state.author.installation not in (None, child.ownership.author.installation)
        if (is_suspect or is_contested) and (live := await writes.get(self._call, child.resource, child.manifest)):
            self._check_not_taken(child, live)
            self._follow_marks(child, live)

    def _check_not_taken(self, child: _Child, live: Raw) -> None:
        marks = child.ownership.marks_of(live, self._state.author.operator)
        if decide_write(marks, child.ownership.options) is WriteAction.REJECT:
            writes.ChildPlanner(self._call, child.ownership).report(WriteAction.REJECT, live, marks)
        if marks.group in (None, child.ownership.options.group):
            return
        # Each controller would overwrite the label, and so trigger the other, forever.
        if other_controllers := self._call.other_controllers(marks):
            raise InvalidValue(
                f"cluster.sync(): {_describe(child)} is also synced by the controller {min(other_controllers)}; "
                f"list it in only one. To move it, remove its label {GROUP_LABEL} while the operator is stopped"
            )

    def _reserve(self, group: str, children: Iterable[_Child]) -> None:
        """Record a group and its children, or raise `ValueError` if they conflict, also with another call's."""
        if group in self._synced.groups:
            raise InvalidValue(
                f"cluster.sync() was already called for the group {group!r} in this run, and each call deletes the "
                "children of the other; pass all children in one list, or give each call its own group="
            )
        listed: dict[ChildKey, ChildOptions] = {}
        for child in children:
            key = key_of(child.resource, child.manifest)
            if key in listed or key in self._synced.children:
                raise InvalidValue(
                    f"cluster.sync(): {_describe(child)} is listed twice in this run; remove or rename one"
                )
            listed[key] = child.ownership.options
        if self._synced.retention is not None:
            self._synced.retention.add(listed, self._synced.children)
        self._synced.groups.add(group)
        self._synced.children |= listed

    async def _write_all(self, group: str, children: Sequence[_Child]) -> list[Body]:
        outside = []
        for child in children:
            try:
                if child.ownership.options.is_cross_namespace:
                    outside.append(child)
                    CrossNamespaceChildren(self._call).check_watched(child.manifest)
                if self._kinds is not None and self._earlier_crds.of(child.manifest) is None:
                    self._kinds.check(child.resource, child.manifest)
                if child.known_marks is not None:
                    await self._check_stored(child, child.known_marks)
            except ApiError as error:
                self._fail(child, error)
        self._reserve(group, children)
        if self._kinds is not None:
            ready = [one for one in children if not (self._is_blocked(one) or self._earlier_crds.of(one.manifest))]
            self._has_waited |= await self._kinds.add([child.resource for child in ready])
            outside = [child for child in outside if not self._is_blocked(child)]  # an anchor implies a record
        if outside:
            await self._prepare_owner(outside)
        stored: list[Body] = []
        # Both are lazy, because a write may fail, or outdate the comparisons of the later children.
        unblocked = children if self._failures is None else itertools.filterfalse(self._is_blocked, children)
        for is_unchanged, consecutive in itertools.groupby(unblocked, self._is_unchanged):
            if is_unchanged:
                stored += self._skip([child.comparison for child in consecutive if child.comparison])
                continue
            for child in consecutive:
                try:
                    stored.append(await self._write(child))
                except ApiError as error:
                    self._fail(child, error)
                    continue
                replaced = child.known_marks and child.known_marks.provenance
                if self._state.has_default_name or (replaced and replaced.operator != self._state.author.operator):
                    self._state.note_synced(self._call.raw, stored[-1])
        return stored

    def _fail(self, child: _Child, error: ApiError) -> None:
        """Raise the error of a child, unless the children in other namespaces are written first."""
        if self._failures is None:
            raise error
        self._failures.add(child.manifest, error)

    def _is_blocked(self, child: _Child) -> bool:
        return self._failures is not None and self._failures.blocks(child.manifest)

    async def _prepare_owner(self, outside: Sequence[_Child]) -> None:
        """Add the owner's finalizer and anchor, and delete the previous owner's anchor."""
        lifetime = CrossNamespaceChildren(self._call)
        if not all(child.ownership.options.is_retained for child in outside):
            lifetime.note_listed()
            await lifetime.prepare()
        known = [child.known_marks for child in outside if child.known_marks is not None]
        for uid in sorted(
            {marks.provenance.uid for marks in known if marks.provenance and marks.synced_for is Relation.PREDECESSOR}
        ):
            await lifetime.delete_anchor_of(uid)

    def _is_unchanged(self, child: _Child) -> bool:
        if child.comparison and self._has_waited and not comparer.is_current(self._call, child.comparison):
            child.comparison = None
        return child.comparison is not None and child.comparison.is_no_op

    def _skip(self, comparisons: Sequence[Comparison]) -> list[Body]:
        stored = writes.skip(self._call, comparisons)
        for child in stored if self._state.has_default_name else ():
            self._state.note_synced(self._call.raw, child)
        return stored

    def _write(self, child: _Child) -> Awaitable[Body]:
        self._has_waited = True
        return self._write_outside(child) if child.ownership.options.is_cross_namespace else self._store(child)

    async def _write_outside(self, child: _Child) -> Body:
        with CrossNamespaceChildren(self._call).track_write():
            return await self._store(child)

    async def _store(self, child: _Child) -> Body:
        if self._earlier_crds and self._earlier_crds.of(child.manifest) is not None:
            child.resource = await self._call.resolve_kind(child.manifest)
            if self._kinds is not None:
                await self._kinds.watch([child.resource])
                self._kinds.check(child.resource, child.manifest)
                await self._kinds.add([child.resource])
        if child.ownership.options.is_create_only:
            return await self._create_once(child)
        if listed := child.listed_finalizers:
            await remove_applied_finalizers(self._call, child.resource, child.manifest, listed, self._call.manager)
        try:
            return await writes.apply(
                self._call, child.resource, child.manifest, child.ownership, force=True, compared=child.comparison
            )
        except ApiError as error:
            if not rejects_content(error):
                raise
            rejection = error
        return await self._recreate(child, rejection)

    async def _recreate(self, child: _Child, rejection: ApiError) -> Body:
        """Replace a child whose update was rejected, or raise that error with the reason why it stays."""
        replacement = Replacement(self._call, child.resource, child.manifest, child.ownership, rejection)
        if child.propagation is None:
            await replacement.suggest()
            raise rejection
        kept = await replacement.delete_old(child.propagation, functools.partial(self._check_not_taken, child))
        if kept is not None:
            return Body.of(await self._mark(child, kept))
        return await writes.apply(self._call, child.resource, child.manifest, child.ownership, force=True)

    async def _create_once(self, child: _Child) -> Body:
        if (cached := writes.find_created(self._call, child.resource, child.manifest, child.ownership)) is not None:
            return Body.of(cached)
        # Read first: a create is a write for admission and quotas, even if the object exists.
        live = await writes.get(self._call, child.resource, child.manifest)
        if live is None:
            try:
                return await writes.create(self._call, child.resource, child.manifest)
            except AlreadyExists:
                if (live := await writes.get(self._call, child.resource, child.manifest)) is None:
                    raise
        return Body.of(await self._mark(child, live))

    async def _mark(self, child: _Child, live: Raw, tries: int = _TRIES) -> Raw:
        """Update only the metadata of a child that was just read, and again if it has changed since."""
        if writes.is_final(self._call, child.manifest, live, child.ownership):
            return live
        self._check_not_taken(child, live)
        try:
            return await writes.mark(self._call, child.resource, live, child.ownership)
        except Conflict:
            current = await writes.get(self._call, child.resource, child.manifest) if tries > 1 else None
            if current is None or identity(current) != identity(live) or version_of(current) == version_of(live):
                raise
        return await self._mark(child, current, tries - 1)

    async def _detach_retained(self, bodies: Sequence[Any], label: str, adopt: bool | None) -> None:
        """Detach the existing children that a failed call would have retained."""
        for listed in retained_names(bodies):
            is_attached: bool | None = None
            try:
                child = await self._prepare(listed, label, adopt)
                if not child.ownership.options.is_retained:
                    continue  # its resource policy may be a copy
                if writes.find_created(self._call, child.resource, child.manifest, child.ownership) is not None:
                    continue
                is_attached = self._is_attached_in_cache(child)  # for the warning, if the request fails
                live = await writes.get(self._call, child.resource, child.manifest)
                if live and (is_attached := self._is_attached(child, live)):
                    await self._mark(child, live)
            except TypeError, ValueError, NotFound:
                continue  # the manifest names no child
            except ApiError as error:
                name = describe(listed.manifest)
                if is_attached:
                    logger.warning("Failed to retain %s, which may be deleted with its owner: %s", name, error)
                elif is_attached is None:
                    logger.warning("Failed to check that %s is retained: %s", name, error)
                if not error.status or is_not_leading(error):
                    return  # the other requests would fail too

    def _is_attached(self, child: _Child, stored: Raw) -> bool:
        return is_deleted_with_owner(child.ownership.marks_of(stored, self._state.author.operator))

    def _is_attached_in_cache(self, child: _Child) -> bool | None:
        """Return whether a child would be deleted with its owner, or `None` if it is not cached."""
        _, namespace, name = key_of(child.resource, child.manifest)
        cached = self._call.writer.cached(child.resource, name, namespace)
        return any(self._is_attached(child, stored) for stored in cached) if cached else None


def _describe(child: _Child) -> str:
    return f"{child.resource.kind} {reference(child.manifest)}"
