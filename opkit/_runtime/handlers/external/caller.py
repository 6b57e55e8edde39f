"""Describe the handler call that uses `external`, and look up whose a resource is on its behalf."""

from __future__ import annotations

import dataclasses
import datetime
import logging
from collections.abc import Collection
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.intents import Intent, Phase, stored_id, stored_intent
from opkit._core.reconcile.external_fields import ExternalFields
from opkit._core.reconcile.report import Subject
from opkit._kubemodel.field_sets import path_of
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.handlers.external import ownership
from opkit._runtime.handlers.external.messages import Messages
from opkit._runtime.handlers.external_peers import Peer, Peers
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.writer.field_managers import field_manager, managers_of
from opkit._runtime.writer.own_writes import OwnWrite
from opkit._runtime.writer.unsent import UnsentPatches
from opkit._runtime.writer.writer import ObjectGone, Writer

logger = logging.getLogger("opkit.objects")

KEPT = "ExternalResourceKept"


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Caller:
    """Describe the handler call that uses `external`."""

    subject: Subject
    own_writes: list[OwnWrite]
    written_by: WrittenBy
    manager: str
    writer: Writer
    unsent: UnsentPatches
    runtime: Runtime
    fields: ExternalFields
    used_fields: set[str]
    """The fields that this call has passed to `external`."""
    namespaces: Collection[str | None]
    """The namespaces in which the resource is watched."""
    started: datetime.datetime
    is_cleanup: bool
    """Whether the handler is a finalizer or a delete handler."""

    @property
    def peers(self) -> Peers:
        """Return the reader of the resource's other objects."""
        resource = self.subject.resource
        if resource not in self.runtime.peers:
            self.runtime.peers[resource] = Peers(resource, self.runtime.cluster, self.runtime.clock)
        return self.runtime.peers[resource]

    def report(self, reason: str, message: str, type: str = "Warning") -> None:
        """Log a message, and post it as an Event."""
        level = logging.WARNING if type == "Warning" else logging.INFO
        logger.log(level, "%s", message, extra=self.subject.log_fields())
        if not self.writer.has_expired:
            self.runtime.events.post(self.subject.body, reason, message, type, action="Reconcile", is_ours=True)

    async def current_intent(self, raw: Raw, field: str) -> Intent:
        """Return the annotation that describes an object with an ID, whether or not it is stored yet."""
        intent = stored_intent(raw, field)
        value = stored_id(raw, field)
        if intent is not None and ownership.is_up_to_date(raw, intent, value):
            return intent
        return ownership.updated(raw, intent, value, await self.peers.crd_uid(self.writer), self.runtime.clock.wall())

    async def holders(self, raw: Raw, field: str, value: Any) -> list[Peer]:
        """Return the other objects that have an ID. A match is confirmed with a new list."""
        for may_reuse in (True, False):
            others = await self.peers.others(raw, field, self.namespaces, self.writer, may_reuse=may_reuse)
            if not (matches := [peer for peer in others.values() if peer.value == value]):
                break
        return matches

    async def check_deletion(self, raw: Raw, field: str) -> tuple[bool, list[Peer]]:
        """Return whether an object may delete its resource, and the other objects that claim the same ID."""
        phase = (await self.current_intent(raw, field)).phase
        value = stored_id(raw, field)
        owners = [] if phase is Phase.SHARED else ownership.co_owners(await self.holders(raw, field, value), value)
        may_delete = ownership.may_delete(phase, owners)
        if may_delete and owners:  # an edited annotation could claim the creation
            may_delete = await self._has_stored(raw, field)
        return may_delete, owners

    async def _has_stored(self, raw: Raw, field: str) -> bool:
        """Return whether `managedFields` show that this operator wrote an ID, and no client that copied a status."""
        try:
            live = await self.writer.get_live(self.subject.resource, raw)
        except ObjectGone:
            return False
        prefix = field_manager(self.runtime.settings.name, "")
        return any(manager.startswith(prefix) for manager in managers_of(live, path_of("status", field)))

    async def without_foreign_ids(self) -> Raw:
        """Return the object without the IDs of resources that it must not delete, and warn about each."""
        raw = self.subject.body
        if not isinstance(raw.get("status"), dict):
            return raw
        status = dict(raw["status"])
        for field in raw["status"]:
            if stored_id(raw, field) is not None and self.fields.holds_id(raw, field):
                may_delete, owners = await self.check_deletion(raw, field)
                if not may_delete:
                    self.report(KEPT, Messages(self.subject, field).kept(status.pop(field), owners))
        return {**raw, "status": status}
