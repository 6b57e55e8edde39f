"""
Find the names that an operator would write into a cluster, but that its author has not chosen.

Two operators would share a default name, and so remove each other's fields, children and finalizers.
"""

import itertools
from collections.abc import Iterable, Iterator

from opkit._core.config.operator_name import missing_name
from opkit._registry.declarations.source import attributes_of, is_rebound, is_variable, nodes_of
from opkit._registry.plan.parts import Handler, ResourcePlan
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path

_APPLYING = ("sync", "apply")


def missing_names(plan: Plan, *, has_operator_name: bool) -> Iterator[str]:
    """Yield a line with the place, the cause and the fix for each missing name."""
    uses = itertools.chain(*map(_uses_of_operator_name, plan.resources), _applying(plan.tasks))
    if not has_operator_name and (use := next(uses, None)) is not None:
        handler, feature = use
        yield _line(handler, missing_name(feature))
    for finalizer in (one for resource in plan.resources for one in resource.finalizers if not one.is_named):
        yield _line(
            finalizer.handler,
            f"the finalizer {finalizer.handler.name}() needs a name that no other operator uses, or one of the two "
            f'cleanups is skipped; if existing objects must still be cleaned up, add name="{finalizer.name}" to '
            "@opkit.finalizer",
        )


def may_name_operator(plan: Plan) -> bool:
    """Return whether a startup handler may assign `settings.name`, without calling any."""
    return any(handler.takes_all or _may_assign_name(handler) for handler in plan.startup)


def _may_assign_name(handler: Handler) -> bool:
    if "settings" not in handler.arguments:
        return False
    nodes = nodes_of(handler.function)
    attributes = attributes_of(nodes, "settings")
    is_passed_on = sum(is_variable(node, "settings") for node in nodes) > len(attributes)
    return not nodes or is_passed_on or "name" in attributes


def _uses_of_operator_name(resource: ResourcePlan) -> Iterator[tuple[Handler, str]]:
    """Yield each handler that is known to need `settings.name`, with the feature that does."""
    handlers: list[Handler | None] = [one.handler for one in resource.finalizers]
    handlers += [poll.handler for poll in resource.polls]
    for controller in resource.controllers:
        handlers += [controller.reconcile, controller.on_invalid, controller.delete]
        if controller.cross_namespace:
            yield controller.reconcile, "cross_namespace=True"
        if controller.owned_any:
            yield controller.reconcile, 'owns="*"'
    for reference in (*resource.references, *resource.any_references, *resource.chained):
        if reference.protect:
            yield reference.function, "protect=True"
    yield from _applying(filter(None, handlers))


def _applying(handlers: Iterable[Handler]) -> Iterator[tuple[Handler, str]]:
    for handler in handlers:
        yield from ((handler, f"cluster.{method}()") for method in _cluster_methods(handler) if method in _APPLYING)


def _cluster_methods(handler: Handler) -> list[str]:
    """Return the methods of its `cluster` argument that a handler's own source code names."""
    nodes = nodes_of(handler.function) if "cluster" in handler.arguments else []
    return [] if is_rebound(nodes, "cluster") else attributes_of(nodes, "cluster")


def _line(handler: Handler, text: str) -> str:
    return f"{short_path(handler.file)}:{handler.line}: {text}"
