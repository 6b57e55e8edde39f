"""
Controllers: each of them, with what runs and waits for it at one moment.

Takes an operator; gives views of its rooms. Each request is in one state: it runs, or is due, or is scheduled for
later. What waits behind a run of the same object counts with that run.
"""

from __future__ import annotations

import collections
import enum
from collections.abc import Iterator
from operator import attrgetter
from typing import TYPE_CHECKING

from opkit._core.api.body import Raw
from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.coordinator import ControllerQueue
from opkit._workqueue.queue import InMemoryQueue
from opkit._workqueue.requests import RESYNC_ONLY, Request

if TYPE_CHECKING:
    from opkit._runtime.controller.controller import Controller
    from opkit._runtime.controller.served_resource import ServedResource
    from opkit._runtime.operator import Operator


_triggers = attrgetter("triggers")


class ObjectState(enum.StrEnum):
    """What objects can be looked for by. The first three exclude each other."""

    RUNNING = "running"
    DUE = "due"
    """Waiting for a slot, or for its lock."""
    SCHEDULED = "scheduled"
    """Waiting for its time: a retry, a requeue, or the resync."""
    FAILING = "failing"
    TERMINATING = "terminating"


class AtWork:
    """One controller that is served, as it is at this moment."""

    def __init__(self, controller: Controller, room: ServedResource, now: float) -> None:
        self.controller = controller
        self.room = room
        self.name = controller.stats.name
        """As metrics and `opkit check` call it."""
        self.now = now
        # Its own, and that of its delete handler.
        self._lanes = [
            controller_queue
            for controller_queue in room.coordinator.queues()
            if controller_queue.stats is controller.stats
        ]
        self.running = {
            request.key: request
            for controller_queue, request in room.coordinator.running_requests()
            if controller_queue.stats is controller.stats
        }
        """What runs, by the object's UID."""

    def counts(self) -> tuple[int, int]:
        """How many requests are due, and how many are scheduled."""
        waiting = sum(len(controller_queue.queue) for controller_queue in self._lanes)
        waiting -= sum(
            controller_queue.queue.get(key) is not None for controller_queue in self._lanes for key in self.running
        )
        due = sum(len(self._due(controller_queue)) for controller_queue in self._lanes)
        return due, waiting - due

    def depth(self) -> int:
        """How many requests are due, those too that wait for the end of a run of the same object."""
        waiting = (controller_queue.queue.get(key) for controller_queue in self._lanes for key in self.running)
        return self.counts()[0] + sum(one is not None and one.due <= self.now for one in waiting)

    def scheduled(self) -> collections.Counter[frozenset[Trigger]]:
        """What is not due yet, by its triggers. One look at each request, so made to be quick."""
        found: collections.Counter[frozenset[Trigger]] = collections.Counter()
        for controller_queue in self._lanes:
            triggers = list(map(_triggers, controller_queue.queue.waiting()))
            others = [one for one in triggers if one is not RESYNC_ONLY]
            found.update(others)
            found[RESYNC_ONLY] += len(triggers) - len(others)
            found.subtract(one.triggers for one in self._due(controller_queue))
            behind = filter(None, map(controller_queue.queue.get, self.running))
            found.subtract(one.triggers for one in behind if one.due <= self.now)
        return found

    def _due(self, controller_queue: ControllerQueue) -> list[Request]:
        """What waits in a lane though it is due, for a slot, a lock or a gate; without what waits behind own runs."""
        queue, now = controller_queue.queue, self.now
        if not isinstance(queue, InMemoryQueue):
            return [one for one in queue.waiting() if one.due <= now and one.key not in self.running]
        held = filter(None, map(queue.get, self.room.coordinator.held()))
        return queue.due(now) + [one for one in held if one.due <= now and one.key not in self.running]

    def request(self, uid: str) -> Request | None:
        """What runs or waits for an object."""
        waiting = (controller_queue.queue.get(uid) for controller_queue in self._lanes)
        return self.running.get(uid) or next(filter(None, waiting), None)

    def state_of(self, request: Request) -> ObjectState:
        if request.key in self.running:
            return ObjectState.RUNNING
        return ObjectState.DUE if request.due <= self.now else ObjectState.SCHEDULED

    def uids(self, state: ObjectState | None) -> list[str]:
        """The objects that may be in this state, in the order in which they came into it."""
        if state is ObjectState.RUNNING:
            return list(self.running)
        if state is ObjectState.FAILING:
            return list(self.controller.results.failing)
        if state is ObjectState.DUE:
            return [request.key for controller_queue in self._lanes for request in self._due(controller_queue)]
        return [*self.controller.store, *self._farewells()]

    def _farewells(self) -> Iterator[str]:
        """Objects that are gone, and whose delete handler is to be told."""
        for controller_queue in self._lanes:
            if controller_queue is not self.controller.controller_queue:
                yield from (request.key for request in controller_queue.queue.waiting())
        yield from (uid for uid in self.running if uid not in self.controller.store)

    def body(self, uid: str) -> Raw | None:
        """The newest body of an object; of one that is gone, the last one."""
        raw = self.controller.store.get(uid)
        return raw if raw is not None or (request := self.request(uid)) is None else request.body


def at_work(operator: Operator) -> list[AtWork]:
    """All controllers that are served at this moment, by their names."""
    found = [one for room in operator._internals.resources() for one in in_room(room, operator.clock.now())]
    return sorted(found, key=lambda one: one.name)


def in_room(room: ServedResource, now: float) -> list[AtWork]:
    """The controllers of one resource."""
    return [AtWork(controller, room, now) for controller in room.controllers]
