"""Check a CRD's names for conflicts with other kinds in its API group, and set its `NamesAccepted` condition."""

import dataclasses
from collections.abc import Iterable

from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Kind
from opkit._core.api.body import Raw


@dataclasses.dataclass(frozen=True, slots=True)
class NamingResult:
    """Store a CRD's accepted names and the last naming conflict, if any."""

    names: Raw
    reason: str = "NoConflicts"
    message: str = "no conflicts found"

    @property
    def is_accepted(self) -> bool:
        return self.reason == "NoConflicts"


def check_names(body: Raw, kinds: Iterable[Kind]) -> NamingResult | None:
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
    result = NamingResult({**accepted, "categories": wanted.get("categories")})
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
    result: NamingResult, field: str, name: str | list[str] | None, reason: str, used: set[str]
) -> NamingResult:
    given = name if isinstance(name, list) else [name] if name else []
    taken = [f'"{one}" is already in use' for one in given if one in used]
    if taken:
        return NamingResult(result.names, reason, taken[0] if len(taken) == 1 else f"[{', '.join(taken)}]")
    return dataclasses.replace(result, names={**result.names, field: name})


def status(body: Raw, result: NamingResult, time: str) -> Raw:
    """Return a CRD's status with `acceptedNames` and the conditions set from the result of the name conflict check."""
    updated: Raw = {**body["status"], "acceptedNames": result.names}
    condition = crds.condition("NamesAccepted", result.is_accepted, result.reason, result.message, time)
    updated = with_condition(updated, condition)
    if crds.has_condition(body, "Established"):
        return updated
    reason, message = ("NotAccepted", "not all names are accepted")
    if result.is_accepted:
        reason, message = ("Installing", "the initial names have been accepted")
    return with_condition(updated, crds.condition("Established", False, reason, message, time))


def with_condition(status: Raw, condition: Raw) -> Raw:
    """Return a copy of a CRD's status with this condition added, or replacing the one of the same type."""
    conditions = _conditions(status)
    if all(item["type"] != condition["type"] for item in conditions):
        return {**status, "conditions": [*conditions, condition]}
    return {**status, "conditions": [condition if item["type"] == condition["type"] else item for item in conditions]}


def _conditions(status: Raw) -> list[Raw]:
    return list(status.get("conditions") or ())
