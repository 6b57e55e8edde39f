"""Simulate one operator process in virtual time. Only its clock, randomness and cluster differ from production."""

import asyncio
import contextlib
import contextvars
import copy
import datetime
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Any

from opkit._apiserver.webhooks import exchange
from opkit._core.config.settings import Settings
from opkit._core.reconcile.report import Call, Outcome
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import LoopClock
from opkit._crd.status import forget_warnings
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._registry.plan.plan import Plan
from opkit._registry.registry import Registry
from opkit._runtime.handlers.invoker import Invoker
from opkit._runtime.handlers.run import current_run
from opkit._runtime.manager.leadership import GiveUp
from opkit._runtime.observers.observer import Observer, Write
from opkit._runtime.operator import Operator
from opkit._runtime.threads import Pool
from opkit.errors import RestartRequired
from opkit.testing._cluster.recorder import KOPF, describe_call
from opkit.testing._failures import WebhookFailed
from opkit.testing._loading.collectors import current_process, process_context
from opkit.testing._operator.gates import GatedInvoker, Gates
from opkit.testing._operator.hints import about_task
from opkit.testing._operator.webhooks import REFUSED
from opkit.testing._requests.connection import ProcessConnection
from opkit.testing._time.forgotten_tasks import discard_errors
from opkit.testing._time.loop import VirtualLoop
from opkit.testing._time.sleep import thread_sleep
lazy from opkit._runtime.kopf.host import KopfHost
lazy from opkit._runtime.kopf.tasks import adopting
lazy from opkit.testing._libraries.injected import simulated_client
lazy from opkit.testing._operator.webhook_checks import respond

# Virtual seconds that a stopping operator gets beyond its handlers' grace period.
_STOPPING = 60.0

_RUNS_TO_CONVERGE = 5

RESYNCS = frozenset({Trigger.RESYNC})
PERIODIC = frozenset({Trigger.RESYNC, Trigger.REQUEUE})


class VirtualClock(LoopClock):
    def __init__(self, loop: VirtualLoop, start: datetime.datetime) -> None:
        super().__init__(loop)
        self._start = start
        self.ahead = datetime.timedelta(0)
        """The offset by which a test has set the wall clock ahead."""

    def wall(self) -> datetime.datetime:
        return self._start + self.ahead + datetime.timedelta(seconds=self.now())


class _LoopGuard(Observer):
    """Report handler calls to the virtual loop, which detects endless reconciling."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop

    def on_call(self, call: Call) -> None:
        name = f"{call.namespace}/{call.name}" if call.namespace else call.name
        self._loop.count_call(f"{call.handler} for {name}", call.trigger)


def time_for_intervals(plan: Plan) -> float:
    """Return the extra seconds that a check gives an operator with a `min_interval` to converge."""
    intervals = (one.min_interval or 0.0 for resource in plan.resources for one in resource.controllers)
    return _RUNS_TO_CONVERGE * max(intervals, default=0.0)


def copy_of(settings: Settings) -> Settings:
    """Deep-copy the settings, except for the user's leader election scope, custom elector and shared queue."""
    election, queue = settings.leader_election, settings.queue
    shared = (election.sharding, election.elector, queue.strategy if queue.is_shared else None)
    # A thread pool can't be copied, and the virtual loop does not use it.
    executor = settings.touched_kopf and settings.kopf.execution.executor
    return copy.deepcopy(settings, {id(one): one for one in (*shared, executor) if one is not None})


