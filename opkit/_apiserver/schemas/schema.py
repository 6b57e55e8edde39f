"""Combine pruning, defaulting, OpenAPI validation and CEL rules for one CRD version."""

import functools
from collections.abc import Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_value, duplicate, required
from opkit._apiserver.schemas import cel_rules
from opkit._apiserver.schemas.checks import NOTHING, SchemaValidator
from opkit._core.api.body import Raw, clone
from opkit._core.api.names import kind_problem
from opkit._kubemodel.structure import SchemaNode, SchemaValue, walk


class Schema:
    """Prune, default and validate custom objects by the schema of one CRD version. The arguments are never modified."""

    def __init__(self, source: Raw) -> None:
        self.source = clone(source)
        self._structure = SchemaNode(self.source, is_root=True)
        self._checks = SchemaValidator(self.source)

    def complete(self, body: Raw, unknown: list[str]) -> Raw:
        """Return a pruned and defaulted copy, with metadata unchanged. Pruned paths are added to `unknown`."""
        completed: Raw = self._structure.complete(body, unknown)
        return completed

    def prune(self, body: Raw) -> Raw:
        """Return a pruned copy without applying defaults, as after a conversion."""
        pruned: Raw = self._without_defaults.complete(body, [])
        return pruned

    @functools.cached_property
    def _without_defaults(self) -> SchemaNode:
        return SchemaNode(_drop_defaults(self.source), is_root=True)

    def causes(self, body: Raw, old: Raw | None = None) -> list[Cause]:
        """Validate a defaulted custom object. Values that are unchanged from `old` are accepted."""
        before: Any = NOTHING if old is None else old
        found, _ = self._checks.validate(body, "", before)
        return self._more_causes(found, body, before)

    def status_causes(self, body: Raw, old: Raw) -> list[Cause]:
        found: list[Cause] = []
        schema = (self.source.get("properties") or {}).get("status")
        if schema is not None and "status" in body and body["status"] != old.get("status"):
            causes, _ = SchemaValidator(schema).validate(body["status"], "", old.get("status", NOTHING))
            found = [Cause(cause.reason, _below_status(cause.field), cause.message) for cause in causes]
        return self._more_causes(found, body, old)

    def embedded(self, body: Raw) -> Iterator[SchemaValue]:
        if self._uses_embedded:
            for nested in walk(body, self._structure):
                if nested.structure.is_embedded and nested.path and isinstance(nested.value, dict):
                    yield nested

    def _more_causes(self, found: list[Cause], body: Raw, before: Any) -> list[Cause]:
        # Duplicate list items are tolerated if the stored object already has some.
        if (
            self._uses_list_types
            and (doubles := self._list_causes(body))
            and (before is NOTHING or not self._list_causes(before))
        ):
            found = [*found, *doubles]
        if self._uses_rules:
            found = [*found, *(cel_rules.skipped_rules_error(found) or cel_rules.causes(self._structure, body, before))]
        return found

    def _list_causes(self, body: Raw) -> list[Cause]:
        return [cause for nested in walk(body, self._structure) for cause in _item_causes(nested)]

    # Most schemas use none of these extensions, so objects need not be traversed for them.

    @functools.cached_property
    def _uses_embedded(self) -> bool:
        return _uses(self.source, "x-kubernetes-embedded-resource")

    @functools.cached_property
    def _uses_list_types(self) -> bool:
        return _uses(self.source, "x-kubernetes-list-type")

    @functools.cached_property
    def _uses_rules(self) -> bool:
        return _uses(self.source, cel_rules.KEYWORD)


def _drop_defaults(schema: Raw) -> Raw:
    kept = {key: value for key, value in schema.items() if key != "default"}
    for key in ("items", "additionalProperties"):
        if isinstance(kept.get(key), dict):
            kept[key] = _drop_defaults(kept[key])
    if kept.get("properties"):
        kept["properties"] = {name: _drop_defaults(below) for name, below in kept["properties"].items()}
    return kept


def _uses(schema: Any, word: str) -> bool:
    if isinstance(schema, dict):
        return word in schema or any(_uses(below, word) for below in schema.values())
    return isinstance(schema, list) and any(_uses(below, word) for below in schema)


def _below_status(field: str) -> str:
    return "status" if field in ("", "<nil>") else f"status.{field.lstrip('.')}"


def _item_causes(nested: SchemaValue) -> Iterator[Cause]:
    """Report duplicate values in a set, and duplicate keys in a keyed list."""
    kind, items = nested.structure.schema.get("x-kubernetes-list-type"), nested.value
    if kind not in ("set", "map") or not isinstance(items, list):
        return
    shown = items if kind == "set" else [_keys(item, nested.structure.schema) for item in items]
    for index, item in enumerate(items):
        if kind == "map" and not isinstance(item, dict) and item is not None:
            message = "must be an object for an array of list-type map"
            yield bad_value(f"{nested.path}[{index}]", item, message)
            return
    seen: dict[str, int] = {}
    for index, item in enumerate(shown):
        # 1 and 1.0 are distinct.
        text = f"{type(item).__name__} {errors.show(item)}"
        seen[text] = seen.get(text, 0) + 1
        # Report each duplicate only once.
        if seen[text] == 2:
            yield duplicate(f"{nested.path}[{index}]", item)


def _keys(item: Any, schema: Raw) -> Raw:
    names = schema.get("x-kubernetes-list-map-keys") or ()
    return {name: item[name] for name in names if name in item} if isinstance(item, dict) else {}


def identity_causes(nested: SchemaValue) -> Iterator[Cause]:
    """Validate the apiVersion and kind of an embedded resource."""
    path, value, _ = nested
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
