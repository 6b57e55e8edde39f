"""Choose the form of a manifest, and skip its apply or send it as one write of the writer."""

import dataclasses
import functools
from collections.abc import Awaitable, Callable

from opkit._core.api.body import Raw, metadata
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._runtime.apply.attempts import AttemptLoop
from opkit._runtime.apply.field_record import with_record
from opkit._runtime.apply.no_op_applies import CachedApply, Comparison
from opkit._runtime.apply.null_writes import NullForms
from opkit._runtime.apply.request import ApplyRequest, Attempt, Planner
from opkit._runtime.apply.state import ApplyState
from opkit._runtime.apply.stored import read_stored
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.writer.unset_fields import may_have_null
from opkit._runtime.writer.writer import Writer, version_of
from opkit.errors import ApiError


@dataclasses.dataclass(eq=False, slots=True)
class Sender:
    """Send the manifests of one handler call."""

    server: ClusterApi
    writer: Writer
    state: ApplyState
    written_by: WrittenBy | None
    on_write: Callable[[ChildWrite], None] | None = None
    """The callback for each accepted apply, except those that are known to have changed nothing."""

    def apply(self, request: ApplyRequest, planner: Planner, comparison: CachedApply | None) -> Awaitable[Raw]:
        """Apply an object, or return the cached one if the comparison shows that nothing would change."""
        self.state.migration.note_manager(request.manager)
        return (self._apply_with_nulls if may_have_null(request.body) else self._apply)(request, planner, comparison)

    async def replace(self, resource: Resource, manifest: Raw, manager: str) -> Raw:
        """Replace an object. Raises `Conflict` if it has changed since the body was read."""
        meta = manifest["metadata"]
        send = functools.partial(
            self.writer.replace,
            resource,
            meta["name"],
            meta.get("namespace"),
            written_by=self.written_by,
            manager=manager,
        )
        if not may_have_null(manifest):
            return await send(manifest)
        forms = self._forms(resource, manifest)
        return await _send_forms(forms, await forms.first(), send)

    async def _apply_with_nulls(self, request: ApplyRequest, planner: Planner, comparison: CachedApply | None) -> Raw:
        manifest = request.body
        meta = manifest["metadata"]

        def send(body: Raw) -> Awaitable[Raw]:
            form = dataclasses.replace(request, body=body, with_nulls=manifest)
            return self._apply(form, planner, comparison)

        cached = self.writer.cached_whole(request.resource, meta["name"], meta.get("namespace"))
        forms = self._forms(request.resource, manifest)
        return await _send_forms(forms, await forms.first(comparison, is_cached=bool(cached)), send)

    async def _apply(self, request: ApplyRequest, planner: Planner, comparison: CachedApply | None) -> Raw:
        if comparison is not None and (unchanged := await comparison.find_no_op(request.body)) is not None:
            self.writer.skip_apply(unchanged, unchanged.child, self.written_by)
            return unchanged.child
        if request.is_complete:
            request.body = with_record(request.body, request.manager)
        name = request.body["metadata"]["name"]
        namespace = request.body["metadata"].get("namespace")
        cached = self.writer.cached(request.resource, name, namespace)
        entries = comparison.entries() if comparison is not None else None
        loop = AttemptLoop(self.server, self.state, request, planner, cached, entries)
        attempt = None
        if (
            comparison is not None
            and comparison.may_skip
            and cached
            and planner.may_stay_unowned(request.body, cached[0])
        ):
            # No run follows a change of an unowned object, so only the server can show that it needs no write.
            attempt = await self.writer.cancellable(loop.plan)
            if attempt.live is not None and not attempt.obsolete:
                read = Comparison(request.resource, attempt.body, request.manager, comparison.caches[0], attempt.live)
                if read.holds_for(attempt.live):
                    self.writer.skip_apply(read, attempt.live, self.written_by)
                    return attempt.live
        send = functools.partial(self._send, loop, attempt)
        return await self.writer.apply(
            request.resource,
            name,
            namespace,
            request.body,
            manager=request.manager,
            written_by=self.written_by,
            send=send,
        )

    async def _send(self, loop: AttemptLoop, attempt: Attempt | None) -> Raw:
        """Send an apply, and report it before the cache takes the response and drops its `managedFields`."""
        response = await loop.run(attempt)
        if self.on_write is None:
            return response
        request = loop.request
        meta = request.body["metadata"]
        cached = self.writer.cached_whole(request.resource, meta["name"], meta.get("namespace"))
        before = loop.live or next(iter(cached), None)
        if before is None or version_of(before) != version_of(response):
            entries = metadata(before or {}).get("managedFields") or loop.entries or ()
            self.on_write(ChildWrite(request.resource, request.body, request.manager, response, before, entries))
        return response

    def _forms(self, resource: Resource, manifest: Raw) -> NullForms:
        read = functools.partial(read_stored, self.server, resource, manifest, self.writer.check_leading)
        return NullForms(self.writer.unset, self.state, resource, manifest, lambda: self.writer.cancellable(read))


async def _send_forms(forms: NullForms, body: Raw, send: Callable[[Raw], Awaitable[Raw]]) -> Raw:
    while True:
        try:
            response = await send(body)
        except ApiError as error:
            body = await forms.after(error, body)
        else:
            forms.note_accepted()
            return response
