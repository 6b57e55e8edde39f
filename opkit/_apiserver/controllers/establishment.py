"""
Simulate the CRD controllers: check the names of new CRDs for conflicts, establish them, and clean up deleted ones.

Deleting a CRD removes its custom objects, then the CRD, and then its API routes. Each change to a CRD triggers one
step, whose write triggers the next, so a kind is served as soon as its CRD is stored.
"""

import dataclasses
from collections.abc import Iterable

from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Commit
from opkit._apiserver.writes.context import WriteContext
from opkit._apiserver.writes.delete import delete
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.update import patch
from opkit._core.api.body import Raw

_NAMES_REJECTED = b'"type":"NamesAccepted","status":"False"'


def on_commit(context: WriteContext, commit: Commit) -> None:
    """Establish or clean up a changed CRD, and finish deleting one once its last custom object is gone."""
    # As in kube-apiserver, the objects of a deleted CRD are removed without admission.
    if context.webhooks.dispatcher.current is not None:
        with context.webhooks.dispatcher.running(None):
            on_commit(context, commit)
    elif commit.key == crds.KEY:
        if commit.body is None:
            _on_crd_deleted(context, commit.record)
        else:
            _reconcile_crd(context, commit.body, commit.record)
    elif commit.body is None and (kind := context.catalog[commit.key]).has_crd:
        _remove_finalizer_if_empty(context, kind)


def _reconcile_crd(context: WriteContext, body: Raw, record: Record) -> None:
    """Advance a CRD by one step: accept its names, establish it or clean it up."""
    time = context.stamps.time()
    result = _check_names(body, context.catalog.all())
    if result is not None:
        _write_status(context, body, _status_with_names(body, result, time), record)
    elif crds.has_condition(body, "Established"):
        _serve(context, crds.kind_of(body), record)
        if _awaits_cleanup(body):
            _delete_objects(context, crds.kind_of(body))
    elif crds.has_condition(body, "NamesAccepted"):
        # Serve the kind first, because clients use it as soon as they see the condition.
        _serve(context, crds.kind_of(body), record)
        message = "the initial names have been accepted"
        condition = crds.condition("Established", True, "InitialNamesAccepted", message, time)
        _write_status(context, body, _with_condition(body["status"], condition), record)
    elif _awaits_cleanup(body):
        _remove_finalizer_if_empty(context, crds.kind_of(body))


def _serve(context: WriteContext, defined: Kind, record: Record) -> None:
    known = context.catalog.get(defined.key)
    if known is not None:
        is_same = _stored_schema(known) == _stored_schema(defined)
        defined = dataclasses.replace(defined, revised=known.revised if is_same else record.version)
    context.catalog.install(defined)


def _write_status(context: WriteContext, body: Raw, status: Raw, record: Record) -> None:
    new = {**body, "metadata": dict(body["metadata"]), "status": status}
    # Commit directly, because the server's own writes have no field manager.
    context.storage.commit(crds.KEY, new, record)


def _on_crd_deleted(context: WriteContext, record: Record) -> None:
    """Stop serving a deleted CRD's kind, and check again the CRDs of its group whose names were rejected."""
    plural, _, group = record.name.partition(".")
    kind = context.catalog.get((group, plural))
    if kind is not None and kind.has_crd:
        context.catalog.uninstall(kind)
    for other in list(context.storage[crds.KEY].all()):
        if other.name.partition(".")[2] == group and _NAMES_REJECTED in other.data:
            _reconcile_crd(context, other.body(), other)


def _delete_objects(context: WriteContext, defined: Kind) -> None:
    endpoint = Endpoint(defined, defined.versions[0])
    for record in context.records(endpoint):
        # An earlier deletion may have cascaded to this object.
        if context.find(endpoint, record.name, record.namespace) is record:
            delete(context, endpoint, record, DeleteOptions())
    _remove_finalizer_if_empty(context, defined)


