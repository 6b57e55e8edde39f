"""
Decode JSON response bodies. Watch events are decoded by kopf.

If installed, `orjson` is used, which takes half the time and shares keys between objects. Input that it rejects, such
as lone surrogates, falls back to the standard library.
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
        return with_json_fallback(_loads)
    return with_json_fallback(orjson.loads)


_scan = json.JSONDecoder().raw_decode


def _loads(text: bytes) -> Any:
    """Decode like `json.loads`, but skip its encoding detection and leading whitespace handling."""
    value, end = _scan(characters := text.decode())
    if characters[end:].strip(" \t\r\n"):
        raise ValueError("extra data after the JSON value")
    return value


def with_json_fallback(fast: Decode) -> Decode:
    """Return a decoder that tries `fast` first, and then `json.loads`."""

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
