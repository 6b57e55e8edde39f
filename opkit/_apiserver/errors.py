"""Build `ApiError` values with the status codes, reasons, details and wording of kube-apiserver."""

import contextlib
import dataclasses
import decimal
import json
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from opkit._core.api.body import Raw
from opkit._kubemodel.errors import DecodeError
from opkit.errors import ApiError


class Named(Protocol):
    @property
    def group(self) -> str: ...

    @property
    def plural(self) -> str: ...

    @property
    def kind(self) -> str: ...

    @property
    def qualified(self) -> str: ...


class _Version(Protocol):
    @property
    def name(self) -> str: ...


class Versioned(Protocol):
    @property
    def kind(self) -> Named: ...

    @property
    def version(self) -> _Version: ...


@dataclasses.dataclass(frozen=True, slots=True)
class Cause:
    reason: str
    field: str
    message: str

    def as_json(self) -> Raw:
        return {"reason": self.reason, "message": self.message, "field": self.field}


def required(field: str, message: str = "") -> Cause:
    return Cause("FieldValueRequired", field, f"Required value{': ' if message else ''}{message}")


def bad_value(field: str, value: Any, message: str) -> Cause:
    return Cause("FieldValueInvalid", field, f"Invalid value: {show(value)}: {message}")


def bad_type(field: str, value: Any, message: str) -> Cause:
    return Cause("FieldValueTypeInvalid", field, f"Invalid value: {show(value)}: {message}")


def unsupported_value(field: str, value: Any, supported: Iterable[Any]) -> Cause:
    values = ", ".join(show(item if isinstance(item, str) else show(item)) for item in supported)
    return Cause("FieldValueNotSupported", field, f"Unsupported value: {show(value)}: supported values: {values}")


def forbidden_value(field: str, message: str) -> Cause:
    return Cause("FieldValueForbidden", field, f"Forbidden: {message}")


def duplicate(field: str, value: Any) -> Cause:
    return Cause("FieldValueDuplicate", field, f"Duplicate value: {show(value)}")


def too_long(field: str, most: int) -> Cause:
    unit = "byte" if most == 1 else "bytes"
    return Cause("FieldValueTooLong", field, f"Too long: may not be more than {most} {unit}")


def too_many(field: str, count: int, most: int) -> Cause:
    unit = "item" if most == 1 else "items"
    return Cause("FieldValueTooMany", field, f"Too many: {count}: must have at most {most} {unit}")


_MAX_SHOWN_LENGTH = 2_000


def show(value: Any, *, in_order: bool = False) -> str:
    """
    Format a value for an error message as kube-apiserver does. Keys are sorted unless `in_order` is set.

    Long values are truncated.
    """
    if isinstance(value, float):
        return show_number(value)
    text = json.dumps(value, default=str, ensure_ascii=False, separators=(",", ":"), sort_keys=not in_order)
    if not isinstance(value, str):
        # Go escapes HTML characters in JSON.
        text = text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026")
    return text if len(text) <= _MAX_SHOWN_LENGTH else f"{text[:_MAX_SHOWN_LENGTH]}..."


def show_number(value: float) -> str:
    """Format a float as Go does, which uses exponent notation from one million up."""
    sign, digits, exponent = decimal.Decimal(repr(value)).as_tuple()
    if not isinstance(exponent, int) or not value:  # infinite
        return "0" if not value else str(value)
    text = "".join(map(str, digits)).rstrip("0")
    power = len(digits) + exponent - 1
    if -4 <= power < 6:
        return f"{value:.{max(0, len(text) - power - 1)}f}"
    fraction = f".{text[1:]}" if len(text) > 1 else ""
    return f"{'-' if sign else ''}{text[0]}{fraction}e{'-' if power < 0 else '+'}{abs(power):02}"


def bad_request(message: str) -> ApiError:
    return ApiError.of(400, "BadRequest", message)


def decode_failed(endpoint: Versioned, problem: str, patched: Raw | None = None) -> ApiError:
    """
    Return the 400 error for a request body that can't be decoded.

    If the undecodable object is the result of a patch, pass it as `patched`, and the error is a 422.
    """
    if patched is None:
        name = endpoint.kind.kind
        return bad_request(f'{name} in version "{endpoint.version.name}" cannot be handled as a {name}: {problem}')
    # kube-apiserver names neither the kind nor the object here.
    cause = bad_value("patch", show(patched), problem)
    message = f' "" is invalid: {cause.field}: {cause.message}'
    return ApiError.of(422, "Invalid", message, details={"causes": [cause.as_json()]})


@contextlib.contextmanager
def converting_decode_errors(endpoint: Versioned, patched: Raw | None = None) -> Iterator[None]:
    """Convert a `DecodeError` raised in the `with` block to the `ApiError` that kube-apiserver would return."""
    try:
        yield
    except DecodeError as problem:
        raise decode_failed(endpoint, str(problem), patched) from None


def name_missing(name: str) -> ApiError:
    return bad_request(f"the name of the object ({name} based on URL) was undeterminable: name must be provided")


def name_mismatch(name: str, expected: str) -> ApiError:
    return bad_request(f"the name of the object ({name}) does not match the name on the URL ({expected})")


