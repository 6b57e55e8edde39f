"""Convert error responses and connection failures to `ApiError`, and log the `Warning` headers of responses."""

import email.utils
import json
import re
import threading
from collections.abc import Iterable, Mapping

from opkit._client.decoding import TooDeep
from opkit._client.transport.retries import is_unparsable
from opkit._core.bounded_dict import BoundedDict
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger
from opkit.errors import ApiError, Unreachable, is_not_leading

# The maximum length of an error body that is not a Status: proxies send whole HTML pages.
_MAX_MESSAGE_LENGTH = 256


logger = get_logger("opkit.cluster")

# RFC 7234: code, agent and quoted text. Kubernetes uses only code 299, and a proxy may join headers with commas.
_WARNING = re.compile(r'(?:^|,)\s*299 [^\s"]+ "((?:[^"\\]|\\.)*+)"')

# Warnings can name objects, so their number has no bound.
_MAX_REMEMBERED_WARNINGS = 1000
_MAX_WARNING_LENGTH = 1000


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


class ServerWarnings:
    """Log each distinct warning once. Thread-safe, because handlers' `kubernetes` and pykube clients share it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._logged: BoundedDict[str, None] = BoundedDict(_MAX_REMEMBERED_WARNINGS)

    def log(self, headers: Iterable[str]) -> None:
        for header in headers:
            for quoted in _WARNING.findall(header):
                if self._is_new(text := re.sub(r"\\(.)", r"\1", quoted[:_MAX_WARNING_LENGTH])):
                    logger.warning("API server warning: %s", escape_line(text))

    def _is_new(self, text: str) -> bool:
        with self._lock:
            is_new = text not in self._logged
            self._logged.renew(text, None)
            return is_new
