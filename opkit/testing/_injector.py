"""
Run unmodified handlers in the real operator code, against a simulated API server, in virtual time.

`FakeEventInjector` runs one operator, and holds only its process, event loop and paused handlers. It inherits what
`ReplicaGroup` needs too:

    ClusterEdits    the test's reads and writes     store, _plan, _names, _guesses, _faults, _recorder, _hooks
    Records         queries of the recorder         no state
    Harness         setup, errors and teardown      the constructor's options, the releases' modules, history
"""

import asyncio
import contextlib
import contextvars
import datetime
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, Literal

from opkit._apiserver.faults import WatchFailure
from opkit._apiserver.storage.watchers import BOOKMARK_INTERVAL
from opkit._apiserver.webhooks.exchange import Call, Exchange, Outcome
from opkit._core.api.body import Raw, metadata
from opkit._core.config.settings import Settings
from opkit._core.reconcile.triggers import Trigger
from opkit.testing import _checks
from opkit.testing._cluster.edits import as_received
from opkit.testing._cluster.history import recorded
from opkit.testing._cluster.manifests import Manifests
from opkit.testing._cluster.references import Reference, ResourceName, UnknownResource
from opkit.testing._failures import REQUEUE_HINT, NotSettled
from opkit.testing._harness import STARTUP_TIMEOUT, Harness
from opkit.testing._loading.load_once import ModuleNames
from opkit.testing._loading.sources import HandlerModules, Handlers, Paths
from opkit.testing._operator.gates import Gates
from opkit.testing._operator.observations import Scheduled, describe_work, scheduled_in
from opkit.testing._operator.process import PERIODIC, RESYNCS, Process, copy_of
from opkit.testing._operator.webhooks import REFUSED, can_answer
from opkit.testing._release import Release
from opkit.testing._requests.connection import ProcessConnection
from opkit.testing._requests.hooks import InterceptedConnection, MethodCall
from opkit.testing._time.loop import VirtualLoop
lazy from opkit._endpoints.metrics.samples import read
lazy from opkit._endpoints.metrics.values import value_of
lazy from opkit.testing._real_io.resources import disconnect


