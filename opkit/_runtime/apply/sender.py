"""
Skip an apply, or send it as one write, and try again for as long as opkit can remove the cause of a rejection.

`recovery.py` decides what follows a rejection, and the caller's `Planner` chooses the owner.
"""

from collections.abc import Awaitable, Iterable, Sequence

import msgspec
from msgspec.structs import replace

from opkit._client.transport.retries import is_version_on_create
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.marks import DIGEST_ANNOTATION, annotation_of
from opkit._core.api.protocol import ApiRequest
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger
from opkit._runtime.apply.field_record import with_record
from opkit._runtime.apply.no_op_applies import CachedApply, Comparison
from opkit._runtime.apply.recovery import CREATE_ONCE, FIXED_SPECS, Rejection, Step, changed_by_admission, next_step
from opkit._runtime.apply.request import IF_ABSENT, ApplyRequest, Attempt, Planner, read_stored
from opkit._runtime.apply.state import ApplyState, name_key
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.observers.observer import Write
from opkit._runtime.writer.kind_schemas import may_have_null
from opkit._runtime.writer.writer import version_of
from opkit.errors import ApiError, Conflict
lazy from opkit._runtime.apply.null_writes import NullForms
lazy from opkit._runtime.apply.repair import repair_collisions

logger = get_logger("opkit.objects")

_ATTEMPTS = 8
_MAX_NAMED = 5


def send_apply(
    request: ApplyRequest, state: ApplyState, planner: Planner, comparison: CachedApply | None
) -> Awaitable[Raw]:
    """Apply an object, or return the cached one if the comparison shows that nothing would change."""
    state.migration.current.add(request.manager)
    return (_apply_with_nulls if may_have_null(request.body) else _apply)(request, state, planner, comparison)


async def _apply_with_nulls(
    request: ApplyRequest, state: ApplyState, planner: Planner, comparison: CachedApply | None
) -> Raw:
    def send(body: Raw) -> Awaitable[Raw]:
        return _apply(replace(request, body=body, with_nulls=request.body), state, planner, comparison)

    return await NullForms(request.writer, state, request.resource, request.body).send(send, comparison)


async def _apply(request: ApplyRequest, state: ApplyState, planner: Planner, comparison: CachedApply | None) -> Raw:
    writer, resource = request.writer, request.resource
    if comparison is not None and (unchanged := await comparison.find_no_op(request.body)) is not None:
        writer.skip_applies([unchanged], request.written_by)
        return unchanged.child
    if request.is_complete:
        request.body = with_record(request.body, request.manager)
    name, namespace = request.body["metadata"]["name"], request.body["metadata"].get("namespace")
    cached = writer.cached(resource, name, namespace)
    attempts = _Attempts(state, request, planner, cached, comparison.entries() if comparison is not None else None)
    first = None
    if comparison is not None and comparison.may_skip and cached and planner.may_stay_unowned(request.body, cached[0]):
        # No run follows a change of an unowned object, so only the server can show that it needs no write.
        first = await writer.cancellable(attempts.plan)
        if first.live is not None and not first.obsolete:
            read = Comparison(resource, first.body, request.manager, comparison.caches[0], first.live)
            if read.holds_for(first.live):
                writer.skip_applies([read], request.written_by)
                return first.live
    write = Write("apply", resource, name, namespace, None, request.body)
    with writer.sending(write, request.written_by, request.manager) as exchange:
        response = exchange.response = await attempts.run(first)
        # Compare it before the cache takes the response.
        if request.on_write is not None:
            before = attempts.live or next(iter(writer.cached_whole(resource, name, namespace)), None)
            if before is None or version_of(before) != version_of(response):
                request.on_write(ChildWrite(resource, request.body, response, before))
    return response


