"""
Record failed reconciles in a shared queue, and read them back in the processes that watch.

An object's next run may be in any worker, so only its queue entry can tell whether it is still failing.
"""

import dataclasses
import math
from collections.abc import Callable, Sequence

from opkit._runtime.controller.results import Results
from opkit._runtime.resource.selection import ControllerSelector, Selection
from opkit._workqueue.requests import RESYNC_ONLY, Request
lazy from opkit._sharedqueue.backend import Entry
lazy from opkit._sharedqueue.queue_client import QueueClient

# The delay in seconds of a request that only carries a failure. No backend stores an infinite one.
_NEVER = 1e9


class SharedFailures:
    """Exchange one controller's failing objects with a shared queue."""

    def __init__(
        self,
        queue_client: QueueClient,
        results: Results,
        selector: ControllerSelector,
        selection: Selection,
        now: Callable[[], float],
    ) -> None:
        self._queue_client = queue_client
        self._results = results
        self._selector = selector
        self._selection = selection
        self._now = now
        self.requests: dict[str, Request] = {}
        """The next request of each failing object by UID, as the queue last listed them."""
        self._checked: set[str] = set()
        """The UIDs of the failing objects that are not cached here, and that a worker was asked to read."""

    def attach(self, uid: str, again: Request | None) -> Request | None:
        """Return the request that follows a reconcile, with the object's failure if it has one."""
        if self._queue_client.lists_failures and (message := self._results.failing.get(uid)) is not None:
            again = again or Request(uid, self._now() + _NEVER, RESYNC_ONLY, low_priority=True)
            again.failure = message
        return again

    def update(self, listed: Sequence[Entry], since: float) -> None:
        """Replace the failing objects with the listed ones, except those that have run here after the time `since`."""
        results = self._results
        failed = {entry.request.key: entry.request for entry in listed if self._is_handled(entry.request.key)}
        self.requests = {uid: request for uid, request in failed.items() if self._will_run(request)}
        for uid in [*results.failing, *failed]:
            if results.last_run.get(uid, -math.inf) > since:
                continue
            if uid in failed:
                results.failing[uid] = failed[uid].failure or ""
            else:
                results.clear_failure(uid)
        if self._queue_client.puts:
            self._check_uncached(listed)

    def _check_uncached(self, listed: Sequence[Entry]) -> None:
        """Have a worker read each uncached object once, which drops its entry if the object was deleted unnoticed."""
        uncached = {entry.request.key: entry for entry in listed if entry.request.key not in self._selector.store}
        self._checked.intersection_update(uncached)
        for uid, entry in uncached.items():
            if uid not in self._checked and not self._will_run(entry.request):
                self._checked.add(uid)
                request = Request(uid, self._now(), RESYNC_ONLY, low_priority=True)
                self._queue_client.outbox.put(dataclasses.replace(entry, request=request))

    def _will_run(self, request: Request) -> bool:
        return request.due < self._now() + _NEVER / 2

    def _is_handled(self, uid: str) -> bool:
        raw = self._selector.store.get(uid)
        return raw is not None and self._selection.is_ours(raw) and not self._selector.paused_by(raw)
