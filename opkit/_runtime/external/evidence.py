"""Read what `decisions.py` and `phases.py` need to know about one status field. Nothing here writes."""

import contextlib
import dataclasses
from typing import Any

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.external_records import ExternalRecord, Phase, digest_of, is_marked, stored_id, stored_record
from opkit._core.api.protocol import optional_request
from opkit._core.api.resource import CRDS, Resource
from opkit._kubemodel import field_sets
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.external import decisions, phases
from opkit._runtime.external.decisions import DeletionEvidence, Gap, Presence, Usage
from opkit._runtime.external.listing import Peer
from opkit._runtime.external.peers import FEW, FailedList, Lists, scope_of
from opkit._runtime.external.phases import Absence, RecordEvidence
from opkit._runtime.external.state import ExternalState
from opkit._runtime.writer.concurrency import map_concurrently
from opkit._runtime.writer.field_managers import entries_of, field_manager
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, Conflict, Forbidden, NotFound

_NAMESPACES = Resource("", "v1", "namespaces", "Namespace", namespaced=False)

_CRD_REUSE_SECONDS = 30.0


class EvidenceReader:
    """Read the evidence about an external resource from its object, the CRD and the other objects of the kind."""

    def __init__(self, call: ObjectCall, state: ExternalState, field: str) -> None:
        self.peers = state.peers(call.subject.resource, field)
        self._call = call
        self._state = state
        self._resource = call.subject.resource
        self._field = field

    async def crd_uid(self) -> str | None:
        """Return the UID of the kind's CRD, or `None` if there is none, or RBAC does not allow reading it."""
        state = self._state
        uid, expires = state.crd_uids.get(self._resource, (None, -1.0))
        if state.clock.now() >= expires:
            with contextlib.suppress(Forbidden, NotFound):  # a restored object then gets no right to delete
                uid = identity(await self._get_optional(CRDS, self._resource.kind_name))
            state.crd_uids[self._resource] = (uid, state.clock.now() + _CRD_REUSE_SECONDS)
        return uid

    async def current_record(self, raw: Raw, value: Any, *, is_result: bool = False) -> ExternalRecord:
        """Return the record that describes an object with this ID, whether or not it is stored yet."""
        record = stored_record(raw, self._field)
        has_mark = is_marked(raw, self._field)
        if record is not None and phases.is_up_to_date(raw, record, value) and not has_mark:
            return record
        evidence = RecordEvidence(
            raw=raw,
            record=record,
            value=value,
            crd=await self.crd_uid(),
            is_marked=has_mark,
            is_result=is_result,
        )
        if phases.depends_on_manager(evidence):
            evidence = dataclasses.replace(evidence, is_stored_by_operator=await self._is_stored_by_operator(raw))
        return phases.updated(evidence, self._state.clock.wall())

    async def absence(self, raw: Raw) -> Absence:
        record = stored_record(raw, self._field)
        if record is None or not record.is_short or record.is_for(raw):
            return phases.absence(raw, record)
        lists = await self._lists(raw)  # an object waits if its original is in a list that has failed
        return phases.absence(raw, record, has_original=lists.has(record.uid))

    async def usage(self, raw: Raw, value: Any) -> Usage:
        """Return the other objects that have an ID, and the namespaces that could not be listed."""
        digest = digest_of(value)
        lists = await self._lists(raw)
        holders: list[Peer] | None = _holders(lists, raw, digest)
        if holders and lists.is_reused:
            holders = await self._read_again(holders)
        if holders is None:
            lists = await self._lists(raw, may_reuse=False)
            holders = _holders(lists, raw, digest)
        gaps = await map_concurrently(lambda failure: self._gap(raw, failure), lists.failures)
        holders += self._cached(
            {gap.namespace for gap in gaps if gap.presence in (Presence.EXISTS, Presence.MAYBE_GONE)}
        )
        return Usage([peer for peer in holders if peer.digest == digest and peer.uid != identity(raw)], gaps)

    async def for_deletion(self, raw: Raw) -> DeletionEvidence:
        """Return what decides whether an object with an ID may delete its resource."""
        value = stored_id(raw, self._field)
        phase = (await self.current_record(raw, value)).phase
        if phase.keeps_resource:
            return DeletionEvidence(phase)
        usage = await self.usage(raw, value)
        evidence = DeletionEvidence(phase=phase, owners=decisions.co_owners(usage.holders, value), gaps=usage.gaps)
        if evidence.owners and decisions.takes_precedence(phase, evidence.owners):
            return dataclasses.replace(evidence, is_stored_by_operator=await self._is_stored_by_operator(raw))
        return evidence

    async def for_overwritten_id(self, raw: Raw, value: Any) -> DeletionEvidence:
        """Return what decides whether an object may delete a resource that only its record and `find` still show."""
        usage = await self.usage(raw, value)
        return DeletionEvidence(Phase.CREATED, usage.holders, usage.gaps)

    async def _lists(self, raw: Raw, *, may_reuse: bool = True) -> Lists:
        call = self._call
        if call.is_gone and call.subject.attempt > 1:
            may_reuse = False  # the object may have been restored since the first attempt
        namespaces = call.controller.selection.namespaces
        return await call.writer.cancellable(
            lambda: self.peers.read(raw, namespaces, is_gone=call.is_gone, may_reuse=may_reuse)
        )

    async def _read_again(self, peers: list[Peer]) -> list[Peer] | None:
        """Return the present state of the objects that still exist, or `None` if they must be listed instead."""
        if len(peers) > FEW:
            return None
        try:
            bodies = await map_concurrently(self._get_live, [peer.stub for peer in peers])
        except ApiError:
            return None
        return [Peer.of(body, self._field) for body in bodies if body is not None]

    def _cached(self, namespaces: set[str | None]) -> list[Peer]:
        peers = []
        for store in self._call.controller.kind.primary_stores if namespaces else ():
            uids = [uid for (namespace, _), uid in store.names().items() if namespace in namespaces]
            peers += [Peer.of(body, self._field) for uid in uids if (body := store.get(uid)) is not None]
        return peers

    async def _gap(self, raw: Raw, failure: FailedList) -> Gap:
        """Find out whether a list has failed because its namespace or CRD is gone."""
        call = self._call
        if not (call.is_gone or isinstance(failure.error, Forbidden | NotFound)):
            raise failure.error  # retried like any other; only a delete handler's retries would end
        has_object = not call.is_gone and failure.namespace == scope_of(raw, call.controller.selection.namespaces)
        presence = None
        if isinstance(failure.error, NotFound) and call.is_gone and await self._is_kind_gone():
            presence = Presence.GONE
        elif isinstance(failure.error, Forbidden) and failure.namespace is not None and not has_object:
            presence = await self._presence(_NAMESPACES, failure.namespace)
        is_cached = call.controller.kind.has_cached_all(failure.namespace)
        return Gap(failure.namespace, failure.error, presence, failure.forbidden_for, is_cached)

    async def _is_kind_gone(self) -> bool:
        """Return whether discovery lacks all versions of the kind, and no CRD is known to contradict that."""
        presence = await self._presence(CRDS, self._resource.kind_name)
        if presence not in (Presence.GONE, Presence.MAYBE_GONE):
            return False
        try:
            await self._call.writer.preferred_version(self._resource)
        except ApiError as error:
            return isinstance(error, NotFound)
        return False

    async def _presence(self, resource: Resource, name: str) -> Presence | None:
        """Return whether a namespace or CRD exists, or `None` if a retry may tell."""
        try:
            return Presence.MAYBE_GONE if is_deleting(await self._get_optional(resource, name)) else Presence.EXISTS
        except Forbidden:
            return Presence.MAYBE_GONE
        except ApiError as error:
            return Presence.GONE if isinstance(error, NotFound) and error.is_about_an_object else None

    async def _is_stored_by_operator(self, raw: Raw) -> bool:
        """Return whether `managedFields` show that this operator wrote an ID, and no client that copied a status."""
        live = None if self._call.is_gone else await self._get_live(raw)
        if live is None:
            return False
        if stored_id(live, self._field) != stored_id(raw, self._field):
            raise Conflict(f"status.{self._field} of {reference(raw)} has changed during the run")
        return _is_written_by(live, self._field, field_manager(self._state.settings.name, ""))

    async def _get_live(self, raw: Raw) -> Raw | None:
        try:
            return await self._call.writer.get_or_list(self._resource, raw)
        except ObjectGone:
            return None

    async def _get_optional(self, resource: Resource, name: str) -> Raw:
        """Read an object that the operator's RBAC rules need not cover."""
        with optional_request():
            return await self._call.writer.cancellable(lambda: self._state.cluster.get(resource, name))


def _holders(lists: Lists, raw: Raw, digest: str) -> list[Peer]:
    return [peer for peer in lists.holders(digest) if peer.uid != identity(raw)]


def _is_written_by(live: Raw, field: str, prefix: str) -> bool:
    """Return whether the field managers with a prefix own each part of a status field that has an owner."""
    ours: Raw = {}
    theirs: Raw = {}
    for entry in entries_of(live):
        if (owned := field_sets.node(field_sets.tree_of(entry), field_sets.path_of("status", field))) is None:
            continue
        if entry.get("manager", "").startswith(prefix):
            ours = field_sets.union(ours, {field: owned})
        else:
            theirs = field_sets.union(theirs, {field: owned})
    return bool(ours) and not field_sets.difference(theirs, ours)
