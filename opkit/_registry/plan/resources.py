"""
Decide which declarations name the same resource, without API discovery.

As in kubectl, a bare core name (`pods`) means the core resource. Any other bare name (`webapps`) is merged with a more
specific selector of that name.
"""

import dataclasses
from collections.abc import Iterable
from typing import Any

from opkit._core.api.resource import ResourceSelector
from opkit._core.api.watch import Watch
from opkit._crd.objects import selector_of
from opkit._registry.plan.resource_names import CORE


def named(words: Any) -> ResourceSelector:
    """Parse a resource from a string, a tuple of name parts or an `opkit.Object` subclass. Raises `TypeError`."""
    given = (words,) if isinstance(words, (str, type, Watch)) else tuple(words)
    if any(isinstance(word, Watch) for word in given):
        raise TypeError(
            "opkit.watch(...) declares a watch only in @opkit.reconcile, owns=, @opkit.secondary and "
            "@opkit.references; name the resource directly here"
        )
    selector = selector_of(given)
    # As in kubectl, `pods` of another API group must be qualified with the group.
    if selector.group is None and selector.name.lower() in CORE:
        return dataclasses.replace(selector, group="")
    return selector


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
    """Return the selectors in `among` that may name the same resource as `selector`."""
    return [other for other in among if other.may_equal(selector)]


def _openness(selector: ResourceSelector) -> int:
    return (selector.group is None) + (selector.version is None)
