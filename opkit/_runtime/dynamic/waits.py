"""Let the objects that need a dynamic kind wait for its list, or fail, without affecting the others."""

import asyncio
import math
from collections.abc import Collection, Iterable

from opkit._core.api.resource import ResourceSelector
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import Clock
from opkit._runtime.cache.progress import Scope
from opkit._runtime.dynamic.watch import DynamicWatch, Need
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit.errors import ApiError, Forbidden, NotSynced

# Seconds from the start of a watch until which its list is awaited: by an active run, and by one in the queue.
_WAIT_IN_RUN = 2.0
_WAIT_IN_QUEUE = 30.0

# The limit for an active run after another has just waited in vain, because many kinds can hang at once.
_SHORT_WAIT = 0.05


class Waits:
    """Tell one controller's objects the state of their dynamic kinds, and reconcile them when that changes."""

    def __init__(self, scheduler: Scheduler, clock: Clock) -> None:
        self._scheduler = scheduler
        self._clock = clock
        self._hurries_until = -math.inf

    def _is_pending(self, need: Need) -> bool:
        # With a shared queue, runs read from the API server.
        return not need.watch.is_looked_up or (self._scheduler.runs_here and need.watch.is_listing(need.namespace))

    async def wait(self, needs: Iterable[Need]) -> None:
        """Wait for new watches. The limit counts from their start, so that one that hangs holds workers only once."""
        limit = _SHORT_WAIT if self._clock.now() < self._hurries_until else _WAIT_IN_RUN
        for need in filter(self._is_pending, needs):
            if (remaining := need.watch.started + limit - self._clock.now()) <= 0:
                continue
            try:
                async with asyncio.timeout(remaining):
                    while self._is_pending(need):
                        await need.watch.changed.wait()
            except TimeoutError:
                if limit == _WAIT_IN_RUN:
                    self._hurries_until = self._clock.now() + _WAIT_IN_QUEUE

    def end_of_wait(self, uid: str, needs: Iterable[Need]) -> tuple[float, ResourceSelector] | None:
        """Return until when, at most, an object's run waits for which kind. It is queued again when the list ends."""
        if not self._scheduler.runs_here:
            return None
        for need in filter(self._is_pending, needs):
            if (end := need.watch.started + _WAIT_IN_QUEUE) > self._clock.now():
                self._note_waiting(uid, need)
                return end, need.watch.kind
        return None

    def problem(self, uid: str, need: Need) -> ApiError | None:
        """Return why a kind is not watched, if so. The object is then reconciled as soon as it is."""
        if (cause := self._cause(need)) is None:
            return None
        self._note_waiting(uid, need)
        message = f"{need.watch.kind} can't be watched: {cause.message}"
        if cause.status != 403:
            return ApiError(message, status=cause.status)  # not `NotFound`, which would be about an object
        if need.watch.reference is None:
            message += ". Children also need get, create, patch and delete"
        return Forbidden(message)

    def check(self, uid: str, watch: DynamicWatch, namespaces: Collection[Scope]) -> None:
        """Raise `NotSynced` if a kind has a `problem` in one of some namespaces."""
        if self._cause(Need(watch, None)) is None:
            return  # it has none anywhere, so a read need not go through them
        for namespace in namespaces:
            if (error := self.problem(uid, Need(watch, namespace))) is not None:
                raise NotSynced(error.message)

    def _cause(self, need: Need) -> ApiError | None:
        if not need.watch.is_looked_up:
            return ApiError("API discovery has not finished yet", status=503)
        if need.watch.unserved is not None:
            return need.watch.unserved
        for error in need.watch.list_errors(need.namespace) if self._scheduler.runs_here else ():
            return error or ApiError("the first list has not finished yet", status=503)
        return None

    def await_kind(self, uid: str, watch: DynamicWatch) -> None:
        """Reconcile an object once the API server serves the kind and version of a child."""
        if self._scheduler.runs_here:
            watch.waiting.setdefault(uid, {})[None] = False

    def _note_waiting(self, uid: str, need: Need) -> None:
        if self._scheduler.runs_here:
            need.watch.waiting.setdefault(uid, {})[need.namespace] = self._is_pending(need)

    def on_change(self, watch: DynamicWatch) -> None:
        """Wake the runs and the objects that have waited for a watch, after it has changed its state."""
        watch.changed.set()
        watch.changed.clear()
        for uid, places in list(watch.waiting.items()):
            for namespace, was_pending in places.items():
                need = Need(watch, namespace)
                if self._cause(need) is None or (was_pending and not self._is_pending(need)):
                    del watch.waiting[uid]
                    self.wake(uid)
                    break
        is_listed = watch.progress is not None and not watch.is_listing(None)
        if is_listed and not watch.was_listed and not self._scheduler.runs_here:
            for uid in list(watch.users):
                self.wake(uid)  # a worker may have seen an object that was deleted before the list
        watch.was_listed = is_listed

    def wake(self, uid: str) -> None:
        """Reconcile an object at once."""
        self._scheduler.schedule(uid, 0.0, Trigger.SECONDARY, reset_backoff=True)
