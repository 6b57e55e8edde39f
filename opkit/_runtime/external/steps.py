"""
Order the API requests and the calls of the user's functions for `create_once` and `lookup`.

The steps are written once, as coroutines. For a synchronous handler, each blocks its thread instead of suspending, so
that the user's functions run in that thread and the API requests in the event loop.
"""

import datetime
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, NoReturn, Protocol

from opkit._core.api.body import Raw, is_deleting
from opkit._core.api.external_records import digest_of, is_set, stored_id, token_of
from opkit._core.reconcile.missing_evidence import MissingEvidence
from opkit._core.safe_text import safe_repr
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.external.decisions import (
    AdoptAction,
    CreateAction,
    DeleteAction,
    DeletionEvidence,
    Gap,
    decide_adoption,
    decide_creation,
    decide_deletion,
    open_gaps,
    wait_for_service,
    wait_for_status,
    wait_for_user,
)
from opkit._runtime.external.evidence import EvidenceReader
from opkit._runtime.external.executor import Executor, State, as_id
from opkit._runtime.external.phases import Absence
from opkit._runtime.external.reports import Reports
from opkit._runtime.external.state import ExternalState
from opkit._runtime.writer.own_writes import as_known
from opkit.errors import NotCreated, OpkitError, PermanentError, Throttled

Function = Callable[[str], Any]


