"""Define the validator type and error helpers for built-in kinds."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import Any

from opkit._apiserver.builtins import formats
from opkit._apiserver.errors import Cause, bad_value, show, unsupported_value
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


def not_found(field: str, value: Any, message: str = "") -> Cause:
    return Cause("FieldValueNotFound", field, f"Not found: {show(value)}{': ' if message else ''}{message}")


def move_errors(found: Found, path: str, target: str) -> None:
    """Report the errors at or below `path` at `target`, for the fields that kube-apiserver names by another path."""
    for index, cause in enumerate(found):
        if cause.field.startswith(path):
            found[index] = Cause(cause.reason, target + cause.field.removeprefix(path), cause.message)


def check_format(value: Any, problems: formats.Format, at: str, found: Found) -> None:
    found += [bad_value(at, value, problem) for problem in problems(value)]


def check_labels(labels: Mapping[str, str], at: str, found: Found) -> None:
    found += [bad_value(at, value, problem) for value, problem in formats.labels(labels)]


def repeats(values: Iterable[Hashable]) -> Iterator[tuple[int, Any]]:
    """Yield the index and value of each item that equals an earlier one."""
    seen = set()
    for index, value in enumerate(values):
        if value in seen:
            yield index, value
        seen.add(value)
