"""Delete an object, or set its `deletionTimestamp` if it has finalizers. The garbage collector deletes dependents."""

import dataclasses

from opkit._apiserver import errors
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.records import Record
from opkit._apiserver.writes.context import NAMESPACES, WriteContext
from opkit._apiserver.writes.options import DeleteOptions
from opkit._core.api.body import Raw

ORPHAN, FOREGROUND = "orphan", "foregroundDeletion"
# These kinds orphan their Pods unless a propagation policy is given.
_ORPHANING = frozenset({("batch", "jobs"), ("", "replicationcontrollers")})
# As in kube-apiserver, kube-node-lease is not protected.
_PROTECTED_NAMESPACES = frozenset({"default", "kube-public", "kube-system"})


@dataclasses.dataclass(frozen=True, slots=True)
class DeleteResult:
    """Hold a deleted object. Unless `is_gone`, it still exists and waits for its finalizers."""

    record: Record
    is_gone: bool


def delete(context: WriteContext, endpoint: Endpoint, record: Record, options: DeleteOptions) -> DeleteResult:
    """Delete an object or mark it for deletion. Raises 409 if a precondition fails."""
    kind = endpoint.kind
    _check_preconditions(kind, record, options)
    if is_protected(kind, record.name):
        raise errors.forbidden(kind, record.name, "this namespace may not be deleted")
    if context.webhooks.dispatcher.current is not None:
        endpoint.prefetch([record])  # for the response, because a request can't wait after its write
    if (admission := context.admission(endpoint, "DELETE", record.name, record.namespace, options)) is not None:
        admission.validate(None, endpoint.decode(record))
    body = record.body()
    meta = body["metadata"]
    if meta.get("deletionTimestamp"):
        return _delete_again(context, kind, body, record, options)
    finalizers = list(meta.get("finalizers") or ())
    finalizers += _added_finalizers(kind, options.propagation, finalizers)
    # A namespace waits until it is empty, even without finalizers in its metadata.
    needs_finalization = bool(finalizers) or _is_namespace(kind)
    if options.dry_run:
        return DeleteResult(record, is_gone=not needs_finalization)
    if not needs_finalization:
        return DeleteResult(context.storage.remove(kind.key, record), is_gone=True)
    meta["finalizers"] = finalizers
    if not finalizers:
        del meta["finalizers"]
    return DeleteResult(_mark_for_deletion(context, kind, body, record), is_gone=False)


def is_protected(kind: Kind, name: str) -> bool:
    """Return whether an object is one of the namespaces that can't be deleted."""
    return _is_namespace(kind) and name in _PROTECTED_NAMESPACES


def _delete_again(context: WriteContext, kind: Kind, body: Raw, record: Record, options: DeleteOptions) -> DeleteResult:
    """Replace the propagation policy of a terminating object, if the request names another."""
    if options.propagation is None or options.dry_run or crds.is_crd(kind) or _is_namespace(kind):
        return DeleteResult(record, is_gone=False)
    before = body["metadata"].get("finalizers") or []
    finalizers = [name for name in before if name not in (ORPHAN, FOREGROUND)]
    finalizers += _added_finalizers(kind, options.propagation, finalizers)
    if set(finalizers) == set(before):
        return DeleteResult(record, is_gone=False)
    if not finalizers:
        return DeleteResult(context.storage.remove(kind.key, record), is_gone=True)
    body["metadata"]["finalizers"] = finalizers
    return DeleteResult(context.storage.commit(kind.key, body, record, record.stored_as), is_gone=False)


def _mark_for_deletion(context: WriteContext, kind: Kind, body: Raw, record: Record) -> Record:
    meta = body["metadata"]
    time = context.stamps.time()
    meta["deletionTimestamp"] = time
    if not _is_namespace(kind):
        meta["deletionGracePeriodSeconds"] = 0
    else:
        body["status"] = {**(body.get("status") or {}), "phase": "Terminating"}
    # As in kube-apiserver. This lets operators that filter by generation see the deletion.
    if meta.get("generation"):
        meta["generation"] += 1
    if crds.is_crd(kind):
        status = body.setdefault("status", {})
        message = "CustomResource deletion is in progress"
        condition = crds.condition("Terminating", True, "InstanceDeletionInProgress", message, time)
        status["conditions"] = [*(status.get("conditions") or ()), condition]
    return context.storage.commit(kind.key, body, record, record.stored_as)


def _added_finalizers(kind: Kind, propagation: str | None, finalizers: list[str]) -> list[str]:
    if crds.is_crd(kind):
        # The CRD must outlive its objects, or their finalizers could not be removed.
        return [crds.CLEANUP_FINALIZER]
    if propagation is None and kind.key in _ORPHANING and FOREGROUND not in finalizers:
        propagation = "Orphan"
    added = {"Orphan": ORPHAN, "Foreground": FOREGROUND}.get(propagation or "")
    return [added] if added and added not in finalizers else []


def _is_namespace(kind: Kind) -> bool:
    return kind.key == NAMESPACES


def _check_preconditions(kind: Kind, record: Record, options: DeleteOptions) -> None:
    for word, requested, actual, guess in (
        ("UID", options.uid, record.uid, "deleted and then recreated"),
        ("ResourceVersion", options.version, str(record.version), "modified"),
    ):
        if requested is not None and requested != actual:
            # Here, kube-apiserver names the kind instead of the resource.
            named = dataclasses.replace(kind, plural=kind.kind)
            message = (
                f"the {word} in the precondition ({requested}) does not match the {word} in record ({actual})."
                f" The object might have been {guess}"
            )
            raise errors.conflict(named, record.name, message)
