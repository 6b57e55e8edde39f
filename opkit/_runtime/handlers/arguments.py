"""
Normalize and check the arguments of `cluster`, so that the HTTP client and the simulated one get the same plain values.

Whether a well-formed value is acceptable is left to the API server.
"""

import contextlib
import enum
from collections.abc import Callable, Collection, Hashable, Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.selector import FieldSelector, LabelSelector, enum_value, is_selector_model
from opkit._core.safe_text import safe_repr
from opkit._crd.objects import body_of
from opkit.errors import ApiError


class BadArgument(ApiError, ValueError):
    """Report an argument that the API server would reject. Handlers can catch it as they would that response."""

    status = 400
    reason = "BadRequest"


def choice[T](value: T, choices: tuple[T, ...], what: str) -> T:
    """Return the choice that equals a value. Raises `ValueError`."""
    if value not in choices:
        raise ValueError(f"{what} must be one of {', '.join(map(str, choices))}, not {safe_repr(value)}")
    return choices[choices.index(value)]


def query_text(value: object, what: str) -> str:
    """Return the text of a query parameter. Raises `ValueError` if a URL can't contain it."""
    value = enum_value(value)
    try:
        return (value if isinstance(value, bytes) else str(value).encode()).decode()
    except UnicodeError:
        raise ValueError(f"{what}={safe_repr(value)} is not valid UTF-8; remove the invalid characters") from None


def field_manager(manager: object) -> str | None:
    if not manager:
        return None
    if not isinstance(manager, Hashable):
        raise TypeError(f"cluster.apply(): manager must be a string, not {safe_repr(manager)}")
    # Stored objects name an enum member by its `str()`. Under its value, it would conflict with its own fields.
    return query_text(str(manager) if isinstance(manager, enum.Enum) else manager, "manager")


def label_selector(selector: object) -> str | None:
    return _selector_text(selector, "label_selector", LabelSelector.parse)


def field_selector(selector: object) -> str | None:
    text = _selector_text(selector, "field_selector", FieldSelector.parse)
    # The decorators accept `a = b, c = d`, whereas the API server rejects the spaces around the paths.
    try:
        FieldSelector.parse(text, strips=False)
    except ValueError:
        with contextlib.suppress(ValueError):
            return str(FieldSelector.parse(text)) or None
    return text


def _selector_text(selector: object, what: str, parse: Callable[[Any], object]) -> str | None:
    if not selector:
        return None
    if isinstance(selector, Mapping) or is_selector_model(selector) or not _has_text(selector):
        try:
            selector = parse(selector)
        except ValueError as error:
            raise BadArgument(f"cluster.list(): {error}") from None
    return query_text(selector, what) or None


def _has_text(value: object) -> bool:
    """Return whether a value is more than a container, whose `str()` is Python syntax."""
    return not isinstance(value, Collection) or type(value).__str__ is not object.__str__


def owner_body(owner: Any) -> Raw:
    """Return the body of an `owner=` argument. Raises `TypeError`."""
    body = body_of(owner)
    try:
        return dict(body)
    except TypeError, ValueError:
        raise TypeError(
            f"the owner must be an object, not a {type(owner).__name__}; pass the handler's body, or a result of "
            "`cluster`"
        ) from None


def check_patch(patch: object) -> None:
    """Raise `BadArgument` for a patch that would become a request without a body."""
    if patch is None:
        message = 'the patch is None; pass a dict, or a list of operations with type="json"'
        raise BadArgument(message, status=415, reason="UnsupportedMediaType")


def check_uid(uid: object) -> None:
    """Raise `BadArgument` unless the UID precondition of a deletion is a string or `None`."""
    if not isinstance(uid, str | None):
        raise BadArgument(
            f"cluster.delete(): uid must be a string, not {safe_repr(uid)}; pass the object's metadata.uid"
        )


def check_resource_version(version: object) -> None:
    """Raise `TypeError` or `ValueError` unless the version precondition of a deletion is a version or `None`."""
    remedy = "pass the object's metadata.resourceVersion, or None to delete any version"
    if not isinstance(version, str | None):
        raise TypeError(f"cluster.delete(): resource_version must be a string, not {version!r}; {remedy}")
    if version == "":
        raise ValueError(f"cluster.delete(): resource_version is empty; {remedy}")
