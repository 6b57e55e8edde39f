"""
Which names a definition is given: those that no other kind of its group has.

Takes a definition and the kinds that are served; gives a verdict, and the status that tells it. Never serves a kind.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable

from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Kind
from opkit._core.api.body import Raw


@dataclasses.dataclass(frozen=True, slots=True)
class Verdict:
    """The names that a definition has from now on, and the last of those that it can't have."""

    names: Raw
    reason: str = "NoConflicts"
    message: str = "no conflicts found"

    @property
    def is_accepted(self) -> bool:
        return self.reason == "NoConflicts"


def judge(body: Raw, kinds: Iterable[Kind]) -> Verdict | None:
    """Judge the names that a definition asks for; nothing if that has been told already."""
    wanted: Raw = body["spec"]["names"]
    status = body["status"]
    accepted: Raw = status.get("acceptedNames") or {}
    if wanted == accepted:
        return None
    plural, group = wanted["plural"], body["spec"]["group"]
    others = [kind for kind in kinds if kind.group == group and kind.plural != plural]
    resources = {name for kind in others for name in (kind.plural, kind.singular, *kind.short_names)}
    words = {name for kind in others for name in (kind.kind, kind.list_kind or f"{kind.kind}List")}
    verdict = Verdict({**accepted, "categories": wanted.get("categories")})
    for field, reason, used in (
        ("plural", "PluralConflict", resources),
        ("singular", "SingularConflict", resources),
        ("shortNames", "ShortNamesConflict", resources),
        ("kind", "KindConflict", words),
        ("listKind", "ListKindConflict", words),
    ):
        verdict = _with_name(verdict, field, wanted.get(field), reason, used)
    names = {field: name for field, name in verdict.names.items() if name or field in ("plural", "kind")}
    verdict = dataclasses.replace(verdict, names=names)
    is_told = any(item["type"] == "NamesAccepted" and item["reason"] == verdict.reason for item in _conditions(status))
    return None if names == accepted and is_told else verdict


def _with_name(verdict: Verdict, field: str, name: str | list[str] | None, reason: str, used: set[str]) -> Verdict:
    given = name if isinstance(name, list) else [name] if name else []
    taken = [f'"{one}" is already in use' for one in given if one in used]
    if taken:
        return Verdict(verdict.names, reason, taken[0] if len(taken) == 1 else f"[{', '.join(taken)}]")
    return dataclasses.replace(verdict, names={**verdict.names, field: name})


def status(body: Raw, verdict: Verdict, time: str) -> Raw:
    """The status of a definition after this verdict."""
    told: Raw = {**body["status"], "acceptedNames": verdict.names}
    mark = crds.condition("NamesAccepted", verdict.is_accepted, verdict.reason, verdict.message, time)
    told = with_condition(told, mark)
    if crds.has_condition(body, "Established"):
        return told
    reason, message = ("NotAccepted", "not all names are accepted")
    if verdict.is_accepted:
        reason, message = ("Installing", "the initial names have been accepted")
    return with_condition(told, crds.condition("Established", False, reason, message, time))


def with_condition(status: Raw, mark: Raw) -> Raw:
    """The status with this condition in the place of the one of its type."""
    conditions = _conditions(status)
    if all(item["type"] != mark["type"] for item in conditions):
        return {**status, "conditions": [*conditions, mark]}
    return {**status, "conditions": [mark if item["type"] == mark["type"] else item for item in conditions]}


def _conditions(status: Raw) -> list[Raw]:
    return list(status.get("conditions") or ())
