"""Simulate one operator process in virtual time. Only its clock, randomness and cluster differ from production."""

from __future__ import annotations

import asyncio
import copy
import datetime
import random
from collections.abc import Mapping, Sequence
from typing import Any

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import ClusterStore
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.config.settings import Settings
from opkit._core.reconcile.report import Call
from opkit._core.timing.clock import LoopClock
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._registry.registry import Registry
from opkit._runtime.manager.leadership import GiveUp
from opkit._runtime.observers.observer import Observer
from opkit._runtime.operator import Operator
from opkit.errors import ApiError
from opkit.testing._collectors import process_context
from opkit.testing._gates import Gates
from opkit.testing._guesses import PlaceholderCrds
from opkit.testing._usage import REQUESTS
from opkit.testing._virtual_time import VirtualLoop

# Virtual seconds that a stopping operator gets beyond its handlers' grace period.
_STOPPING = 60.0


class VirtualClock(LoopClock):
    """Derive the wall-clock time from a virtual loop's time."""

    def __init__(self, loop: VirtualLoop, start: datetime.datetime) -> None:
        super().__init__(loop)
        self._start = start
        self.ahead = datetime.timedelta(0)
        """The offset by which a test has set the wall clock ahead."""

    def wall(self) -> datetime.datetime:
        return self._start + self.ahead + datetime.timedelta(seconds=self.now())


class ProcessConnection(SimulatedCluster):
    """Act as one simulated operator process's client of the simulated API server, until that process is killed."""

    is_cut = False

    pending_watches = 0
    """The number of watch requests that are still awaiting their response."""

    def __init__(self, store: ClusterStore, guesses: PlaceholderCrds | None = None, **options: Any) -> None:
        super().__init__(store, **options)
        self._guesses = guesses

    async def resolve(self, selector: ResourceSelector) -> Resource:
        if self._guesses is not None:
            self._guesses.learn(selector)
        return await super().resolve(selector)

    def cut(self) -> None:
        """Make all further API requests fail, because the simulated process was killed."""
        self.is_cut = True

    async def _request(self, verb: str, resource: Resource, subresource: str | None, request: Any) -> Any:
        self.check()
        REQUESTS.note(verb, resource, subresource)
        return await super()._request(verb, resource, subresource, request)

    def check(self) -> None:
        """Raise `ApiError` if the process was killed."""
        if self.is_cut:
            raise ApiError.of(0, message="the simulated operator process was killed")


class _LoopGuard(Observer):
    """Report handler calls to the virtual loop, which detects endless reconciling."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop

    def on_call(self, call: Call) -> None:
        name = f"{call.namespace}/{call.name}" if call.namespace else call.name
        self._loop.count_call(f"{call.handler} for {name}", call.trigger)


def _copy_of(settings: Settings) -> Settings:
    """
    Deep-copy the settings, but keep the user's leader election scope, custom elector and shared queue as the same
    objects.
    """
    election, queue = settings.leader_election, settings.queue
    shared = (election.scope, election.elector, queue.strategy if queue.is_shared else None)
    return copy.deepcopy(settings, {id(one): one for one in shared if one is not None})


class Process:
    """Run one operator on a virtual-time event loop, as if it were a separate process."""

    def __init__(
        self,
        *,
        loop: VirtualLoop,
        cluster: ProcessConnection,
        registry: Registry,
        settings: Settings,
        observers: Sequence[Observer],
        gates: Gates,
        seed: int,
        start: datetime.datetime,
        namespaces: tuple[str, ...] = (),
        clients: Mapping[str, Any] | None = None,
        pod_identity: PodIdentity | None = None,
        give_up: GiveUp | None = None,
    ) -> None:
        self._loop = loop
        self._gates = gates
        self.cluster = cluster
        self.clock = VirtualClock(loop, start)
        self.operator = Operator(
            registry=registry,
            # Startup handlers change the settings, which are frozen afterwards: each process needs its own.
            settings=_copy_of(settings),
            namespaces=namespaces,
            cluster=self.cluster,
            clock=self.clock,
            random_source=random.Random(seed),
            observers=[*observers, _LoopGuard(loop)],
            make_invoker=gates.invoker,
            clients=clients,
            whereabouts=pod_identity or PodIdentity("pod"),
            give_up=give_up,
        )
        self._before = asyncio.all_tasks(loop)
        self._task = loop.create_task(self.operator.run(), name="operator", context=process_context())

    @property
    def has_ended(self) -> bool:
        return self._task.done()

    def error(self) -> BaseException | None:
        """Return the exception that ended the operator, if any."""
        return self._task.exception() if self._task.done() and not self._task.cancelled() else None

    def stop(self) -> None:
        """Stop the operator gracefully, as on SIGTERM, and wait for it."""
        self.operator.stop()
        deadline = self._loop.time() + self.operator.settings.shutdown.grace + _STOPPING
        self._loop.run_now()
        while not self._task.done() and (timer := self._loop.next_timer()) is not None and timer <= deadline:
            self._loop.run_until(timer)

    def flush_event_counts(self) -> None:
        """Write the pending count updates of repeated Kubernetes Events now, instead of after the usual minute."""
        manager = self.operator._internals.manager
        if manager is not None and manager.runtime is not None:
            self._loop.call_soon(manager.runtime.events.hurry)
            self._loop.run_now()

    def kill(self) -> None:
        """Kill the operator as with `kill -9`, so that no pending write is sent."""
        # Do this first, so that cancelled tasks cannot write.
        self.cluster.cut()
        self._gates.clear()
        # Tasks may suppress the cancellation, or start others while they end.
        for _ in range(100):
            if not (tasks := self._tasks()):
                return
            # Sort by name, because set order varies and a seed must be repeatable.
            for task in sorted(tasks, key=asyncio.Task.get_name):
                task.cancel()
            self._loop.run_now()

    def leftovers(self) -> list[str]:
        """Return the names of the operator's and handlers' unfinished tasks."""
        return [task.get_name() for task in self._tasks()]

    def _tasks(self) -> list[asyncio.Task[Any]]:
        """Return the event loop's tasks that were created since this simulated process started."""
        return [task for task in asyncio.all_tasks(self._loop) if task not in self._before]
