"""
Run an operator's kopf handlers from its startup to its shutdown.

Startup, cleanup, login and probe handlers belong to the process, and run on every replica. All other handlers run in a
`Reactor`, which exists only while this replica is the leader. See section 22 of the specification.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import aiohttp
import kopf

from opkit._client.transport import kopf_adapter
from opkit._core.api.body import identity, reference
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._core.counters import ControllerCounters, Counters
from opkit._core.reconcile.report import Outcome
from opkit._core.timing.backoff import Backoff
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._logging import get_logger, guard_library_loggers
from opkit._registry.declarations.declarations import KopfDeclaration
from opkit._registry.loader import kopf_handlers
from opkit._registry.plan.parts import KopfHandler
from opkit._registry.registry import Registry
from opkit._runtime.kopf import conflicts
from opkit._runtime.kopf.calls import CONTROLLER, Calls
from opkit._runtime.kopf.finalizers import FinalizerGuard, ServedResources
from opkit._runtime.kopf.objects import KopfObjects, own_resource
from opkit._runtime.kopf.reactor import Reactor
from opkit._runtime.kopf.tasks import CancellingExecutor, install_task_factory
from opkit.errors import RestartRequired, StartupError, describe

logger = get_logger("opkit.operator")


# After these errors, `kopf run` exits and relies on the kubelet to restart it.
_API_ERRORS = (*kopf_adapter.API_ERRORS, aiohttp.ClientError, TimeoutError)

# The first delay in seconds before kopf is restarted after an API error.
_RESTART_DELAY = 1.0

# Seconds for cancelled handlers and tasks to end.
_CANCEL_TIMEOUT = 3.0

# Seconds for which a cancelled handler may keep the leader from starting kopf again.
_BLOCKED_TIMEOUT = 60.0

# Seconds that the handlers of a restarted kopf have to replace the next one of their cancelled tasks.
_REPLACEMENT_TIMEOUT = 5.0

_ATTEMPT_ARGUMENTS = ("retry", "started", "runtime")


def _import_all_of_kopf() -> None:
    """Resolve kopf's lazy imports at startup, so that none blocks a handler or creates a logger that is not guarded."""
    for name in kopf.__all__:
        getattr(kopf, name)
    guard_library_loggers()


class Pending(NamedTuple):
    """Describe an object that kopf is working on."""

    uid: str
    name: str
    waiting_for: float | None
    """The seconds since kopf began to handle the object's last event, or `None` while a handler is running."""

    def __str__(self) -> str:
        return f"kopf is {'handling' if self.waiting_for is None else 'waiting to retry'} {self.name}"


@contextlib.contextmanager
def registering() -> Iterator[list[KopfHandler]]:
    """Yield a list that, after the block, has the kopf handlers that were registered within it."""
    added: list[KopfHandler] = []
    with kopf_handlers.collecting(registry := Registry()):
        yield added
    added += [KopfHandler.of(one) for one in registry.declarations if isinstance(one, KopfDeclaration)]


def shared_memo[T](own: type[T]) -> T:
    """Return a memo that is an instance of both opkit's class `own` and kopf's."""
    memo: T = type("Memo", (own, kopf.Memo), {})()
    return memo


