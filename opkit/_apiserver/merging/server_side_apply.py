"""
Merge an apply configuration into a copy of an object, and update field ownership.

A body with undeclared fields or wrong types is rejected. Other writes prune undeclared fields.
"""

import dataclasses
import json
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import fieldsets, managers
from opkit._apiserver.merging.fieldsets import Fields, Path, rules_of
from opkit._apiserver.merging.managers import APPLY, ManagerEntry
from opkit._core.api.body import Raw, clone
from opkit._kubemodel.field_rules import MergeRules
from opkit._kubemodel.field_sets import ItemIndex, keys_of
from opkit.errors import ApiError

_METADATA = ("f:metadata",)


_NULL_IN_MAP = "with keys may not have a null element"
_NULL_IN_SET = "without keys has an element that's an explicit null"


@dataclasses.dataclass(frozen=True, slots=True)
class ApplyResult:
    body: Raw
    entries: list[ManagerEntry]


def merge(
    endpoint: Endpoint, live: Raw, config: Raw, *, manager: str, subresource: str, force: bool, time: str
) -> ApplyResult:
    """
    Merge `config` into a copy of `live`.

    Raises 500 for undeclared fields. Unless `force` is set, raises 409 for changes to fields that other managers own.
    """
    _check_types(endpoint, config, live["metadata"].get("name") or config["metadata"].get("name") or "")
    rules = rules_of(endpoint)
    entries = managers.read(live["metadata"])
    wanted = fieldsets.applied(config, rules)
    mine = ManagerEntry(manager, APPLY, endpoint.api_version, subresource, wanted, time)
    others = [entry for entry in entries if entry.owner != mine.owner]
    before = next((entry for entry in entries if entry.owner == mine.owner), None)

    body: Raw = _merged(clone(live), config, rules)
    # Fields that the object lacks can conflict too: another manager may have applied them in a form that is not stored.
    contested = _overwritten_fields(live, body, rules) if others else frozenset()
    lost = [(entry, entry.fields & _contested_in(endpoint, entry, live, body, contested)) for entry in others]
    if not force:
        _raise_conflicts(lost)
    others = [dataclasses.replace(entry, fields=entry.fields - fields) for entry, fields in lost]

    if before is not None:
        if dropped := _fields_in(endpoint, before, body) - mine.fields:
            _remove(body, dropped, mine.fields.union(*(_fields_in(endpoint, entry, body) for entry in others)))
        # Unlike an empty map or a null, an empty list removes the field.
        emptied = [path for path, value in fieldsets.values(config, rules).items() if value == []]
        _remove_at(body, [path for path, value in _values_at(body, emptied) if value is None])
        # Keep the old time, so that a repeated apply is a no-op.
        if before.fields == mine.fields and before.api_version == mine.api_version:
            mine = dataclasses.replace(mine, time=before.time)
    return ApplyResult(body, managers.in_order([*others, mine]))


def _overwritten_fields(live: Raw, merged: Raw, rules: MergeRules) -> Fields:
    """Return the fields whose values an apply changes, including scalars and lists that become maps."""
    changed, gone = fieldsets.changed(live, merged, rules)
    maps = [path for path, value in _values_at(merged, gone) if isinstance(value, dict)]
    return changed | {path for path, value in _values_at(live, maps) if value not in (None, {}, [])}


def _contested_in(endpoint: Endpoint, entry: ManagerEntry, live: Raw, merged: Raw, contested: Fields) -> Fields:
    """Return the fields that an apply changes, in the API version of a `managedFields` entry."""
    if (other := managers.other_version(endpoint, entry.api_version)) is None:
        return contested
    before, after = (managers.in_version(endpoint, other, body) for body in (live, merged))
    return _overwritten_fields(before, after, rules_of(other))


def _fields_in(endpoint: Endpoint, entry: ManagerEntry, body: Raw) -> Fields:
    """Return the fields of a `managedFields` entry in the endpoint's API version."""
    if (other := managers.other_version(endpoint, entry.api_version)) is None:
        return entry.fields

    def remove(converted: Raw) -> None:
        _remove(converted, entry.fields, fieldsets.of(converted, rules_of(other)) - entry.fields)

    return managers.translated(endpoint, other, body, remove)


def _raise_conflicts(lost: list[tuple[ManagerEntry, Fields]]) -> None:
    causes = [
        errors.Cause(
            "FieldManagerConflict",
            fieldsets.show(path),
            f"conflict with {_describe(entry)}",
        )
        for entry, fields in lost
        for path in sorted(fields)
    ]
    if causes:
        raise errors.apply_conflict(causes)


def _describe(entry: ManagerEntry) -> str:
    part = f' with subresource "{entry.subresource}"' if entry.subresource else ""
    return f'"{entry.manager}"{part}' + (f" using {entry.api_version}" if entry.operation != APPLY else "")


