"""
Watches: which streams run.

Takes the topologies of the cluster; starts and ends the rooms of resources and their streams as they come and go.
A resource or namespace that goes away ends its streams, and its objects count as deleted (semantics: 1.15). One that is
served in another version, or in another way, goes on with all that is known of its objects (semantics: 14.1).
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TYPE_CHECKING

from opkit._core.api.protocol import Topology, WatchScope
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.config.settings import Role
from opkit._core.timing.backoff import Backoff
from opkit._registry.plan.parts import Poll
from opkit._registry.plan.plan import Plan
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.controller.grouping import Naming, Together, means, naming_of
from opkit._runtime.controller.kind import Kind
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.manager.cache_sync import CacheSync
from opkit._runtime.sources.links import links_of
from opkit._runtime.sources.polling import Poller
from opkit._runtime.writer.writer import Watched
from opkit.errors import ApiError

if TYPE_CHECKING:
    from opkit._runtime.manager.cached_shards import CachedShards

logger = logging.getLogger("opkit.watches")
_operator_logger = logging.getLogger("opkit.operator")  # for what concerns the operator as a whole


@dataclasses.dataclass(slots=True)
class _Running:
    stream: Reflector
    task: asyncio.Task[None]


_Place = tuple[Naming, WatchScope]


class Watches:
    """All streams of an operator, and the resources they serve."""

    def __init__(
        self,
        plan: Plan,
        runtime: Runtime,
        *,
        namespaces: frozenset[str],
        clusterwide: bool,
        on_listed: Callable[[Collection[str]], None] = lambda kinds: None,
        portions: CachedShards | None = None,
    ) -> None:
        """
        `on_listed` is told of the kinds that have controllers, whenever all of them are known anew. `portions` say what
        is kept of the objects; `None`: all are.
        """
        self._plan = plan
        self._runtime = runtime
        self._namespaces = namespaces
        self._clusterwide = clusterwide
        self._kinds: dict[tuple[str, str], Kind] = {}
        self._served: dict[Naming, ServedResource] = {}
        self._found: dict[Resource, Watched | None] = {}
        self._running: dict[_Place, _Running] = {}
        self._links: set[tuple[Naming, str, Naming, object]] = set()
        self._gates = CacheSync(runtime)
        self._polls: dict[tuple[Naming, Poll], tuple[Poller, asyncio.Task[None]]] = {}
        self._cleaning_up: set[asyncio.Task[None]] = set()
        """Polls of resources that are gone, until the author's functions have ended."""
        self._known = False
        self._reported = False
        self._announced = False
        self._on_listed = on_listed
        self._reads = runtime.settings.queue.role is Role.WORK
        """Nothing is watched: each object is read for its run."""
        self._portions = portions
        if portions is not None:
            portions.streams = self.streams
        self._pacing = Backoff(runtime.settings.watch.reconnect_backoff, runtime.random.random)

    def get(self, resource: Resource) -> Watched | None:
        """The rooms of all those whom this resource serves, or its kind in whatever version there is now."""
        try:
            return self._found[resource]  # each write asks for it several times
        except KeyError:
            found = self._found[resource] = self._look_up(resource)
            return found

    def _look_up(self, resource: Resource) -> Watched | None:
        kind = [served for naming, served in self._served.items() if naming[:2] == resource.kind_key]
        found = [served for served in kind if served.resource.version == resource.version] or kind
        return found[0] if len(found) == 1 else Together(found) if found else None

    def find(self, selector: ResourceSelector) -> ServedResource | None:
        """The rooms of the resource that is named, if it is served; those of primary objects first."""
        served = list(self._served.values())
        found = selector.select({one.resource for one in served})
        meant = [one for one in served if found and one.resource == found[0]]
        return max(meant, key=lambda one: bool(one.controllers), default=None)

    def __iter__(self) -> Iterator[ServedResource]:
        return iter(list(self._served.values()))

    def streams(self) -> Iterable[Reflector]:
        return [running.stream for running in self._running.values()]

    def dead(self) -> list[str]:
        """Streams that have ended by themselves."""
        streams = [f"stream of {scope}" for (_, scope), running in self._running.items() if running.task.done()]
        return streams + [f"poll {poller.name}" for poller, task in self._polls.values() if task.done()]

    @property
    def is_known(self) -> bool:
        """Whether the cluster has said what it serves."""
        return self._known

    @property
    def listed(self) -> bool:
        """Whether the topology is known, and everything in it has been listed completely."""
        return self._known and all(stream.statistics().listed for stream in self.streams())

    async def run(self) -> None:
        """
        Serve what there is to serve until cancelled.

        Raises `ApiError` only if the very first discovery is refused with 401: nothing will come of that.
        """
        clock = self._runtime.clock
        while True:
            started = clock.now()
            try:
                await self._follow()
            except ApiError as error:
                if error.status == 401 and not self._known:
                    raise
                pause = self._pacing.failed(clock.now() - started, at_least=error.retry_after)
                self._report(error)
            else:
                pause = self._pacing.ended(clock.now() - started)
            await clock.sleep(pause)

    def _report(self, error: ApiError) -> None:
        """Say it once until it is over. An interruption that the next try ends is not worth a word."""
        if self._reported or (self._known and self._pacing.failures < 2):
            logger.debug("API discovery failed again: %s", error)
            return
        self._reported = True
        logger.warning("API discovery failed: %s. Retrying until it works.", error)

    async def _follow(self) -> None:
        selectors = frozenset(self._plan.named_resources())
        cluster = self._runtime.cluster
        topologies = cluster.topology(selectors, self._namespaces, self._clusterwide)
        async with contextlib.aclosing(topologies):
            async for topology in topologies:
                await self._adjust(topology)
                if self._reported:
                    logger.info("API discovery works again.")
                self._known, self._reported = True, False
                self._announce()

    async def _adjust(self, topology: Topology) -> None:
        """Make the streams those of the topology: first end, then move, then start."""
        # What a resource leads to may be something else from now on.
        self._found.clear()
        resources = self._resources(topology)
        for naming, resource in resources.items():
            self._serve(naming, resource)
        self._relate(topology)
        if self._portions is not None:
            self._portions.adjust()  # whom the objects concern may be somebody else from now on
        wanted = {
            (naming, scope): self._served[naming]
            for naming in resources
            if not self._reads
            for scope in self._served[naming].scopes(topology.namespaces)
        }
        # Their last batches must not come after what is told in their place.
        await self._end([place for place in self._running if place not in wanted], {_part(place) for place in wanted})
        for place, served in wanted.items():
            if place not in self._running:
                self._start(place, served)
        self._gates.set(self._served, wanted, topology.namespaces)
        for naming, served in self._served.items():
            served.follow(topology, is_served=naming in resources)
        self._adjust_polls({} if self._reads else resources)

    def _resources(self, topology: Topology) -> dict[Naming, Resource]:
        """What is served where. The order is always the same, so that histories are repeatable."""
        claims = [(one, resource) for one in self._plan.named_resources() if (resource := topology.resource_for(one))]
        claims.sort(key=lambda claim: (str(claim[1]), str(claim[0])))
        return {naming_of(selector, resource): resource for selector, resource in claims}

    def _serve(self, naming: Naming, resource: Resource) -> None:
        """Make the rooms of a resource when it is first served; let them move when it is served in another way."""
        served = self._served.get(naming)
        if served is None:
            plans = [plan for plan in self._plan.resources if means(plan.resource, naming, resource)]
            kind = self._kinds.setdefault(resource.kind_key, Kind(self._runtime))
            self._served[naming] = ServedResource(resource, plans, self._runtime, kind)
            logger.debug("Serving %s.", resource)
        elif served.resource.shape != resource.shape:
            if served.resource != resource:
                logger.info("%s is now served as %s.", served.resource, resource)
            served.move(resource)

    def _relate(self, topology: Topology) -> None:
        """Connect primary resources with their secondary ones, as far as both are served."""

        def served_for(selector: ResourceSelector) -> ServedResource | None:
            resource = topology.resource_for(selector)
            return self._served.get(naming_of(selector, resource)) if resource is not None else None

        namings = {id(served): naming for naming, served in self._served.items()}
        for naming, primary in self._served.items():
            for link in links_of(primary, served_for):
                source = namings[id(link.secondary)]
                # Each link is made once. It lasts: a resource that goes and comes back finds it in place.
                key = (naming, link.controller.name, source, link.mapper)
                if key not in self._links:
                    self._links.add(key)
                    link.connect(self._runtime)
                    self._gates.add_source(naming, source)

    def _adjust_polls(self, resources: dict[Naming, Resource]) -> None:
        """Poll for what is served, and not for what is not."""
        for key in [key for key in self._polls if key[0] not in resources]:
            poller, task = self._polls.pop(key)
            self._served[key[0]].remove_poll(poller)
            task.cancel()
            self._cleaning_up.add(task)
            task.add_done_callback(self._cleaning_up.discard)
        for naming in resources:
            served = self._served[naming]
            for poll in (poll for plan in served.plans for poll in plan.polls):
                if (naming, poll) not in self._polls:
                    poller = Poller(poll, served, self._runtime)
                    served.add_poll(poller)
                    task = self._runtime.loop.create_task(poller.run(), name=f"poll {poller.name}")
                    self._polls[naming, poll] = (poller, task)

    def kinds(self) -> frozenset[str]:
        """What has controllers, as in `webapps.example.com`."""
        return frozenset(served.resource.kind_name for served in self if served.controllers)

    def pollers(self) -> Iterable[Poller]:
        return [poller for poller, _ in self._polls.values()]

    def _start(self, place: _Place, served: ServedResource) -> None:
        runtime, (naming, scope) = self._runtime, place
        make = Reflector if self._portions is None else functools.partial(self._portions.stream, served)
        stream: Reflector = make(
            scope,
            cluster=runtime.cluster,
            clock=runtime.clock,
            random=runtime.random,
            settings=runtime.settings.watch,
            sink=functools.partial(served.apply, scope),
            stats=runtime.counters.resource(scope.resource.kind_name),
            on_progress=lambda: self._progress(place, served, stream),
            # A list from the server's cache could lack children that the previous process has just created.
            goes_on=served.count() > 0 or bool(served.progress.listeners),
        )
        task = runtime.loop.create_task(stream.run(), name=f"stream of {scope}")
        self._running[place] = _Running(stream, task)
        self._gates.expect(naming, scope)

    def _progress(self, place: _Place, served: ServedResource, stream: Reflector) -> None:
        """A stream has listed everything, or has failed."""
        naming, scope = place
        if stream.statistics().listed:
            served.listed(scope)
        if scope.label_selector is None and scope.field_selector is None:
            served.progress.set_synced(scope.namespace, stream.is_synced)
        self._gates.settle(naming, scope)
        self._announce()
        if self._portions is not None:
            self._portions.progress()

    def _announce(self) -> None:
        """Say once what is served, when all of it is listed."""
        if not self.listed:
            return
        self._on_listed(self.kinds())
        if self._announced:
            return
        self._announced = True
        if self._reads:
            _operator_logger.info("Taking from the shared queue: %s.", ", ".join(sorted(self.kinds())) or "nothing yet")
            return
        if self._portions is not None:
            _operator_logger.info("Everything can be listed. That is done when this replica knows its part.")
            return
        # Versions of one kind show the same objects.
        counts = {served.resource.kind_name: served.count() for served in self}
        found = ", ".join(f"{name} ({count})" for name, count in counts.items())
        _operator_logger.info("Everything is listed: %s.", found or "there is nothing to serve yet")

    async def _end(self, places: Iterable[_Place], going_on: set[_Part]) -> None:
        """
        End streams that are not wanted any more, and wait for their ends.

        What they showed counts as deleted, unless another version is watched for the same part of the kind from now on.
        """
        tasks = []
        for place in list(places):
            running = self._running.pop(place)
            running.task.cancel()
            tasks.append(running.task)
            # Another version shows the same objects: nothing has gone then.
            if _part(place) not in going_on:
                self._served[place[0]].drop(place[1])
                self._gates.forget(*place)
        if tasks:
            await asyncio.wait(tasks)

    def close(self) -> list[asyncio.Task[None]]:
        """
        Cancel all streams and polls; the tasks that are still to end.

        What the streams showed does not count as deleted: only the operator goes away.
        """
        tasks = [running.task for running in self._running.values()]
        tasks += [task for _, task in self._polls.values()]
        self._running.clear()
        self._polls.clear()
        self._gates.stop_waiting()
        for task in tasks:
            task.cancel()
        return [*tasks, *self._cleaning_up]


_Part = tuple[Naming, str | None, str | None, str | None]


def _part(place: _Place) -> _Part:
    """The part of a kind that a stream shows, in whatever version."""
    naming, scope = place
    return (naming, scope.namespace, scope.label_selector, scope.field_selector)