class _Runner(Protocol):
    async def step[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run one of opkit's steps in the event loop."""

    async def call(self, function: Function, token: str) -> Any:
        """Call one of the user's functions."""


async def without_foreign_ids(call: ObjectCall, state: ExternalState) -> Raw:
    """Return the handled object without the IDs of resources that it must not delete, and warn about each."""
    raw = call.raw
    if not isinstance(raw.get("status"), dict):
        return raw
    status = dict(raw["status"])
    for field in raw["status"]:
        if _has_known_id(call, field):
            reports = Reports(call, state, field)
            evidence = await EvidenceReader(call, state, field).for_deletion(raw)
            if _decide_or_retry(evidence, reports) is DeleteAction.KEEP:
                reports.kept(status.pop(field), evidence)
            else:
                reports.deleting(evidence)
    return {**raw, "status": status}


def _has_known_id(call: ObjectCall, field: str) -> bool:
    return stored_id(call.raw, field) is not None and call.controller.kind.external_fields.holds_id(call.raw, field)


def _decide_or_retry(evidence: DeletionEvidence, reports: Reports) -> DeleteAction:
    """Return the decision on a deletion. Raises `MissingEvidence` if that is to retry."""
    if (action := decide_deletion(evidence)) is DeleteAction.RETRY:
        raise _missing(reports, evidence.gaps)
    return action


def _missing(reports: Reports, gaps: Sequence[Gap]) -> MissingEvidence:
    return MissingEvidence(reports.messages.unlisted(open_gaps(gaps)))


class Steps:
    def __init__(
        self, runner: _Runner, call: ObjectCall, state: ExternalState, field: str, find: Function | None = None
    ) -> None:
        if not isinstance(field, str) or not field:
            raise TypeError(f'external takes the name of a status field, such as "id", not {safe_repr(field)}')
        self._was_checked = _has_known_id(call, field)
        call.controller.kind.external_fields.names.add(field)
        call.used_external_fields.add(field)
        self._step = runner.step
        self._invoke = runner.call
        self._call = call
        self._field = field
        self._find_function = find
        self._reader = EvidenceReader(call, state, field)
        self._reports = Reports(call, state, field)
        self._executor = Executor(call, state, field, self._reader, self._reports)

    async def create_once(self, create: Function, grace: float, *, adopt: bool) -> Any:
        """Return the object's ID, after finding or creating the resource if there is none."""
        is_too_late = is_deleting(self._call.raw) and not self._call.is_cleanup
        state = await self._step(self._executor.read(may_create=not is_too_late))
        if state.absence is None:
            return await self._checked(state.value)
        if is_too_late:
            raise PermanentError(
                "external.create_once(): the object is being deleted, so no finalizer might delete a new resource; "
                "return earlier if meta.deletion_timestamp is set"
            )
        action = self._decide(state.absence, adopt=adopt)
        if (found := await self._search(action, state, grace)) is None:
            return await self._create(create, state.absence, grace)
        if (stored := await self._store_found(found, action)) is None:
            raise wait_for_user(self._reports.messages.taken())
        return await self._checked(stored)

    async def lookup(self, grace: float) -> Any:
        """Return the object's ID, or `None`. A finalizer gets only the ID of a resource that it may delete."""
        is_cleanup = self._call.is_cleanup
        state = await self._step(self._executor.read(may_create=False))
        value = state.value
        action = None if state.absence is None else self._decide(state.absence, adopt=False)
        if action is CreateAction.WAIT_FOR_STATUS:
            if not is_cleanup:
                await self._step(self._wait_for_status())
            await self._in_loop(self._reports.never_restored, self._executor.record)
        elif action is not None and (found := await self._search(action, state, grace)) is not None:
            value = await self._store_found(found, action)
            if value is None:
                await self._in_loop(self._reports.taken)
        return await self._id_to_delete(value) if is_cleanup and value is not None else value

    async def forget(self, grace: float | None, started: datetime.datetime) -> None:
        """Clear the ID, so that the next creation uses a new token."""
        await self._step(self._executor.clear(grace, started))

    def _decide(self, absence: Absence, *, adopt: bool) -> CreateAction:
        return decide_creation(absence, adopt=adopt, has_find=self._find_function is not None)

    async def _search(self, action: CreateAction, state: State, grace: float) -> Any:
        """Return what `find` sees, if it is needed. Raises `OutcomeUnknown` while a resource may yet appear."""
        if action is CreateAction.WAIT_FOR_USER:
            raise wait_for_user(self._reports.messages.unknown_outcome(self._executor.token))
        if action not in (CreateAction.ADOPT, CreateAction.RECOVER):
            return None
        found = await self._find(self._executor.token)
        # Only a call that began after the grace period shows that the resource is missing.
        if found is None and action is CreateAction.RECOVER and max(state.missing_for, 0.0) < grace:
            waited = await self._in_loop(self._executor.note_missing)
            raise wait_for_service(self._reports.messages.not_found_yet(grace), grace - waited)
        return found

    async def _create(self, create: Function, absence: Absence, grace: float) -> Any:
        if self._decide(absence, adopt=False) is CreateAction.WAIT_FOR_STATUS:
            await self._step(self._wait_for_status())
        await self._step(self._executor.begin(grace, absence))
        try:
            created = await self._invoke(create, self._executor.token)
        except NotCreated, Throttled:  # not in a group, where another task may have created something
            await self._step(self._executor.cancel())
            raise
        return await self._step(self._executor.store(created))

    async def _wait_for_status(self) -> NoReturn:
        record = self._executor.record
        assert record is not None
        await self._executor.take_restored_record(record)
        raise wait_for_status(self._reports.messages.not_restored(record), self._executor.note_missing())

    async def _store_found(self, found: Any, action: CreateAction) -> Any:
        """Store and return a result of `find`, or return `None` if it may be another object's resource."""
        if (stored := await self._step(self._store_unless_taken(found, action))) is not None:
            return stored
        unused_token = token_of(self._executor.token, self._field)
        return None if await self._find(unused_token) == found else await self._step(self._store(found, action))

    async def _store_unless_taken(self, found: Any, action: CreateAction) -> Any:
        async with self._reader.peers.adoption_lock(digest_of(found)):
            usage = await self._reader.usage(self._executor.body, found)
            decision = decide_adoption(usage, is_creator=action is CreateAction.RECOVER)
            if decision is AdoptAction.RETRY:
                raise _missing(self._reports, usage.gaps)
            return await self._store(found, action) if decision is AdoptAction.STORE else None

    async def _store(self, found: Any, action: CreateAction) -> Any:
        if action is CreateAction.ADOPT:
            await self._executor.check_current()  # after the lists, which can take long
        return await self._executor.store_found(found)

    async def _checked(self, value: Any) -> Any:
        """Return an ID for `create_once`. Raises `OpkitError` in a finalizer that may not delete its resource."""
        if self._call.is_cleanup and await self._id_to_delete(value) != value:
            raise OpkitError(f"status.{self._field} names another object's resource; use lookup() in a finalizer")
        return value

    async def _id_to_delete(self, value: Any) -> Any:
        """Return the ID of the resource that the object owns, which a copied status may have overwritten."""
        evidence = await self._step(self._reader.for_deletion(self._executor.body))
        action = _decide_or_retry(evidence, self._reports)
        if action is DeleteAction.DELETE or (action is DeleteAction.DELETE_IF_FOUND and await self._is_found(value)):
            if not self._was_checked:
                await self._in_loop(self._reports.deleting, evidence)
            return value
        # `without_foreign_ids` has reported an ID that the handler's body lacks.
        if stored_id(as_known(self._call.raw, self._call.own_writes), self._field) is not None:
            await self._in_loop(self._reports.kept, value, evidence)
        if self._executor.own_digest in (None, digest_of(value)):
            return None
        found = await self._find(self._executor.token)
        if digest_of(found) != self._executor.own_digest:
            return None
        evidence = await self._step(self._reader.for_overwritten_id(self._executor.body, found))
        if _decide_or_retry(evidence, self._reports) is DeleteAction.KEEP:
            await self._in_loop(self._reports.kept, found, evidence)
            return None
        return found

    async def _is_found(self, value: Any) -> bool:
        return self._find_function is None or await self._find(self._executor.token) == value

    async def _find(self, token: str) -> Any:
        found = None if self._find_function is None else await self._invoke(self._find_function, token)
        return as_id(found) if is_set(found) else None

    async def _in_loop[T](self, function: Callable[..., T], *arguments: Any) -> T:
        async def call() -> T:
            return function(*arguments)

        return await self._step(call())
