"""
Strip `metadata.managedFields` from list responses before decoding them.

The field is often half of an object's size and is rarely used. Other fields of that name are preserved.
"""

from typing import Any

from opkit._client.decoding import decode

_LIST = b'"managedFields":['

# A sentinel that no server writes, so it can be recognized after decoding.
_CUT = b'"managedFields":0'

# Errors from a wrong cut or unexpected items. The plain decoder then takes over.
_FAST_PATH_ERRORS = (ValueError, LookupError, TypeError, AttributeError)

# `managedFields` contains no nested lists. A cut at a bracket inside a string yields invalid JSON, which is detected.
_END = b"]"


def decode_items(text: bytes) -> Any:
    """Decode a JSON array of objects without their managed fields. Raises `ValueError` for invalid JSON."""
    before, *others = text.split(_LIST)
    if others:
        try:
            items = decode(_CUT.join([before, *(after.partition(_END)[2] for after in others)]))
            if sum(map(_drop, items)) == len(others):
                return items
        except _FAST_PATH_ERRORS:
            pass
    return decode(text)


def _drop(raw: Any) -> bool:
    return bool(raw["metadata"].pop("managedFields", None) == 0)
