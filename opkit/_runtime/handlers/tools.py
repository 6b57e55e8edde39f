"""
What a handler takes from its controller: the API, other runs, Events, conditions, secondary objects, the author's memo.

Made for a run when the handler's arguments ask for it. Never calls a handler.
"""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import Callable, Mapping
from typing import Any, Protocol

from opkit._core.api.body import Body, Raw, identity
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import ServedAs
from opkit._core.crd.objects import Object, body_of
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.handlers.cluster import BlockingCluster, Cluster, Handled
from opkit._runtime.handlers.run import Run
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.secondaries import Secondaries
from opkit._runtime.handlers.values import Event, Memo, Requeue
from opkit._runtime.recorder.recorder import as_word
from opkit._runtime.recorder.recorder import event as make_event


class Controller(Protocol):
    """The controller, as far as its handlers are concerned."""

    name: str
    full_name: str
    manager: str
    finalizer_manager: str
    secondaries: Secondaries

    def schedule(self, uid: str, after: float, trigger: Trigger) -> bool:
        """Ask for a run of a known object; whether it was accepted."""

    def schedule_named(self, name: str, namespace: str | None, after: float, trigger: Trigger) -> bool:
        """Ask for a run of the object that has this name now."""

    def is_wanted(self, raw: Raw) -> bool:
        """Whether any controller of the resource is for this object."""


class HandlerTools:
    """The tools of one controller's handlers."""

    def __init__(self, controller: Controller, resource: ServedAs, runtime: Runtime, memos: dict[str, Memo]) -> None:
        self._controller = controller
        self._resource = resource
        self._runtime = runtime
        self._memos = memos

    def now(self) -> datetime.datetime:
        """The time of day in UTC."""
        return self._runtime.clock.wall()

    def term(self) -> int | None:
        """Which of all turns of all replicas this is."""
        return self._runtime.lead.term

    def memo(self, run: Run) -> Memo:
        """The author's own values about the object."""
        uid = identity(run.raw)
        memo = self._memos.get(uid)
        if memo is None:
            # It begins with what startup handlers have left for all objects.
            memo = self._memos[uid] = Memo(self._runtime.memo)
        return memo

    def cluster(self, run: Run) -> Cluster | BlockingCluster:
        """The API for a handler."""
        cluster = Cluster(
            self._runtime.cluster,
            self._runtime.writer.for_run(),
            manager=self._controller.manager,
            namespace=run.namespace,
            origin=(self._controller.full_name, identity(run.raw)),
            handled=Handled(
                self._resource.now, run.raw, self._controller.is_wanted, self._controller.finalizer_manager
            ),
            calls=run.calls,
        )
        return cluster if run.handler.is_async else BlockingCluster(cluster, asyncio.get_running_loop())

    def secondary(self, run: Run) -> Callable[[str], list[Body]]:
        """Return the `secondary` argument of a handler."""
        return self._controller.secondaries.bind(run.handler, run.raw)

    def requeue(self, run: Run) -> Requeue:
        """The way for a handler to ask for another run."""
        controller = self._controller

        def requeue(after: float = 0, name: str | None = None, namespace: str | None = None) -> bool:
            wait = seconds(after, "requeue(after=...)") or 0.0
            if name is None or (name == run.name and namespace in (None, run.namespace)):
                run.requeue_after = wait
            if name is None:
                return self._runtime.in_loop(controller.schedule, identity(run.raw), wait, Trigger.REQUEUE)
            # Another object is meant in the same namespace, as with the methods of `cluster`.
            where = namespace if namespace is not None else run.namespace
            return self._runtime.in_loop(controller.schedule_named, name, where, wait, Trigger.REQUEUE)

        return requeue

    def event(self, run: Run) -> Event:
        """The way for a handler to post an Event, about its object or another one."""

        def event(
            reason: str,
            message: str,
            type: str = "Normal",
            *,
            action: str | None = None,
            related: Mapping[str, Any] | Object | None = None,
            about: Mapping[str, Any] | Object | None = None,
        ) -> None:
            made = make_event(
                run.raw if about is None else body_of(about),
                reason,
                message,
                type,
                action=as_word(run.handler.name) if action is None else action,
                related=body_of(related) if related is not None else None,
            )
            # Handlers in threads post too, and the recorder belongs to the loop.
            self._runtime.in_loop(self._runtime.events.take, made)

        return event

    def conditions(self, run: Run) -> Conditions:
        """The conditions of the handled object."""
        # Without the subresource, each write of a condition would make it one of an older generation.
        return Conditions(run.raw, self._runtime.clock.wall, has_generation="status" in run.resource.subresources)
