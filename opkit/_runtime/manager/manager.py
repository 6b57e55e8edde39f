"""
Assembly: connects the rooms, and owns the order of start and stop.

Start: startup handlers, then frozen settings, then the credentials, then streams.
Stop: streams (nothing new comes in), queues, running handlers with their grace, then shutdown handlers and what is
still to be written (removals of finalizers, Events), then the lead, so that another replica begins when nothing of this
one can follow any more, and last the connection that all of them may need. Whatever of the
author's is under way when the stop is asked for, a startup handler or a login too, gets the same grace
(semantics: 10.6).

The stop: when it was asked for, and what is left of the grace since then.

Takes the one request to stop; bounds what the author's functions that run outside of any object may still take. From
the first signal on nothing of them goes on for longer than the grace (semantics: 10.6).

Activities: the functions of the author that are called for the operator, not for an object.

Takes handlers of the plan and what they may ask for; gives what they return. Startup handlers that fail
temporarily are called again, as in kopf; any other failure is the caller's to tell.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import itertools
import logging
import random
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from opkit._client.transport.kopf_settings import ignored_settings
from opkit._core.api.protocol import ClusterApi
from opkit._core.config.settings import LeaderElectionMode, Role, Settings
from opkit._core.counters import Counters
from opkit._core.reconcile.results import seconds
from opkit._core.timing.clock import Clock
from opkit._leaderelection.leader_state import LeaderState
from opkit._registry.plan.parts import Handler
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.shared_queue import find_problems
from opkit._runtime.handlers.invoker import Invoker, Pool
from opkit._runtime.handlers.run import Source
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.handlers.values import Memo
from opkit._runtime.manager.leadership import GiveUp, LeadershipManager
from opkit._runtime.manager.watches import Watches
from opkit._runtime.observers.observer import Observer
from opkit._runtime.recorder.recorder import EventRecorder
from opkit._runtime.writer.ownership import Ownership
from opkit._runtime.writer.writer import Writer
from opkit.errors import RegistrationError, StartupError, describe, is_temporary

if TYPE_CHECKING:
    from opkit._leaderelection.election import Election
    from opkit._workqueue.queue_client import QueueClient

_activity_logger = logging.getLogger("opkit.activities")

_PAUSE = 1.0

# Below the timeout of the generated liveness probe: a restart does not cure a probe whose dependency hangs.
_PROBE_TIMEOUT = 2.0


async def start_up(handlers: Iterable[Handler], arguments: Mapping[str, Any], invoker: Invoker, stop: Stop) -> None:
    """Call the startup handlers one after the other, until a stop is asked for. Raises `StartupError`."""
    for handler in handlers:
        while not stop.is_asked:
            try:
                await invoker.call(handler, Source(f"startup handler {handler.name}", **arguments))
                break
            except Exception as error:
                if not is_temporary(error):
                    raise StartupError(
                        f"the startup handler {handler.name} ({handler.file}:{handler.line}) failed: {describe(error)}"
                    ) from error
                delay = seconds(getattr(error, "delay", None), "the delay of a TemporaryError")
                _activity_logger.warning("The startup handler %s failed and is called again: %s", handler.name, error)
                await stop.sleep(_PAUSE if delay is None else delay)


async def shut_down(handlers: Iterable[Handler], arguments: Mapping[str, Any], invoker: Invoker) -> None:
    """Call the shutdown handlers one after the other; the failure of one does not keep the next from its turn."""
    for handler in handlers:
        try:
            await invoker.call(handler, Source(f"shutdown handler {handler.name}", **arguments))
        except Exception as error:
            _activity_logger.error("The shutdown handler %s failed: %s", handler.name, describe(error), exc_info=error)


class Probes:
    """Call the user's probes concurrently, with at most one call of each in progress."""

    def __init__(self, probes: Iterable[tuple[str, Handler]], arguments: Mapping[str, Any], invoker: Invoker) -> None:
        self._probes = dict(probes)
        self._arguments = arguments
        self._invoker = invoker
        self._calls: dict[str, asyncio.Task[Any]] = {}
        """The calls whose results have not been returned yet."""

    async def results(self) -> dict[str, Any]:
        """Return the results by name, with a message for each probe that raised an exception or is still running."""
        for name, handler in self._probes.items():
            if name not in self._calls:
                self._calls[name] = asyncio.create_task(self._call(name, handler), name=f"probe {name}")
        calls = {name: self._calls[name] for name in self._probes}
        if calls:
            await asyncio.wait(calls.values(), timeout=_PROBE_TIMEOUT)
        self._calls = {name: call for name, call in self._calls.items() if not call.done()}
        return {
            name: call.result() if call.done() and not call.cancelled() else f"no result within {_PROBE_TIMEOUT:g} s"
            for name, call in calls.items()
        }

    async def _call(self, name: str, handler: Handler) -> Any:
        try:
            return await self._invoker.call(handler, Source(f"probe {name}", **self._arguments))
        except (Exception, SystemExit, asyncio.CancelledError) as error:  # nothing waits for a cancelled call
            return describe(error)

    def cancel(self) -> None:
        """Cancel the calls in progress."""
        for call in self._calls.values():
            call.cancel()


