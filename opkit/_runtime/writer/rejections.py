"""Read which fields a rejection is about, and report a body that the server can't parse as `Invalid`."""

import re

from opkit._core.api.body import Raw
from opkit._runtime.observers.observer import Write
from opkit.errors import ApiError, Invalid
lazy from opkit._kubemodel import malformed, types

# As in `.spec.containers[name="web"].env: duplicate entries`, after the message's prefix or on a line of its own.
_APPLY_PROBLEM = re.compile(r"(?:: |\n  )(\.(?:[^\s\[]|\[[^\]\n]*\])+): (.*)")

_MAX_NAMED = 5

_PREFIX = "the server can't parse"


_FREE_FORM = (("labels",), ("annotations",))

Place = tuple[str, ...]
"""A path as validation errors have it: field names and list indexes."""


def causes_of(error: ApiError) -> list[Raw]:
    return [cause for cause in error.details.get("causes") or () if isinstance(cause, dict)]


def is_validation_error(error: ApiError) -> bool:
    """Return whether the server has rejected the content of an object, rather than a precondition."""
    places = places_of(error)
    return bool(places) and not any(place[:1] == ("metadata",) and place[1:2] not in _FREE_FORM for place in places)


def places_of(error: ApiError) -> list[Place]:
    """Return the field that each cause of a validation error names, or nothing for another error."""
    if is_duplicate_node_port(error):
        return [("spec", "ports", "0", "nodePort")]
    causes = causes_of(error) if error.status == 422 else []
    fields = (str(cause.get("field") or "").removeprefix("<nil>") for cause in causes)
    steps = (re.findall(r"\[([^\]]+)\]|([^.\[\]]+)", field) for field in fields)
    return [tuple(index or name for index, name in found) for found in steps]


def is_duplicate_node_port(error: ApiError) -> bool:
    """Return whether the port allocator has failed, which runs before the validation and reports a server error."""
    return error.status == 500 and "duplicate nodePort" in error.message


def is_parse_error(error: ApiError) -> bool:
    return error.message.startswith(_PREFIX)


def as_invalid(error: ApiError, write: Write) -> Invalid:
    """Convert the error for an unparsable body. Secret data must already be redacted from it."""
    problems = dict(_APPLY_PROBLEM.findall(error.message))
    problems = problems or dict.fromkeys(_malformed_fields(error, write), "can't be parsed")
    causes = [
        {"reason": "FieldValueInvalid", "field": path.removeprefix("."), "message": problem}
        for path, problem in problems.items()
    ]
    fields = ", ".join(cause["field"] for cause in causes[:_MAX_NAMED])
    what = f"the {'patch' if write.verb == 'patch' else 'manifest'} of {write.resource.kind} {write.name or ''}".strip()
    message = f"{_PREFIX} {what}; correct {fields or 'it'}: {error.message.strip()}"
    details = {**error.details, "causes": [*(error.details.get("causes") or ()), *causes]}
    if error.status == 400:  # handlers may test for this status, whereas a 500 would ask for a retry
        return Invalid(message, status=400, reason=error.reason, details=details)
    return Invalid(message, details=details)


def _malformed_fields(error: ApiError, write: Write) -> list[str]:
    body = write.body
    builtin = types.kind_type(write.resource.api_version, write.resource.kind)
    if builtin is None:
        meta = body.get("metadata") if isinstance(body, dict) else None
        return list(malformed.fields_in(meta, "meta.v1.ObjectMeta", ".metadata"))
    if "declared merge key" in error.message:
        return list(malformed.lists_without_merge_key(body, builtin.name))
    if isinstance(body, list):
        return [path for operation in body for path in malformed.fields_in_operation(operation, builtin.name)]
    return list(malformed.fields_in(body, builtin.name))
