"""
Keep the `managedFields` of each cached child that was applied, in compressed form.

They show whether an apply would change the child (see rule 7.25 in docs/reference/guarantees.md). The children of one
kind have nearly the same entries, so the first child's serve as the compression dictionary for all.
"""

from __future__ import annotations

import zlib
from typing import Any

from opkit._client.decoding import TooDeep, decode
from opkit._core.api.body import Raw, serialize

# A 4 KiB window and little working memory, because setting up larger ones takes longer than the compression.
_WINDOW_BITS = 12
_MEMORY_LEVEL = 3


def relevant_entries(managed_fields: Any) -> list[Raw]:
    """Return the entries of `metadata.managedFields` that can affect an apply, or none if nothing was applied."""
    entries = [
        {key: entry[key] for key in ("manager", "operation", "apiVersion", "subresource", "fieldsV1") if key in entry}
        for entry in (managed_fields if isinstance(managed_fields, list) else ())
        if isinstance(entry, dict) and isinstance(entry.get("fieldsV1"), dict) and entry.get("subresource") != "status"
    ]
    return entries if any(entry.get("operation") == "Apply" for entry in entries) else []


class AppliedFields:
    """Store, by UID, which field managers own which fields of the children in one cache."""

    def __init__(self) -> None:
        self._compressed: dict[str, bytes] = {}
        self._dictionary = b""
        self.stale: set[str] = set()
        """The children that this process may have changed with a write whose result is not in the cache."""

    def put(self, uid: str, managed_fields: Any) -> None:
        """Replace the entries of a child with the relevant ones in its `metadata.managedFields`."""
        self._compressed.pop(uid, None)
        if not (entries := relevant_entries(managed_fields)):
            return
        try:
            data = serialize(entries)
        except RecursionError:
            return  # nested too deeply
        self._dictionary = self._dictionary or data[: 2**_WINDOW_BITS]
        compressor = zlib.compressobj(wbits=-_WINDOW_BITS, memLevel=_MEMORY_LEVEL, zdict=self._dictionary)
        self._compressed[uid] = compressor.compress(data) + compressor.flush()

    def get(self, uid: str) -> list[Raw]:
        """Return the `managedFields` entries of a child, or none if they may be outdated."""
        if uid in self.stale or (compressed := self._compressed.get(uid)) is None:
            return []
        try:
            entries: list[Raw] = decode(zlib.decompressobj(-_WINDOW_BITS, self._dictionary).decompress(compressed))
        except TooDeep:
            return []
        return entries

    def forget(self, uid: str) -> None:
        """Drop all data about a child that has left the cache."""
        self._compressed.pop(uid, None)
        self.stale.discard(uid)

    def __len__(self) -> int:
        return len(self._compressed) + len(self.stale)
