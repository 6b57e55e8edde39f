"""
Decode a list response incrementally, as its bytes arrive, and optionally without `metadata.managedFields`.

A server may return all objects of a resource in one response. Decoding that at the end would double its memory use and
block the event loop for seconds.
"""

import re
from collections.abc import Sequence
from typing import Any

from opkit._client.decoding import Decode, decode
from opkit._client.undecodable import container_spans, with_stubs
from opkit._core.api.body import Raw

# The start of the items in the compact JSON that API servers write. Other formats are decoded at the end.
_ITEMS = b'"items":['

# The prefix that all items of a list share. Custom objects start with `apiVersion`, PartialObjectMetadata with `kind`.
_ITEM_PREFIX = re.compile(rb'\{(?:"(?:apiVersion|kind)":"[^"\\]*",){0,2}"metadata":\{')

# The minimum number of bytes per decoder call: a few hundred small objects.
_ENOUGH = 2**17


_MANAGED_FIELDS = b'"managedFields":['

# A sentinel that no server writes, so it can be recognized after decoding.
_CUT = b'"managedFields":0'

# Errors from a wrong cut or unexpected items. The plain decoder then takes over.
_FAST_PATH_ERRORS = (ValueError, LookupError, TypeError, AttributeError)

# `managedFields` contains no nested lists. A cut at a bracket inside a string yields invalid JSON, which is detected.
_MANAGED_FIELDS_END = b"]"


class ListDecoder:
    """
    Decode one list response incrementally.

    Pass each chunk to `feed`, which returns the completed objects. Then call `end` for the list's metadata and
    remaining items. The results are valid only if `end` does not raise.
    """

    def __init__(self, decode_items: Decode = decode) -> None:
        """Create a decoder that calls `decode_items` on each batch of complete list items, passed as a JSON array."""
        self._decode_items = decode_items
        self._pieces: list[bytes] = []
        self._size = 0
        self._min_size = _ENOUGH
        self._head = b""
        self._separator = b""

    def feed(self, chunk: bytes) -> Sequence[Raw]:
        """Add a chunk of the body, and return the items that are now complete, once enough bytes are buffered."""
        self._pieces.append(chunk)
        self._size += len(chunk)
        if self._size < self._min_size:
            return ()
        text = b"".join(self._pieces)
        if not self._head:
            text = self._begin(text)
        items, rest = self._split(text) if self._head else ((), text)
        self._pieces, self._size = [rest], len(rest)
        # Retry a huge object only after it grows by half, which keeps the total time linear.
        self._min_size = max(_ENOUGH, self._size * 3 // 2)
        return items

    def end(self) -> Any:
        """
        Return the decoded list response, containing only the items that `feed` has not returned yet.

        Raises `ValueError` for invalid JSON.
        """
        return _decode_with_stubs(decode, b"".join((self._head, *self._pieces)), depth=2)

    def _begin(self, text: bytes) -> bytes:
        """Save the JSON before the `items` array, find the bytes that separate two items, and return the rest."""
        before, items, rest = text.partition(_ITEMS)
        beginning = _ITEM_PREFIX.match(rest)
        if beginning is None or not _is_valid_json(before + items + b"]}"):
            return text
        self._head, self._separator = before + items, b"," + beginning.group()
        return rest

    def _split(self, text: bytes) -> tuple[Sequence[Raw], bytes]:
        """
        Decode the complete list items in `text`, and return them with the bytes that remain.

        The text is cut at the last occurrence of the bytes that separate two items. If those bytes are inside an item,
        decoding fails, and the boundary is found by counting brackets, because trying every occurrence could be slow.
        """
        cut = text.rfind(self._separator)
        if cut > 0:
            try:
                items: Sequence[Raw] = self._decode_items(b"[" + text[:cut] + b"]")
                return items, text[cut + 1 :]
            except ValueError:
                cut = _end_of_complete_items(text)
        if cut <= 0:
            return (), text
        return _decode_with_stubs(self._decode_items, b"[" + text[:cut] + b"]", depth=1), text[cut + 1 :]


def _decode_with_stubs(decoder: Decode, text: bytes, depth: int) -> Any:
    """Decode JSON, replacing each undecodable object at nesting level `depth` with a metadata-only stub."""
    try:
        return decoder(text)
    except ValueError:
        return decoder(with_stubs(text, depth))


def _end_of_complete_items(text: bytes) -> int:
    """Return the offset of the comma after the last complete list item in `text`, or 0 if there is no such comma."""
    found = 0
    for _, end in container_spans(text, 0):
        if text[end : end + 1] != b",":
            break
        found = end
    return found


def _is_valid_json(text: bytes) -> bool:
    try:
        decode(text)
    except ValueError:
        return False
    return True


def decode_without_managed_fields(text: bytes) -> Any:
    """
    Decode a JSON array of objects. Raises `ValueError` for invalid JSON.

    `metadata.managedFields` is often half of an object, and is cut out first. Other fields of that name are preserved.
    """
    before, *others = text.split(_MANAGED_FIELDS)
    if others:
        try:
            items = decode(_CUT.join([before, *(after.partition(_MANAGED_FIELDS_END)[2] for after in others)]))
            if sum(map(_drop_cut, items)) == len(others):
                return items
        except _FAST_PATH_ERRORS:
            pass
    return decode(text)


def _drop_cut(raw: Any) -> bool:
    return bool(raw["metadata"].pop("managedFields", None) == 0)
