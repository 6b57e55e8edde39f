"""Describe what one primary object refers to at one moment, with its namespace selectors resolved."""

import functools
from collections.abc import Collection, Set
from typing import NamedTuple

from opkit._core.api.body import Raw, name_of
from opkit._core.api.names import dns_label_problems
from opkit._runtime.sources.label_index import Labeled, LabelQuery
from opkit._runtime.sources.secondary import Lookup, Name


class ResolvedSelector(NamedTuple):
    """Pair a query with the namespaces that its namespace selector matches now, or with `None` if it has none."""

    query: LabelQuery
    namespaces: frozenset[str] | None

    def matches(self, raw: Raw) -> bool:
        labeled = Labeled.of(raw)
        return self.includes(labeled.namespace) and self.query.matches(labeled)

    def includes(self, namespace: str | None) -> bool:
        """Return whether a namespace can have matches. `None` stands for the whole cluster."""
        if self.namespaces is None:
            return namespace is None or self.query.namespace in (None, namespace)
        return bool(self.namespaces) if namespace is None else namespace in self.namespaces


class ResolvedReferences:
    """Index the references of one primary object, so that a read by name need not go through all of them."""

    def __init__(
        self, names: tuple[Name, ...], selectors: list[ResolvedSelector], *, is_invalid: bool, are_namespaced: bool
    ) -> None:
        self.names = names
        self.selectors = selectors
        self.is_invalid = is_invalid
        """Whether the primary object's own references function fails for it, or can't be called."""
        self.is_checked = False
        self._are_namespaced = are_namespaced
        self._by_name: dict[str, set[str | None]] = {}
        for namespace, name in names:
            self._by_name.setdefault(name, set()).add(namespace)

    @functools.cached_property
    def named_namespaces(self) -> Set[str | None]:
        """Return the namespaces of the references by name, and of the selectors for one namespace."""
        named = {namespace for namespace, _ in self.names}
        if not self._are_namespaced:
            return named
        named.update(selector.query.namespace for selector in self.selectors)
        # The names come from a spec, so they may be invalid.
        return {namespace for namespace in named if namespace and not dns_label_problems(namespace)}

    def namespaces_of(self, name: str) -> Collection[str | None]:
        return self._by_name.get(name, ())

    def namespaces_for(self, name: str | None) -> Set[str | None]:
        """Return those of `named_namespaces` in which a read by name, or with `None` a list, may find an object."""
        if name is None:
            return self.named_namespaces
        selected = (selector.query.namespace for selector in self.selectors)
        return self.named_namespaces & {*self.namespaces_of(name), *selected}

    def names_for(self, lookup: Lookup | None) -> tuple[Name, ...]:
        """Return the names that a lookup asks for, or without one all names."""
        if lookup is None:
            return self.names
        namespaces = self._by_name.get(lookup.name, set())
        if lookup.namespace is not None:
            namespaces = namespaces & {lookup.namespace}
        return tuple((namespace, lookup.name) for namespace in namespaces)

    def narrow(self, found: list[Raw]) -> list[Raw]:
        """Return those of the objects under the primary object's keys that belong to it."""
        return list(filter(self._includes, found)) if self.selectors else found

    def _includes(self, raw: Raw) -> bool:
        namespace, name = name_of(raw)
        return namespace in self.namespaces_of(name) or any(selector.matches(raw) for selector in self.selectors)


NO_REFERENCES = ResolvedReferences((), [], is_invalid=False, are_namespaced=False)
"""The references of a primary object whose secondary objects name it instead."""
