"""
What a check is, and the causes that only checks of built-in kinds have.

Takes fields and values; gives causes in the words of a real server. Never decides whether something is wrong.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from opkit._apiserver.errors import Cause, show, unsupported_value
from opkit._core.api.body import Raw

Found = list[Cause]
Check = Callable[[Raw, str, Found], None]
"""Takes a value of one type, its path, and the causes so far, to which it adds its own."""


def only(found: Found, path: str, cause: Cause) -> None:
    """Add a cause for all that is at a path, in place of those that were found below it."""
    found[:] = [other for other in found if not other.field.startswith((f"{path}.", f"{path}["))]
    found.append(cause)


def unsupported(field: str, value: Any, supported: Iterable[str]) -> Cause:
    """A cause with the supported values in order, as a server keeps those of built-in kinds in sets."""
    return unsupported_value(field, value, sorted(supported))


def not_found(field: str, value: Any) -> Cause:
    return Cause("FieldValueNotFound", field, f"Not found: {show(value)}")
