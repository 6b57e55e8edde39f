"""Group the components that all resources share: clock, random generator, settings, API access and threads."""

import asyncio
import collections
import contextlib
import dataclasses
import functools
import random
from collections.abc import Callable, Iterator
from typing import Any

from opkit._core.api.body import Raw, identity
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import TrackedResource
from opkit._core.config.settings import Role, Settings
from opkit._core.config.switches import Switches
from opkit._core.counters import Counters
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._logging import get_logger
from opkit._registry.plan.parts import Handler
from opkit._runtime.cache.bodies import Budget
from opkit._runtime.cache.store import WrittenBy, new_budget
from opkit._runtime.children.state import ChildrenState
from opkit._runtime.handlers.invoker import Invoker, in_loop_thread, wait_for
from opkit._runtime.handlers.run import ObjectSource, current_run
from opkit._runtime.handlers.values import Memo
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.recorder.recorder import EventRecorder
from opkit._runtime.writer.writer import Writer
lazy from opkit._client.injected.writes import ClientWrite
lazy from opkit._registry.predicates.kopf_state import KopfState
lazy from opkit._runtime.dynamic.watch import DynamicWatches
lazy from opkit._runtime.external.state import ExternalState
lazy from opkit._runtime.kopf.host import KopfHost
lazy from opkit._sharedqueue.queue_client import QueueClient

# A dataclass evaluates its annotations, so aliases keep these imports lazy.
type _ClientWrite = ClientWrite
type _KopfHost = KopfHost
type _QueueClient = QueueClient

logger = get_logger("opkit.objects")


@dataclasses.dataclass(eq=False)
class Runtime:
    """Group the shared components of a running operator."""

    clock: Clock
    random: random.Random
    settings: Settings
    cluster: ClusterApi
    """The API client, for reads."""
    writer: Writer
    """The component that sends all of the operator's API writes, enforcing leadership and UID preconditions."""
    invoker: Invoker
    leader_state: LeaderState
    events: EventRecorder
    memo: Memo
    loop: asyncio.AbstractEventLoop
    observer: Observer
    counters: Counters
    children: ChildrenState
    run_numbers: Iterator[int]
    """The counter that gives each handler call a number, which identifies it in logs and in `opkit explain`."""
    queue_client: _QueueClient | None = None
    """The client of the shared queue, if one is configured."""
    kopf: _KopfHost | None = None
    """The host of the operator's kopf handlers, if it has any."""
    cache_budget: Budget = dataclasses.field(default_factory=new_budget)
    switches: Switches = dataclasses.field(default_factory=Switches)
    client_writes: collections.deque[tuple[_ClientWrite, WrittenBy | None]] = dataclasses.field(
        default_factory=collections.deque
    )
    """The writes of injected clients that `flush_client_writes` has yet to report."""

    def __post_init__(self) -> None:
        self.writer.listeners.append(self._on_write)

    @functools.cached_property
    def dynamic_watches(self) -> DynamicWatches:
        return DynamicWatches()

    @functools.cached_property
    def external(self) -> ExternalState:
        return ExternalState(
            cluster=self.cluster,
            loop=self.loop,
            clock=self.clock,
            random=self.random,
            settings=self.settings,
            events=self.events,
            forbidden_lists=self.writer.forbidden_lists,
            switches=self.switches,
        )

    @property
    def has_watches(self) -> bool:
        """Return whether this process watches the cluster. A shared queue's worker does not."""
        return self.queue_client is None or self.settings.queue.role is not Role.WORK

    def _on_write(self, write: Write, response: Raw | None, written_by: WrittenBy | None) -> None:
        _note_own_write(write.body, response)
        if write.verb in ("apply", "delete") and written_by is not None and not self.writer.watches(write.resource):
            self.children.applies.note_unwatched_write(write, written_by[1])

    def record(self, write: ClientWrite) -> None:
        """
        Record an API write that a handler sent with the `kubernetes` or pykube library, so that `secondary()` reflects
        it.

        This is thread-safe.
        """
        _note_own_write(write.payload, write.response)
        run = current_run.get()
        # Not the controller's full name, which has a version, because such a write is not recognized as an echo.
        written_by = (f"{run.controller}@{run.resource.kind_name}", identity(run.raw)) if run is not None else None
        self.client_writes.append((write, written_by))
        # No waiting: the loop may be blocked on this thread.
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.loop.call_soon_threadsafe(self.flush_client_writes)

    def flush_client_writes(self) -> None:
        """
        Report the writes that handlers sent with the `kubernetes` or pykube library to the `Writer`, for `secondary()`.

        Call this in the event loop's thread.
        """
        while self.client_writes:
            self.writer.record(*self.client_writes.popleft())

    def kopf_state(self) -> KopfState | None:
        """Return where kopf stores its state in objects, or `None` if no kopf handler is hosted."""
        if self.kopf is None:
            return None
        return KopfState(self.settings.kopf.persistence)

    def call_relation(self, handler: Handler, resource: TrackedResource, raw: Raw) -> Any:
        source = ObjectSource(raw, resource.current, logger=logger, memo=self.memo, settings=self.settings)
        return self.invoker.call_now(handler, source)

    def in_loop[T](self, function: Callable[..., T], *args: Any) -> T:
        """Call a function in the event loop's thread and return its result. In another thread, this blocks."""
        if in_loop_thread(self.loop):
            return function(*args)

        async def call() -> T:
            return function(*args)

        return wait_for(call(), self.loop)


def _note_own_write(payload: object, response: Raw | None) -> None:
    """Record a write in the current handler call, if it has changed the handled object."""
    if payload and response and (run := current_run.get()) is not None and identity(response) == identity(run.raw):
        run.own_writes.append((payload, response))