async def _no_webhook_server(_serve: object) -> AsyncIterator[dict[str, str]]:
    """Stand in for kopf's webhook server, which the simulated API server would never call."""
    yield {"url": "https://webhooks.invalid"}
    await asyncio.Event().wait()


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
        has_peers: bool = False,
        production_pruning: bool = False,
        installation: str | None = None,
    ) -> None:
        self._loop = loop
        self._gates = gates
        self._observers = observers
        self._has_peers = has_peers
        forget_warnings()  # seeded UIDs repeat between tests
        self._clients = dict(clients or {})
        self._waits: dict[asyncio.Task[Any], None] = {}
        """The tasks that handlers' threads are waiting for in `wait`."""
        self.kopf_writes: list[Write] = []
        """The writes that were not made for a reconcile."""
        cluster.on_write = self._on_write
        self.cluster = cluster
        self.clock = VirtualClock(loop, start)
        self.operator = Operator(
            registry=registry,
            # Startup handlers change the settings, which are frozen afterwards: each process needs its own.
            settings=copy_of(settings),
            namespaces=namespaces,
            cluster=self.cluster,
            clock=self.clock,
            random_source=random.Random(seed),
            observers=[*observers, _LoopGuard(loop)],
            make_invoker=self._make_invoker,
            pod_identity=pod_identity or PodIdentity("pod"),
            on_stuck=give_up,
        )
        self.operator._internals.installation = installation or None
        self.operator._internals.is_only_operator = not production_pruning and installation is None
        self.operator._internals.needs_names = production_pruning
        self.operator._internals.must_send = lambda verb, resource: (
            cluster.has_injected_error(verb, resource) if verb == "list" else cluster.has_injected_fault(verb, resource)
        )
        if self.operator.plan.kopf_handlers:
            loop.number_tasks()  # kopf keeps its tasks in sets
        self._before = asyncio.all_tasks(loop)
        self._context = process_context()
        loop.begin_process(self._context)
        self._has_reported_tasks = False
        self._webhook_calls: set[asyncio.Task[Any]] = set()
        self._frozen: tuple[set[asyncio.Task[Any]], Callable[[], None]] | None = None
        cluster.user = exchange.service_account("default", settings.name)
        if (host := self.operator._internals.webhooks) is not None:
            host.on_error = self._on_webhook_error
            host.on_mistake = lambda mistake: loop.fail(WebhookFailed(f"the webhook {mistake}"))
        self._task = loop.create_task(self.operator.run(), name="operator", context=self._context.copy())
        if self.operator.plan.kopf_handlers:
            self._adapt_kopf_settings()
        self._task.add_done_callback(self._end_threads)

    @property
    def loop(self) -> VirtualLoop:
        return self._loop

    @property
    def kopf(self) -> KopfHost | None:
        return self.operator._internals.kopf

    def kopf_work(self, calls: Sequence[Call] = ()) -> list[str]:
        """
        Describe what keeps kopf from being idle, naming the unsuccessful handlers among `calls`.

        Daemons, and timers between their calls, don't count.
        """
        if isinstance(self._exception(), RestartRequired):
            return ["the operator is being restarted"]
        if self.kopf is None or self.has_ended:
            return []
        lines = [f"{one} is not ready" for one in self.kopf.unsynced()]
        lines += [f"the cancelled task {one} has not been started again" for one in self.kopf.missing_tasks()]
        daemons = {one.name for one in self.kopf.handlers if one.kind == "daemon"}
        for one in self.kopf.pending():
            last = {call.handler: call for call in calls if (call.uid, call.controller) == (one.uid, KOPF)}
            notes = [
                describe_call(call)
                for call in last.values()
                if call.outcome is not Outcome.SUCCESS and call.handler not in daemons
            ]
            known = self.kopf.objects.all.get(one.uid) if self.kopf.objects is not None else None
            failures = known.failures() if known is not None else ()
            notes += [f"{run.handler} has failed: {run.error}" for run in failures if run.handler not in last]
            lines.append("; ".join([str(one), *notes]))
        return lines

    @property
    def serves_webhooks(self) -> bool:
        """Return whether the operator has started, and has neither stopped nor been killed."""
        host = self.operator._internals.webhooks
        return host is not None and host.is_ready and not (self.has_ended or self.cluster.is_cut)

    def call_webhook(self, call: exchange.Call, reply: Callable[[exchange.Outcome], None]) -> None:
        """Run a webhook in this process's event loop, and pass the outcome to `reply`."""
        host = self.operator._internals.webhooks
        if host is None or self.has_ended or self.cluster.is_cut:
            reply(REFUSED)
            return

        def end(task: asyncio.Task[Any]) -> None:
            self._webhook_calls.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                self._loop.fail(error)
            reply("EOF" if task.cancelled() or task.exception() or self.cluster.is_cut else task.result())

        responding = respond(host, self.cluster.store, call)
        task = self._loop.create_task(responding, name=f"webhook {call.path}", context=self._context.copy())
        self._webhook_calls.add(task)
        task.add_done_callback(end)

    def _on_webhook_error(self, error: BaseException) -> None:
        hint = "" if "opkit.Denied" in str(error) else "; to reject a write, raise opkit.Denied"
        failure = WebhookFailed(f"a webhook handler raised {type(error).__name__}: {error}{hint}")
        failure.__cause__ = error
        self._loop.fail(failure)

    def _make_invoker(self, pool: Pool, _clients: object) -> Invoker:
        return GatedInvoker(self._gates, self._loop, self._call_hosted, self.wait, pool, self._client)

    def _client(self, library: str) -> Any:
        """Return the test's substitute for an injected client, or else a real client of the simulated cluster."""
        if library not in self._clients:
            self._clients[library] = simulated_client(library, self.operator)
        return self._clients[library]

    def _on_write(self, write: Write) -> None:
        if self.kopf is not None and current_run.get() is None:
            self.kopf_writes.append(write)
        for observer in self._observers:
            observer.on_write(write)

    async def _call_hosted[T](self, call: Callable[[], Awaitable[T]]) -> T:
        if self.cluster.is_cut:
            raise asyncio.CancelledError  # a killed process calls no cleanup handlers
        # An unchanged kopf handler has no other way to wait.
        token = thread_sleep.set(lambda seconds: self.wait(asyncio.sleep(seconds)))
        try:
            return await call()
        finally:
            thread_sleep.reset(token)
            self._adapt_kopf_settings()  # a startup handler may have changed them

    def _adapt_kopf_settings(self) -> None:
        """Turn off what the simulation lacks: the peers of a single operator, and sockets for admission webhooks."""
        settings = self.operator.settings.kopf
        if not self._has_peers:
            settings.peering.standalone = True
        if settings.admission.server is not None:
            settings.admission.server = _no_webhook_server

    def wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """
        From a handler's thread, run a coroutine in the event loop and wait for its result.

        Raises `asyncio.CancelledError` once the process is gone, which ends the thread despite an `except Exception`.
        """

        async def tracked() -> T:
            task = asyncio.current_task()
            assert task is not None
            self._waits[task] = None
            try:
                return await coroutine
            finally:
                del self._waits[task]

        with contextlib.closing(coroutine), self._outside_kopf():
            if not self.cluster.is_cut:
                return self._loop.wait_from_thread(tracked())
        raise asyncio.CancelledError

    def _outside_kopf(self) -> contextlib.AbstractContextManager[None]:
        """Keep the block's tasks from being cancelled with a kopf handler's, because a real thread can't be."""
        if self.kopf is None:
            return contextlib.nullcontext()
        return adopting(None)

    def _end_threads(self, _operator: object) -> None:
        """End the threads that have outlasted the grace period, as the exit of a real process does."""
        if self._waits:
            self.cluster.cut()
            for task in self._waits:
                task.cancel()

    def on_end(self, callback: Callable[[], None]) -> None:
        self._task.add_done_callback(lambda _: callback(), context=contextvars.Context())

    def on_exit_for_restart(self, restart: Callable[[], None]) -> None:
        """Call a function in the event loop if the operator exits so that Kubernetes restarts it."""
        self.on_end(lambda: restart() if isinstance(self._exception(), RestartRequired) else None)

    @property
    def has_ended(self) -> bool:
        return self._task.done()

    def error(self) -> BaseException | None:
        """Return the exception that ended the operator, if any. An exit for a restart is no error."""
        return None if isinstance(error := self._exception(), RestartRequired) else error

    def _exception(self) -> BaseException | None:
        return self._task.exception() if self._task.done() and not self._task.cancelled() else None

    def report_forgotten_tasks(self) -> None:
        """Fail the test if a task has crashed, and nothing refers to it any longer."""
        if not self._has_reported_tasks:
            self._has_reported_tasks = True
            self._loop.handler_tasks.report_crashes()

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

    def context(self) -> contextvars.Context:
        return self._context.copy()

    def suspend(self) -> Callable[[], None]:
        """Stop running the process's code, and return a function that lets it continue."""
        return self._loop.suspend(current_process, self._context[current_process])

    def freeze(self) -> None:
        """Stop the process at once, so that not even its `finally` blocks run until `kill` is called."""
        self.report_forgotten_tasks()
        self.cluster.cut()
        self._frozen = set(self._tasks()), self.suspend()
        self._loop.end_process(self.context())

    def kill(self) -> None:
        """Kill the operator as with `kill -9`, so that no pending write is sent."""
        self.report_forgotten_tasks()
        if self._frozen is not None:
            (tasks, resume), self._frozen = self._frozen, None
            self._before = asyncio.all_tasks(self._loop) - tasks  # spare the processes that started since
            resume()
        # Do this first, so that cancelled tasks cannot write.
        self.cluster.cut()
        self._gates.clear()
        self._end()

    def exit(self) -> None:
        """With real I/O, end the connections and tasks that a stopped operator has left, as a real exit does."""
        self.report_forgotten_tasks()
        if self._loop.has_real_io and self._frozen is None:
            self.cluster.cut()
            self._end()

    def _end(self) -> None:
        self._loop.end_process(self.context())
        with self._loop.unwinding():
            self._cancel_all_tasks()

    def _cancel_all_tasks(self) -> None:
        if self.kopf is not None and (reactor := self.kopf._reactor) is not None:
            # Cancelled all at once, kopf's tasks would raise errors and leave coroutines unawaited.
            reactor.interrupt()
            stopping = self._loop.create_task(reactor.stop())
            watches = self.cluster.http_watches  # kopf would log their end as an error, and reconnect
            spared = {stopping, reactor._ending, *watches}
            self._cancel_tasks(lambda task: task in spared or task in reactor._tasks.all)
        self._cancel_tasks(lambda task: False)

    def _cancel_tasks(self, is_spared: Callable[[asyncio.Task[Any]], bool]) -> None:
        # Sort the tasks, because set order varies and a seed must be repeatable.
        order: Callable[[Any], Any] = hash if self.operator.plan.kopf_handlers else asyncio.Task.get_name
        # Tasks may suppress the cancellation, or start others while they end.
        for _ in range(100):
            if not (tasks := [task for task in self._tasks() if not is_spared(task)]):
                return
            for task in sorted(tasks, key=order):
                task.cancel()
            self._loop.run_now()
            discard_errors(tasks)  # a real process would not have run their cleanup

    def leftovers(self) -> list[str]:
        """Return the names of the operator's and handlers' unfinished tasks."""
        served = self.cluster.http_watches | self._webhook_calls
        tasks = [task for task in self._tasks() if task not in served and not self._loop.is_library_task(task)]
        return [self._describe(task) for task in tasks]

    def _describe(self, task: asyncio.Task[Any]) -> str:
        hint = about_task(task) if task in self._loop.handler_calls and not self._loop.has_real_io else ""
        return f"{task.get_name()} ({hint})" if hint else task.get_name()

    def _tasks(self) -> list[asyncio.Task[Any]]:
        """Return the event loop's tasks that were created since this simulated process started."""
        return [task for task in asyncio.all_tasks(self._loop) if task not in self._before]
