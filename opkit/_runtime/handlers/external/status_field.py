"""Read and write the state of one external resource: its status field, and the annotation with the intent."""

from __future__ import annotations

import dataclasses
import logging
import math
import uuid
from typing import Any, NamedTuple

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.intents import intent_key, intent_of, is_set, new_intent, token_of
from opkit._core.api.protocol import ClusterApi
from opkit._core.reconcile.report import Subject
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import as_json
from opkit._runtime.cache.freshness import UNKNOWN
from opkit._runtime.cache.store import Origin
from opkit._runtime.handlers.external_attempts import Attempt
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.own_writes import OwnWrite, as_known
from opkit._runtime.writer.unsent import UnsentPatch, UnsentPatches
from opkit._runtime.writer.writer import Writer, version_of
from opkit.errors import ApiError, Conflict, OpkitError, OutcomeUnknown, describe, shortened

logger = logging.getLogger("opkit.objects")

# Attempts of one write while other clients change the object.
_TRIES = 10

# The most seconds between two calls of `find`, and between two checks for a user's repair.
_FIND_INTERVAL, _REPAIR_INTERVAL = 10.0, 60.0


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Caller:
    """Describe the handler call that uses `external`."""

    subject: Subject
    own_writes: list[OwnWrite]
    origin: Origin
    manager: str
    writer: Writer
    unsent: UnsentPatches
    runtime: Runtime
    fields: set[str]
    """The kind's status fields that belong to `external`."""


class State(NamedTuple):
    """Describe what is known about an external resource."""

    value: Any = None
    is_unknown: bool = False
    """Whether an earlier attempt may have created it, although there is no value."""
    missing_for: float = math.inf
    """The seconds for which `find` has seen nothing; negative infinity if it has not been called yet."""


