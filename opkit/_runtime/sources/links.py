"""Link controllers to their secondary resources, by owner reference or by a user's mapper function."""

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
    """Link one secondary resource to one controller. The link survives changes of the served API versions."""

    controller: Controller
    primary: ServedResource
    secondary: ServedResource
    mapper: Secondary | None = None
    """The user's function that maps a secondary object to its primary objects, or `None` to follow owner references."""

    def connect(self, runtime: Runtime) -> None:
        """Make changes of the secondary resource trigger reconciles of the controller."""
        filters = self.mapper.filters if self.mapper is not None else Filters()
        dependents = Dependents(
            resource=self.secondary.served_as,
            # Watch without a selector, because only an object's content identifies its primary objects.
            store=self.secondary.watch_everything(),
            controller=self.controller,
            relate=self._relation(runtime),
            owner=self.primary.resource.kind_name if self.mapper is None else None,
            predicates=PredicateChain(
                controller=self.controller.full_name,
                filters=filters,
                # A child's status matters most, and does not change its generation.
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
    """Yield a link from each controller of a primary resource to each secondary resource that `served` can resolve."""
    mappers = [one for plan in primary.plans for one in plan.secondaries]
    for controller in primary.controllers:
        for owned in controller.plan.owns:
            if (secondary := served(owned)) is not None:
                yield Link(controller, primary, secondary)
        for mapper in mappers:
            if (secondary := served(mapper.resource)) is not None:
                yield Link(controller, primary, secondary, mapper)
