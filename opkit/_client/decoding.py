"""
Decoding: from the bytes of a response to values. kopf decodes watch events.

Takes bytes, gives what they stand for, or raises `ValueError`. With the extra `orjson` it takes that library, which
needs half the time and shares the keys of all objects; what it refuses, such as half of a surrogate pair, is left
to the standard library.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

Decode = Callable[[bytes], Any]


class TooDeep(ValueError):
    """Report JSON that is nested more deeply than Python can decode."""


def _decoder() -> Decode:
    try:
        import orjson
    except ImportError:
        return fallback(_loads)
    return fallback(orjson.loads)


_scan = json.JSONDecoder().raw_decode


def _loads(text: bytes) -> Any:
    """What `json.loads` does, without looking for encodings and blanks that no API server sends."""
    value, end = _scan(characters := text.decode())
    if characters[end:].strip(" \t\r\n"):
        raise ValueError("something follows the value")
    return value


def fallback(fast: Decode) -> Decode:
    """A decoder that asks the standard library about what the fast one refuses."""

    def decode(text: bytes) -> Any:
        try:
            try:
                return fast(text)
            except ValueError:
                return json.loads(text)
        except RecursionError:
            raise TooDeep from None

    return decode


decode = _decoder()
