"""
Read and change the standard Kubernetes conditions in an object's status.

Changes are recorded here and later applied to the object's current conditions, which preserves those of other
controllers.
"""

import copy
import dataclasses
import datetime
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any

from opkit._core.api.names import DOMAIN, KEY
from opkit._redaction.text import redact

_TYPE = re.compile(f"({DOMAIN}/)?{KEY}")
_REASON = re.compile(r"[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?")
_LONGEST_TYPE, _LONGEST_REASON, _LONGEST_MESSAGE = 316, 1024, 32768

_STATUSES = {True: "True", False: "False", None: "Unknown"}


@dataclasses.dataclass(frozen=True)
class Condition:
    """
    Represent one status condition, with the standard Kubernetes field names.

    ```python
    ready = opkit.Condition("Ready", "False", "ImagePullFailed", "the image does not exist")
    assert ready.status == "False"
    ```
    """

    type: str
    """The condition's type in CamelCase, such as `Ready`."""

    status: str
    """`True`, `False` or `Unknown`, as a string."""

    reason: str
    """A machine-readable reason in CamelCase, such as `AllReplicasReady`."""

    message: str = ""
    """A human-readable explanation."""

    lastTransitionTime: str | None = None
    """The time when `status` last changed (RFC 3339, UTC)."""

    observedGeneration: int | None = None
    """The object's `metadata.generation` when the condition was set."""


class Conditions:
    """
    Read and change the conditions of the reconciled object. Changes are sent with the handler's `patch`.

    Iterating yields `opkit.Condition` values, including the changes made so far. `lastTransitionTime` changes only with
    the status, and nothing is sent if nothing changed. Conditions of other controllers are preserved.

    ```python
    def reconcile(conditions: opkit.Conditions):
        conditions.set("Ready", True, "AllReplicasReady", "2 of 2 replicas are ready")
    ```
    """

    def __init__(
        self, body: Mapping[str, Any], now: Callable[[], datetime.datetime], *, has_generation: bool = True
    ) -> None:
        """
        Start from the conditions in `body`. `now` returns the current time in UTC.

        `has_generation=False` omits `observedGeneration`, for kinds where a status write also increases the generation.
        """
        self._stored = stored(body) or []
        self._generation: int | None = (body.get("metadata") or {}).get("generation") if has_generation else None
        self._now = now
        self._changes: dict[str, Condition | None] = {}
        self._was_read = False

    def set(self, type: str, status: bool | str | None, reason: str, message: str = "") -> bool:
        """
        Set a condition, and return whether anything changed.

        `status` is `True`, `False`, `None` for unknown, or one of the strings `"True"`, `"False"` and `"Unknown"`. If a
        type is set several times in one reconcile, the last call wins. Raises `ValueError` for an invalid condition.
        """
        word = _STATUSES.get(status, "") if status is None or isinstance(status, bool) else status
        _check(type, word, reason, message)
        # The server replaces lone surrogates (common in file names), so the message would always appear changed.
        message = redact(message)[:_LONGEST_MESSAGE].encode("utf-8", "replace").decode()
        since = self._now().strftime("%Y-%m-%dT%H:%M:%SZ")
        return self._change(type, Condition(type, word, reason, message, since, self._generation))

    def remove(self, type: str) -> bool:
        """Remove a condition, and return whether it existed."""
        return self._change(type, None)

    def get(self, type: str) -> Condition | None:
        """Return the condition of this type, or `None`."""
        return next((one for one in self if one.type == type), None)

    def is_true(self, type: str) -> bool:
        """Return whether the condition of this type has the status `"True"`."""
        return any(one.type == type and one.status == "True" for one in self)

    def __iter__(self) -> Iterator[Condition]:
        self._was_read = True
        return map(_read, self._seen())

    def _change(self, type: str, wanted: Condition | None) -> bool:
        before = self._seen()
        self._changes[type] = wanted
        return self._seen() != before

    def _seen(self) -> list[dict[str, Any]]:
        return applied(self, self._stored)


def are_changed(conditions: Conditions) -> bool:
    """Return whether a handler set or removed any condition, even without changing its value."""
    return bool(conditions._changes)


def is_changed(conditions: Conditions, type: str) -> bool:
    """Return whether a handler set or removed the condition of this type, even without changing its value."""
    return type in conditions._changes


