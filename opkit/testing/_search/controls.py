"""Inspect and drive an injector's operator. No other module of the search uses the injector's private members."""

import collections
import contextlib
import datetime
import logging
from collections.abc import Callable, Iterator, Mapping

from opkit._apiserver.faults import FaultPlan
from opkit._core.reconcile.triggers import Trigger
from opkit._crd.library_objects import is_library_object
from opkit._registry.plan.parts import Handler, KopfHandler
from opkit._registry.plan.plan import Plan
from opkit.testing._cluster.state import Key
from opkit.testing._injector import FakeEventInjector
from opkit.testing._loading.sources import HandlerModules
from opkit.testing._operator.process import RESYNCS, Process, time_for_intervals
from opkit.testing._real_io.loop import RealIOLoop
from opkit.testing._requests.hooks import Hooks, MethodCall

RECOVERY_TIME = 600.0
"""The virtual seconds that an operator gets to recover from a fault, unless it has scheduled a run for later."""


class Controls:
    def __init__(self, injector: FakeEventInjector) -> None:
        self.injector = injector
        self.store = injector.store
        self.recorder = injector._recorder
        self.loop = injector._loop
        self.real_io = self.loop if isinstance(self.loop, RealIOLoop) else None
        self.guessed_crds = injector._guesses
        self.remote_hosts = injector._remote_hosts

    # Setup

    def attach(self, hooks: Hooks) -> None:
        """Make the injector call these hooks. Its operator must not have started."""
        self.injector._hooks = hooks

    def use_faults(self, faults: FaultPlan) -> None:
        self.injector._faults = faults

    def set_clock_ahead(self, seconds: float) -> None:
        self.injector._start += datetime.timedelta(seconds=seconds)

    def reseed(self, seed: str) -> None:
        """Select the next UIDs and generated names."""
        self.injector._random.seed(f"{self.injector.seed} {seed}")

    # Queries

    @property
    def plan(self) -> Plan:
        return self.injector._plan

    @property
    def code(self) -> HandlerModules:
        return self.injector._code

    @property
    def process(self) -> Process:
        return self.injector._current

    @property
    def has_started(self) -> bool:
        return self.injector._process is not None

    def watched_resources(self) -> set[str]:
        return {stream.resource for stream in self.injector._faults.streams()}

    def handlers(self) -> Iterator[Handler | KopfHandler]:
        """Yield the handlers that are called for objects, and the tasks."""
        for resource in self.plan.resources:
            yield from (controller.reconcile for controller in resource.controllers)
            yield from (controller.delete for controller in resource.controllers if controller.delete is not None)
            yield from (finalizer.handler for finalizer in resource.finalizers)
        yield from (handler for handler in self.plan.kopf_handlers if handler.target)
        yield from self.plan.tasks

    def key_of(self, change: MethodCall) -> Key | None:
        """Return the object that one of the test's changes names, or `None` if it has manifests."""
        if change.method == "apply":
            return None
        if change.method == "add":
            given = {**dict(zip(("resource", "name", "namespace"), change.args, strict=False)), **change.options}
            if isinstance(given["resource"], Mapping) or is_library_object(given["resource"]) or "name" not in given:
                return None
            reference = (given["resource"], given["name"], given.get("namespace", "default"))
        else:
            reference = change.args[0] if change.args else change.options.get("ref") or change.options["pod"]
        target = self.injector._target(reference)
        kind = self.store.kind_at(target.resource.kind_key)
        group = target.resource.group
        return Key(kind.kind if kind else target.resource.kind, target.namespace or "", target.name, group)

    def work(self) -> collections.Counter[str]:
        """Count what the operator still has to do, apart from resyncs."""
        work = collections.Counter(
            {"unsynced": int(not self.injector._is_watching()), "retrying": len(self.process.kopf_work())}
        )
        for request in self.process.operator.pending():
            if request.running:
                work["running"] += 1
            elif not request.triggers <= RESYNCS:
                work["retrying" if Trigger.RETRY in request.triggers else "waiting"] += 1
        return +work

    # Running the operator

    def run_while(self, condition: Callable[[], bool]) -> None:
        """Advance virtual time while a condition holds, for at most `RECOVERY_TIME` after the scheduled runs."""
        delays = [request.due_in for request in self.process.operator.pending() if not request.triggers <= RESYNCS]
        with self.injector._running():
            allowed = RECOVERY_TIME + time_for_intervals(self.plan)
            self.injector._run_while(condition, self.loop.time() + max(delays, default=0) + allowed)

    def reconcile_all(self) -> None:
        """Reconcile each cached object once, as a resync does."""

        def trigger() -> None:
            for served in self.process.operator._watches or ():
                for store in served.stores.values():
                    for meta in [raw["metadata"] for uid in store if (raw := store.get(uid)) is not None]:
                        served.trigger(meta["name"], meta.get("namespace"), 0, None, Trigger.MANUAL)

        with self.injector._running():
            self.loop.run_now()
            self.loop.call_soon(trigger, context=self.process.context())
            self.loop.run_now()

    def kill(self) -> Process:
        """Freeze the operator's process, so that it runs no `finally` block, and start another. Return the old one."""
        killed = self.process
        killed.freeze()
        self.recorder.end_calls()
        if self.loop.is_running():
            self.loop.interrupt(self.injector._start_again)
        else:
            with self.injector._running():
                self.injector._start_again()
        return killed

    def unwind(self, killed: Process) -> None:
        """End the tasks and threads of a killed process, and discard their logs and errors."""
        injector = self.injector
        current = self.process
        known_errors = len(injector._task_errors)
        disabled_level = logging.root.manager.disable
        resume = current.suspend()
        injector._process = killed
        logging.disable()
        try:
            with contextlib.suppress(Exception), injector._running():
                killed.kill()
        finally:
            logging.disable(disabled_level)
            injector._process = current
            del injector._task_errors[known_errors:]
            resume()
