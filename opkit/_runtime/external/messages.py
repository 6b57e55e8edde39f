"""Describe the problems of an external resource, with the kubectl commands that resolve them."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import metadata
from opkit._core.api.external_records import ExternalRecord, Phase, record_key, token_of
from opkit._core.reconcile.report import Subject
from opkit._core.safe_text import safe_repr
from opkit._runtime.external.peers import Peer
from opkit.errors import shortened


def shown(value: Any) -> str:
    """Return an ID, or text from an annotation, as it appears in a message."""
    return shortened(safe_repr(value), 200)


@dataclasses.dataclass(frozen=True, slots=True)
class Messages:
    """Build the messages about one status field of an object."""

    subject: Subject
    field: str

    def unknown_outcome(self, token: str) -> str:
        """Describe an attempt whose result can't be looked up."""
        return (
            f"an earlier attempt may have created the resource for status.{self.field}, with the token {token}, "
            f"and there is no find= function to look for it. If it exists, store it: {self._store}. "
            f"If not, run: {self._unmark}. Either takes effect within a minute"
        )

    def not_restored(self, record: ExternalRecord) -> str:
        """Describe a restored object that waits for its ID."""
        return (
            f"this object was restored without status.{self.field}, so opkit creates no second external resource. "
            f"Store the ID from the backup{self._former_token(record)}: {self._store}. "
            f"To create a new, empty resource instead, run: {self._unmark}. Either takes effect within a minute"
        )

    def never_restored(self, record: ExternalRecord) -> str:
        """Describe a restored object that is deleted before it has got its ID."""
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
        """Describe a copy that uses the original's resource."""
        return (
            f"status.{self.field} was copied or restored from an object that may still exist, in this or another "
            f"cluster. This object uses the external resource {shown(value)}, but will not delete it. "
            f"To hand it over to this object, run: {self._unmark}"
        )

    def imported(self, value: Any) -> str:
        """Describe an import, an adoption or a handover."""
        return f"This object now owns the external resource {shown(value)}, which its finalizers may delete"

    def replaced(self, value: Any, token: str) -> str:
        """Describe an ID that was overwritten."""
        return (
            f"status.{self.field} was changed to {shown(value)}. The external resource that was created for this "
            f"object, with the token {token}, may still exist"
        )

    def taken(self) -> str:
        """Describe a result of `find` that is another object's. It names neither, as they may be another tenant's."""
        return (
            f"find() returned an ID that another object has in status.{self.field}, so it is not adopted. Choose "
            f"another name for the resource, or store the ID if this object should have it: {self._store}"
        )

    def kept(self, value: Any, owners: Sequence[Peer]) -> str:
        """Describe a resource that is not deleted with an object."""
        reason = f"{owners[0].path} has the same ID" if owners else "it was copied or restored from another object"
        return (
            f"The external resource {shown(value)} is not deleted with this object: "
            f"finalizers don't get status.{self.field}, because {reason}"
        )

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
    def _unmark(self) -> str:
        return f"`kubectl annotate {self._target} {record_key(self.field)}-`"
