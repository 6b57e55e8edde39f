"""Reject server-side apply bodies that have undeclared fields or wrong types. Other writes prune undeclared fields."""

from typing import Any

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import fieldsets
from opkit._apiserver.merging.endpoint_rules import rules_of
from opkit._apiserver.merging.fieldsets import Path
from opkit._core.api.body import Raw
from opkit._kubemodel.field_rules import MergeRules
from opkit.errors import ApiError

_NULL_IN_MAP = "with keys may not have a null element"
_NULL_IN_SET = "without keys has an element that's an explicit null"


def check(endpoint: Endpoint, config: Raw, name: str) -> None:
    """Check an applied body against its kind's schema. As in kube-apiserver, an invalid field causes HTTP 500."""
    rules = rules_of(endpoint)
    for key, value in config.items():
        if key == "metadata":  # its types were checked during decoding
            lists = {field: items for field, items in value.items() if isinstance(items, list) and None in items}
            problem = _problem(lists, rules.field(key), ("f:metadata",))
        else:
            problem = "" if key in ("apiVersion", "kind") else _field_problem(key, value, rules, ())
        if problem:
            target = f"/{name}; {endpoint.kind.group}/{endpoint.version.name}, Kind={endpoint.kind.kind}"
            raise ApiError.of(500, "", f"failed to create typed patch object ({target}): {problem}")


def _field_problem(name: str, value: Any, rules: MergeRules, path: Path) -> str:
    path = (*path, f"f:{name}")
    if not rules.declares(name):
        return f"{fieldsets.show(path)}: field not declared in schema"
    return _problem(value, rules.field(name), path)


def _problem(value: Any, rules: MergeRules, path: Path) -> str:
    if value is None or not rules.expects:
        return ""
    found = _describe(value)
    if found != rules.expects:
        return f"{fieldsets.show(path)}: expected {rules.expects}, got {found}"
    if isinstance(value, dict):
        problems = (_field_problem(key, item, rules, path) for key, item in value.items())
    elif isinstance(value, list):
        return _items_problem(value, rules, path)
    else:
        return ""
    return next(filter(None, problems), "")


def _items_problem(items: list[Any], rules: MergeRules, path: Path) -> str:
    seen = set()
    below = rules.item()
    for index, item in enumerate(items):
        step = f"i:{index}"
        if item is None and (rules.keys or rules.is_set):
            what = _NULL_IN_MAP if rules.keys else _NULL_IN_SET
            return f"{fieldsets.show(path)}: element {index}: associative list {what}"
        if rules.keys and isinstance(item, dict):
            step = fieldsets.item_step(item, rules.keys)
            if step == "k:{}" and item.keys().isdisjoint(rules.keys):
                message = f"associative list with keys has an element that omits all key fields {list(rules.keys)}"
                return f"{fieldsets.show(path)}: element {index}: {message}"
        elif rules.is_set:
            step = fieldsets.value_step(item)
        if step in seen:
            return f"{fieldsets.show(path)}: duplicate entries for key {fieldsets.show((step,))}"
        seen.add(step)
        if problem := _problem(item, below, (*path, step)):
            return problem
    return ""


def _describe(value: Any) -> str:
    if isinstance(value, bool):
        return "boolean"
    if isinstance(value, (int, float)):
        return "numeric"
    return "string" if isinstance(value, str) else "list" if isinstance(value, list) else "map"
