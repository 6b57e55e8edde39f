"""
Apply one controller's selector to the changes of a store.

Entering the selector is an addition, and leaving it is a deletion (guarantee 3.5). The old and new bodies are compared,
so this also works across a relist.
"""

from __future__ import annotations

from collections.abc import Callable

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.selector import LabelSelector
from opkit._runtime.cache.store import Change, ChangeType


class View:
    """
    Filter a store by one controller's label selector.

    `by_server` means that the watch already applies the label selector, and `fields` that the watch has a field
    selector. `keeps` returns whether an unselected object still has our finalizers; the controller sees such an object
    again only for its deletion.
    """

    def __init__(
        self,
        selector: LabelSelector | None,
        *,
        by_server: bool,
        fields: bool = False,
        keeps: Callable[[Raw], bool] = lambda raw: False,
    ) -> None:
        self._selector = selector
        self._keeps = keeps
        self.may_leave_unseen = (selector is not None and by_server) or fields
        """Whether a DELETED event may only mean that the object stopped matching."""
        self.matches_all = selector is None
        """Whether there is no label selector."""
        self.shows_all = selector is None or by_server
        """Whether every change of the store passes unmodified."""

    def selects(self, raw: Raw) -> bool:
        """Return whether the label selector matches an object."""
        return self._selector is None or self._selector.matches(metadata(raw).get("labels"))

    def matches(self, raw: Raw) -> bool:
        """Return whether an object is selected, or is being deleted and still needs our finalizers."""
        return self.selects(raw) or (is_deleting(raw) and self._keeps(raw))

    def of(self, change: Change) -> Change | None:
        """Return a change as the controller sees it, or `None` if it is outside the selector."""
        if self.shows_all or self._selector is None:
            return change
        if change.type is ChangeType.ADDED:
            return change if self.matches(change.body) else None
        old = change.old
        was = old is not None and self.matches(old)
        if change.type is ChangeType.DELETED:
            return change if was else None
        now = self.matches(change.body)
        if was and now:
            return change
        # Drop the origin: a controller that sets the label itself must still see the addition or deletion.
        if now:
            return Change(ChangeType.ADDED, change.uid, change.body)
        if was:
            return Change(ChangeType.DELETED, change.uid, change.body, old, left=True)
        return None
