"""
Apply one controller's selector to the changes of a cache that several controllers may share.

An object that starts to match counts as added, and one that stops matching as deleted. The old and new bodies
are compared, so this also works across a relist.
"""

from collections.abc import Callable

from opkit._core.api.body import Raw, is_deleting, metadata
from opkit._core.api.selector import FieldSelector, LabelSelector
from opkit._runtime.cache.store import Change, ChangeType


class View:
    """
    Filter a cache and its changes by one controller's label selector, and by `local_fields`, which its watch lacks.

    `by_server` means that the watch already applies the selector, and `fields` that the watch has a field selector.
    `needs_finalizing` returns whether an object that does not match still has this operator's finalizers; the
    controller sees such an object again only for its deletion.
    """

    def __init__(
        self,
        selector: LabelSelector | None,
        local_fields: FieldSelector | None = None,
        *,
        by_server: bool,
        fields: bool = False,
        needs_finalizing: Callable[[Raw], bool] = lambda raw: False,
    ) -> None:
        self._selector = selector
        self.local_fields = local_fields
        self._needs_finalizing = needs_finalizing
        self.may_leave_unseen = (selector is not None and by_server) or fields
        """Whether the watch has a selector, so that DELETED may only mean that an object has left it."""
        self.matches_all = selector is None and local_fields is None
        """Whether the view has no selector, so that every object matches."""
        self.shows_all = self.matches_all or by_server
        """Whether changes need no filtering here, because there is no selector or the watch applies it."""

    def selects(self, raw: Raw) -> bool:
        if self.local_fields is not None and not self.local_fields.matches(raw):
            return False
        return self._selector is None or self._selector.matches(metadata(raw).get("labels"))

    def matches(self, raw: Raw) -> bool:
        """Return whether an object matches the selector, or is terminating with our finalizers."""
        return self.selects(raw) or (is_deleting(raw) and self._needs_finalizing(raw))

    def of(self, change: Change) -> Change | None:
        """
        Filter a change by the selector: starting or ceasing to match becomes an addition or a deletion.

        Return `None` if the object matched neither before nor after the change.
        """
        if self.shows_all:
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
        # Drop `written_by`: a controller that sets the label itself must still see the addition or deletion.
        if now:
            return Change(ChangeType.ADDED, change.uid, change.body)
        if was:
            return Change(ChangeType.DELETED, change.uid, change.body, old, left=True)
        return None
