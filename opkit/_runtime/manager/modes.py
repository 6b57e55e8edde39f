"""Choose once whether handlers get their objects from the cache or from the API server."""

import dataclasses
from collections.abc import Callable

from opkit._core.config.settings import QueueStrategy, Role, Settings
from opkit._core.timing.clock import Clock
from opkit._runtime.controller.current_state import CurrentState
from opkit._runtime.controller.shared_queue import LiveState, UncachedReader, WorkerReader, WorkerState
from opkit._runtime.scheduling.scheduler import Scheduler, SharedScheduler
from opkit._runtime.sources.live_reader import LiveReader, WatchingLiveReader
from opkit._runtime.sources.reader import SecondaryReader
from opkit._workqueue.queue import InMemoryQueue, Queue
lazy from opkit._sharedqueue.queue_client import QueueClient
lazy from opkit._sharedqueue.shared_queue import SharedQueue


@dataclasses.dataclass(frozen=True, slots=True)
class Mode:
    """Name the components that differ between a local queue, a shared queue, and a worker without watches."""

    make_queue: Callable[[str, str], Queue]
    """A function that takes the names of a kind and of a controller."""
    scheduler: type[Scheduler] = Scheduler
    state: type[CurrentState] = CurrentState
    secondary_reader: type[SecondaryReader] = SecondaryReader
    uncached_reader: type[UncachedReader] | None = None
    """The component that gets each request first, if a request can name an object that is not cached."""
    has_watches: bool = True


def choose_mode(settings: Settings, client: QueueClient | None, clock: Clock) -> Mode:
    """Return the mode for the queue that the settings configure. `client` is that of the shared queue, if any."""
    strategy, role = settings.queue.strategy, settings.queue.role
    if client is None:
        # The methods of a custom queue were validated when the plan was compiled.
        return Mode(lambda *_: InMemoryQueue(keeps_bodies=False) if isinstance(strategy, QueueStrategy) else strategy)

    def make_queue(kind: str, controller: str) -> Queue:
        return SharedQueue(client, clock, kind, controller, takes=role is not Role.WATCH)

    if role is Role.WORK:
        return Mode(make_queue, SharedScheduler, WorkerState, LiveReader, WorkerReader, has_watches=False)
    return Mode(make_queue, SharedScheduler, LiveState, WatchingLiveReader, UncachedReader)