class KopfHost:
    """Run the kopf handlers of one operator. Create it in the event loop that it will run in."""

    def __init__(
        self,
        handlers: Sequence[KopfHandler],
        settings: Settings,
        memo: object,
        calls: Calls,
        leader_state: LeaderState,
        counters: Counters,
    ) -> None:
        self.handlers = list(handlers)
        self.settings: kopf.OperatorSettings = settings.kopf
        self._registry = kopf.OperatorRegistry()
        """The handlers of objects, which every reactor uses."""
        self.calls = calls
        self.stats = ControllerCounters(CONTROLLER, "")
        self._counters = counters
        self._own_settings = settings
        self._leader_state = leader_state
        self._loop = asyncio.get_running_loop()
        self._shared = kopf_adapter.Shared(self.settings, memo)
        self._reactor: Reactor | None = None
        self._listed: set[str] = set()
        """The URL paths of the watches that kopf has ever opened, which it does after listing their objects."""

    async def start_up(self) -> None:
        """Check the settings and call the startup handlers. Raises `StartupError`."""
        conflicts.check_modes(self._own_settings)
        _import_all_of_kopf()
        install_task_factory()
        self._shared.add_indices(one.source for one in self.handlers)
        # Startup handlers may register more handlers.
        with registering() as added:
            errors = await self._shared.run_activity("startup", self._registry_of(self._of_kind("startup")))
        for one in self._of_kind("startup"):
            if (error := errors.get(one.name)) is not None:
                message = f"the kopf startup handler {one.name} ({one.file}:{one.line}) failed: {describe(error)}"
                raise StartupError(message) from error
        self.handlers += added
        self._shared.add_indices(one.source for one in self.handlers)
        self._registry = self._registry_of(one for one in self.handlers if one.target)
        if conflicts.relies_on_peering(self._own_settings):
            conflicts.check_peering_settings(self.settings.peering)
        self._export_counters()
        self._announce()

    def _export_counters(self) -> None:
        """Export the handlers' counters as zero, so that Prometheus sees the first failure as an increase."""
        for one in self._watching():
            self.stats = self._counters.controller(CONTROLLER, one.name)
            for outcome in (Outcome.SUCCESS, Outcome.FAILURE):
                self.stats.calls.setdefault((one.name, outcome), [0, 0.0])

    def _of_kind(self, *kinds: str) -> list[KopfHandler]:
        return [one for one in self.handlers if one.kind in kinds]

    def _registry_of(self, handlers: Iterable[KopfHandler]) -> kopf.OperatorRegistry:
        registry = kopf.OperatorRegistry()
        for one in handlers:
            changes: dict[str, Any] = {"fn": self.calls.wrap(one)}
            if one.kind == "cleanup" and one.source.handler.errors is None:
                changes["errors"] = kopf.ErrorsMode.PERMANENT  # a retry would come after the grace period
            kopf_adapter.register(registry, one.source, **changes)
        return registry

    def _announce(self) -> None:
        names = [f"{one.name} ({one.kind})" for one in self.handlers]
        logger.info("Hosting %d kopf handler%s: %s.", len(names), "" if len(names) == 1 else "s", ", ".join(names))
        has_webhooks = any(one.is_webhook for one in self.handlers)
        if has_webhooks and self._own_settings.leader_election.mode is not LeaderElectionMode.NONE:
            logger.warning(
                "Only the leader serves kopf's admission webhooks, so requests that reach a standby replica fail; "
                "run one replica, or use @opkit.validate and @opkit.mutate."
            )

    def activities(self, kind: str) -> list[tuple[KopfHandler, Callable[..., Awaitable[Any]]]]:
        """Return the `login` or `probe` handlers, each with a function that calls it once and takes any arguments."""

        def caller(one: KopfHandler) -> Callable[..., Awaitable[Any]]:
            async def call(**given: Any) -> Any:
                attempt = {name: given[name] for name in _ATTEMPT_ARGUMENTS if name in given}
                return await self.calls.wrap(one)(**self._shared.activity_arguments(one.source) | attempt)

            call.__name__ = one.name
            return call

        return [(one, caller(one)) for one in self._of_kind(kind)]

    def liveness_probes(self) -> list[str]:
        """Return the names of the probe handlers whose errors fail the liveness probe, as under `kopf run`."""
        return [one.name for one in self._of_kind("probe") if one.source.handler.errors is not kopf.ErrorsMode.IGNORED]

    async def run(
        self,
        cluster: ClusterApi,
        resources: ServedResources,
        namespaces: Collection[str],
        clock: Clock,
        spread: Callable[[], float],
    ) -> None:
        """Run a reactor whenever this replica is the leader, until cancelled. Call `stop` afterwards."""
        if not hasattr(cluster, "request"):
            raise StartupError("kopf handlers need an HTTP connection, which the given cluster does not have")
        if conflicts.relies_on_peering(self._own_settings):
            await conflicts.check_default_peering(cluster, namespaces)
        self.settings.peering.mandatory = False  # kopf would pause until it finds a peering object
        self.settings.process.ultimate_exiting_timeout = None  # kopf would schedule a SIGKILL whenever it stops
        self.settings.execution.executor = executor = CancellingExecutor(self.settings.execution.executor)
        backoff = Backoff(_RESTART_DELAY, spread)
        self.calls.guard = guard = FinalizerGuard(resources, cluster, clock)
        while True:
            await self._leader_state.wait()
            self._shared.clear_indices()
            began, objects = clock.now(), KopfObjects(self._watching(), self.settings, self.stats, clock)
            self._reactor = reactor = Reactor(
                self._shared, self.calls, executor, self._leader_state, cluster, guard, objects, self._listed.add
            )
            error = await self._run_reactor(reactor, namespaces, clock)
            if error is not None and not isinstance(error, _API_ERRORS):
                raise StartupError(f"kopf has stopped: {describe(error)}") from error
            if error is not None:
                logger.warning("kopf has stopped after an API error, and will be restarted: %s", _message(error))
                await reactor.drain(self._own_settings.shutdown.grace)
            await self._wait_for_end(reactor, clock)
            if error is not None:
                await clock.sleep(backoff.failed(clock.now() - began))

    async def _run_reactor(self, reactor: Reactor, namespaces: Collection[str], clock: Clock) -> BaseException | None:
        """Run a reactor, and return its error. Raises `RestartRequired` if its handlers' tasks stay cancelled."""
        running = asyncio.create_task(reactor.run(self._registry, namespaces), name="reactor of kopf")
        try:
            missing, since = self.missing_tasks(), clock.now()
            while missing and not (await asyncio.wait([running], timeout=1))[0]:
                before, missing = missing, self.missing_tasks()
                if missing != before or self.unsynced():
                    since = clock.now()
                elif clock.now() - since >= _REPLACEMENT_TIMEOUT:
                    raise RestartRequired(
                        f"exiting to be restarted, because the kopf handlers have not started these tasks again since "
                        f"a lost Lease or an API error cancelled them: {', '.join(missing)}; to avoid the exit, start "
                        "such a task in a resume handler whenever the earlier one is done()"
                    )
            return await running
        finally:
            running.cancel()

    def missing_tasks(self) -> dict[str, int]:
        """Return how many tasks of each coroutine function were cancelled with kopf, and have not been replaced."""
        return dict(self.calls.object_tasks.missing) if self._leader_state.is_held else {}

    async def _wait_for_end(self, reactor: Reactor, clock: Clock) -> None:
        """
        Stop a reactor and wait for its handlers, so that the next one can't work on the same objects.

        Raises `StartupError` if that keeps the leader from working for too long, since only an exit ends a thread.
        """

        def blockers() -> str:
            return ", ".join(self.active()) or "a task that a kopf handler started"

        async def give_up() -> None:
            await clock.sleep(_CANCEL_TIMEOUT)
            logger.warning("The kopf handlers can't start again until this has ended: %s.", blockers())
            await self._leader_state.wait()
            await clock.sleep(_BLOCKED_TIMEOUT)

        reactor.interrupt()
        stopping, waiting = asyncio.create_task(reactor.stop()), asyncio.create_task(give_up())
        try:
            await asyncio.wait([stopping, waiting], return_when=asyncio.FIRST_COMPLETED)
            if not stopping.done():
                raise StartupError(f"the kopf handlers can't start again, because this has not ended: {blockers()}")
            stopping.result()
        finally:
            stopping.cancel()
            waiting.cancel()

    def interrupt(self) -> None:
        """Cancel all handlers of objects, because this replica has lost its leadership or can't renew its Lease."""
        if self._reactor is not None:
            self._reactor.interrupt()

    async def stop(self, grace: float) -> None:
        """Let the running handlers finish for up to `grace` seconds, and then cancel them and stop kopf."""
        if (reactor := self._reactor) is None:
            return
        await reactor.drain(grace)
        for name in self.active() if grace else ():
            logger.warning("The grace period has ended; cancelling %s.", name)
        try:
            async with asyncio.timeout(_CANCEL_TIMEOUT):
                await reactor.stop()
        except TimeoutError:
            pass  # the caller reports the handlers that are still running

    async def clean_up(self) -> None:
        """Call the cleanup handlers. kopf logs their errors."""
        await self._shared.run_activity("cleanup", self._registry_of(self._of_kind("cleanup")))

    async def end_tasks(self, grace: float) -> None:
        """Wait for the handlers' tasks as long as `kopf run` does, but within `grace`, and then cancel them."""
        groups = (self.calls.object_tasks, self.calls.process_tasks)
        await asyncio.gather(*(tasks.wait(min(grace, kopf_adapter.HUNG_TASK_TIMEOUT)) for tasks in groups))
        for tasks in groups:
            tasks.cancel()
        await asyncio.gather(*(tasks.wait(_CANCEL_TIMEOUT) for tasks in groups))

    def active(self) -> list[str]:
        """Describe the running calls for objects, including daemons. This is thread-safe."""
        return [str(one) for one in self.calls.running() if one.call is not None]

    @property
    def has_watches(self) -> bool:
        return any(one.needs_watch for one in self.handlers)

    @property
    def objects(self) -> KopfObjects | None:
        """Return the state of the objects, or `None` unless kopf has been started and this replica is the leader."""
        return self._reactor.objects if self._reactor is not None and self._leader_state.is_held else None

    def resources(self) -> list[Resource]:
        return [own_resource(one) for one in (self._reactor.engine.resources if self._reactor else None) or ()]

    def serves(self, resource: Resource) -> bool:
        """Return whether kopf watches any API version of a resource for one of the handlers."""
        same = dataclasses.replace(kopf.Resource(**dataclasses.asdict(resource)), preferred=True)
        return any(
            selector.check(dataclasses.replace(same, version=selector.version or same.version))
            for selector in (one.source.handler.selector for one in self._watching())
        )

    def check_finalizers(self, resource: Resource, names: Collection[str]) -> None:
        """Raise `StartupError` if one of opkit's finalizers has the name of kopf's, on a resource that kopf serves."""
        if (name := str(self.settings.persistence.finalizer)) in names and self.serves(resource):
            raise conflicts.finalizer_error(name, resource)

    def _watching(self) -> list[KopfHandler]:
        return [one for one in self.handlers if one.needs_watch]

    def unserved(self) -> list[str]:
        """Return the resources that handlers name, but that kopf's API discovery has not found."""
        found = self._reactor.engine.resources if self._reactor is not None else None
        if found is None:
            return []
        named = [one for one in self._watching() if one.resource is not None]
        return list(dict.fromkeys(one.target for one in named if not one.source.handler.selector.select(found)))

    def unsynced(self, *, ever: bool = False) -> list[str]:
        """Describe kopf's watches that are not open now, or with `ever`, that never were. A standby has none."""
        return self._watches_except(self._listed if ever or not self._reactor else set(self._reactor.session.watching))

    def blocking_readiness(self) -> list[str]:
        """Describe the watches that were never open, except forbidden ones whose resource is watched elsewhere."""
        if (reactor := self._reactor) is None:
            return self._watches_except(())
        resources = {resource.get_url(namespace=name): resource for resource, name in reactor.engine.scopes()}
        watched = {resource for path, resource in resources.items() if path in self._listed}
        return self._watches_except(
            self._listed | {path for path in reactor.forbidden if resources.get(path) in watched}
        )

    def _watches_except(self, paths: Collection[str]) -> list[str]:
        if not self._leader_state.is_held:
            return []
        reactor = self._reactor
        if reactor is None or reactor.is_closed or reactor.engine.resources is None:
            return ["kopf's API discovery"]
        return [f"kopf's watch of {name}" for path, name in reactor.engine.watches().items() if path not in paths]

    def pending(self) -> list[Pending]:
        """Return the objects that kopf is handling or will retry. Daemons, and timers between calls, don't count."""
        now = self._loop.time()
        processing = self._reactor.processing.values() if self._reactor is not None else ()
        found = {
            identity(one.body): Pending(identity(one.body), reference(one.body), now - one.since) for one in processing
        }
        for handler, call in self.calls.running():
            if call is not None and handler.kind != "daemon":
                name = f"{call.namespace}/{call.name}" if call.namespace else str(call.name)
                found[call.uid] = Pending(call.uid, name, None)
        return list(found.values())


def _message(error: BaseException) -> str:
    """Return an API error's message without kopf's copy of the whole Status."""
    return str(getattr(error, "message", None) or describe(error))
