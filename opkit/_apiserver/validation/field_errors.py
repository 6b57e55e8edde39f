"""Define the validator type and error helpers for built-in kinds."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from opkit._apiserver.errors import Cause, show, unsupported_value
from opkit._core.api.body import Raw

Found = list[Cause]
Check = Callable[[Raw, str, Found], None]
"""A validator, which takes a value, its path and the error list to append to."""


def replace_errors(found: Found, path: str, cause: Cause) -> None:
    """Replace all validation errors for the fields below `path` with the single error `cause`."""
    found[:] = [other for other in found if not other.field.startswith((f"{path}.", f"{path}["))]
    found.append(cause)


def unsupported(field: str, value: Any, supported: Iterable[str]) -> Cause:
    """Return an unsupported-value error with sorted values, as kube-apiserver does for built-in kinds."""
    return unsupported_value(field, value, sorted(supported))


def not_found(field: str, value: Any) -> Cause:
    return Cause("FieldValueNotFound", field, f"Not found: {show(value)}")
