"""
Record failed reconciles in a shared queue, and read them back in the processes that watch.

An object's next run may be in any worker, so only its queue entry can tell whether it is still failing.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable

from opkit._runtime.controller.results import Results
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._workqueue.requests import RESYNC_ONLY, Request

# The delay in seconds of a request that only carries a failure. No backend stores an infinite one.
_NEVER = 1e9


class SharedFailures:
    """Exchange one controller's failing objects with a shared queue."""

    def __init__(
        self, results: Results, selector: ControllerSelector, selection: Selection, now: Callable[[], float]
    ) -> None:
        self._results = results
        self._selector = selector
        self._selection = selection
        self._now = now
        self.requests: dict[str, Request] = {}
        """The next request of each failing object by UID, as the queue last listed them."""

    def attach(self, uid: str, again: Request | None) -> Request | None:
        """Return the request that follows a reconcile, with the object's failure if it has one."""
        if (message := self._results.failing.get(uid)) is not None:
            again = again or Request(uid, self._now() + _NEVER, RESYNC_ONLY, low_priority=True)
            again.failure = message
        return again

    def update(self, listed: Iterable[Request], since: float) -> None:
        """Replace the failing objects with the listed ones, except those that have run here after the time `since`."""
        results = self._results
        failed = {request.key: request for request in listed if self._is_handled(request.key)}
        self.requests = {uid: request for uid, request in failed.items() if request.due < self._now() + _NEVER / 2}
        for uid in [*results.failing, *failed]:
            if results.last_run.get(uid, -math.inf) > since:
                continue
            if uid in failed:
                results.failing[uid] = failed[uid].failure or ""
            else:
                results.clear_failure(uid)

    def _is_handled(self, uid: str) -> bool:
        raw = self._selector.store.get(uid)
        return raw is not None and self._selection.is_ours(raw) and not self._selector.paused_by(raw)
