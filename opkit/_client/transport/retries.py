"""Decide which failed requests can be sent again without the risk of applying a write twice."""

import re
from typing import Any

from opkit._core.api.body import metadata
from opkit.errors import ApiError, is_not_leading

# Only its message tells such an error from a failure of the server. A webhook's own text must not count.
_PARSE_ERRORS = (
    # An apply that does not fit the schema, or that has a bad quantity, time or base64.
    r"failed to create typed patch object",
    r"failed to (?:convert|prune|merge) .*unable to convert unstructured object",
    # A create or a replace.
    r'\S+ in \S+ "\S+" cannot be handled as a ',
    # Invalid JSON, such as NaN.
    r"the object provided is unrecognized|invalid character |the body is not valid JSON",
    r"Invalid JSON Patch|invalid JSON patch",
    # A patch, or its result.
    r"error decoding (?:patch|YAML)",
    r"map: .* does not contain declared merge key",
    r"list element types are not identical|lists of lists are not supported|unknown patch type|invalid patch format",
    r' ?"" is invalid: patch: ',
)
# A word is redacted if a Secret in the request has it as a value. Compiling this here would delay startup.
_UNPARSABLE = re.sub(r"[A-Za-z]{4,}", r"(?:\g<0>|<redacted>)", "|".join(_PARSE_ERRORS))


class ConnectFailed(ConnectionError):
    """Report that no connection was established, so that the request was not sent."""


def is_unparsable(error: ApiError) -> bool:
    """Return whether the server could not parse a request's body. It reports some of these errors as a 500."""
    return error.status in (400, 422, 500) and re.match(_UNPARSABLE, error.message, re.DOTALL) is not None


def is_denied_by_admission(error: ApiError) -> bool:
    return error.status < 500 and re.search("denied (the )?request", error.message) is not None


def has_unknown_outcome(error: ApiError) -> bool:
    """Return whether the server may have processed a request that failed with this error."""
    if error._unconfirmed is not None:
        return True
    if isinstance(error.__cause__, ConnectFailed) or is_unparsable(error):
        return False
    # A 5xx can come from a proxy or an etcd timeout, after the write. Losing leadership aborts requests in flight.
    return error.status == 0 or error.status >= 500 or is_not_leading(error)


def is_transient(error: ApiError) -> bool:
    """Return whether a patch that failed with this error may succeed later, unchanged or with a newer version."""
    if error.status == 500 and re.search("too large|larger than max", error.message):
        return False  # etcd's size limit
    if error.status == 403:
        return " cannot patch resource " in error.message  # RBAC, as opposed to an admission rule
    return error.status in (0, 401, 408, 409, 429) or error.status >= 500 or is_not_leading(error)


def is_version_on_create(error: ApiError) -> bool:
    """Return whether an apply failed because its body has a resourceVersion, but the object does not exist."""
    return error.status == 500 and "resourceVersion should not be set on objects to be created" in error.message


def own_conflict(error: ApiError, payload: Any) -> ApiError | None:
    """
    Detect a conflict that this write's own earlier attempt may have caused, and return that attempt's error.

    An attempt that got no clear response may have succeeded, which would make the resourceVersion in `payload`
    outdated. Returns `None` for any other failure.
    """
    if isinstance(payload, dict):
        is_outdated = error.status == 409 and bool(metadata(payload).get("resourceVersion"))
    else:
        is_outdated = error.status in (409, 422) and _tests_version(payload)  # a failed test is a 422
    return error._unconfirmed if is_outdated else None


def is_repeatable(method: str, payload: Any) -> bool:
    """Return whether a request is safe to resend: it is idempotent, or its precondition prevents a second write."""
    if method == "DELETE":
        # By name alone, the second request could delete a replacement, such as a StatefulSet's new Pod.
        return isinstance(payload, dict) and bool(payload.get("preconditions"))
    if method == "PATCH" and isinstance(payload, list | tuple):
        # Other tests can pass twice: the UID stays, and equal list items move up to the same index.
        return _tests_version(payload)
    return method != "POST"


def _tests_version(patch: Any) -> bool:
    return isinstance(patch, list | tuple) and any(
        isinstance(one, dict) and one.get("path") == "/metadata/resourceVersion" and one.get("value") for one in patch
    )