def _remove_finalizer_if_empty(context: WriteContext, defined: Kind) -> None:
    """Remove the cleanup finalizer from a CRD that is being deleted, once it has no objects."""
    endpoint = context.catalog.endpoint(crds.GROUP, "v1", crds.PLURAL)
    record = context.find(endpoint, defined.qualified)
    is_served = context.catalog.get(defined.key) is not None
    if record is None or (is_served and len(context.storage[defined.key])):
        return
    body = endpoint.decode(record)
    if _awaits_cleanup(body):
        rest = [name for name in body["metadata"]["finalizers"] if name != crds.CLEANUP_FINALIZER]
        change = {"metadata": {"finalizers": rest}}
        patch(context, endpoint, record.name, None, change, "merge", Options())


def _stored_schema(kind: Kind) -> Raw | None:
    return next((version.schema.source for version in kind.versions if version.is_storage and version.schema), None)


def _awaits_cleanup(body: Raw) -> bool:
    meta = body["metadata"]
    has_finalizer = crds.CLEANUP_FINALIZER in (meta.get("finalizers") or ())
    return has_finalizer and bool(meta.get("deletionTimestamp"))


@dataclasses.dataclass(frozen=True, slots=True)
class _NamingResult:
    names: Raw
    reason: str = "NoConflicts"
    message: str = "no conflicts found"

    @property
    def is_accepted(self) -> bool:
        return self.reason == "NoConflicts"


def _check_names(body: Raw, kinds: Iterable[Kind]) -> _NamingResult | None:
    """Check a CRD's requested names for conflicts. Returns `None` if its status is already up to date."""
    wanted: Raw = body["spec"]["names"]
    status = body["status"]
    accepted: Raw = status.get("acceptedNames") or {}
    if wanted == accepted:
        return None
    plural, group = wanted["plural"], body["spec"]["group"]
    others = [kind for kind in kinds if kind.group == group and kind.plural != plural and not kind.is_plain_storage]
    resources = {name for kind in others for name in (kind.plural, kind.singular, *kind.short_names)}
    words = {name for kind in others for name in (kind.kind, kind.list_kind or f"{kind.kind}List")}
    result = _NamingResult({**accepted, "categories": wanted.get("categories")})
    for field, reason, used in (
        ("plural", "PluralConflict", resources),
        ("singular", "SingularConflict", resources),
        ("shortNames", "ShortNamesConflict", resources),
        ("kind", "KindConflict", words),
        ("listKind", "ListKindConflict", words),
    ):
        result = _with_name(result, field, wanted.get(field), reason, used)
    names = {field: name for field, name in result.names.items() if name or field in ("plural", "kind")}
    result = dataclasses.replace(result, names=names)
    is_recorded = any(
        item["type"] == "NamesAccepted" and item["reason"] == result.reason for item in _conditions(status)
    )
    return None if names == accepted and is_recorded else result


def _with_name(
    result: _NamingResult, field: str, name: str | list[str] | None, reason: str, used: set[str]
) -> _NamingResult:
    given = name if isinstance(name, list) else [name] if name else []
    taken = [f'"{one}" is already in use' for one in given if one in used]
    if taken:
        return _NamingResult(result.names, reason, taken[0] if len(taken) == 1 else f"[{', '.join(taken)}]")
    return dataclasses.replace(result, names={**result.names, field: name})


def _status_with_names(body: Raw, result: _NamingResult, time: str) -> Raw:
    """Return a CRD's status with `acceptedNames` and the conditions set from the result of the name conflict check."""
    updated: Raw = {**body["status"], "acceptedNames": result.names}
    condition = crds.condition("NamesAccepted", result.is_accepted, result.reason, result.message, time)
    updated = _with_condition(updated, condition)
    if crds.has_condition(body, "Established"):
        return updated
    reason, message = ("NotAccepted", "not all names are accepted")
    if result.is_accepted:
        reason, message = ("Installing", "the initial names have been accepted")
    return _with_condition(updated, crds.condition("Established", False, reason, message, time))


def _with_condition(status: Raw, condition: Raw) -> Raw:
    """Return a copy of a CRD's status with this condition added, or replacing the one of the same type."""
    conditions = _conditions(status)
    if all(item["type"] != condition["type"] for item in conditions):
        return {**status, "conditions": [*conditions, condition]}
    return {**status, "conditions": [condition if item["type"] == condition["type"] else item for item in conditions]}


def _conditions(status: Raw) -> list[Raw]:
    return list(status.get("conditions") or ())
