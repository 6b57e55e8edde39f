"""Write the state of one external resource: its status field, and its record."""

import dataclasses
import datetime
import functools
import math
import uuid
from typing import Any, NamedTuple

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.external_records import (
    ExternalRecord,
    Phase,
    is_marked,
    is_set,
    last_applied_without_record,
    mark_key,
    record_key,
    stored_id,
    stored_mark,
    stored_record,
    token_of,
)
from opkit._core.api.watch import LAST_APPLIED
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import as_json
from opkit._logging import get_logger
from opkit._runtime.cache.progress import UNKNOWN, version_number
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.external import phases
from opkit._runtime.external.decisions import wait_for_service
from opkit._runtime.external.evidence import EvidenceReader
from opkit._runtime.external.phases import Absence
from opkit._runtime.external.reports import Reports
from opkit._runtime.external.state import ExternalState
from opkit._runtime.patching.decisions import Progress
from opkit._runtime.patching.facts import Facts
from opkit._runtime.patching.unsent import UnsentPatch
from opkit._runtime.writer.own_writes import as_known
from opkit._runtime.writer.writer import version_of
from opkit.errors import ApiError, Conflict, OpkitError, describe

logger = get_logger("opkit.objects")

# Attempts of one write while other clients change the object.
_TRIES = 10

# `kubectl apply --server-side` takes all fields from the manager of its annotation, so that must not be the operator.
_KUBECTL = "kubectl-client-side-apply"


class State(NamedTuple):
    """Describe what is known about an external resource."""

    value: Any = None
    absence: Absence | None = None
    missing_for: float = math.inf
    """The seconds for which `find` has seen nothing; negative infinity if it has not been called yet."""


