"""
One version's schema, as the rest of the simulation uses it: it completes objects, and tells what is wrong with them.

Takes the schema of a definition, and objects in decoded JSON; gives completed copies, causes, and the objects inside of
objects. Never changes what it was given. Objects are only searched for special fields if the schema has any.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_value, duplicate, required
from opkit._apiserver.schemas import cel_rules
from opkit._apiserver.schemas.checks import NOTHING, Checks
from opkit._apiserver.schemas.structure import Place, Structure, places
from opkit._core.api.body import Raw, clone
from opkit._core.api.names import kind_problem


class Schema:
    """The schema of one version of a custom resource."""

    def __init__(self, source: Raw) -> None:
        self.source = clone(source)
        self._structure = Structure(self.source, is_root=True)
        self._checks = Checks(self.source)

    def complete(self, body: Raw, unknown: list[str]) -> Raw:
        """
        A copy in which unknown fields are pruned and defaults are filled in. Keeps metadata as it is.

        The paths of what was pruned are added to `unknown`.
        """
        completed: Raw = self._structure.complete(body, unknown)
        return completed

    def causes(self, body: Raw, old: Raw | None = None) -> list[Cause]:
        """All that is wrong with a completed body. What has not changed since `old` is let pass."""
        before: Any = NOTHING if old is None else old
        found, _ = self._checks.judge(body, "", before)
        return self._more_causes(found, body, before)

    def status_causes(self, body: Raw, old: Raw) -> list[Cause]:
        """All that is wrong with a new status, which a server judges by itself."""
        found: list[Cause] = []
        schema = (self.source.get("properties") or {}).get("status")
        if schema is not None and "status" in body and body["status"] != old.get("status"):
            judged, _ = Checks(schema).judge(body["status"], "", old.get("status", NOTHING))
            found = [Cause(cause.reason, _below_status(cause.field), cause.message) for cause in judged]
        return self._more_causes(found, body, old)

    def embedded(self, body: Raw) -> Iterator[Place]:
        """The objects inside of a body that are whole objects themselves, as its schema says."""
        if self._speaks_of_embedded:
            for place in places(body, self._structure):
                if place.structure.is_embedded and place.path and isinstance(place.value, dict):
                    yield place

    def _more_causes(self, found: list[Cause], body: Raw, before: Any) -> list[Cause]:
        # An object that was stored with such a fault may keep it.
        if (
            self._speaks_of_lists
            and (doubles := self._list_causes(body))
            and (before is NOTHING or not self._list_causes(before))
        ):
            found = [*found, *doubles]
        if self._speaks_of_rules:
            found = [*found, *(cel_rules.blocked(found) or cel_rules.causes(self._structure, body, before))]
        return found

    def _list_causes(self, body: Raw) -> list[Cause]:
        return [cause for place in places(body, self._structure) for cause in _item_causes(place)]

    # Most schemas use none of these words, which saves a walk through each object.

    @functools.cached_property
    def _speaks_of_embedded(self) -> bool:
        return _speaks(self.source, "x-kubernetes-embedded-resource")

    @functools.cached_property
    def _speaks_of_lists(self) -> bool:
        return _speaks(self.source, "x-kubernetes-list-type")

    @functools.cached_property
    def _speaks_of_rules(self) -> bool:
        return _speaks(self.source, cel_rules.WORD)


def _speaks(schema: Any, word: str) -> bool:
    if isinstance(schema, dict):
        return word in schema or any(_speaks(below, word) for below in schema.values())
    return isinstance(schema, list) and any(_speaks(below, word) for below in schema)


def _below_status(field: str) -> str:
    return "status" if field in ("", "<nil>") else f"status.{field.lstrip('.')}"


def _item_causes(place: Place) -> Iterator[Cause]:
    """What is in a set twice, or in a list with keys under the same ones."""
    kind, items = place.structure.schema.get("x-kubernetes-list-type"), place.value
    if kind not in ("set", "map") or not isinstance(items, list):
        return
    shown = items if kind == "set" else [_keys(item, place.structure.schema) for item in items]
    for index, item in enumerate(items):
        if kind == "map" and not isinstance(item, dict) and item is not None:
            message = "must be an object for an array of list-type map"
            yield bad_value(f"{place.path}[{index}]", item, message)
            return
    seen: dict[str, int] = {}
    for index, item in enumerate(shown):
        # 1 and 1.0 are two values.
        text = f"{type(item).__name__} {errors.show(item)}"
        seen[text] = seen.get(text, 0) + 1
        # A third one would tell nothing new.
        if seen[text] == 2:
            yield duplicate(f"{place.path}[{index}]", item)


def _keys(item: Any, schema: Raw) -> Raw:
    names = schema.get("x-kubernetes-list-map-keys") or ()
    return {name: item[name] for name in names if name in item} if isinstance(item, dict) else {}


def identity_causes(place: Place) -> Iterator[Cause]:
    """What is wrong with the version and the kind of an object inside of another."""
    path, value, _ = place
    for field in ("apiVersion", "kind"):
        if field not in value:
            yield required(f"{path}.{field}")
        elif value[field] == "":
            yield bad_value(f"{path}.{field}", "", "must not be empty")
    kind = value.get("kind") or ""
    if kind and (problem := kind_problem(kind)):
        yield bad_value(f"{path}.kind", kind, problem)
    if str(value.get("apiVersion") or "").count("/") > 1:
        message = f"unexpected GroupVersion string: {value['apiVersion']}"
        yield bad_value(f"{path}.apiVersion", value["apiVersion"], message)
