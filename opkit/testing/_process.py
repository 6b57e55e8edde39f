"""
A process: one operator in virtual time, from its start to its end or its death.

Takes the plan's registry and a connection to a store that outlives it; gives an operator that is made of the same rooms
as in production. Only clock, randomness and cluster are exchanged.
"""

from __future__ import annotations

import asyncio
import copy
import datetime
import random
from collections.abc import Mapping, Sequence
from typing import Any

from opkit._apiserver.cluster import SimulatedCluster
from opkit._apiserver.store import Store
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
from opkit.testing._guesses import Guesses
from opkit.testing._usage import REQUESTS
from opkit.testing._virtual_time import VirtualLoop

# Virtual seconds within which a stopping operator has to be gone, beyond the grace of its handlers.
_STOPPING = 60.0


class VirtualClock(LoopClock):
    """The loop's time, with a time of day that moves along with it."""

    def __init__(self, loop: VirtualLoop, start: datetime.datetime) -> None:
        super().__init__(loop)
        self._start = start
        self.ahead = datetime.timedelta(0)
        """By how much somebody has set the time of day ahead."""

    def wall(self) -> datetime.datetime:
        return self._start + self.ahead + datetime.timedelta(seconds=self.now())


class Connection(SimulatedCluster):
    """The way of one process to the cluster, which ends with the process."""

    is_cut = False

    beginning = 0
    """Watches that the server has not answered yet: what changes meanwhile is not heard of."""

    def __init__(self, store: Store, guesses: Guesses | None = None, **options: Any) -> None:
        super().__init__(store, **options)
        self._guesses = guesses

    async def resolve(self, selector: ResourceSelector) -> Resource:
        if self._guesses is not None:
            self._guesses.learn(selector)
        return await super().resolve(selector)

    def cut(self) -> None:
        """The process is dead: nothing of it comes to the cluster any more."""
        self.is_cut = True

    async def _request(self, verb: str, resource: Resource, subresource: str | None, request: Any) -> Any:
        self.check()
        REQUESTS.note(verb, resource, subresource)
        return await super()._request(verb, resource, subresource, request)

    def check(self) -> None:
        """Raise `ApiError` if the process is dead."""
        if self.is_cut:
            raise ApiError.of(0, message="this process is dead")


class _LoopGuard(Observer):
    """Report handler calls to the virtual loop, which detects endless reconciling."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop

    def on_call(self, call: Call) -> None:
        name = f"{call.namespace}/{call.name}" if call.namespace else call.name
        self._loop.count_call(f"{call.handler} for {name}", call.trigger)


def _copy_of(settings: Settings) -> Settings:
    """Settings of their own, with the same objects of the author's in them."""
    election, queue = settings.leader_election, settings.queue
    shared = (election.scope, election.elector, queue.strategy if queue.is_shared else None)
    return copy.deepcopy(settings, {id(one): one for one in shared if one is not None})


class Process:
    """One operator at work."""

    def __init__(
        self,
        *,
        loop: VirtualLoop,
        cluster: Connection,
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
        """What ended the operator, if nobody asked it to end."""
        return self._task.exception() if self._task.done() and not self._task.cancelled() else None

    def stop(self) -> None:
        """Let it stop in order, as by a first signal."""
        self.operator.stop()
        deadline = self._loop.time() + self.operator.settings.shutdown.grace + _STOPPING
        self._loop.run_now()
        while not self._task.done() and (timer := self._loop.next_timer()) is not None and timer <= deadline:
            self._loop.run_until(timer)

    def count_events(self) -> None:
        """Let it bring the counts of its Events up to date, which else takes it a minute."""
        manager = self.operator._internals.manager
        if manager is not None and manager.runtime is not None:
            self._loop.call_soon(manager.runtime.events.hurry)
            self._loop.run_now()

    def kill(self) -> None:
        """End it as by `kill -9`: nothing that it was about to do has any effect any more."""
        # First of all, so that cancelled tasks can't write any more.
        self.cluster.cut()
        self._gates.clear()
        # Tasks may resist, or start others while they end.
        for _ in range(100):
            if not (tasks := self._tasks()):
                return
            # By name, since the order of a set is another one in each process, and histories are to be repeatable.
            for task in sorted(tasks, key=asyncio.Task.get_name):
                task.cancel()
            self._loop.run_now()

    def leftovers(self) -> list[str]:
        """Tasks that the operator, or a handler, has started and not ended."""
        return [task.get_name() for task in self._tasks()]

    def _tasks(self) -> list[asyncio.Task[Any]]:
        """What goes on of it, and of nothing else in its loop."""
        return [task for task in asyncio.all_tasks(self._loop) if task not in self._before]