logger = logging.getLogger("opkit.operator")

T = TypeVar("T")

# Seconds for what is cancelled to end; what swallows its cancellation must not hold up the exit.
_LAST_WORDS = 3.0


class Stopped(Exception):
    """Something was cut off, because the grace of the stop was over."""


class Stop:
    """The stop of one operator. `grace` is asked when it is needed: a startup handler may set it."""

    def __init__(self, clock: Clock, grace: Callable[[], float]) -> None:
        self._clock = clock
        self._grace = grace
        self._asked = asyncio.Event()
        self._at: float | None = None

    def ask(self) -> None:
        """Begin to stop. More than once does no harm."""
        if self._at is None:
            self._at = self._clock.now()
            self._asked.set()

    @property
    def is_asked(self) -> bool:
        return self._asked.is_set()

    async def wait(self) -> None:
        """Wait until it is asked for."""
        await self._asked.wait()

    async def sleep(self, seconds: float) -> None:
        """Wait so long, or until the stop is asked for."""
        try:
            async with asyncio.timeout(seconds):
                await self._asked.wait()
        except TimeoutError:
            pass

    @property
    def remaining(self) -> float:
        """Seconds that are left of the grace."""
        began = self._clock.now() if self._at is None else self._at
        return max(0.0, began + self._grace() - self._clock.now())

    async def bound(self, work: Coroutine[Any, Any, T], what: str, at_least: float = 0.0) -> T:
        """
        Do the work; after a stop only for what is left of the grace, or `at_least` so many seconds.

        Gives what it gives, and raises what it raises; `Stopped` if it was cut off.
        """
        task = asyncio.get_running_loop().create_task(work, name=what)
        stop = asyncio.get_running_loop().create_task(self._asked.wait(), name="stop signal")
        try:
            await asyncio.wait({task, stop}, return_when=asyncio.FIRST_COMPLETED)
            if not task.done():
                await asyncio.wait({task}, timeout=max(self.remaining, at_least))
        except asyncio.CancelledError:
            await _cancel(task)
            raise
        finally:
            stop.cancel()
        if not task.done():
            logger.warning("%s did not end within %g s and is cut off.", what, self._grace())
            await _cancel(task)
            raise Stopped(what)
        return task.result()

    async def end(self, tasks: Sequence[asyncio.Task[Any]], at_least: float = _LAST_WORDS) -> None:
        """
        Wait for tasks that are about to end, for what is left of the grace, or `at_least` so many seconds.

        Those that take longer are named and cancelled, also if they were cancelled before and are cleaning up.
        """
        if not tasks:
            return
        _, late = await asyncio.wait(tasks, timeout=max(self.remaining, at_least))
        for task in late:
            logger.warning("The %s did not end within %g s and is cut off.", task.get_name(), self._grace())
        await asyncio.gather(*map(_cancel, late))


async def _cancel(task: asyncio.Task[Any]) -> None:
    task.cancel()
    await asyncio.wait({task}, timeout=_LAST_WORDS)


# Seconds for what is still to be posted when everything else has ended.
_LAST_EVENTS = 2.0