def namespace_mismatch() -> ApiError:
    return bad_request("the namespace of the provided object does not match the namespace sent on the request")


def forbidden(kind: Named, name: str, message: str, causes: Iterable[Raw] = ()) -> ApiError:
    shown = list(causes)
    details = _details(kind.group, kind.plural, name) | ({"causes": shown} if shown else {})
    return ApiError.of(403, "Forbidden", f'{kind.qualified} "{name}" is forbidden: {message}', details=details)


def not_found(kind: Named, name: str) -> ApiError:
    message = f'{kind.qualified} "{name}" not found'
    return ApiError.of(404, "NotFound", message, details=_details(kind.group, kind.plural, name))


def no_such_resource() -> ApiError:
    # The missing name in `details` lets clients distinguish an unknown path from a missing object.
    return ApiError.of(404, "NotFound", "the server could not find the requested resource")


def method_not_allowed(what: str) -> ApiError:
    return ApiError.of(405, "MethodNotAllowed", f"{what} is not supported on resources of this kind")


def already_exists(kind: Named, name: str) -> ApiError:
    message = f'{kind.qualified} "{name}" already exists'
    return ApiError.of(409, "AlreadyExists", message, details=_details(kind.group, kind.plural, name))


def conflict(kind: Named, name: str, message: str = "") -> ApiError:
    if not message:
        message = "the object has been modified; please apply your changes to the latest version and try again"
    return ApiError.of(
        409,
        "Conflict",
        f'Operation cannot be fulfilled on {kind.qualified} "{name}": {message}',
        details=_details(kind.group, kind.plural, name),
    )


def apply_conflict(causes: list[Cause]) -> ApiError:
    if len(causes) == 1:
        text = f"1 conflict: {causes[0].message}: {causes[0].field}"
    else:
        fields: dict[str, str] = {}
        for cause in causes:
            fields[cause.message] = f"{fields.get(cause.message, '')}\n- {cause.field}"
        sections = (f"{message.replace('conflict', 'conflicts', 1)}:{lines}" for message, lines in fields.items())
        text = f"{len(causes)} conflicts: " + "\n".join(sections)
    return ApiError.of(
        409,
        "Conflict",
        f"Apply failed with {text}",
        details={"causes": [cause.as_json() for cause in causes]},
    )


def expired(requested: int, oldest: int) -> ApiError:
    return ApiError.of(410, "Expired", f"too old resource version: {requested} ({oldest})")


def token_expired() -> ApiError:
    message = (
        "The provided continue parameter is too old to display a consistent list result."
        " You must start a new list without the continue parameter."
    )
    return ApiError.of(410, "Expired", message)


def too_large_version(requested: int, current: int) -> ApiError:
    # kube-apiserver waits for the version and then times out. This server returns the same error immediately.
    cause = Cause("ResourceVersionTooLarge", "", "Too large resource version")
    return ApiError.of(
        504,
        "Timeout",
        f"Timeout: Too large resource version: {requested}, current: {current}",
        details={"causes": [cause.as_json()], "retryAfterSeconds": 1},
        retry_after=1,
    )


def too_large(message: str) -> ApiError:
    return ApiError.of(413, "RequestEntityTooLarge", message)


def too_large_to_store() -> ApiError:
    """Return the HTTP 500 error that kube-apiserver sends when an object exceeds etcd's size limit."""
    return ApiError.of(500, "", "etcdserver: request is too large")


def internal(problem: str) -> ApiError:
    details = {"causes": [{"message": problem}]}
    return ApiError.of(500, "InternalError", f"Internal error occurred: {problem}", details=details)


def unsupported_media(message: str) -> ApiError:
    return ApiError.of(415, "UnsupportedMediaType", message)


def invalid(kind: Named, name: str, causes: Iterable[Cause]) -> ApiError:
    """Return the 422 for these validation errors. Unlike in other errors, `details.kind` is not the plural."""
    causes = list(causes)
    details = _details(kind.group, kind.kind, name) | {"causes": [cause.as_json() for cause in causes]}
    parts = [f"{cause.field}: {cause.message}" for cause in causes]
    text = parts[0] if len(parts) == 1 else f"[{', '.join(parts)}]"
    qualified = f"{kind.kind}.{kind.group}" if kind.group else kind.kind
    return ApiError.of(422, "Invalid", f'{qualified} "{name}" is invalid: {text}', details=details)


def invalid_patch(problem: str = "") -> ApiError:
    """Return the 422 for a well-formed JSON patch that can't be applied."""
    message = "the server rejected our request due to an error in our request"
    return ApiError.of(422, "Invalid", message if not problem else f"{message}: {problem}")


def status_of(error: ApiError) -> Raw:
    body: Raw = {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Failure",
        "message": error.message,
        "reason": error.reason,
        "details": error.details,
        "code": error.status,
    }
    if error.retry_after is not None:
        body["details"] = {**error.details, "retryAfterSeconds": int(error.retry_after)}
    if not body["details"]:
        del body["details"]
    return body


def _details(group: str, kind: str, name: str) -> Raw:
    details = {"name": name, "group": group, "kind": kind}
    return {key: value for key, value in details.items() if value}
