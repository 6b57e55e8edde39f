"""
Keep the record of kinds on an owner whose controller has `owns="*"` (rules 13.36 and 13.37).

A kind is watched, then recorded, and only then written, so that its children can always be found and pruned. The record
only says where to look: each child's own marks decide what happens to it.
"""

import asyncio
import contextlib
from collections.abc import Collection, Iterable

from opkit._core.api.body import Raw, finalizers, identity, metadata
from opkit._core.api.protocol import optional_request
from opkit._core.api.resource import CRDS, Resource, ResourceSelector
from opkit._runtime.children.call import Definitions, ObjectCall, selector_of_kind
from opkit._runtime.children.rules.own_finalizers import finalizer_name
from opkit._runtime.children.sync.cross_namespace import CrossNamespaceChildren
from opkit._runtime.dynamic.kinds import DynamicKinds
from opkit._runtime.dynamic.record import MAX_KINDS, kind_of
from opkit._runtime.dynamic.watch import DynamicWatch, Need
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, Forbidden, InvalidValue, NotFound, NotSynced


class KindRecord:
    """Serve the writes of one handler call."""

    def __init__(self, call: ObjectCall, dynamic: DynamicKinds) -> None:
        self._call = call
        self._owner = call.raw
        self._dynamic = dynamic
        self.covers = dynamic.covers
        self._outside = CrossNamespaceChildren(call)
        self._types: set[tuple[str, str]] = set()
        self._changing = asyncio.Lock()
        self._listed: set[ResourceSelector] = set()
        if call.is_reconciling:
            dynamic.after_success[identity(call.raw)] = self._settle

    async def watch_all(self, manifests: Iterable[Raw]) -> None:
        """Start the watches for unchecked manifests. Raises `ValueError` for too many, and leaves other errors."""
        definitions = Definitions()
        types: dict[tuple[str, str], None] = {}
        for manifest in manifests:
            api_version, kind = manifest.get("apiVersion"), manifest.get("kind")
            if isinstance(api_version, str) and isinstance(kind, str):
                self._types.add((api_version.rpartition("/")[0], kind))
                definitions.add(manifest)
                if definitions.of(manifest) is None:  # it may not be served yet
                    types[api_version, kind] = None
        if len(self._types) > MAX_KINDS:
            raise InvalidValue(
                f"the children have {len(self._types)} kinds, but an object can own at most {MAX_KINDS}; divide them "
                "among several objects"
            )
        await self._outside.warn_without_record()
        known, server = self._call.state.resources, self._call.writer.server
        with contextlib.suppress(ApiError):
            await self.watch([known.get(one) or await server.resolve(selector_of_kind(*one)) for one in types])

    async def watch(self, resources: Iterable[Resource]) -> None:
        """Start the watches of these kinds, and wait briefly for their lists."""
        crosses_namespaces = self._call.controller.secondaries.reach_of(self._call.handler).crosses_namespaces
        namespace = None if crosses_namespaces else metadata(self._owner).get("namespace")
        watches = [self._dynamic.watch_of(kind_of(one)) for one in resources]
        await self._dynamic.waits.wait([Need(watch, namespace) for watch in watches])

    def note_missing(self, manifest: Raw) -> None:
        """Have the owner reconciled once the API server serves the kind of a manifest."""
        selector = selector_of_kind(manifest["apiVersion"], manifest["kind"])
        if "." in (selector.group or ""):  # as in the group of every CRD
            self._dynamic.waits.await_kind(identity(self._owner), self._dynamic.watch_of(selector))

    def check(self, resource: Resource, manifest: Raw) -> None:
        """Raise `ApiError` for a child that could be neither repaired nor pruned."""
        if self.covers(resource):
            need = Need(self._dynamic.watch_of(kind_of(resource)), metadata(manifest).get("namespace"))
            if (error := self._dynamic.waits.problem(identity(self._owner), need)) is not None:
                raise error

    async def add(self, resources: Iterable[Resource]) -> bool:
        """Record kinds before their children are written, and return whether that took a request."""
        kinds = dict.fromkeys(map(kind_of, resources))
        self._listed.update(kinds)
        known = {need.watch.kind for need in self._dynamic.child_needs(self._owner)}
        new = [kind for kind in kinds if kind not in known]
        for watch in map(self._dynamic.watch_of, new):
            # Without a cache, only this shows that the kind can be listed.
            if watch.reader is not None and watch.reader.needs_refresh(self._owner):
                await watch.reader.refresh(self._owner)
        self._dynamic.hold(identity(self._owner), kinds)
        try:
            return await self._change(added=kinds) or bool(new)
        except ObjectGone:
            if self._call.is_reconciling:
                raise
            return True  # a delete handler may still write a retained child

    async def add_one(self, resource: Resource, manifest: Raw) -> None:
        """Watch and record the kind of a child that is about to be written without `sync`. Raises `ApiError`."""
        await self.watch_all([manifest])
        try:
            self.check(resource, manifest)
            await self.add([resource])
        except ApiError as error:
            # Such a child is never pruned, so the permission to write it is enough.
            if error.status not in (400, 403, 422):
                raise
            self._call.state.reports.unwatched(resource.kind, error)

    async def _settle(self) -> None:
        """After a successful reconcile, remove the unlisted kinds that certainly have no child."""
        unlisted = [
            need.watch for need in self._dynamic.child_needs(self._owner) if need.watch.kind not in self._listed
        ]
        # Beside the finalizer, a missing record would look lost. The deletion of the anchor leads to another run.
        if not unlisted or (self._has_finalizer() and not self._listed):
            return
        # Also the caches of other controllers, which may see further namespaces.
        in_use = self._dynamic.kinds_with_children(identity(self._owner))
        removed = [watch.kind for watch in unlisted if watch.kind not in in_use and await self._has_no_child(watch)]
        with contextlib.suppress(ObjectGone):
            await self._change((), removed)

    def _has_finalizer(self) -> bool:
        return finalizer_name(self._call.state.author.operator) in finalizers(self._dynamic.newest(self._owner))

    async def _has_no_child(self, watch: DynamicWatch) -> bool:
        owner, reader = self._owner, watch.reader
        if watch.unserved is not None and not watch.is_uncertain:
            return watch.unserved.status != 404 or not await self._may_have_crd(watch.kind)
        if reader is None:
            return False
        if kind_of(reader.resource) != watch.kind and kind_of(reader.resource) in self._listed:
            return True  # another name for a recorded kind
        try:
            if reader.needs_refresh(owner):
                await reader.refresh(owner)
            if reader.read(owner) or reader.omission(owner) is not None:
                return False
            # No garbage collector would delete a child that is left in an unwatched namespace.
            return not (self._has_finalizer() and await self._outside.list_everywhere(reader.resource))
        except NotSynced, Forbidden:
            self._dynamic.waits.problem(identity(owner), Need(watch, None))  # to try again once it is listed
            return False

    async def _may_have_crd(self, kind: ResourceSelector) -> bool:
        """Return whether a kind that discovery omits may have a CRD, as it can on an API server that is starting."""
        if "." not in (kind.group or ""):  # as in the group of every CRD
            return False
        try:
            with optional_request():
                await self._call.writer.cancellable(lambda: self._call.writer.server.get(CRDS, str(kind)))
        except NotFound as error:
            return not error.is_about_an_object
        except Forbidden:  # no Role allows reading a CRD
            return True
        return True

    async def _change(self, added: Collection[ResourceSelector], removed: Collection[ResourceSelector] = ()) -> bool:
        """Patch the owner if its record needs that, and return whether so."""
        async with self._changing:  # concurrent calls for several groups would conflict
            cached = self._dynamic.newest(self._owner)
            return await self._dynamic.change_record(self._call.writer, cached, added, removed) is not cached
