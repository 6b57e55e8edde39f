"""
Managed fields: left out while lists are decoded.

Who has set which field of an object is often half of its text, and hardly anybody looks at it. Takes the text of
objects; gives them as the decoder does, but for `metadata.managedFields`. Whatever else is called so stays.
"""

from __future__ import annotations

from typing import Any

from opkit._client.decoding import decode

_LIST = b'"managedFields":['

# Stands where a list was: no server writes that, so it is known again.
_CUT = b'"managedFields":0'

# The list did not end there, or these are no objects, which is for others to tell.
_ODD = (ValueError, LookupError, TypeError, AttributeError)

# These lists hold no others. A bracket in a string, at which one would be cut too early, leaves no JSON behind: from
# there on, all that was in quotes is outside of them.
_END = b"]"


def decode_items(text: bytes) -> Any:
    """The objects of a list, from its text. Raises `ValueError` if it is no JSON."""
    before, *others = text.split(_LIST)
    if others:
        try:
            items = decode(_CUT.join([before, *(after.partition(_END)[2] for after in others)]))
            if sum(map(_drop, items)) == len(others):
                return items
        except _ODD:
            pass
    return decode(text)


def _drop(raw: Any) -> bool:
    return bool(raw["metadata"].pop("managedFields", None) == 0)
