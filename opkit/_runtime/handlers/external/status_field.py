"""Read and write the state of one external resource: its status field, and the annotation with the intent."""

from __future__ import annotations

import dataclasses
import logging
import math
import uuid
from typing import Any, NamedTuple

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.intents import (
    Intent,
    Phase,
    intent_key,
    is_set,
    last_applied_without_intent,
    stored_id,
    stored_intent,
    token_of,
)
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.watch import LAST_APPLIED
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import as_json
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.handlers.external import ownership
from opkit._runtime.handlers.external.caller import KEPT, Caller
from opkit._runtime.handlers.external.messages import Messages, shown
from opkit._runtime.handlers.external.ownership import Absence
from opkit._runtime.handlers.external_peers import Peer
from opkit._runtime.writer.baseline import Baseline
from opkit._runtime.writer.own_writes import as_known
from opkit._runtime.writer.unsent import UnsentPatch
from opkit._runtime.writer.writer import version_of
from opkit.errors import ApiError, Conflict, OpkitError, OutcomeUnknown, describe

logger = logging.getLogger("opkit.objects")

# Attempts of one write while other clients change the object.
_TRIES = 10

# The most seconds between two calls of `find`, and between two checks for a user's repair.
_FIND_INTERVAL = 10.0
_REPAIR_INTERVAL = 60.0

# `kubectl apply --server-side` takes all fields from the manager of its annotation, so that must not be the operator.
_KUBECTL = "kubectl-client-side-apply"


class State(NamedTuple):
    """Describe what is known about an external resource."""

    value: Any = None
    absence: Absence | None = None
    missing_for: float = math.inf
    """The seconds for which `find` has seen nothing; negative infinity if it has not been called yet."""


