"""
Conditions: what an object's status says of how it is, each with the time since when that is so.

`Condition` is one of them, with the fields that all of Kubernetes uses. `Conditions` is what handlers are given to
change those of their object. Takes a body; gives the list as it should be. Never writes: a run's changes are applied to
whatever the server has when they are sent, so that the conditions of others stay.
"""

from __future__ import annotations

import dataclasses
import datetime
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

_TYPE = re.compile(
    r"([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]"
)
_REASON = re.compile(r"[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?")
_LONGEST_TYPE, _LONGEST_REASON, _LONGEST_MESSAGE = 316, 1024, 32768

_WORDS = {True: "True", False: "False", None: "Unknown"}


@dataclasses.dataclass(frozen=True)
class Condition:
    """One condition of an object, with the names that Kubernetes has for its fields."""

    type: str
    """What it is about, in CamelCase: `Ready`."""

    status: str
    """`True`, `False` or `Unknown`, as a string."""

    reason: str
    """Why, as one word for programs: `AllReplicasReady`."""

    message: str = ""
    """The same for people."""

    lastTransitionTime: str | None = None
    """Since when `status` is what it is (RFC 3339, UTC)."""

    observedGeneration: int | None = None
    """The `metadata.generation` of the object that this was said of."""


class Conditions:
    """
    The conditions of the handled object: read, and changed with the patch of the run.

    Iterating gives each `opkit.Condition`. What is set can be read back at once. The time of a condition moves only
    when its status does, and nothing is sent if nothing changes. Conditions of other controllers are never touched.
    """

    def __init__(
        self, body: Mapping[str, Any], now: Callable[[], datetime.datetime], *, has_generation: bool = True
    ) -> None:
        """
        `body` is the object as the handler sees it; `now` gives the time of day in UTC.

        `has_generation` is false for kinds whose generation says nothing of the spec, since a new status raises it.
        """
        self._stored = stored(body) or []
        self._generation: int | None = (body.get("metadata") or {}).get("generation") if has_generation else None
        self._now = now
        self._changes: dict[str, Condition | None] = {}

    def set(self, type: str, status: bool | str | None, reason: str, message: str = "") -> bool:
        """
        Set a condition; returns whether that changes anything.

        `status` is `True`, `False`, `None` for unknown, or one of the strings `"True"`, `"False"` and `"Unknown"`. If a
        type is set several times in one run, the last one counts. Raises `ValueError` for what Kubernetes does not
        accept as a condition.
        """
        word = _WORDS.get(status, "") if status is None or isinstance(status, bool) else status
        _check(type, word, reason, message)
        # Half a character, as in names of files, is replaced by every server, and would be a difference for ever.
        message = message.encode("utf-8", "replace").decode()
        since = self._now().strftime("%Y-%m-%dT%H:%M:%SZ")
        return self._change(type, Condition(type, word, reason, message, since, self._generation))

    def remove(self, type: str) -> bool:
        """Remove a condition; returns whether there was one of this type."""
        return self._change(type, None)

    def get(self, type: str) -> Condition | None:
        """The condition of this type, if there is one."""
        return next((one for one in self if one.type == type), None)

    def is_true(self, type: str) -> bool:
        """Whether there is a condition of this type whose status is `"True"`."""
        return any(one.type == type and one.status == "True" for one in self)

    def __iter__(self) -> Iterator[Condition]:
        return map(_read, self._seen())

    def _change(self, type: str, wanted: Condition | None) -> bool:
        before = self._seen()
        self._changes[type] = wanted
        return self._seen() != before

    def _seen(self) -> list[dict[str, Any]]:
        return applied(self, self._stored)


def are_changed(conditions: Conditions) -> bool:
    """Whether a handler has set or removed any, be it to what they were."""
    return bool(conditions._changes)


def applied(conditions: Conditions, to: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """
    A list of conditions with the changes of a handler in it.

    Those that are there stay in their places, with all fields that nobody here knows; new ones come last. Of several
    with a type that is changed, one is left.
    """
    # A thread that the handler has left behind may still be changing them.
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
    """The conditions in a body; empty if there are none, and `None` if what stands there is no list of conditions."""
    status = body.get("status")
    found = status.get("conditions") if isinstance(status, Mapping) else None
    if found is None:
        return []
    if isinstance(found, list) and all(isinstance(one, dict) and isinstance(one.get("type"), str) for one in found):
        return found
    return None


def _updated(one: Mapping[str, Any], wanted: Condition) -> dict[str, Any]:
    """A stored condition as it should be. Absent fields read as empty, so they are no difference."""
    result = {**one}
    if one.get("status") != wanted.status:
        result.update(type=wanted.type, status=wanted.status, lastTransitionTime=wanted.lastTransitionTime)
    for field, text in (("reason", wanted.reason), ("message", wanted.message)):
        if not one or one.get(field, "") != text:
            result[field] = text
    if wanted.observedGeneration is None:
        result.pop("observedGeneration", None)
    elif result != one or one.get("observedGeneration") is not None:
        # By itself it is no reason to write: those of many kinds have no such field, and would never get it.
        result["observedGeneration"] = wanted.observedGeneration
    if result != one:
        # The usual schema requires them, and whoever wrote this condition first may have had none.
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


def _check(type: str, status: str, reason: str, message: str) -> None:
    """Raise `ValueError` for what the schemas of conditions refuse."""
    if not isinstance(type, str) or len(type) > _LONGEST_TYPE or not _TYPE.fullmatch(type):
        raise ValueError(f"the type of a condition must be a word such as Ready or example.com/Ready, not {type!r}")
    if status not in _WORDS.values():
        raise ValueError(f"the status of the condition {type} must be True, False or None (unknown), not {status!r}")
    if not isinstance(reason, str) or len(reason) > _LONGEST_REASON or not _REASON.fullmatch(reason):
        raise ValueError(f"the reason of the condition {type} must be one word in CamelCase, not {reason!r}")
    if not isinstance(message, str) or len(message) > _LONGEST_MESSAGE:
        raise ValueError(
            f"the message of the condition {type} must be a string of at most {_LONGEST_MESSAGE} characters"
        )