class Executor:
    """Send the writes of one `external` call. Each method must run in the event loop's thread."""

    def __init__(
        self, call: ObjectCall, state: ExternalState, name: str, reader: EvidenceReader, reports: Reports
    ) -> None:
        self.name = name
        self._reader = reader
        self._reports = reports
        self._call = call
        self._state = state
        self._resource = call.subject.resource
        self._attempts = state.attempts
        self._key = (identity(call.raw), name)
        self.body = as_known(call.raw, call.own_writes)

    @property
    def record(self) -> ExternalRecord | None:
        """Return the record in the object as it was last read or written."""
        return stored_record(self.body, self.name)

    @property
    def token(self) -> str:
        return token_of(identity(self.body), self.name, phases.serial_of(self.body, self.record))

    @property
    def own_digest(self) -> str | None:
        """Return the hash of the ID that the annotation records for this very object."""
        record = self.record
        return record.digest if record is not None and record.is_for(self.body) else None

    async def read(self, *, may_create: bool) -> State:
        """Return the state, from the API server unless the handler's body settles it."""
        if "status" not in self._resource.subresources:
            raise OpkitError(
                f"external needs the status subresource of {self._resource.kind_name}: without it, a copied or edited "
                f"manifest could set or erase status.{self.name}. Add `subresources: {{status: {{}}}}` to the CRD"
            )
        if self._value() is None and (may_create or self.record is not None):
            await self._refresh()
        await self._update_record()
        if (value := self._value()) is not None:
            return State(value)
        absence = await self._reader.absence(self.body)
        if absence is not Absence.UNKNOWN_OUTCOME:
            return State(absence=absence)
        attempt = self._attempts.of(self._key, self.record)
        if attempt.value is not None:
            return State(await self.store(attempt.value))
        since = math.inf if attempt.missing_since is None else attempt.missing_since
        return State(None, Absence.NEW if attempt.is_void else absence, self._state.clock.now() - since)

    async def _update_record(self, result: Any = None) -> None:
        """Make the record describe the stored ID. `result` is the one that `create` or `find` has just returned."""
        for _ in range(_TRIES):
            if (value := self._value()) is None:
                return
            self._attempts.forget(self._key, self.record)
            if self._call.is_cleanup or await self._record_id(value, is_result=value == result):
                return
        raise Conflict(f"{reference(self.body)} keeps changing, so {record_key(self.name)} is not updated yet")

    async def _record_id(self, value: Any, *, is_result: bool) -> bool:
        """Write the record for an ID if it differs. Return `False` if the object has changed meanwhile."""
        before = self.body
        has_mark = is_marked(before, self.name)
        record = await self._reader.current_record(before, value, is_result=is_result)
        if record != self.record or has_mark:
            report = functools.partial(self._reports.record_changed, before, record, value)
            try:
                # A mark that stayed would also apply to any later ID.
                if not await self._annotate(record, removes_mark=has_mark):
                    return False
            except ApiError:
                report()  # if only the response was lost, the retry sees no change
                raise
            report()
        if record.phase.keeps_resource and stored_mark(self.body, self.name) is not None:
            self._reports.invalid_mark()
        return True

    def note_missing(self) -> float:
        """Note that the resource or its ID is still missing, and return the seconds since that was first noted."""
        now = self._state.clock.now()
        attempt = self._attempts.of(self._key, self.record)
        if attempt.missing_since is None:
            attempt.missing_since = now
        return now - attempt.missing_since

    async def take_restored_record(self, restored: ExternalRecord) -> None:
        """Change a record slightly, to take it from the restoring client, whose next apply could remove it."""
        changed = dataclasses.replace(restored, nonce=identity(self.body)[:8])
        if changed != restored:
            await self._annotate(changed)

    async def begin(self, grace: float, absence: Absence) -> None:
        """Record the attempt to create the resource. Raises `Conflict` if the reason for that may be outdated."""
        earlier = self.record
        await self._check_schema()
        record = ExternalRecord(
            uid=identity(self.body),
            time=self._state.clock.wall(),
            nonce=f"{self._state.random.getrandbits(32):08x}",
            path=reference(self.body),
            crd=await self._reader.crd_uid(),
            shared=phases.shared_digest(self.body, earlier),
            serial=phases.serial_of(self.body, earlier),
            grace=grace,
        )
        record = ExternalRecord.parse(str(record))  # with the precision of the annotation
        self._check_unchanged((earlier,))
        self._reports.creating(absence, earlier)  # first, because the new record no longer shows the reason
        try:
            for _ in range(_TRIES):
                self._check_unchanged((earlier, record))
                if await self._annotate(record):
                    break
            else:
                raise Conflict(f"{reference(self.body)} keeps changing, so its external resource was not created")
        except BaseException:
            self._attempts.of(self._key, record).is_void = True  # the write may have succeeded
            raise
        if self.record != record:
            raise OpkitError(
                f"nothing was created for status.{self.name}, because the API server drops the annotation "
                f"{record_key(self.name)}; exempt it from the admission webhook or policy that removes it"
            )

    async def check_current(self) -> None:
        """Read the object again, and raise `Conflict` if the reason to adopt a resource may be outdated."""
        earlier = self.record
        await self._refresh()
        self._check_unchanged((earlier,))

    def _check_unchanged(self, records: tuple[ExternalRecord | None, ...]) -> None:
        """Raise `Conflict` unless the object is as the handler knows it, as far as the creation depends on that."""
        received = self._call.raw
        known = (received, *(response for _, response in self._call.own_writes))
        if (
            all(metadata(raw).get("generation") != metadata(self.body).get("generation") for raw in known)
            or is_deleting(self.body) != is_deleting(received)
            or self._value() is not None
            or self.record not in records
        ):
            raise Conflict(f"{reference(received)} has changed during the run, so nothing was created for it yet")

    async def _check_schema(self) -> None:
        """Raise an error if the API server would not store the field, according to a dry run with the token."""
        meta = metadata(self.body)
        patch = {"status": {self.name: self.token}}
        options: Raw = {"subresource": "status", "manager": self._call.manager, "dry_run": True}
        try:
            response = await self._call.writer.cancellable(
                lambda: self._state.cluster.patch(self._resource, meta["name"], meta.get("namespace"), patch, **options)
            )
        except ApiError as error:
            # The token need not be a valid value, and only a field that the schema has is validated.
            if _objects_to_value(error, self.name):
                return
            raise
        if self.name not in (response.get("status") or {}):
            raise OpkitError(
                f"nothing was created, because the API server would drop status.{self.name} from "
                f"{self._resource.kind_name}; add that field to the CRD, or pass the JSON name of a top-level one"
            )

    async def cancel(self) -> None:
        """Withdraw the record, because `create` has certainly made nothing."""
        record = self.record
        assert record is not None
        self._attempts.of(self._key, record).is_void = True
        remainder = dataclasses.replace(record, phase=Phase.REJECTED) if record.serial or record.shared else None
        try:
            for _ in range(_TRIES):
                if self.record != record or await self._annotate(remainder):
                    self._attempts.forget(self._key, record)
                    return
        except ApiError as error:
            logger.debug("Failed to remove %s from %s: %s", record_key(self.name), reference(self.body), error)

    async def store_found(self, value: Any) -> Any:
        """Write a result of `find` to the status, and return the stored value."""
        record = self.record
        is_creating = record is not None and record.is_for(self.body) and record.phase is Phase.CREATING
        # The record comes first, or a kill would leave an ID that gives no right.
        if not is_creating and not await self._record_id(value, is_result=True):
            raise Conflict(f"{reference(self.body)} has changed during the run, so nothing was adopted for it yet")
        return await self.store(value)

    async def store(self, result: Any) -> Any:
        """Write the result of `create` or `find` to the status, and return the stored value."""
        call, unsent = self._call, self._call.controller.kind.unsent
        value = as_id(result)
        if not is_set(value):
            raise TypeError(f"create() must return the value for status.{self.name}, not {safe_repr(result)}")
        if (record := self.record) is not None:
            self._attempts.of(self._key, record).value = value
        # If this run can't deliver it, it is sent before the next one, or before another process takes over.
        subject = dataclasses.replace(call.subject)
        patch = {"status": {self.name: value}}
        progress = Progress(Facts(subject.body, call.own_writes))
        unsent.add(UnsentPatch(subject, progress, patch, None, call.written_by, call.manager))
        version = UNKNOWN
        try:
            stored = await self._store(value)
            version = version_number(self.body) or UNKNOWN
        except Exception as error:
            if not (isinstance(error, ApiError) and is_transient(error)):
                unsent.release(subject)
                self._reports.not_stored(value, describe(error))
            raise
        finally:
            self._reader.peers.require(self.body, call.controller.selection.namespaces, version)
        unsent.release(subject)
        self._attempts.forget(self._key, record)
        await self._update_record(value)
        return stored

    async def _store(self, value: Any) -> Any:
        for _ in range(_TRIES):
            if (other := self._value()) is not None:
                if other != value:
                    self._reports.not_stored(value, "another client has set that field")
                return other
            if await self._write({"status": {self.name: value}}, "status"):
                if (stored := self._value()) is None:
                    raise OpkitError(f"the API server drops status.{self.name}; add it to the CRD, with all its fields")
                return stored
        raise Conflict(f"{reference(self.body)} keeps changing, so status.{self.name} is not stored yet")

    async def clear(self, grace: float | None, started: datetime.datetime) -> None:
        """Mark the resource as forgotten, and then remove its ID. In the other order, a kill would reuse the token."""
        if (known := self._value()) is None:
            return
        await self._refresh()
        if self._value() == known:
            record = await self._reader.current_record(self.body, known)
            # From the start of the run, because the handler may have asked the service at any time since then.
            remaining = phases.remaining_grace(record, grace, started)
            if remaining and not self._call.is_cleanup:
                await self._update_record()
                raise wait_for_service(self._reports.messages.too_new(), remaining)
            forgotten = dataclasses.replace(record, phase=Phase.FORGOTTEN)
            if await self._annotate(forgotten) and await self._write({"status": {self.name: None}}, "status"):
                return
        raise Conflict(f"{reference(self.body)} has changed during the run, so status.{self.name} is kept")

    async def _annotate(self, record: ExternalRecord | None, *, removes_mark: bool = False) -> bool:
        # After kubectl has restored a backup, applying the original manifest would remove the annotation.
        applied = last_applied_without_record(self.body, self.name)
        if applied and not await self._write({"metadata": {"annotations": {LAST_APPLIED: applied}}}, manager=_KUBECTL):
            return False
        annotations = {record_key(self.name): None if record is None else str(record)}
        if removes_mark:
            annotations[mark_key(self.name)] = None
        return await self._write({"metadata": {"annotations": annotations}})

    async def _write(self, patch: Raw, subresource: str | None = None, *, manager: str | None = None) -> bool:
        """Patch the object if it is as last read. Otherwise read it again, and return `False`."""
        call = self._call
        meta = metadata(self.body)
        patch = {**patch, "metadata": {**metadata(patch), "resourceVersion": version_of(self.body)}}
        options: Raw = {
            "subresource": subresource,
            "written_by": call.written_by,
            "manager": manager or call.manager,
            "seen": UNKNOWN,
        }
        try:
            self.body = await call.writer.patch(self._resource, meta["name"], meta.get("namespace"), patch, **options)
        except ApiError as error:
            if error.status != 409:
                raise
            await self._refresh()
            return False
        return True

    async def _refresh(self) -> None:
        self.body = await self._call.writer.refresh(self._resource, self.body)

    def _value(self) -> Any:
        return as_json(stored_id(self.body, self.name))  # a copy, because the body is cached


def as_id(result: Any) -> Any:
    return str(result) if isinstance(result, uuid.UUID) else as_json(result)


def _objects_to_value(error: ApiError, field: str) -> bool:
    """Return whether a status was rejected only for the value of a field, or by a check that may concern it."""
    if "denied" in error.message and error.status < 500:  # by an admission webhook or policy
        return True
    paths = [str(cause.get("field")) for cause in error.details.get("causes") or ()]
    others = [path for path in paths if path.startswith("status.") and path != f"status.{field}"]
    return error.status == 422 and not others
