"""Turn the result of a references function into its targets: names and label selectors."""

import dataclasses
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.select import Select
from opkit._core.api.selector import is_selector_model
from opkit._registry.plan.parts import Reference
from opkit._runtime.sources.label_index import LabelQuery
from opkit._runtime.sources.secondary import Name, named
from opkit.errors import InvalidType


@dataclasses.dataclass(frozen=True, slots=True)
class SelectorTarget:
    """Refer to the matches of a query, optionally only in the Namespaces that match another."""

    objects: LabelQuery
    namespaces: LabelQuery | None = None


@dataclasses.dataclass(frozen=True, slots=True)
class ObjectTarget:
    kind: ResourceSelector
    namespace: str | None
    name: str
    is_refused: bool = False
    """Whether the namespace is one that the primary object may not refer to. No event or read matches such a target."""


Target = Name | SelectorTarget | ObjectTarget


def targets_in(result: Any, namespace: str | None, declared: Reference, referenced: Resource) -> Iterator[Target]:
    """Yield the targets that a function has returned for an object in `namespace`. Raises `TypeError`."""
    if isinstance(result, Select):
        _check(result, namespace, declared, referenced)
        if result.selector is not None:
            is_wide = result.all_namespaces or result.namespace_selector is not None or not referenced.namespaced
            yield SelectorTarget(
                LabelQuery(result.selector, None if is_wide else result.namespace or namespace),
                None if result.namespace_selector is None else LabelQuery(result.namespace_selector),
            )
    elif is_selector_model(result) or isinstance(result, dict):
        raise InvalidType(
            "the function must return names, or pairs of namespace and name, not a "
            f"{type(result).__name__}; wrap a label selector in opkit.select()"
        )
    elif _has_several(result):
        for item in result:
            yield from targets_in(item, namespace, declared, referenced)
    else:
        yield from (name for name in named(result, namespace, namespaced=referenced.namespaced) if name[1])


def namespace_targets(targets: Iterable[Target]) -> Iterator[Target]:
    for target in targets:
        if isinstance(target, SelectorTarget) and target.namespaces is not None:
            yield SelectorTarget(target.namespaces)


def _has_several(result: Any) -> bool:
    """Return whether a result is a collection of results, and not a pair of namespace and name."""
    if isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], str):
        return isinstance(result[0], Select)
    return isinstance(result, Iterable) and not isinstance(result, (str, bytes))


def _check(select: Select, namespace: str | None, declared: Reference, referenced: Resource) -> None:
    if declared.protect:
        raise InvalidType(
            "protect=True can't be combined with opkit.select(), because only named objects can be protected; return "
            "the selector from a function without protect="
        )
    if select.namespace_selector is not None:
        if not referenced.namespaced:
            raise InvalidType(
                f"{referenced.kind_name} are cluster-scoped; remove namespace_selector= from opkit.select()"
            )
        if not declared.namespace_selectors:
            raise InvalidType(
                "opkit.select(namespace_selector=...) needs a watch of Namespaces; add namespace_selectors=True to "
                "@opkit.references, and generate the RBAC rules again"
            )
    elif (
        select.selector is not None
        and referenced.namespaced
        and not (namespace or select.namespace or select.all_namespaces)
    ):
        raise InvalidType(
            "for a cluster-scoped object, opkit.select() needs namespace=, namespace_selector= or all_namespaces=True"
        )