def _merged(live: Any, config: Any, rules: MergeRules) -> Any:
    if isinstance(live, dict) and isinstance(config, dict) and not rules.is_atomic:
        for key, value in config.items():
            live[key] = _merged(live.get(key), value, rules.field(key))
        return live
    if isinstance(live, list) and isinstance(config, list) and (rules.keys or rules.is_set):
        return _merged_items(live, config, rules)
    # A null does not clear a merged map or list; it replaces only an empty one.
    is_merged = (
        not rules.is_atomic if isinstance(live, dict) else isinstance(live, list) and (rules.keys or rules.is_set)
    )
    return live if config is None and is_merged and live else config


def _merged_items(live: list[Any], config: list[Any], rules: MergeRules) -> list[Any]:
    """Merge two lists. Configured items follow the configuration's order, and the others stay near their position."""
    steps = [_step(item, rules) for item in live]
    first_index = {step: index for index, step in reversed(list(enumerate(steps)))}
    configured = [_step(item, rules) for item in config]
    wanted = set(configured)
    merged: list[Any] = []
    added: list[Any] = []
    position = 0
    for step, item in zip(configured, config, strict=True):
        if (known := first_index.get(step)) is None:
            added.append(item)
            continue
        end = known if known >= position else len(live)
        merged += [
            other for other, name in zip(live[position:end], steps[position:end], strict=True) if name not in wanted
        ]
        merged += [*added, _merged(live[known], item, rules.item())]
        added, position = [], end
    rest = zip(live[position:], steps[position:], strict=True)
    return [*merged, *(other for other, name in rest if name not in wanted), *added]


def _step(item: Any, rules: MergeRules) -> str:
    if rules.keys and isinstance(item, dict):
        return fieldsets.item_step(item, rules.keys)
    return fieldsets.value_step(item)


def _remove(body: Raw, fields: Fields, owned: Fields) -> None:
    """
    Remove the fields that an earlier server-side apply set and that no field manager owns any more, in place.

    A field is removed together with the defaults inside it, which have no owner.
    """
    places = {path[:length] for path in owned for length in range(1, len(path) + 1)}
    removed = set()
    for path in fields - owned:
        steps = path[:-1] if path[-1] == "." else path
        gone = next((steps[:length] for length in range(1, len(steps) + 1) if steps[:length] not in places), None)
        # Never remove all of the metadata, or the keys of a remaining item.
        if gone == _METADATA:
            gone = steps[:2]
        if gone is not None and not _is_key(gone):
            removed.add(gone)
    _remove_at(body, removed)


def _is_key(path: Path) -> bool:
    """Return whether a field path ends at one of the merge keys of a list item, such as a container's `name`."""
    is_below_item = len(path) > 1 and path[-2].startswith("k:")
    return is_below_item and path[-1][2:] in json.loads(path[-2][2:])


def _remove_at(node: Any, paths: Iterable[Path]) -> None:
    """Remove the values at some paths. As in kube-apiserver, a container that becomes empty becomes null."""
    removed = set()
    for step, place, rests in _branches(node, paths):
        if () in rests:
            removed.add(place)
            continue
        _remove_at(node[place], rests)
        if not node[place] and step != _METADATA[0] and any(len(rest) == 1 for rest in rests):
            node[place] = None
    for place in sorted(removed, reverse=True):
        del node[place]


def _values_at(node: Any, paths: Iterable[Path]) -> Iterator[tuple[Path, Any]]:
    """Yield each of the paths that exists, with its value."""
    for step, place, rests in _branches(node, paths):
        if () in rests:
            yield (step,), node[place]
        for rest, value in _values_at(node[place], filter(None, rests)):
            yield (step, *rest), value


def _branches(node: Any, paths: Iterable[Path]) -> list[tuple[str, Any, list[Path]]]:
    """Return each first step of the paths that a node has, with its key or index and the rests of its paths."""
    rests: dict[str, list[Path]] = {}
    for path in paths:
        rests.setdefault(path[0], []).append(path[1:])
    if isinstance(node, dict):
        return [(step, step[2:], rests[step]) for step in rests if step.startswith("f:") and step[2:] in node]
    if not isinstance(node, list) or not rests:
        return []
    index = ItemIndex(rests)
    return [
        (step, place, rests[step])
        for place, item in enumerate(node)
        for step in index.steps_to(item)
        if all(name in item for name in keys_of(step))
    ]


def _check_types(endpoint: Endpoint, config: Raw, name: str) -> None:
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
    found = _describe_value(value)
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


def _describe_value(value: Any) -> str:
    if isinstance(value, bool):
        return "boolean"
    if isinstance(value, (int, float)):
        return "numeric"
    return "string" if isinstance(value, str) else "list" if isinstance(value, list) else "map"
