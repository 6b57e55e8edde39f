"""
Links: which secondary resources concern which controllers, and by what relation.

Takes the plan and the resources that are served; gives links that can be connected. Never watches anything.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterator

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import ReconcileStrategy
from opkit._registry.plan.parts import Filters, Secondary
from opkit._runtime.cache.predicates import PredicateChain
from opkit._runtime.controller.controller import Controller
from opkit._runtime.controller.retry_policy import logger
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.handlers.run import ObjectSource
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.sources.reader import SecondaryReader
from opkit._runtime.sources.secondary import Dependents, Key, Relate, named, owners


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Link:
    """A secondary resource that concerns one controller. Both may be served in another version later on."""

    controller: Controller
    primary: ServedResource
    secondary: ServedResource
    mapper: Secondary | None = None
    """How it does; without one, by owner reference."""

    def connect(self, runtime: Runtime) -> None:
        """Let the changes of the secondary resource lead to runs."""
        filters = self.mapper.filters if self.mapper is not None else Filters()
        dependents = Dependents(
            resource=self.secondary.served_as,
            # No selector narrows secondary objects: whom one concerns, only its content tells.
            store=self.secondary.watch_everything(),
            controller=self.controller,
            relate=self._relation(runtime),
            owner=self.primary.resource.kind_name if self.mapper is None else None,
            predicates=PredicateChain(
                controller=self.controller.full_name,
                filters=filters,
                # What matters of a child is mostly its status, which no generation counts.
                strategy=ReconcileStrategy.BY_RESOURCE_VERSION,
                default_filters=False,
                now=runtime.clock.now,
                errors=self.controller.stats.filter_errors,
            ),
        )
        secondaries, progress = self.controller.secondaries, self.secondary.progress
        reader = SecondaryReader(dependents, self.secondary.watch_everything(), progress, runtime, secondaries.wake)
        secondaries.attach(reader)
        if secondaries.is_used:
            progress.listeners.append(reader)
        self.secondary.add_dependents(dependents)

    def _relation(self, runtime: Runtime) -> Relate:
        if self.mapper is None:
            return lambda raw: owners(self.primary.resource)(raw)
        handler = self.mapper.mapper

        def relate(raw: Raw) -> Iterator[Key]:
            source = ObjectSource(
                raw, self.secondary.resource, logger=logger, memo=runtime.memo, settings=runtime.settings
            )
            names = runtime.invoker.call_now(handler, source)
            yield from named(names, metadata(raw).get("namespace"), namespaced=self.primary.resource.namespaced)

        return relate


def links_of(primary: ServedResource, served: Callable[[ResourceSelector], ServedResource | None]) -> Iterator[Link]:
    """All links of a primary resource to those that are served, as `served` tells."""
    mappers = [one for plan in primary.plans for one in plan.secondaries]
    for controller in primary.controllers:
        for owned in controller.plan.owns:
            if (secondary := served(owned)) is not None:
                yield Link(controller, primary, secondary)
        for mapper in mappers:
            if (secondary := served(mapper.resource)) is not None:
                yield Link(controller, primary, secondary, mapper)
