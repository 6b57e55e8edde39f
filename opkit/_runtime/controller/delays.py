"""Return a request to the queue while its object must wait, so that it holds no worker and absorbs further triggers."""

import dataclasses

from opkit._runtime.cache.store import Store
from opkit._runtime.controller.reporter import Reporter
from opkit._runtime.dynamic.kinds import DynamicKinds
from opkit._runtime.scheduling.min_interval import MinInterval
from opkit._workqueue.coordinator import Serve
from opkit._workqueue.requests import Request


@dataclasses.dataclass(eq=False, slots=True)
class Delays:
    """Pass on the requests of one controller whose objects need not wait."""

    run: Serve
    store: Store
    reporter: Reporter
    min_interval: MinInterval | None
    dynamic: DynamicKinds | None

    async def serve(self, request: Request) -> Request | None:
        """Reconcile an object, or return its request with a later due time."""
        if (raw := self.store.get(request.key)) is None:
            return await self.run(request)
        if self.min_interval is not None and (due := self.min_interval.end_of_wait(raw)) is not None:
            return self._delayed(request, due, f"min_interval is {self.min_interval.seconds:g} s")
        if self.dynamic is not None and (wait := self.dynamic.waits.end_of_wait(request.key, self.dynamic.needs(raw))):
            due, kind = wait
            return self._delayed(request, due, f"it waits up to that long for the list of {kind}")
        return await self.run(request)

    def _delayed(self, request: Request, due: float, why: str) -> Request:
        request.due = due
        self.reporter.on_delayed(request, why)
        return request
