"""Convert error responses and connection failures to `ApiError`."""

import email.utils
import json
from collections.abc import Mapping

from opkit._client.decoding import TooDeep
from opkit._client.transport.retries import is_unparsable
from opkit.errors import ApiError, Unreachable, is_not_leading

# The maximum length of an error body that is not a Status: proxies send whole HTML pages.
_MAX_MESSAGE_LENGTH = 256


def response_error(status: int, headers: Mapping[str, str], body: bytes) -> ApiError:
    """Return the error for a response, whose body is a Kubernetes Status or any content from a proxy."""
    seconds = _retry_after(headers)
    text = body.decode("utf-8", "replace").strip()
    try:
        found = json.loads(text)
    except ValueError:
        return ApiError.of(status, message=text[:_MAX_MESSAGE_LENGTH], retry_after=seconds)
    # Other JSON could contain anything, so it is not shown.
    is_status = isinstance(found, dict) and found.get("kind") == "Status"
    return ApiError.of_body(found if is_status else None, http_status=status, retry_after=seconds)


def is_transient(error: ApiError) -> bool:
    """Return whether an error is transient: no response, 429, or a 5xx that the request's body did not cause."""
    if is_not_leading(error) or is_unparsable(error):
        return False
    return error.status == 0 or error.status == 429 or error.status >= 500


def _retry_after(headers: Mapping[str, str]) -> float | None:
    """Parse `Retry-After` as seconds. A date is taken relative to the server's `Date` header."""
    value = headers.get("retry-after") or ""
    if value.replace(".", "", 1).isdigit():
        return float(value)
    try:
        then, now = (email.utils.parsedate_to_datetime(text) for text in (value, headers.get("date") or ""))
        return max(0.0, (then - now).total_seconds())
    except ValueError, TypeError:
        return None


def error_message(error: BaseException) -> str:
    """Return an error's message, or its class name if the message is empty."""
    # Some aiohttp errors add empty fields to `str()`, so prefer `message`.
    message = getattr(error, "message", None)
    return (message if isinstance(message, str) else str(error)).strip() or type(error).__name__


def unreadable_response_error(error: Exception, request: str) -> ApiError:
    """Return the error for a truncated (`OSError`) or undecodable (`ValueError`) response."""
    if isinstance(error, OSError):
        return Unreachable(f"the API server's response was cut off: {error_message(error)}")
    if isinstance(error, TooDeep):
        return ApiError(f"{request} succeeded, but the object is nested too deeply to decode", status=502)
    return ApiError(f"the response to {request} is not JSON", status=502)
