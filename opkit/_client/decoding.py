"""
Decode JSON response bodies with msgspec, which is twice as fast as the standard library and gives the same values.

Input that it rejects, such as lone surrogates, falls back to the standard library. Watch events are decoded by kopf.
"""

import json
from collections.abc import Callable
from typing import Any

import msgspec

Decode = Callable[[bytes], Any]


class TooDeep(ValueError):
    """Report JSON that is nested more deeply than Python can decode."""


def decode(text: bytes) -> Any:
    """Decode JSON. Raises `ValueError`."""
    try:
        try:
            return msgspec.json.decode(text)
        except msgspec.DecodeError, ValueError, RecursionError:  # json decodes more levels
            return json.loads(text)
    except RecursionError:
        raise TooDeep from None