class StatusField:
    """Take the steps of one `external` call that use the API server. Each must run in the event loop's thread."""

    def __init__(self, caller: Caller, name: str) -> None:
        if not isinstance(name, str) or not name:
            raise TypeError(f'external takes the name of a status field, such as "id", not {safe_repr(name)}')
        caller.fields.add(name)
        self.name = name
        self.token = token_of(identity(caller.subject.body), name)
        self._caller = caller
        self._resource = caller.subject.resource
        self._attempts = caller.runtime.attempts
        self._body = as_known(caller.subject.body, caller.own_writes)

    async def read(self, *, may_create: bool) -> State:
        """Return the state, from the API server unless the handler's body settles it."""
        if "status" not in self._resource.subresources:
            raise OpkitError(
                f"external needs the status subresource of {self._resource.kind_name}: without it, a copied or edited "
                f"manifest could set or erase status.{self.name}. Add `subresources: {{status: {{}}}}` to the CRD"
            )
        if self._value() is None and (may_create or self._intent() is not None):
            await self._refresh()
        value, intent = self._value(), self._intent()
        if value is not None or intent is None:
            self._attempts.forget(intent)
            return State(value)
        attempt = self._attempts.of(intent)
        if attempt.value is not None:
            return State(await self.store(attempt.value))
        waited = (
            -math.inf if attempt.missing_since is None else self._caller.runtime.clock.now() - attempt.missing_since
        )
        return State(is_unknown=not attempt.is_void, missing_for=waited)

    async def wait(self, grace: float, state: State) -> None:
        """Raise `OutcomeUnknown` unless the call of `find` that has just seen nothing began after the grace period."""
        now, attempt = self._caller.runtime.clock.now(), self._attempts.of(self._intent() or "")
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
        meta = metadata(self._body)
        target = f"{self._resource.kind_name} {meta['name']}" + (f" -n {ns}" if (ns := meta.get("namespace")) else "")
        return OutcomeUnknown(
            f"an earlier attempt may have created the resource for status.{self.name}, with the token {self.token}, "
            "and there is no find= function to look for it. If it exists, store it: `kubectl patch "
            f"""{target} --subresource status --type merge -p '{{"status": {{"{self.name}": "..."}}}}'`. """
            f"If not, run: `kubectl annotate {target} {intent_key(self.name)}-`. Either takes effect within a minute",
            delay=_REPAIR_INTERVAL,
        )

    async def begin(self) -> None:
        """Record the intent to create the resource. Raises `Conflict` if the reason for that may be outdated."""
        caller, earlier = self._caller, self._intent()
        await self._check_schema(caller.runtime.cluster)
        intent = new_intent(self._body, caller.runtime.clock.wall(), caller.runtime.random.getrandbits(32))
        try:
            for _ in range(_TRIES):
                self._check_unchanged((earlier, intent))
                if await self._write({"metadata": {"annotations": {intent_key(self.name): intent}}}):
                    break
            else:
                raise Conflict(f"{reference(self._body)} keeps changing, so its external resource was not created")
        except BaseException:
            self._attempts.of(intent).is_void = True  # the write may have succeeded
            raise
        if self._intent() != intent:
            raise OpkitError(
                f"nothing was created for status.{self.name}, because the API server drops the annotation "
                f"{intent_key(self.name)}; exempt it from the admission webhook or policy that removes it"
            )

    def _check_unchanged(self, intents: tuple[str | None, ...]) -> None:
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
            response = await self._caller.writer.bounded(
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
        """Remove the intent, because `create` has certainly made nothing."""
        intent = self._intent()
        self._attempts.of(intent or "").is_void = True
        try:
            for _ in range(_TRIES):
                if self._intent() != intent or await self._write(
                    {"metadata": {"annotations": {intent_key(self.name): None}}}
                ):
                    self._attempts.forget(intent)
                    return
        except ApiError as error:
            logger.debug("Failed to remove %s from %s: %s", intent_key(self.name), reference(self._body), error)

    async def store(self, result: Any) -> Any:
        """Write the result of `create` or `find` to the status, and return the stored value."""
        caller, intent = self._caller, self._intent()
        value = str(result) if isinstance(result, uuid.UUID) else as_json(result)
        if not is_set(value):
            raise TypeError(f"create() must return the value for status.{self.name}, not {safe_repr(result)}")
        attempt = self._attempts.of(intent) if intent is not None else Attempt()
        attempt.value = value
        # If this run can't deliver it, it is sent before the next one, or before another process takes over.
        subject, patch = dataclasses.replace(caller.subject), {"status": {self.name: value}}
        caller.unsent.add(UnsentPatch(subject, caller.own_writes, patch, None, caller.origin, caller.manager))
        try:
            stored = await self._store(value)
        except Exception as error:
            if not (isinstance(error, ApiError) and is_transient(error)):
                caller.unsent.release(subject)
                self._log_lost(value, describe(error))
            raise
        caller.unsent.release(subject)
        self._attempts.forget(intent)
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
        what, extra = shortened(safe_repr(value), 200), self._caller.subject.log_fields()
        logger.error("The external resource %s is not stored in status.%s: %s", what, self.name, reason, extra=extra)

    async def clear(self) -> None:
        """Remove the intent, and then the value. In the other order, a kill would leave an unknown outcome."""
        known = self._value()
        await self._refresh()
        patches: list[tuple[Raw, str | None]] = [
            ({"metadata": {"annotations": {intent_key(self.name): None}}}, None),
            ({"status": {self.name: None}}, "status"),
        ]
        for patch, subresource in patches if known is not None else ():
            if self._value() != known or not await self._write(patch, subresource):
                raise Conflict(f"{reference(self._body)} has changed during the run, so status.{self.name} is kept")

    async def _write(self, patch: Raw, subresource: str | None = None) -> bool:
        """Patch the object if it is as last read. Otherwise read it again, and return `False`."""
        caller, meta = self._caller, metadata(self._body)
        patch = {**patch, "metadata": {**metadata(patch), "resourceVersion": version_of(self._body)}}
        options: Raw = {"subresource": subresource, "origin": caller.origin, "manager": caller.manager, "seen": UNKNOWN}
        try:
            self._body = await caller.writer.patch(
                self._resource, meta["name"], meta.get("namespace"), patch, **options
            )
        except ApiError as error:
            if error.status != 409:
                raise
            await self._refresh()
            return False
        return True

    async def _refresh(self) -> None:
        self._body = await self._caller.writer.refresh(self._resource, self._body)

    def _value(self) -> Any:
        status = self._body.get("status")
        value = status.get(self.name) if isinstance(status, dict) else None
        return as_json(value) if is_set(value) else None  # a copy, because the body is cached

    def _intent(self) -> str | None:
        return intent_of(self._body, self.name)


def _objects_to_value(error: ApiError, field: str) -> bool:
    """Return whether a status was rejected only for the value of a field, or by a check that may concern it."""
    if "denied" in error.message and error.status < 500:  # by an admission webhook or policy
        return True
    paths = [str(cause.get("field")) for cause in error.details.get("causes") or ()]
    others = [path for path in paths if path.startswith("status.") and path != f"status.{field}"]
    return error.status == 422 and not others
