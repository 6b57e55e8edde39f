"""Let a controller's other decorators name their resource with the `opkit.watch(...)` of its reconcile handler."""

import dataclasses
from collections.abc import Sequence

from opkit._core.api.watch import Watch
from opkit._registry.declarations.declarations import (
    Declaration,
    DeleteDeclaration,
    FilterDeclaration,
    FinalizerDeclaration,
    ReconcileDeclaration,
)
from opkit._registry.plan.problems import Problems
from opkit._registry.plan.resources import named, watch_in, without_watch
from opkit._registry.predicates.expressions import function_name


def without_primary_watches(declarations: Sequence[Declaration], problems: Problems) -> tuple[Declaration, ...]:
    """Return the declarations with a plain name wherever they repeat a controller's watch."""
    reconciles = [declaration for declaration in declarations if isinstance(declaration, ReconcileDeclaration)]
    return tuple(_with_plain_name(declaration, reconciles, problems) for declaration in declarations)


def _with_plain_name(
    declaration: Declaration, reconciles: Sequence[ReconcileDeclaration], problems: Problems
) -> Declaration:
    names_primary = isinstance(declaration, DeleteDeclaration | FilterDeclaration | FinalizerDeclaration)
    watch = watch_in(declaration.resource if names_primary else declaration.options.get("of"))
    users = [reconcile for reconcile in reconciles if watch_in(reconcile.resource) is watch]
    if watch is None or not users:
        return declaration
    options = dict(declaration.options)
    has_others = any(reconcile not in users and _has_resource_of(reconcile, watch) for reconcile in reconciles)
    if has_others and options.get("controller") is None:
        if "controller" in options and len(users) == 1:
            options["controller"] = users[0].controller or function_name(users[0].function)
        else:
            problems.add(
                declaration.place,
                f"{watch} can't limit {function_name(declaration.function)}(), which also applies to the resource's "
                "other controllers; name the resource directly here",
            )
    if isinstance(declaration, DeleteDeclaration | FilterDeclaration | FinalizerDeclaration):
        return dataclasses.replace(declaration, resource=watch.resource, options=options)
    return dataclasses.replace(declaration, options={**options, "of": watch.resource})


def _has_resource_of(reconcile: ReconcileDeclaration, watch: Watch) -> bool:
    try:
        return named(without_watch(reconcile.resource)).may_equal(named(watch.resource))
    except TypeError, ValueError:
        return False  # the invalid resource is reported elsewhere
