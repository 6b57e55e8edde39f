"""
Decide which declarations name the same resource, without API discovery.

As in kubectl, a bare core name (`pods`) means the core resource. Any other bare name (`webapps`) is merged with a more
specific selector of that name.
"""

import copy
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from opkit._core.api.resource import ResourceSelector
from opkit._core.api.watch import Watch
from opkit._crd.objects import selector_of
from opkit._registry.declarations.declarations import (
    Declaration,
    DeleteDeclaration,
    FilterDeclaration,
    FinalizerDeclaration,
    Problems,
    ReconcileDeclaration,
)
from opkit._registry.plan.resource_names import CORE
from opkit._registry.predicates.expressions import function_name


def named(words: Any, *, allows_wildcard: bool = False) -> ResourceSelector:
    """Parse a resource from a string, a tuple of name parts or an `opkit.Object` subclass. Raises `TypeError`."""
    given = (words,) if isinstance(words, (str, type, Watch)) else tuple(words)
    if any(isinstance(word, Watch) for word in given):
        raise TypeError(
            "opkit.watch(...) declares a watch only in @opkit.reconcile, owns=, @opkit.secondary and "
            "@opkit.references; name the resource directly here"
        )
    selector = selector_of(given, allows_wildcard=allows_wildcard)
    # As in kubectl, `pods` of another API group must be qualified with the group.
    if selector.group is None and selector.name.lower() in CORE:
        return copy.replace(selector, group="")
    return selector


def primary(words: Any) -> ResourceSelector:
    """Parse a primary resource, which may also be all kinds of an API group. Raises `TypeError`."""
    return named(words, allows_wildcard=True)


def is_any(words: Any) -> bool:
    """Return whether the arguments that name a resource are `"*"`."""
    return words in ("*", ("*",))


def without_watch(words: Any) -> Any:
    """Return the arguments that name a resource, which may be wrapped in an `opkit.watch(...)`."""
    found = watch_in(words)
    return words if found is None else found.resource


def watch_in(words: Any) -> Watch | None:
    """Return the `opkit.watch(...)` that a decorator received in place of a resource's name, if any."""
    only = words[0] if isinstance(words, tuple) and len(words) == 1 else words
    return only if isinstance(only, Watch) else None


def joined(one: ResourceSelector, other: ResourceSelector) -> ResourceSelector:
    """Merge two selectors of one resource into the most specific one."""
    return ResourceSelector(
        name=one.name,
        group=one.group if one.group is not None else other.group,
        version=one.version if one.version is not None else other.version,
    )


def distinct(selectors: Iterable[ResourceSelector]) -> list[ResourceSelector]:
    """Return one selector per resource, in order of first mention."""
    selectors = list(selectors)
    found: list[ResourceSelector] = []
    # Process specific selectors first; otherwise a bare name would become a separate resource.
    for selector in sorted(selectors, key=_openness):
        same = matching(selector, found)
        if len(same) == 1:
            found[found.index(same[0])] = joined(same[0], selector)
        elif not same:
            found.append(selector)
    return sorted(found, key=lambda one: next(i for i, other in enumerate(selectors) if one.may_equal(other)))


def matching(selector: ResourceSelector, among: Iterable[ResourceSelector]) -> list[ResourceSelector]:
    return [other for other in among if other.may_equal(selector)]


def _openness(selector: ResourceSelector) -> int:
    return (selector.group is None) + (selector.version is None)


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
        return msgspec.structs.replace(declaration, resource=watch.resource, options=options)
    return msgspec.structs.replace(declaration, options={**options, "of": watch.resource})


def _has_resource_of(reconcile: ReconcileDeclaration, watch: Watch) -> bool:
    try:
        return primary(without_watch(reconcile.resource)).may_equal(primary(watch.resource))
    except TypeError, ValueError:
        return False  # the invalid resource is reported elsewhere
