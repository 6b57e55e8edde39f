"""
Infer that a handler writes a list with a client that opkit does not see, so that `patch` may overwrite that write.

Only programs without `use_defaults` get this guess (rule 7.40).
"""

from __future__ import annotations

from typing import NamedTuple

from opkit._runtime.patching.list_edits import Items, ListEdits, Value, values_of

OVERWRITTEN = (
    "but not between calls. opkit concludes that the handler writes the list with its own client, and lets `patch` "
    "overwrite that write. To keep the check for other clients' changes, use `cluster` or an injected client instead."
)


class OwnChange(NamedTuple):
    """Describe what the changes of a list during several calls have in common."""

    size: int
    """The number of added or changed items."""
    values: frozenset[Value]

    @classmethod
    def after_call(cls, earlier: OwnChange | None, discarded: Items, edits: ListEdits) -> OwnChange:
        """Return the change after one more call whose handler has discarded the items from the call before."""
        return cls(len(discarded), values_of(discarded) & (earlier.values if earlier else values_of(edits.added)))

    def covers(self, edits: ListEdits) -> bool:
        """Return whether the other edit of a list is such a change, and touches only what the handler replaces."""
        is_similar = 0 < len(edits.added) <= self.size and self.values <= values_of(edits.added)
        return is_similar and set(edits.removed).isdisjoint(edits.wanted)

    def for_any_object(self, learned: OwnChange | None) -> OwnChange | None:
        """Return what identifies this change in a single call, which only constant values can."""
        values = self.values & (learned or self).values
        return OwnChange(self.size, values) if values else None