class StatusField:
    """Take the steps of one `external` call that use the API server. Each must run in the event loop's thread."""

    def __init__(self, caller: Caller, name: str) -> None:
        if not isinstance(name, str) or not name:
            raise TypeError(f'external takes the name of a status field, such as "id", not {safe_repr(name)}')
        caller.fields.names.add(name)
        caller.used_fields.add(name)
        self.name = name
        self.is_cleanup = caller.is_cleanup
        self._messages = Messages(caller.subject, name)
        self._caller = caller
        self._resource = caller.subject.resource
        self._attempts = caller.runtime.attempts
        self._key = (identity(caller.subject.body), name)
        self._body = as_known(caller.subject.body, caller.own_writes)

    @property
    def token(self) -> str:
        """Return the token of the current resource, or of the next one."""
        return token_of(identity(self._body), self.name, ownership.serial_of(self._body, self._intent()))

    @property
    def own_digest(self) -> str | None:
        """Return the hash of the ID that the annotation records for this very object."""
        intent = self._intent()
        return intent.digest if intent is not None and intent.is_for(self._body) else None

    async def read(self, *, may_create: bool) -> State:
        """Return the state, from the API server unless the handler's body settles it."""
        if "status" not in self._resource.subresources:
            raise OpkitError(
                f"external needs the status subresource of {self._resource.kind_name}: without it, a copied or edited "
                f"manifest could set or erase status.{self.name}. Add `subresources: {{status: {{}}}}` to the CRD"
            )
        if self._value() is None and (may_create or self._intent() is not None):
            await self._refresh()
        await self._record()
        if (value := self._value()) is not None:
            return State(value)
        absence = await self._absence()
        if absence is not Absence.UNKNOWN_OUTCOME:
            return State(absence=absence)
        attempt = self._attempts.of(self._key, self._intent())
        if attempt.value is not None:
            return State(await self.store(attempt.value))
        since = math.inf if attempt.missing_since is None else attempt.missing_since
        return State(None, Absence.NEW if attempt.is_void else absence, self._caller.runtime.clock.now() - since)

    async def _absence(self) -> Absence:
        caller = self._caller
        intent = self._intent()
        if intent is None or intent.path is not None or intent.is_for(self._body):
            return ownership.absence(self._body, intent)
        others = await caller.peers.others(self._body, self.name, caller.namespaces, caller.writer)
        return ownership.absence(self._body, intent, others)

    async def _record(self) -> None:
        """Make the annotation describe the stored ID, so that a copy or a restore of the object is recognized."""
        for _ in range(_TRIES):
            earlier = self._intent()
            if (value := self._value()) is None:
                return
            self._attempts.forget(self._key, earlier)
            if self.is_cleanup or (intent := await self._caller.current_intent(self._body, self.name)) == earlier:
                return
            if await self._annotate(intent):
                self._report_change(earlier, intent, value)
                return
        raise Conflict(f"{reference(self._body)} keeps changing, so {intent_key(self.name)} is not updated yet")

    def _report_change(self, earlier: Intent | None, intent: Intent, value: Any) -> None:
        before = earlier.phase if earlier is not None and earlier.is_for(self._body) else None
        if before is Phase.CREATED and intent.phase is not Phase.CREATED:
            self._caller.report("ExternalIDChanged", self._messages.replaced(value, self.token))
        if before is not Phase.IMPORTED and intent.phase is Phase.IMPORTED:
            self._caller.report("ExternalResourceImported", self._messages.imported(value), "Normal")
        if before is not Phase.SHARED and intent.phase is Phase.SHARED:
            self._caller.report("ExternalResourceShared", self._messages.shared(value))

    async def wait(self, grace: float, state: State) -> None:
        """Raise `OutcomeUnknown` unless the call of `find` that has just seen nothing began after the grace period."""
        now = self._caller.runtime.clock.now()
        attempt = self._attempts.of(self._key, self._intent())
        if max(state.missing_for, 0.0) >= grace:
            return
        if attempt.missing_since is None:
            attempt.missing_since = now
        raise OutcomeUnknown(
            f"an earlier attempt may have created the resource for status.{self.name}, but find() does not see it; "
            f"it counts as missing once find() has seen nothing for {grace:g} s",
            delay=min(_FIND_INTERVAL, max(0.0, attempt.missing_since + grace - now) + 0.01),
        )

    def unresolved(self) -> OutcomeUnknown:
        """Return the error for an unknown outcome that only a user can resolve."""
        return OutcomeUnknown(self._messages.unknown_outcome(self.token), delay=_REPAIR_INTERVAL)

    def taken(self) -> OutcomeUnknown:
        """Return the error for a resource that can't be adopted."""
        return OutcomeUnknown(self._messages.taken(), delay=_REPAIR_INTERVAL)

    async def wait_for_status(self) -> None:
        """Raise `OutcomeUnknown` for a restored object. The first retries are quick, as the status may soon follow."""
        intent = self._intent()
        assert intent is not None
        # Changing the annotation takes it from the restoring client, whose next apply could remove it.
        intent = dataclasses.replace(intent, nonce=identity(self._body)[:8])
        if intent != self._intent():
            await self._annotate(intent)
        now = self._caller.runtime.clock.now()
        attempt = self._attempts.of(self._key, intent)
        if attempt.missing_since is None:
            attempt.missing_since = now
        delay = min(1 + now - attempt.missing_since, _REPAIR_INTERVAL)
        raise OutcomeUnknown(self._messages.not_restored(intent), delay=delay)

    async def report_never_restored(self) -> None:
        """Warn that a restored object is deleted without its resource."""
        intent = self._intent()
        assert intent is not None
        self._caller.report(KEPT, self._messages.never_restored(intent))

    async def report_taken(self) -> None:
        """Warn that `lookup` ignores a result of `find`."""
        self._caller.report(KEPT, self._messages.taken())

    async def report_kept(self, owners: list[Peer]) -> None:
        """Warn that the resource is kept, unless that was done when the ID was removed from the handler's body."""
        if stored_id(as_known(self._caller.subject.body, self._caller.own_writes), self.name) is not None:
            self._caller.report(KEPT, self._messages.kept(self._value(), owners))

    async def check_deletion(self) -> tuple[bool, list[Peer]]:
        """Return whether the object may delete its resource, and the other objects that claim the same ID."""
        return await self._caller.check_deletion(self._body, self.name)

    async def is_taken(self, value: Any) -> bool:
        """Return whether another object has an ID."""
        return bool(await self._caller.holders(self._body, self.name, value))

    async def begin(self, grace: float, *, is_copy: bool) -> None:
        """Record the intent to create the resource. Raises `Conflict` if the reason for that may be outdated."""
        caller = self._caller
        earlier = self._intent()
        await self._check_schema(caller.runtime.cluster)
        intent = Intent(
            uid=identity(self._body),
            time=caller.runtime.clock.wall(),
            nonce=f"{caller.runtime.random.getrandbits(32):08x}",
            path=reference(self._body),
            crd=await caller.peers.crd_uid(caller.writer),
            shared=ownership.shared_digest(self._body, earlier),
            serial=ownership.serial_of(self._body, earlier),
            grace=grace,
        )
        intent = Intent.parse(str(intent))  # with the precision of the annotation
        try:
            for _ in range(_TRIES):
                self._check_unchanged((earlier, intent))
                if await self._annotate(intent):
                    break
            else:
                raise Conflict(f"{reference(self._body)} keeps changing, so its external resource was not created")
        except BaseException:
            self._attempts.of(self._key, intent).is_void = True  # the write may have succeeded
            raise
        if self._intent() != intent:
            raise OpkitError(
                f"nothing was created for status.{self.name}, because the API server drops the annotation "
                f"{intent_key(self.name)}; exempt it from the admission webhook or policy that removes it"
            )
        if is_copy and earlier is not None:
            caller.report("ExternalResourceNotCopied", self._messages.copied(earlier))

    async def check_current(self) -> None:
        """Read the object again, and raise `Conflict` if the reason to adopt a resource may be outdated."""
        earlier = self._intent()
        await self._refresh()
        self._check_unchanged((earlier,))

    def _check_unchanged(self, intents: tuple[Intent | None, ...]) -> None:
        """Raise `Conflict` unless the object is as the handler knows it, as far as the creation depends on that."""
        received = self._caller.subject.body
        known = (received, *(response for _, response in self._caller.own_writes))
        if (
            all(metadata(raw).get("generation") != metadata(self._body).get("generation") for raw in known)
            or is_deleting(self._body) != is_deleting(received)
            or self._value() is not None
            or self._intent() not in intents
        ):
            raise Conflict(f"{reference(received)} has changed during the run, so nothing was created for it yet")

    async def _check_schema(self, cluster: ClusterApi) -> None:
        """Raise an error if the API server would not store the field, according to a dry run with the token."""
        meta, patch = metadata(self._body), {"status": {self.name: self.token}}
        options: Raw = {"subresource": "status", "manager": self._caller.manager, "dry_run": True}
        try:
            response = await self._caller.writer.cancellable(
                lambda: cluster.patch(self._resource, meta["name"], meta.get("namespace"), patch, **options)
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
        """Withdraw the intent, because `create` has certainly made nothing."""
        intent = self._intent()
        assert intent is not None
        self._attempts.of(self._key, intent).is_void = True
        remainder = dataclasses.replace(intent, phase=Phase.REJECTED) if intent.serial or intent.shared else None
        try:
            for _ in range(_TRIES):
                if self._intent() != intent or await self._annotate(remainder):
                    self._attempts.forget(self._key, intent)
                    return
        except ApiError as error:
            logger.debug("Failed to remove %s from %s: %s", intent_key(self.name), reference(self._body), error)

    async def store_unless_taken(self, value: Any) -> Any:
        """Store and return a result of `find`, or return `None` if another object has that ID."""
        async with self._caller.peers.adoption:
            return None if await self.is_taken(value) else await self.store(value)

    async def store(self, result: Any) -> Any:
        """Write the result of `create` or `find` to the status, and return the stored value."""
        caller = self._caller
        value = as_id(result)
        if not is_set(value):
            raise TypeError(f"create() must return the value for status.{self.name}, not {safe_repr(result)}")
        if (intent := self._intent()) is not None:
            self._attempts.of(self._key, intent).value = value
        # If this run can't deliver it, it is sent before the next one, or before another process takes over.
        subject, patch = dataclasses.replace(caller.subject), {"status": {self.name: value}}
        baseline = Baseline(subject.body, caller.own_writes)
        caller.unsent.add(UnsentPatch(subject, baseline, patch, None, caller.written_by, caller.manager))
        try:
            stored = await self._store(value)
        except Exception as error:
            if not (isinstance(error, ApiError) and is_transient(error)):
                caller.unsent.release(subject)
                self._log_lost(value, describe(error))
            raise
        caller.unsent.release(subject)
        self._attempts.forget(self._key, intent)
        await self._record()
        return stored

    async def _store(self, value: Any) -> Any:
        for _ in range(_TRIES):
            if (other := self._value()) is not None:
                if other != value:
                    self._log_lost(value, "another client has set that field")
                return other
            if await self._write({"status": {self.name: value}}, "status"):
                if (stored := self._value()) is None:
                    raise OpkitError(f"the API server drops status.{self.name}; add it to the CRD, with all its fields")
                return stored
        raise Conflict(f"{reference(self._body)} keeps changing, so status.{self.name} is not stored yet")

    def _log_lost(self, value: Any, reason: str) -> None:
        message = "The external resource %s is not stored in status.%s: %s"
        logger.error(message, shown(value), self.name, reason, extra=self._caller.subject.log_fields())

    async def clear(self, grace: float | None) -> None:
        """Mark the resource as forgotten, and then remove its ID. In the other order, a kill would reuse the token."""
        if (known := self._value()) is None:
            return
        await self._refresh()
        if self._value() == known:
            intent = await self._caller.current_intent(self._body, self.name)
            # From the start of the run, because the handler may have asked the service at any time since then.
            remaining = ownership.remaining_grace(intent, grace, self._caller.started)
            if remaining and not self.is_cleanup:
                await self._record()
                raise OutcomeUnknown(self._messages.too_new(), delay=min(_FIND_INTERVAL, remaining + 0.01))
            forgotten = dataclasses.replace(intent, phase=Phase.FORGOTTEN)
            if await self._annotate(forgotten) and await self._write({"status": {self.name: None}}, "status"):
                return
        raise Conflict(f"{reference(self._body)} has changed during the run, so status.{self.name} is kept")

    async def _annotate(self, intent: Intent | None) -> bool:
        # After kubectl has restored a backup, applying the original manifest would remove the annotation.
        applied = last_applied_without_intent(self._body, self.name)
        if applied and not await self._write({"metadata": {"annotations": {LAST_APPLIED: applied}}}, manager=_KUBECTL):
            return False
        text = None if intent is None else str(intent)
        return await self._write({"metadata": {"annotations": {intent_key(self.name): text}}})

    async def _write(self, patch: Raw, subresource: str | None = None, *, manager: str | None = None) -> bool:
        """Patch the object if it is as last read. Otherwise read it again, and return `False`."""
        caller, meta = self._caller, metadata(self._body)
        patch = {**patch, "metadata": {**metadata(patch), "resourceVersion": version_of(self._body)}}
        options: Raw = {
            "subresource": subresource,
            "written_by": caller.written_by,
            "manager": manager or caller.manager,
            "seen": UNKNOWN,
        }
        try:
            self._body = await caller.writer.patch(
                self._resource, meta["name"], meta.get("namespace"), patch, **options
            )
        except ApiError as error:
            if error.status != 409:
                raise
            await self._refresh()
            return False
        caller.peers.note(self._body, self.name)
        return True

    async def _refresh(self) -> None:
        self._body = await self._caller.writer.refresh(self._resource, self._body)

    def _value(self) -> Any:
        return as_json(stored_id(self._body, self.name))  # a copy, because the body is cached

    def _intent(self) -> Intent | None:
        return stored_intent(self._body, self.name)


def as_id(result: Any) -> Any:
    """Convert a result of `create` or `find` to JSON."""
    return str(result) if isinstance(result, uuid.UUID) else as_json(result)


def _objects_to_value(error: ApiError, field: str) -> bool:
    """Return whether a status was rejected only for the value of a field, or by a check that may concern it."""
    if "denied" in error.message and error.status < 500:  # by an admission webhook or policy
        return True
    paths = [str(cause.get("field")) for cause in error.details.get("causes") or ()]
    others = [path for path in paths if path.startswith("status.") and path != f"status.{field}"]
    return error.status == 422 and not others