def without_changes(conditions: Conditions, types: Collection[str]) -> Conditions:
    """Return a copy of a handler's changes without those to these types."""
    rest = copy.copy(conditions)
    rest._changes = {type_: wanted for type_, wanted in dict(conditions._changes).items() if type_ not in types}
    return rest


def were_read(conditions: Conditions) -> bool:
    """Return whether a handler looked at any condition."""
    return conditions._was_read


def applied(conditions: Conditions, to: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """
    Apply a handler's changes to a list of conditions.

    Existing conditions keep their position and unknown fields, and new ones are appended. Duplicates of a changed type
    are removed.
    """
    # Copy, because a thread started by the handler may still be changing them.
    changes = dict(conditions._changes)
    result, met = [], set()
    for one in to:
        if one["type"] not in changes:
            result.append(one)
        elif one["type"] not in met:
            met.add(one["type"])
            if (wanted := changes[one["type"]]) is not None:
                result.append(_updated(one, wanted))
    new = (wanted for type, wanted in changes.items() if type not in met and wanted is not None)
    return result + [_updated({}, wanted) for wanted in new]


def stored(body: Mapping[str, Any]) -> list[dict[str, Any]] | None:
    """Return the conditions in a body, or `None` if `status.conditions` is not a list of conditions."""
    status = body.get("status")
    found = status.get("conditions") if isinstance(status, Mapping) else None
    if found is None:
        return []
    if isinstance(found, list) and all(isinstance(one, dict) and isinstance(one.get("type"), str) for one in found):
        return found
    return None


def false_ready(body: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return an object's `Ready` condition if it is False."""
    # This runs for every change, so it does not check all conditions as `stored` does.
    status = body.get("status")
    found = status.get("conditions") if isinstance(status, dict) else None
    for one in found if isinstance(found, list) else ():
        if isinstance(one, dict) and one.get("type") == "Ready":
            return one if one.get("status") == "False" else None
    return None


def _updated(one: Mapping[str, Any], wanted: Condition) -> dict[str, Any]:
    """Return a stored condition updated to `wanted`. An absent field equals an empty one."""
    result = {**one}
    if one.get("status") != wanted.status:
        result.update(type=wanted.type, status=wanted.status, lastTransitionTime=wanted.lastTransitionTime)
    for field, text in (("reason", wanted.reason), ("message", wanted.message)):
        if not one or one.get(field, "") != text:
            result[field] = text
    if wanted.observedGeneration is None:
        result.pop("observedGeneration", None)
    elif result != one or one.get("observedGeneration") is not None:
        # Do not write only to add this field: many schemas lack it, so it would be pruned every time.
        result["observedGeneration"] = wanted.observedGeneration
    if result != one:
        # The standard schema requires these fields, but the original writer may have omitted them.
        for field, value in (("message", ""), ("lastTransitionTime", wanted.lastTransitionTime)):
            if result.get(field) is None:
                result[field] = value
    return result


def _read(one: Mapping[str, Any]) -> Condition:
    return Condition(
        type=one["type"],
        status=one.get("status") or "Unknown",
        reason=one.get("reason") or "",
        message=one.get("message") or "",
        lastTransitionTime=one.get("lastTransitionTime"),
        observedGeneration=one.get("observedGeneration"),
    )


def is_condition_type(type: object) -> bool:
    """Return whether the standard condition schema accepts a value as `type`."""
    return isinstance(type, str) and len(type) <= _LONGEST_TYPE and _TYPE.fullmatch(type) is not None


def _check(type: str, status: str, reason: str, message: str) -> None:
    """Raise `ValueError` if the standard condition schema would reject these values."""
    if not is_condition_type(type):
        raise ValueError(f"the type of a condition must be a word such as Ready or example.com/Ready, not {type!r}")
    if status not in _STATUSES.values():
        raise ValueError(f"the status of the condition {type} must be True, False or None (unknown), not {status!r}")
    if not isinstance(reason, str) or len(reason) > _LONGEST_REASON or not _REASON.fullmatch(reason):
        raise ValueError(f"the reason of the condition {type} must be one word in CamelCase, not {reason!r}")
    if not isinstance(message, str) or len(message) > _LONGEST_MESSAGE:
        raise ValueError(
            f"the message of the condition {type} must be a string of at most {_LONGEST_MESSAGE} characters"
        )