class FakeEventInjector(Harness):
    """
    Run one operator against a simulated API server in virtual time.

    The test's writes reach the operator as watch events when `drain`, `advance` or `settle` is called. The
    `event_injector` fixture creates injectors and closes them; otherwise use a `with` block. Closing stops the operator
    and raises any error that has not been reported yet.

    - `handlers`: a file or directory, a module, or an `opkit.Registry`.
    - `settings`: the operator's settings, as in production.
    - `seed`: selects the order of simultaneous tasks (0 is asyncio's order) and all jitter. Each seed is repeatable.
    - `start`: the initial wall-clock time.
    - `namespaces`: the namespaces to watch; all by default.
    - `clients`: substitutes for injected library clients, such as `{"kubernetes": mock}`. By default, they use the
      simulated cluster.
    - `collect_garbage`: whether objects are deleted with their owners and namespaces.
    - `crds`: one or more files or directories with CRDs. They win over those beside the handlers.
    - `production_pruning`: whether names are required, and `cluster.sync` allows for another operator, as in a cluster.
    - `production_rbac`: whether a request that the generated RBAC rules don't allow raises `MissingPermission`.
    - `installation`: the operator's value of `OPKIT_INSTALLATION`. With it, children are pruned as in a cluster.
    - `real_io`: whether handlers can await sockets, subprocesses and other libraries' threads, in no virtual time.
    - `real_timeout`: the real seconds after which such a wait, or a blocked thread, fails the test; 30 by default.
    - `load_once`: the modules and packages that no restart or later test executes again, such as ORM tables.

    ```python
    def test_creates_a_deployment(event_injector):
        op = event_injector("handlers.py")
        op.add("webapps", "shop", spec={"replicas": 2})
        op.drain()
        assert op.get("deployments", "shop").spec["replicas"] == 2
    ```
    """

    def __init__(
        self,
        handlers: Handlers | HandlerModules,
        settings: Settings | None = None,
        seed: int = 0,
        start: datetime.datetime | None = None,
        *,
        namespaces: Sequence[str] = (),
        clients: Mapping[str, Any] | None = None,
        collect_garbage: bool = True,
        crds: Paths = None,
        production_pruning: bool = False,
        production_rbac: bool = False,
        installation: str | None = None,
        real_io: bool = False,
        real_timeout: float | None = None,
        load_once: ModuleNames = (),
    ) -> None:
        self._process: Process | None = None
        self._gates = Gates()
        self._current_installation = installation
        loop: VirtualLoop | None = None  # the clock is read during setup, before the loop exists
        super().__init__(
            handlers,
            settings,
            seed,
            start,
            namespaces=namespaces,
            clients=clients,
            collect_garbage=collect_garbage,
            crds=crds,
            production_pruning=production_pruning,
            production_rbac=production_rbac,
            installation=installation,
            real_io=real_io,
            real_timeout=real_timeout,
            load_once=load_once,
            now=lambda: 0.0 if loop is None else loop.time(),
        )
        self._loop = loop = self._new_loop(seed)

    def __enter__(self) -> FakeEventInjector:
        return self

    def _processes(self) -> Sequence[Process]:
        return [] if self._process is None else [self._process]

    def _stop(self) -> list[str]:
        if self._process is None or self._process.has_ended:
            return []
        with self._running() as process:
            process.stop()
            leftovers = process.leftovers()
            process.kill()
        return leftovers

    @contextlib.contextmanager
    def _running(self) -> Iterator[Process]:
        """
        Start the operator if needed, and yield it to a block that runs the event loop.

        `time.sleep` is forbidden in the block. Errors that occurred outside a handler are raised on exit.
        """
        if self._process is None:
            self._process = self._new_process()
        with self._guarded():
            yield self._process

    def _deliver(self, call: Call, reply: Callable[[Outcome], None]) -> None:
        if can_answer(self._plan, call):
            self._current.call_webhook(call, reply)
        else:  # it was sent before an upgrade
            reply(REFUSED)

    def _after(self, seconds: float, callback: Callable[[], None]) -> None:
        context = contextvars.Context()  # the API server's work does not belong to the process that caused it
        if seconds:
            self._loop.call_later(seconds, callback, context=context)
        else:
            self._loop.call_soon(callback, context=context)

    def _wake(self, process: Process, callback: Callable[[], None]) -> None:
        self._loop.call_soon(callback)

    def _run_until_done(self, exchange: Exchange[Any]) -> None:
        loop = self._loop
        with self._running() as process:
            self._run_while(lambda: not (process.serves_webhooks or process.has_ended), loop.time() + STARTUP_TIMEOUT)
            # Watch events wait for `drain`, as they do without webhooks, unless the request takes time.
            loop.run_apart(lambda: exchange.finish(loop.stop))
            self._run_while(lambda: not exchange.is_done, math.inf)

    def _run_while(self, condition: Callable[[], bool], deadline: float) -> None:
        if condition():
            self._loop.run_now()
        while condition() and (timer := self._loop.next_timer()) is not None and timer <= deadline:
            self._loop.run_until(timer)

    def _connect(self, **options: Any) -> ProcessConnection:
        return InterceptedConnection(self.store, self._guesses, on_request=self._hooks.on_request, **options)

    def _new_process(self) -> Process:
        # kopf reconnects a watch that is silent for 70 s, and lists again if its version has expired by then.
        bookmarks = BOOKMARK_INTERVAL if self._plan.kopf_handlers else None
        process = Process(
            loop=self._loop,
            cluster=self._connect(faults=self._faults, bookmark_interval=bookmarks),
            registry=self._code.registry,
            settings=self._settings,
            observers=[self._recorder],
            gates=self._gates,
            seed=self.seed,
            start=self._start,
            namespaces=self._namespaces,
            clients=self._clients,
            production_pruning=self._production_pruning,
            installation=self._current_installation,
        )
        process.cluster.authorizer = self._authorizer
        process.on_exit_for_restart(lambda: self._loop.interrupt(self._start_again))
        return process

    def _start_again(self) -> None:
        self._recorder.note("restart", "a new process starts")
        if not self._closed:
            self._current.exit()
            self._start_process(kept=self._hooks.on_restart())

    def restart(
        self,
        kill: bool = False,
        *,
        handlers: Handlers | Release | None = None,
        crds: Paths = None,
        installation: str | None = None,
    ) -> None:
        """
        Restart the operator against the same cluster, discarding its in-memory state.

        The handler modules are executed again (unless a registry was given), and keep the test's mocks and
        monkeypatches. The old process stops gracefully, or with `kill` immediately, without sending any pending write.
        `installation` changes `OPKIT_INSTALLATION` from now on, as a reinstallation does; an empty string unsets it.

        `handlers` replaces the operator with another release from now on, and applies its CRDs, webhooks and roles.
        `crds` names files or directories with CRDs to apply. If the release can't be loaded or a CRD is rejected, the
        error is raised here, and the old operator keeps running.
        """
        if not isinstance(kill, int | None):
            raise TypeError(f"kill must be True or False, not {kill!r}; to run another release, pass it as handlers=")
        release, is_unused = None, False
        if isinstance(handlers, Release):  # a replay
            release = handlers
        elif handlers is not None or crds is not None:
            release = self._prepare(handlers, crds)
            is_unused = handlers is not None and not release.code.has_imported_modules
        given = {"kill": kill, "handlers": release, "installation": installation}
        options = {name: value for name, value in given.items() if value not in (None, False)}
        self._perform("restart", lambda: self._restart(kill, release, installation, is_unused), (), options)

    def _restart(self, kill: bool, release: Release | None, installation: str | None, is_unused: bool) -> None:
        with self._running() as process:
            if kill or release is None:
                self._recorder.note("restart", "killed" if kill else "stopped gracefully")
            if kill:
                process.kill()
            else:
                process.stop()
                process.exit()
            if installation is not None:
                self._current_installation = installation
            if release is not None:
                self._recorder.note("release", release)
            self._start_process(release=release, is_unused=is_unused)

    def _restart_all(self) -> None:
        with self._running() as process:
            process.kill()
            self._start_process()

    def _start_process(
        self, kept: Collection[str] = (), *, release: Release | None = None, is_unused: bool = False
    ) -> None:
        """Replace the ended process. With `is_unused`, the release's modules are new, and have no state to discard."""
        before = self._code.own_globals() if self._real_io else {}
        if release is not None:
            self._install(release)
        if not is_unused:
            self._code.restart(kept, self.store)
        if before:
            # Only now is it known which of the connections from the modules' import survive.
            disconnect(before[key] for key in before.keys() - self._code.own_globals().keys())
        with self._code.visible():
            self._process = self._new_process()

    @recorded
    def drain(self) -> None:
        """
        Deliver pending watch events and run all reconciles that are due, without advancing virtual time.

        Raises `Endless` if the handlers keep triggering each other or themselves.
        """
        with self._running():
            self._loop.run_now()

    def checkpoint(self) -> None:
        """
        Declare that the operator must see the cluster's current state, and `drain()`.

        The fault search then keeps the operator from missing this state. Call it before a change after which no
        operator could catch up, such as a pause or a spec that it rejects.
        """
        self.drain()
        self._hooks.on_ordering("checkpoint")

    @recorded
    def advance(self, seconds: float | datetime.timedelta) -> None:
        """Advance virtual time, running all work that becomes due."""
        if isinstance(seconds, datetime.timedelta):
            seconds = seconds.total_seconds()
        with self._running():
            self._loop.run_until(self._loop.time() + seconds)

    @recorded
    def settle(self, within: float = 600, *, allow_requeues: bool = False) -> None:
        """
        Advance virtual time until the operator is idle, apart from periodic resyncs and kopf's timers and daemons.

        The pending count updates of repeated Kubernetes Events are then written. Raises `NotSettled`, listing the
        outstanding work, if the operator is still busy after `within` virtual seconds. Pass `allow_requeues` for a
        handler that always returns `requeue_after`: the requeues that are due in that time run, and later ones stay.
        """
        with self._running():
            is_idle = self._wait_until_idle(within, RESYNCS)
            if not is_idle and not (allow_requeues and self._wait_until_idle(within, PERIODIC)):
                raise NotSettled(self._outstanding_work(within))
            self._current.flush_event_counts()

    @property
    def _current(self) -> Process:
        assert self._process is not None, "the operator has not started"
        return self._process

    def _wait_until_idle(self, within: float, ignoring: frozenset[Trigger]) -> bool:
        """Run the operator until only requests with these triggers are left. Return whether that took place in time."""
        deadline = self._loop.time() + within
        self._loop.run_now()
        while self._is_busy(ignoring):
            timer = self._loop.next_timer()
            if timer is None or timer > deadline:
                return False
            self._loop.run_until(timer)
            self._raise_errors()
        return True

    def _is_busy(self, ignoring: frozenset[Trigger]) -> bool:
        process = self._current
        if process.kopf_work() or self.store.webhooks.dispatcher.in_flight or not self._is_watching():
            return True
        return bool(process.operator.statistics().running) or process.operator.next_due(ignoring=ignoring) is not None

    def _is_watching(self) -> bool:
        """Return whether all of opkit's watches are synced and open."""
        statistics = self._current.operator.statistics()
        # Count open watches, not failures: a watch that failed earlier may be healthy now.
        open_streams = list(self._faults.streams())
        own_streams = len(open_streams) - len(self._current.cluster.http_watches)
        silent = any(stream.is_silent for stream in open_streams)
        expected = sum(not watch.is_unserved for watch in statistics.watches)
        return statistics.synced and own_streams >= expected and not silent

    def _outstanding_work(self, within: float) -> str:
        lines = describe_work(self._current, self._recorder.calls, self._now())
        if lines and not self._is_busy(PERIODIC):
            lines.append(REQUEUE_HINT)
        if not lines and self._current.error() is None:  # otherwise, a hint names that error
            lines.append("a watch is disconnected, silent or not synced")
        return "\n  ".join([f"the operator did not become idle within {within:g} s of virtual time:", *lines])

    def scheduled(self, ref: Reference | None = None) -> Sequence[Scheduled]:
        """Return the queued reconciles, earliest first, optionally only those of one object."""
        self._require_reconciles("scheduled", ref)
        uid = self._uid(ref)
        queued = scheduled_in(self._process, self._now())
        return self._hooks.on_read("scheduled", [reconcile for reconcile in queued if uid in (None, reconcile.uid)])

    def explain(self, ref: Reference) -> Sequence[dict[str, Any]]:
        """
        Return an object's recent watch events, reconciles and writes as dicts. `opkit explain` shows the same data.
        """
        self._require_reconciles("explain", ref)
        target = self._target(ref)
        entries: Sequence[dict[str, Any]] = []
        if self._process is not None:
            entries = self._process.operator.explain(tuple(target.resource), target.name, target.namespace)
        return self._hooks.on_read("explain", entries)

    def metric(self, name: str, /, **labels: str) -> float:
        """
        Return the current value of a metric, as in `op.metric("workqueue_adds_total", controller="webapps")`.

        Series that differ in other labels are summed. For a histogram, add `_count`, `_sum` or `_bucket` (with `le`) to
        the name. Raises `LookupError` for an unknown metric or label.
        """
        if self._process is None:
            raise LookupError("there are no metrics before the operator has started; call drain() first")
        return self._hooks.on_read("metric", value_of(read(self._process.operator), name, labels))

    @contextlib.contextmanager
    def burst(self) -> Iterator[None]:
        """Buffer watch events until the block ends, then deliver them together."""
        self._hooks.on_ordering("burst")
        # Earlier events are not part of the burst.
        self.drain()
        self._faults.watch().hold()
        try:
            yield
        finally:
            self._faults.watch().release()

    @contextlib.contextmanager
    def pause(self, handler: str) -> Iterator[None]:
        """
        Pause the next call of this handler until the block ends, so that the test can act in the middle of a reconcile.
        """
        self._hooks.on_ordering("pause")
        gate = self._gates[handler] = asyncio.Event()
        try:
            yield
        finally:
            self._gates.pop(handler, None)
            gate.set()

    def inject(self, type: Literal["ADDED", "MODIFIED", "DELETED", "BOOKMARK", "ERROR"], body: Raw) -> None:
        """
        Send a raw watch event to the operator's watches of the body's kind, without changing the simulated cluster.

        The body of an `ERROR` event is a Kubernetes Status, and goes to all watches.
        """
        # This also starts the operator and its watches.
        self.drain()
        self._recorder.note("injected", f"{type} {metadata(body).get('name') or body.get('message') or ''}")
        plural = "*" if type == "ERROR" else self._names.endpoint_for(body).kind.plural
        if not self._faults.watch(plural).send(type, as_received(body)):
            raise UnknownResource(f"cannot inject the watch event: the operator does not watch {plural}")
        self.drain()

    def watch(self, resource: ResourceName = "*") -> WatchFailure:
        """
        Select the operator's watches that are to fail.

        Call a method on the result to choose how they fail, such as `.disconnect()`.
        """
        self.drain()
        plural = resource if resource == "*" else self._names.resource(resource).plural
        self._recorder.note("fault", f"watch of {plural}")
        return self._faults.watch(str(plural))

    @recorded
    def lose_leadership(self) -> None:
        """
        Simulate the loss of leadership: running reconciles are cancelled, no new ones are queued, and API writes stop.
        """
        with self._running() as process:
            self._loop.run_now()
            self._recorder.note("leadership", "lost")
            process.operator.lose_lead()
            self._loop.run_now()

    @recorded
    def gain_leadership(self) -> None:
        """Simulate becoming the leader, after which the operator reconciles every cached object."""
        with self._running() as process:
            self._recorder.note("leadership", "gained")
            process.operator.gain_lead()
            self._loop.run_now()

    @recorded
    def trigger(self, ref: Reference, after: float = 0, controller: str | None = None) -> bool:
        """Queue a reconcile of an object as `Operator.trigger` does, and return whether the operator accepted it."""
        self._require_reconciles("trigger", ref)
        target = self._target(ref)
        with self._running():
            self._loop.run_now()
            operator = self._current.operator

            def queue_request() -> None:
                answers.append(
                    operator.trigger(tuple(target.resource), target.name, target.namespace, after, controller)
                )

            answers: list[bool] = []
            self._loop.call_soon(queue_request)
            self._loop.run_now()
        return answers[0]

    def check_idempotent(self, ref: Reference) -> None:
        """
        Reconcile an object again, and raise `AssertionError` listing the writes if anything changes.

        A server-side apply that leaves its object unchanged does not count. Neither does a repeated Kubernetes Event,
        since handlers may record the same one in every reconcile.
        """
        self._require_reconciles("check_idempotent", ref)
        self.settle(allow_requeues=True)
        self._hooks.on_step(MethodCall("check_idempotent", lambda: _checks.check_idempotent(self, ref)))

    def check_converges(self, *, ignore: Collection[str] = ()) -> None:
        """
        Replay the test with the operator killed after each step, and check that the final state is always the same.

        This verifies that the handlers are level-triggered. Once the operator is idle, the cluster's objects are
        compared without timestamps, random values such as UIDs, and the dotted paths in `ignore`. Injected faults are
        not replayed, and state outside the cluster is not reset. Raises `AssertionError` with the differences.
        """
        self.settle(allow_requeues=True)
        self._hooks.on_replay(MethodCall("check_converges", lambda: _checks.check_converges(self, ignore)))

    def check_schema(
        self, example: Manifests, *, ignore: Collection[str] = (), allow: Collection[str] = (), limit: int = 200
    ) -> str:
        """
        Look for bugs by changing an example's name, or one of its fields at a time, within the schema of its CRD.

        Each variant is created, reached by an edit, undone and deleted, in new clusters that replay the test's steps so
        far. Raises `AssertionError` with a report if a handler crashes, a child is rejected, an edit has the wrong
        result or replaces data, two objects collide, or a deletion hangs or leaves something behind. Otherwise returns
        the report, which may have notes. Raises `ValueError` if the example or its CRD is unusable.

        - `example`: a whole manifest, or the path of a file with one.
        - `ignore`: dotted paths that are neither varied nor compared.
        - `allow`: the checks whose findings are intended, by the names in the report, such as `"collision"`.
        - `limit`: the number of variants to try. If there are more, the check warns.
        """
        call = MethodCall("check_schema", lambda: _checks.check_schema(self, example, ignore, allow, limit))
        report: str = self._hooks.on_replay(call)
        return report

    def _for_replay(self, *, collect_garbage: bool) -> FakeEventInjector:
        """Return an injector with this one's options and first release, an empty cluster and new module globals."""
        code = self._all_code[0]
        code.restart()
        injector = FakeEventInjector(
            code,
            copy_of(self._settings),
            self.seed,
            self._start,
            namespaces=self._given_namespaces,
            clients=self._clients,
            collect_garbage=collect_garbage,
            crds=self._crds,
            production_pruning=self._production_pruning,
            production_rbac=self._production_rbac,
            installation=self._initial_installation,
            real_io=self._real_io,
            real_timeout=self._real_timeout,
        )
        injector._owns_code = False
        return injector
