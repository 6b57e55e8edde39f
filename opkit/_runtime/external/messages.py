"""Describe the problems of an external resource, with the kubectl commands that resolve them."""

import dataclasses
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import identity, metadata
from opkit._core.api.external_records import ExternalRecord, Phase, mark_key, record_key, token_of
from opkit._core.reconcile.report import Subject
from opkit._core.safe_text import safe_repr
from opkit._runtime.external.decisions import DeletionEvidence, Gap, open_gaps
from opkit.errors import Forbidden, shortened


def shown(value: Any) -> str:
    """Return an ID, or text from an annotation, as it appears in a message."""
    return shortened(safe_repr(value), 200)


def _places(gaps: Sequence[Gap]) -> str:
    if gaps[0].namespace is None:
        return "in the cluster"
    return f"in the namespace {gaps[0].namespace}" + (f" and {len(gaps) - 1} more" if len(gaps) > 1 else "")


@dataclasses.dataclass(frozen=True, slots=True)
class Messages:
    subject: Subject
    field: str

    def unknown_outcome(self, token: str) -> str:
        """Describe an attempt whose result can't be looked up."""
        return (
            f"an earlier attempt may have created the resource for status.{self.field}, with the token {token}, "
            f"and there is no find= function to look for it. If it exists, store it: {self._import}. "
            f"If not, run: {self._remove_record}. Either takes effect within a minute"
        )

    def not_restored(self, record: ExternalRecord) -> str:
        return (
            f"this object was restored without status.{self.field}, so opkit creates no second external resource. "
            f"Store the ID from the backup{self._former_token(record)}: {self._store}. "
            f"To create a new, empty resource instead, run: {self._remove_record}. Either takes effect within a minute"
        )

    def never_restored(self, record: ExternalRecord) -> str:
        return (
            f"This object was restored without status.{self.field}, "
            f"so the external resource{self._former_token(record)} is not deleted with it"
        )

    def not_found_yet(self, grace: float) -> str:
        """Describe an attempt whose resource may yet appear."""
        return (
            f"an earlier attempt may have created the resource for status.{self.field}, but find() does not see it; "
            f"it counts as missing once find() has seen nothing for {grace:g} s"
        )

    def too_new(self) -> str:
        """Describe a resource that is forgotten within its grace period."""
        return (
            f"status.{self.field} is not forgotten yet, because the service may not show a resource this new; "
            "if the handler has deleted it, pass grace=0 to forget()"
        )

    def copied(self, record: ExternalRecord) -> str:
        """Describe a copy that gets a resource of its own."""
        source = shown(record.path or record.uid)
        return f"This object is a copy of {source} without status.{self.field}, so it gets a new external resource"

    def shared(self, value: Any) -> str:
        return (
            f"status.{self.field} was copied or restored from an object that may still exist, in this or another "
            f"cluster. This object uses the external resource {shown(value)}, but will not delete it. "
            f"To hand it over to this object, run: {self._mark}"
        )

    def unconfirmed(self, value: Any) -> str:
        return (
            f"No record shows that this object owns the external resource {shown(value)}: another client has set "
            f"status.{self.field}, or removed the annotation {record_key(self.field)}. This object uses the resource, "
            f"but will not delete it. If no other object owns it, in any cluster, run: {self._mark}"
        )

    def invalid_mark(self) -> str:
        return (
            f"The annotation {mark_key(self.field)} is ignored, because its value is not this object's UID. "
            f"To let this object delete its external resource, run: {self._mark}"
        )

    def cleared(self) -> str:
        return (
            f"status.{self.field} was cleared, and opkit can't recover an imported ID, so this object gets a new "
            "external resource. The earlier one may still exist, and will not be deleted"
        )

    def imported(self, value: Any) -> str:
        """Describe an import, an adoption or a handover."""
        return f"This object now owns the external resource {shown(value)}, which its finalizers may delete"

    def replaced(self, value: Any, token: str) -> str:
        return (
            f"status.{self.field} was changed to {shown(value)}. The external resource that was created for this "
            f"object, with the token {token}, may still exist"
        )

    def taken(self) -> str:
        """Describe a result of `find` that is another object's. It names neither, as they may be another tenant's."""
        return (
            f"find() returned an ID that another object has in status.{self.field}, so it is not adopted. Choose "
            f"another name for the resource, or store the ID if this object should have it: {self._import}"
        )

    def kept(self, value: Any, evidence: DeletionEvidence) -> str:
        if evidence.owners:
            reason = f"{evidence.owners[0].path} has the same ID"
        elif gaps := open_gaps(evidence.gaps):
            reason = f"an object {_places(gaps)} may have the same ID, and the operator may not list them"
        elif evidence.phase is Phase.UNCONFIRMED:
            reason = (
                "no record shows that it owns the resource. If no object in any cluster uses it, delete it yourself"
            )
        else:
            reason = "it was copied or restored from another object"
        return (
            f"The external resource {shown(value)} is not deleted with this object: "
            f"finalizers don't get status.{self.field}, because {reason}"
        )

    def unlisted(self, gaps: Sequence[Gap]) -> str:
        """Describe the failed lists for which a deletion or an adoption waits."""
        return (
            f"opkit can't check whether another object has the resource of status.{self.field}, so it is neither "
            f"deleted nor adopted yet. {self._failed_list(gaps)}"
        )

    def skipped(self, gaps: Sequence[Gap]) -> str:
        """Describe the failed lists without which a deletion proceeds."""
        start = f"The cleanup gets status.{self.field}"
        if unread := open_gaps(gaps):
            return f"{start} without a complete check for other objects with that ID. {self._failed_list(unread)}"
        if isinstance(gaps[0].error, Forbidden):
            return f"{start}. The namespace {gaps[0].namespace} no longer exists; remove it from --watch-namespace"
        return f"{start} without a check for other objects with that ID, because the CRD was deleted"

    def _failed_list(self, gaps: Sequence[Gap]) -> str:
        first = gaps[0]
        text = f"Failed to list {self.subject.resource.kind_name} {_places(gaps)}: {first.error}"
        if not isinstance(first.error, Forbidden):
            return text
        alternative = ", or remove the namespace from --watch-namespace" if first.namespace else ""
        return f"{text}. Allow the operator to list them{alternative}"

    def _former_token(self, record: ExternalRecord) -> str:
        if record.phase not in (Phase.CREATING, Phase.CREATED):
            return ""
        return f" (token {token_of(record.uid, self.field, record.serial)}, according to the annotation)"

    @property
    def _target(self) -> str:
        meta = metadata(self.subject.body)
        option = f" -n {meta['namespace']}" if meta.get("namespace") else ""
        return f"{self.subject.resource.kind_name} {meta['name']}{option}"

    @property
    def _store(self) -> str:
        patch = f'{{"status": {{"{self.field}": "..."}}}}'
        return f"`kubectl patch {self._target} --subresource status --type merge -p '{patch}'`"

    @property
    def _import(self) -> str:
        # In this order, because the finalizers of a terminating object run as soon as it has the ID.
        return f"{self._mark}, and then {self._store}"

    @property
    def _mark(self) -> str:
        # Flux removes the fields of kubectl's own field managers.
        mark = f"{mark_key(self.field)}={identity(self.subject.body)}"
        return f"`kubectl annotate {self._target} {mark} --overwrite --field-manager=handover`"

    @property
    def _remove_record(self) -> str:
        return f"`kubectl annotate {self._target} {record_key(self.field)}-`"
