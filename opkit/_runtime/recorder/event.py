"""
An event: something that people should read of an object, within the limits that the API server has for it.

Takes what is to be told; gives it as a value that can be compared, or raises `ValueError`. Never posts anything.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping
from typing import Any

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.slotted import slotted

_TYPES = ("Normal", "Warning")
_LONGEST_WORD = 128  # the server's own limits, in bytes
_LONGEST_MESSAGE = 1024

_WORD = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_NAME = re.compile(rf"{_WORD}(\.{_WORD})*")


@slotted(frozen=True, eq=False)
class Event:
    """What is told of an object. Two that say the same are counted as one."""

    about: Raw
    """The reference to the object."""
    uid: str
    type: str
    reason: str
    action: str
    message: str
    related: Raw | None = None
    is_ours: bool = False
    """Whether opkit tells it on its own account, and not a handler."""
    on_loss: Callable[[], None] | None = None
    """Called if it was not told and may be later: too many waited, no server answered, or another process led."""

    @property
    def identity(self) -> tuple[str, ...]:
        """What is the same in all events that are counted together."""
        related = identity({"kind": self.related["kind"], "metadata": self.related}) if self.related else ""
        return (self.uid, self.type, self.reason, self.action, self.message, related)

    @property
    def namespace(self) -> str:
        """Where it is kept: for objects without a namespace in `default`, as everywhere in Kubernetes."""
        return self.about.get("namespace") or "default"


def event(
    about: Mapping[str, Any],
    reason: str,
    message: str,
    type: str = "Normal",
    *,
    action: str,
    related: Mapping[str, Any] | None = None,
    is_ours: bool = False,
    on_loss: Callable[[], None] | None = None,
) -> Event:
    """Build an Event, truncating long strings. Raise `ValueError` for anything else that a server would reject."""
    if type not in _TYPES:
        raise ValueError(f"the type of an event must be Normal or Warning, not {type!r}")
    reason, action = _required("a reason", reason), _required("an action", action)
    return Event(
        reference_to(about),
        identity(dict(about)),
        type,
        reason,
        action,
        cut(str(message)),
        reference_to(related) if related is not None else None,
        is_ours,
        on_loss,
    )


def reference_to(body: Mapping[str, Any]) -> Raw:
    """The reference to an object, as Events have it. Raises `ValueError` for what is no object."""
    meta = metadata(dict(body)) if isinstance(body, Mapping) else {}
    if not meta.get("name") or not body.get("kind"):
        raise ValueError("an event must be about an object, whose body has a kind and a name")
    found = {
        "apiVersion": body.get("apiVersion"),
        "kind": body["kind"],
        "name": meta["name"],
        "namespace": meta.get("namespace"),
        "uid": meta.get("uid"),
    }
    # Clients in other languages have empty texts where there is nothing.
    return {key: str(value) for key, value in found.items() if value}


def name_of(about: Raw, told: tuple[str, ...]) -> str:
    """The name of the Event object: the same one for the same event, after a restart too."""
    digest = hashlib.sha256("\0".join(told).encode("utf-8", "replace")).hexdigest()
    name = str(about["name"])[:200].rstrip("-.")
    if not _NAME.fullmatch(name):  # Roles and their like may be called what no Event may
        name = "-".join(re.findall("[a-z0-9]+", name.lower())) or "event"
    return f"{name}.{digest[:16]}"


def as_word(name: str) -> str:
    """A name of the author's choice as the action of an event."""
    return cut("-".join(name.split()), _LONGEST_WORD) or "Reconcile"


def cut(text: str, longest: int = _LONGEST_MESSAGE) -> str:
    """The beginning of a text that has room in so many bytes, in whole characters."""
    return text.encode("utf-8", "replace")[:longest].decode("utf-8", "ignore")


def _required(what: str, value: object) -> str:
    """Return a reason or an action within the server's length limit."""
    if not value:
        raise ValueError(f"an event needs {what}, by convention one word in CamelCase")
    # `str()` would turn a member of a string enum into its name.
    return cut(value if isinstance(value, str) else str(value), _LONGEST_WORD)
