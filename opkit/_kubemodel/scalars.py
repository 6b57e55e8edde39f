"""Normalize times and base64 values as kube-apiserver does. Errors are `ValueError` with Go's wording."""

import base64
import binascii
import datetime
import functools
import re
import string

# The elements of a Go time layout, each with the pattern that it matches.
_Layout = tuple[tuple[str, str], ...]
_UP_TO_SECONDS: _Layout = (
    ("2006", r"\d{4}"),
    ("-", "-"),
    ("01", r"\d\d"),
    ("-", "-"),
    ("02", r"\d\d"),
    ("T", "T"),
    ("15", r"\d\d"),
    (":", ":"),
    ("04", r"\d\d"),
    (":", ":"),
    ("05", r"\d\d"),
)
_ZONE = ("Z07:00", r"(?:Z|[+-]\d\d:\d\d)")
_TIME: _Layout = (*_UP_TO_SECONDS, ("", r"(?:[.,]\d+)?"), _ZONE)
_MICRO_TIME: _Layout = (*_UP_TO_SECONDS, (".000000", r"\.\d{6}"), _ZONE)
_ALPHABET = frozenset(string.ascii_letters + string.digits + "+/")


@functools.lru_cache(maxsize=1024)
def time(text: str) -> str:
    """Normalize an RFC 3339 timestamp to UTC and whole seconds."""
    return _utc(text, _TIME).isoformat(timespec="seconds") + "Z"


def micro_time(text: str) -> str:
    """Normalize a MicroTime, an RFC 3339 timestamp with exactly six decimals, to UTC."""
    return _utc(text, _MICRO_TIME).isoformat(timespec="microseconds") + "Z"


def _utc(text: str, layout: _Layout) -> datetime.datetime:
    if _pattern(layout).fullmatch(text) is None:
        raise ValueError(_parse_error(text, layout))
    try:
        return datetime.datetime.fromisoformat(text).astimezone(datetime.UTC).replace(tzinfo=None)
    except (ValueError, OverflowError) as error:
        part = str(error).split()[0]
        raise ValueError(f'parsing time "{text}": {part} out of range') from None


@functools.cache
def _pattern(layout: _Layout) -> re.Pattern[str]:
    return re.compile("".join(pattern for _, pattern in layout), re.ASCII)


def _parse_error(text: str, layout: _Layout) -> str:
    """Return Go's error message for the first part of a timestamp that does not match the expected format."""
    position = 0
    for name, pattern in layout:
        found = re.compile(pattern, re.ASCII).match(text, position)
        if found is None:
            whole = "".join(part for part, _ in layout)
            return f'parsing time "{text}" as "{whole}": cannot parse "{text[position:]}" as "{name}"'
        position = found.end()
    return f'parsing time "{text}": extra text: "{text[position:]}"'


def normalize_base64(text: str) -> str:
    """Validate base64 and remove its line breaks."""
    plain = text.replace("\n", "").replace("\r", "")
    try:
        base64.b64decode(plain, validate=True)
    except binascii.Error, ValueError:
        # Report the first invalid character, or else the incomplete group.
        found = (index for index, letter in enumerate(text) if letter not in _ALPHABET)
        at = next(found, len(text) // 4 * 4)
        raise ValueError(f"illegal base64 data at input byte {at}") from None
    return plain
