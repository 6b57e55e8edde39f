"""
What servers answer and what connections raise, in opkit's words.

Takes the parts of an answer, or an error of whatever shape; gives an `ApiError`. Pure.
"""

from __future__ import annotations

import email.utils
import json
from collections.abc import Mapping

from opkit._client.decoding import TooDeep
from opkit.errors import ApiError, Unreachable, is_not_leading

# Characters of a refusal that is no Status: proxies send whole pages.
_LONGEST = 256


def refusal(status: int, headers: Mapping[str, str], body: bytes) -> ApiError:
    """The error that an answer stands for: a Kubernetes Status or, from proxies, anything else."""
    seconds = _retry_after(headers)
    text = body.decode("utf-8", "replace").strip()
    try:
        found = json.loads(text)
    except ValueError:
        return ApiError.of(status, message=text[:_LONGEST], retry_after=seconds)
    # What is no Status may be anything, so it is not shown.
    is_status = isinstance(found, dict) and found.get("kind") == "Status"
    return ApiError.of_body(found if is_status else None, http_status=status, retry_after=seconds)


def may_pass(error: ApiError) -> bool:
    """Whether the same request may be answered otherwise in a moment: the server is too busy, broken, or not there."""
    if is_not_leading(error):
        return False
    return error.status == 0 or error.status == 429 or error.status >= 500


def _retry_after(headers: Mapping[str, str]) -> float | None:
    """The seconds that a server asks to wait: it may say them, or name a time of day, by its own clock."""
    value = headers.get("retry-after") or ""
    if value.replace(".", "", 1).isdigit():
        return float(value)
    try:
        then, now = (email.utils.parsedate_to_datetime(text) for text in (value, headers.get("date") or ""))
        return max(0.0, (then - now).total_seconds())
    except (ValueError, TypeError):
        return None


def words(error: BaseException) -> str:
    """An error in words; its class where it has none."""
    # aiohttp prints the fields of some errors, which may all be empty, beside the message.
    said = getattr(error, "message", None)
    return (said if isinstance(said, str) else str(error)).strip() or type(error).__name__


def unreadable(error: Exception, request: str) -> ApiError:
    """The error for an answer that was cut off (`OSError`), or that can't be decoded (`ValueError`)."""
    if isinstance(error, OSError):
        return Unreachable(f"the response was cut off: {words(error)}")
    if isinstance(error, TooDeep):
        return ApiError(f"{request} succeeded, but the object is nested too deeply to decode", status=502)
    return ApiError(f"the response to {request} is not JSON", status=502)