class _Attempts(msgspec.Struct, eq=False):
    """Send the planner's attempts, and execute the steps that `next_step` chooses between them."""

    state: ApplyState
    request: ApplyRequest
    planner: Planner
    cached: Sequence[Raw]
    entries: list[Raw] | None
    """The child's cached `managedFields`, if they show an earlier apply of this manager."""
    live: Raw | None = None
    """The stored object before the first accepted attempt, if it was read."""
    _defers_force: bool = False
    _has_adopted: bool = False
    _has_written: bool = False

    async def run(self, attempt: Attempt | None) -> Raw:
        """Apply the manifest, and return the response. Raises `AlreadyOwned`, or another `ApiError`."""
        key = name_key(self.request.resource, self.request.body["metadata"])
        # After a failure, the next apply starts over, because the fields may not have been taken yet.
        forced = self.state.forced.get(self.request.manager, {}).pop(key, None)
        is_first = forced is None or any(hash(identity(raw)) != forced for raw in self.cached)
        # Force takes the conflicting fields from a former manager, and with them the evidence that it is ours.
        self._defers_force = self.request.force and self.request.handled is not None and is_first
        must_read = self._may_have_co_owner() or self.planner.must_read(self.request.resource, self.cached)
        if attempt is None and not must_read:
            attempt = self.planner.plan_unread(self.request.body, self.cached, self.state.uncached.get(key))
        attempt = attempt or await self.plan()
        if attempt.live is not None:
            attempt = await self._migrated(attempt)
        for tries_left in reversed(range(_ATTEMPTS)):
            try:
                response = await (self._adopt(attempt) if attempt.is_adoption else self._send(attempt))
            except ApiError as error:
                attempt = await self._recover(Rejection(error, attempt, self._defers_force, is_last=not tries_left))
                continue
            self._has_written = True
            self.live = self.live or attempt.live
            if (self.request.resource.api_version, self.request.resource.kind) in FIXED_SPECS:
                self._warn_of_admission(attempt.body, response)
            self._has_adopted = self._has_adopted or attempt.is_adoption
            if not await self._migrate(attempt.body, response) and not attempt.needs_second_apply:
                self._remember(key, attempt.body, response)
                return response
            attempt = await self.planner.plan(self.request, response)  # the next apply removes the dropped fields
        raise self._keeps_changing()

    async def plan(self) -> Attempt:
        return await self.planner.plan(self.request, await self._read())

    def _may_have_co_owner(self) -> bool:
        """Return whether a creator or restorer may share fields. After the apply, nothing shows which were dropped."""
        if self.entries is not None:
            is_shared = not _is_only_writer(self.entries, self.request.manager)
            return is_shared and self.state.migration.has_co_owner(self.request, self.entries)
        return bool(self.cached) and self.request.is_complete and self._defers_force

    async def _recover(self, rejection: Rejection) -> Attempt:
        """Return the attempt that follows a rejected one, or raise its error if that would be rejected too."""
        attempt = rejection.failed
        error = rejection.error
        while True:
            match next_step(rejection):
                case Step.RAISE:
                    raise error
                case Step.EXPLAIN:
                    message = f"{error.message.rstrip()}. {rejection.remedy}"
                    raise ApiError.of(error.status, error.reason, message, details=error.details) from None
                case Step.READ:
                    try:
                        live = await self._read()
                    except ApiError as failure:
                        raise failure if rejection.is_expected else error from None
                    attempt = await self.planner.plan(self.request, live)
                    rejection.current = attempt
                case Step.MIGRATE:
                    if (migrated := await self._migrated(attempt)) is not attempt:
                        return migrated
                    rejection.is_migrated = True
                case Step.FORCE:
                    self._defers_force = False
                    return attempt
                case Step.REPAIR:
                    assert attempt.live is not None
                    may_remove = self.request.force and attempt.is_ours
                    await repair_collisions(self.request, attempt.live, error, may_remove=may_remove)
                    return await self.plan()
                case Step.RETRY:
                    return attempt

    async def _migrated(self, attempt: Attempt) -> Attempt:
        """Take the fields that an attempt must be able to remove. Return a new attempt if that changes the child."""
        for _ in range(_ATTEMPTS):
            if attempt.live is None:
                return attempt
            is_changed = await self._migrate(attempt.body, attempt.live)
            if not is_changed and attempt.obsolete:
                is_changed = await self.state.migration.of_paths(self.request, attempt.live, attempt.obsolete)
            if not is_changed:
                return attempt
            attempt = await self.plan()
        raise self._keeps_changing()

    async def _migrate(self, body: Raw, live: Raw) -> bool:
        """Take a child's fields from those who wrote it before. Return whether it has changed since it was read."""
        if _is_only_writer(metadata(live).get("managedFields") or (), self.request.manager):
            return False
        request = self.request if body is self.request.body else replace(self.request, body=body)
        return await self.state.migration.from_predecessors(request, live, has_adopted=self._has_adopted)

    async def _adopt(self, attempt: Attempt) -> Raw:
        with self.planner.reporting(attempt):
            return await self._send(attempt)

    async def _send(self, attempt: Attempt) -> Raw:
        """Send one server-side apply, with the attempt's precondition added to its metadata."""
        body = attempt.body
        try:
            return await self._request({**body, "metadata": {**attempt.precondition, **body["metadata"]}})
        except ApiError as error:
            if attempt.precondition is not IF_ABSENT or not is_version_on_create(error):
                raise
        # Kubernetes 1.20 rejects this precondition for Services. The lock replaces it within this process.
        async with self.state.creating:
            if await self._read() is not None:
                raise Conflict(f"{body.get('kind')} {reference(body)} was created by another request")
            return await self._request(body)

    def _request(self, body: Raw) -> Awaitable[Raw]:
        request, meta = self.request, body["metadata"]
        force = request.force and not self._defers_force
        request.writer.check_leading()
        return request.writer.server.send(
            ApiRequest(
                "apply", request.resource, meta["name"], meta.get("namespace"), None, body, request.manager, force=force
            )
        )

    async def _read(self) -> Raw | None:
        live = await read_stored(self.request.writer, self.request.resource, self.request.body)
        return live if live is None or self._has_written else await self.planner.before_overwrite(self.request, live)

    def _warn_of_admission(self, sent: Raw, response: Raw) -> None:
        """Warn now, because the apply that reverts a change by admission looks like any edit of the manifest."""
        if annotation_of(sent, DIGEST_ANNOTATION) is not None:
            return  # `opkit.recreate` has its own warning
        resource = self.request.resource
        key = (resource.kind, self.request.manager)
        if key not in self.state.warned_of_admission and (paths := changed_by_admission(resource, sent, response)):
            self.state.warned_of_admission[key] = None
            logger.warning(
                "%s %s: admission has changed %s. Unless it does so on updates too, the next apply reverts that or "
                "fails. To prevent both, %s.",
                resource.kind,
                reference(response),
                escape_line(", ".join(paths[:_MAX_NAMED])),
                CREATE_ONCE,
            )

    def _remember(self, key: int, sent: Raw, response: Raw) -> None:
        self.state.uncached.pop(key, None)
        if not self.cached and (known := self.planner.summarize(self.request.body, sent, response)):
            self.state.uncached[key] = known
        if self.request.force and self.request.handled is not None:
            self.state.forced[self.request.manager][key] = hash(identity(response))

    def _keeps_changing(self) -> Conflict:
        body = self.request.body
        return Conflict(f"{body.get('kind')} {reference(body)} keeps changing while it is applied")


def _is_only_writer(entries: Iterable[object], manager: str) -> bool:
    """Return whether a field manager's applies are all that has written to an object, apart from its status."""
    for entry in entries:
        if not isinstance(entry, dict) or entry.get("subresource") == "status":
            continue
        if entry.get("subresource") or entry.get("manager") != manager or entry.get("operation") != "Apply":
            return False
    return True
