"""Link controllers to their secondary resources: by owner reference, by a mapper, or by a references function."""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Callable, Iterator
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.resource import ResourceSelector, TrackedResource
from opkit._core.api.watch import WatchOptions
from opkit._core.config.settings import ConflictStrategy, ReconcileStrategy, Settings
from opkit._registry.plan.parts import Filters, Handler, Reference, Secondary
from opkit._runtime.cache.predicates import FilterEvaluator, PredicateChain
from opkit._runtime.cache.store import Store
from opkit._runtime.handlers.run import ObjectSource
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.manager.modes import Mode
from opkit._runtime.manager.served_resource import Controller, ServedResource
from opkit._runtime.manager.wiring import secondary_informer
from opkit._runtime.sources.references import Referenced, ReferenceIndex
from opkit._runtime.sources.secondary import Dependents, Name, named, owners
from opkit._runtime.writer.no_op_applies import OwnedCache

logger = logging.getLogger("opkit.objects")


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Link:
    """Link one secondary resource to one controller. The link survives changes of the served API versions."""

    controller: Controller
    primary: ServedResource
    secondary: ServedResource
    options: WatchOptions
    relation: Secondary | Reference | None = None
    """The user's function that relates secondary and primary objects, or `None` to follow owner references."""

    def connect(self, runtime: Runtime, mode: Mode) -> None:
        """Make changes of the secondary resource trigger reconciles of the controller."""
        watch, secondaries = secondary_informer(self.secondary, self.options), self.controller.secondaries
        dependents = self._dependents(watch.store, runtime)
        reader = mode.secondary_reader(
            dependents, watch, secondaries.wake, runtime.cluster, runtime.writer, runtime.settings.watch
        )
        secondaries.attach(reader)
        if self._can_skip_applies(runtime.settings):
            cache = OwnedCache(watch.store, watch.progress, dependents.related, runtime.cluster)
            secondaries.owned_caches.append((reader, cache))
        if secondaries.is_used:
            watch.progress.listeners.append(reader)
        watch.add_dependents(dependents)

    def _can_skip_applies(self, settings: Settings) -> bool:
        """Return whether whole children are cached, and no filter or conflict strategy can drop their events."""
        is_complete = self.relation is None and not self.options.metadata_only
        is_wanted = settings.reconcile.skip_no_op_applies and self.controller.secondaries.is_used
        return is_complete and is_wanted and settings.parallel.conflict is not ConflictStrategy.DISCARD

    def _dependents(self, store: Store, runtime: Runtime) -> Dependents:
        relation, primary, secondary = self.relation, self.primary.served_as, self.secondary.served_as
        scheduler = self.controller.scheduler
        common: dict[str, Any] = {
            "resource": secondary,
            "store": store,
            "scheduler": scheduler,
            "on_refusal": self.primary.kind.observer.on_refusal,
            # The metadata alone does not show whether anything else has changed too.
            "kopf_state": None if self.options.metadata_only else runtime.kopf_state(),
            "predicates": PredicateChain(
                FilterEvaluator(scheduler.full_name, runtime.clock.now, self.controller.stats.filter_errors),
                filters=relation.filters if isinstance(relation, Secondary) else Filters(),
                # A child's status matters most, and does not change its generation.
                strategy=ReconcileStrategy.BY_RESOURCE_VERSION,
                default_filters=False,
            ),
        }
        if relation is None:
            return Dependents(
                relate=lambda raw: owners(primary.current)(raw), owner=primary.current.kind_name, **common
            )
        if isinstance(relation, Secondary):
            return Dependents(relate=_names_from(relation.mapper, secondary, primary, runtime), **common)
        names_in = _names_from(relation.function, primary, secondary, runtime)
        index = ReferenceIndex(relation.function.name, names_in, self.controller.store)
        self.primary.caches.informers[self.controller.watch].add_index(index.update)
        return Referenced(index, **common)


def _names_from(
    handler: Handler, given: TrackedResource, returned: TrackedResource, runtime: Runtime
) -> Callable[[Raw], Iterator[Name]]:
    """Wrap a user's function that takes an object of the resource `given`, and names objects of `returned`."""

    def names(raw: Raw) -> Iterator[Name]:
        source = ObjectSource(raw, given.current, logger=logger, memo=runtime.memo, settings=runtime.settings)
        result = runtime.invoker.call_now(handler, source)
        yield from named(result, metadata(raw).get("namespace"), namespaced=returned.current.namespaced)

    return names


def links_of(primary: ServedResource, served: Callable[[ResourceSelector], ServedResource | None]) -> Iterator[Link]:
    """Yield a link from each controller of a primary resource to each secondary resource that `served` can resolve."""
    relations = [one for plan in primary.plans for one in plan.relations]
    for controller in primary.controllers:
        for owned in controller.plan.owned:
            if (secondary := served(owned.resource)) is not None:
                yield Link(controller, primary, secondary, owned.watch)
        for relation in relations:
            if (secondary := served(relation.resource)) is not None:
                yield Link(controller, primary, secondary, relation.watch, relation)