# Seconds that removals of finalizers get at least: a cleanup that is done need not be done again then.
_LAST_REMOVALS = 10.0

# Seconds that shutdown handlers get even if running handlers have used up the grace.
_LAST_TURN = 3.0

# Seconds for everything to be listed before a shared queue is asked for work.
_LISTING = 30.0

Connect = Callable[[Settings, LeaderState], contextlib.AbstractAsyncContextManager[ClusterApi]]
"""Opens the connection to a cluster once the settings are final. It sends no write without the lead."""

Elect = Callable[[Settings, LeadershipManager], "Election"]
"""Begins to take part in the election that the settings want."""

MakeInvoker = Callable[[Pool, Callable[[str], Any] | None], Invoker]
"""Makes what calls the author's functions."""


class Manager:
    """A running operator: all rooms, connected. To be made in the loop that it runs in."""

    def __init__(
        self,
        plan: Plan,
        *,
        settings: Settings,
        connect: Connect,
        namespaces: frozenset[str],
        clusterwide: bool,
        clock: Clock,
        random: random.Random,
        observer: Observer,
        counters: Counters,
        clients: Callable[[str], Any] | None = None,
        make_invoker: MakeInvoker = Invoker,
        elect: Elect | None = None,
        moment: Callable[[], float] | None = None,
        give_up: GiveUp | None = None,
    ) -> None:
        """
        `moment` is the clock of the election. `give_up` ends the process if something goes on that another replica is
        about to begin; without it, `run` raises `LeadershipLost`.
        """
        self.plan = plan
        self.settings = settings
        self.clock = clock
        self._connect = connect
        self._namespaces = namespaces
        self._clusterwide = clusterwide
        self._random = random
        self._observer = observer
        self._counters = counters
        self._memo = Memo()
        self._arguments = {"settings": settings, "memo": self._memo, "logger": logging.getLogger("opkit.activities")}
        self._stop = Stop(clock, lambda: settings.shutdown.grace)
        self._lead = LeaderState(moment or clock.now, counters.lease)
        self.leading = LeadershipManager(self._lead, give_up)
        self._elect = elect
        self._election: Election | None = None
        self._dealing: asyncio.Task[None] | None = None
        """The exchange with a shared queue."""
        self._pool = Pool(lambda: settings.parallel.threads or settings.parallel.limit)
        self._invoker = make_invoker(self._pool, clients)
        self._probes = Probes(plan.probes, self._arguments, self._invoker)
        self.watches: Watches | None = None
        self.runtime: Runtime | None = None

    async def run(self) -> None:
        """
        Run until `stop` is called, and then stop in order.

        Raises `StartupError`, `CredentialsError`, `LeadershipLost`, and `ApiError` with status 401 if the credentials
        are refused.
        """
        try:
            await self._run()
        except Stopped:
            pass  # told where it was cut off
        finally:
            self._probes.cancel()
            self._pool.close()

    async def _run(self) -> None:
        stop = self._stop
        await stop.bound(start_up(self.plan.startup, self._arguments, self._invoker, stop), "A startup handler")
        if stop.is_asked:
            return
        try:
            self.settings.check()
        except ValueError as error:
            raise StartupError(f"invalid settings: {error}") from error
        if problems := list(find_problems(self.plan.resources, self.settings)):
            raise RegistrationError(problems)  # startup handlers may have chosen a role that the plan was not made for
        if self.settings.queue.role is Role.WORK:
            self.settings.leader_election.mode = LeaderElectionMode.NONE  # else one worker would work, and no watcher
        self.settings.freeze()
        for warning in ignored_settings(self.settings.touched_kopf):
            logger.warning("%s", warning)
        if self.settings.leader_election.mode is not LeaderElectionMode.NONE:
            self._lead.is_elected = True
            self._lead.lose()  # until it is gained
        if self.settings.leader_election.mode is LeaderElectionMode.SCOPED:
            self._share()
        if self.settings.queue.is_shared and self.settings.queue.role is not Role.WATCH:
            self._lead.is_elected = True  # in a way: what is taken from the queue can be lost
        # Only now: how to log in is among the settings, and a startup handler may have changed them.
        async with contextlib.AsyncExitStack() as connection:
            connecting = connection.enter_async_context(self._connect(self.settings, self._lead))
            cluster = await stop.bound(connecting, "The login")
            connection.push_async_callback(self._give_back)
            try:
                await self._serve(cluster)
            finally:
                # At the same time: a server that hangs must not use up the time that a pod has to shut down.
                await asyncio.gather(self._finish_writes(), self._shut_down())

    def _share(self) -> None:
        """Have a part of the objects only, which changes with the number of replicas."""
        from opkit._leaderelection.shard_ownership import Agreed, Shards, Slots
        from opkit._runtime.manager.cached_shards import CachedShards
        from opkit._runtime.manager.handover import ShardHandover

        settings = self.settings.leader_election
        scope = settings.scope or Shards()
        self._lead.shares = shares = Slots(scope) if isinstance(scope, Shards) else Agreed(scope)

        def gave_up(map: str | None, keeps: Collection[int]) -> None:
            if self._election is not None:
                self._election.gave_up(map, keeps)

        portions = CachedShards(shares) if isinstance(shares, Slots) and not settings.warm else None
        self.leading.sharing = ShardHandover(
            shares, self.clock, settings.handover_grace, gave_up, self._counters.lease, portions
        )

    def _on_listed(self, kinds: Collection[str]) -> None:
        if self.runtime is not None and self.runtime.queue_client is not None:
            self.runtime.queue_client.begin()
        if self._election is not None:
            self._election.serve(kinds)

    async def _give_back(self) -> None:
        """Let another replica begin, unless something of ours goes on that nothing can end."""
        if self._election is not None:
            self.leading.retire()
            await self._election.end(is_at_rest=not (self.leading.at_work() or self._pool.handlers.working()))

    async def _shut_down(self) -> None:
        shutting_down = shut_down(self.plan.shutdown, self._arguments, self._invoker)
        with contextlib.suppress(Stopped):
            await self._stop.bound(shutting_down, "A shutdown handler", at_least=_LAST_TURN)

    async def _finish_writes(self) -> None:
        """Wait for opkit's own writes that the last runs have led to."""
        if self.runtime is None or self.watches is None:
            return
        removals = [removal for served in self.watches for removal in served.finalizers.removals()]
        # Events too only now: handlers may have posted some with their last words.
        await asyncio.gather(self._stop.end(removals, at_least=_LAST_REMOVALS), self.runtime.events.flush(_LAST_EVENTS))

    async def probe(self) -> dict[str, Any]:
        """Call the probes; what they give, by their names."""
        return await self._probes.results()

    async def _serve(self, cluster: ClusterApi) -> None:
        async with self._rooms(cluster) as watches:
            serving = asyncio.create_task(watches.run(), name="watches")
            stopping = asyncio.create_task(self._stop.wait(), name="stop signal")
            ends = {serving, stopping, self.leading.failure}
            if self._dealing is not None:
                ends.add(self._dealing)
            if self.settings.leader_election.mode is not LeaderElectionMode.NONE and self._elect is not None:
                self._election = self._elect(self.settings, self.leading)
                ends.add(self._election.running)
            try:
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            finally:
                # Whatever ended it: the grace of what is under way begins now.
                self._stop.ask()
                if self._election is not None:
                    self._election.leave()
                for task in (serving, stopping):
                    task.cancel()
                await asyncio.wait({serving, stopping})
            for end in ends:
                if end.done() and not end.cancelled() and (error := end.exception()) is not None:
                    raise error

    @contextlib.asynccontextmanager
    async def _rooms(self, cluster: ClusterApi) -> AsyncIterator[Watches]:
        """The rooms, from the connection on until everything in them has ended."""
        settings, lead = self.settings, self._lead
        names = [controller.name for plan in self.plan.resources for controller in plan.controllers]
        names += [poll.handler.name for plan in self.plan.resources for poll in plan.polls]
        writer = Writer(cluster, self._observer, lead, self._counters.writes, Ownership(cluster, settings.name, names))
        self.runtime = runtime = Runtime(
            clock=self.clock,
            random=self._random,
            settings=settings,
            cluster=cluster,
            writer=writer,
            invoker=self._invoker,
            lead=lead,
            events=EventRecorder(
                writer, self.clock, settings.name, random=self._random, outcomes=self._counters.kubernetes_events
            ),
            memo=self._memo,
            loop=asyncio.get_running_loop(),
            observer=self._observer,
            counters=self._counters,
            run_numbers=itertools.count(_first_number(self._random)),
            queue_client=self._make_queue_client() if settings.queue.is_shared else None,
        )
        self.watches = watches = Watches(
            self.plan,
            runtime,
            namespaces=self._namespaces,
            clusterwide=self._clusterwide,
            on_listed=self._on_listed,
            portions=self.leading.sharing.portions if self.leading.sharing is not None else None,
        )
        writer.look_into(watches.get)
        self.leading.serve(runtime, watches)
        if runtime.queue_client is not None:
            self._dealing = asyncio.create_task(runtime.queue_client.run(), name="shared queue")
            # What can't be listed must not hold up all others for ever.
            self.clock.call_at(self.clock.now() + _LISTING, runtime.queue_client.begin)
        try:
            yield watches
        finally:
            await self._close(watches, runtime)
            if self._dealing is not None and runtime.queue_client is not None:
                await runtime.queue_client.finish()
                self._dealing.cancel()

    def _make_queue_client(self) -> QueueClient:
        """Connect this process to the queue that it shares with others."""
        from opkit._leaderelection.pod_identity import PodIdentity
        from opkit._workqueue.queue_client import QueueClient

        settings, chance = self.settings, self._random
        backlog: Any = settings.queue.strategy
        return QueueClient(
            backlog,
            clock=self.clock,
            lead=self._lead,
            hold=settings.queue.hold,
            limit=settings.queue.limit,
            holder=PodIdentity.here().identity(chance),
            delay=lambda failures: settings.retry.delay(failures, chance.random()),
            listener=self.leading,
            stats=self._counters.backlog,
            watches=settings.queue.role is not Role.WORK,  # there may be many workers
        )

    async def _close(self, watches: Watches, runtime: Runtime) -> None:
        # In the order of the way itself: first nothing comes in, then nothing begins, then what runs may end. Nothing
        # is waited for before the queues are closed, or runs would go on starting for as long as a poll cleans up.
        ending = watches.close()
        for served in watches:
            served.coordinator.close()
        runtime.invoker.stop_runs()
        # A handler that looks at `stopping` ends by itself; the others get the grace, and are cancelled after it.
        # What has not ended with the lead is not waited for again: whoever called has to know at once that it goes on.
        is_lost = self.leading.failure.done()
        await asyncio.gather(*([] if is_lost else [self._drain(watches)]), self._stop.end(ending))
        # Shutdown handlers still need the other threads.
        self._pool.handlers.close()

    async def _drain(self, watches: Watches) -> None:
        """Give running handlers their grace, all at the same time, and name those that did not make use of it."""
        grace, remaining = self.settings.shutdown.grace, self._stop.remaining
        kinds = {id(served.coordinator): served for served in watches}  # versions of one kind share theirs
        unfinished, _ = await asyncio.gather(
            asyncio.gather(*(served.coordinator.drain(remaining) for served in kinds.values())),
            self._pool.activities.wait(remaining),
        )
        for served, left in zip(kinds.values(), unfinished, strict=True):
            for lane, uid in left:
                logger.warning("%s on %s did not end within %g s and was cancelled.", lane, served.name_of(uid), grace)

    def hold_back(self) -> None:
        """Begin no run any more. Can be called from any thread, and in a signal handler."""
        self._lead.is_leaving = True

    def stop(self) -> None:
        """Begin to stop. To be called in the loop's thread; more than once does no harm."""
        self.hold_back()
        self._stop.ask()

    def stuck(self) -> list[str]:
        """What still runs in threads: nothing can end it but the end of the process."""
        return self._pool.working()


def _first_number(chance: random.Random) -> int:
    """Where to begin to count runs: elsewhere in each process, so that the logs of several don't mix them up."""
    # Of a copy: who looks at the numbers must not change the history that a seed makes.
    return copy.copy(chance).getrandbits(47) + 1
