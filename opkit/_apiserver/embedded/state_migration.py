"""
Migrate objects from version 1 of the embedded API server's state file format.

Such a file can mix built-in objects that lack defaults with objects that are already in the current form, so every
migration step leaves a current object unchanged.
"""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._apiserver.admission import bodies
from opkit._apiserver.builtins import additions
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.builtin_kinds import autoscaler_to_v2, builtin_kinds
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.merging import fieldsets
from opkit._apiserver.merging.fieldsets import Fields, Path, rules_of
from opkit._apiserver.storage.storage import SERVICES, Key, node_ports_of
from opkit._apiserver.writes import node_ports
from opkit._core.api.body import Raw, clone
from opkit._kubemodel import decoding, types
from opkit._kubemodel.errors import DecodeError
from opkit._kubemodel.field_rules import MergeRules, TypeRules
from opkit._logging import get_logger

logger = get_logger("opkit.apiserver.state")


_FORMERLY_ATOMIC = ("f:selector", "f:nodeSelector", "f:resources")


class Migration:
    """Migrate the objects of one state file, and count those that change. Pass each CRD before its custom objects."""

    def __init__(self) -> None:
        self.changed = 0
        self._node_ports: set[int] = set()
        self._endpoints: dict[Key, list[Endpoint]] = {}
        for kind in builtin_kinds():
            self._register(kind)

    def _register(self, kind: Kind) -> None:
        self._endpoints.setdefault(kind.key, []).extend(Endpoint(kind, version) for version in kind.versions)

    def migrate(self, key: Key, stored: Raw) -> Raw:
        endpoints = self._endpoints[key]
        body: Raw = clone(stored)
        # Before defaults are added, because no manager owns those.
        _migrate_managed_fields(body, endpoints)
        if endpoints[0].kind.is_builtin:
            body = _with_defaults(endpoints[0], body, self._node_ports)
        if key == SERVICES:
            self._node_ports |= node_ports_of(body)
        if key == crds.KEY:
            self._register(crds.kind_of(body))
        if body == stored:
            return stored
        self.changed += 1
        return body


def _with_defaults(endpoint: Endpoint, body: Raw, taken_ports: set[int]) -> Raw:
    """
    Apply defaults to a built-in object from an old state file.

    Otherwise its next update would add them, and could be rejected for changing an immutable field.
    """
    kind, meta = endpoint.kind.kind, body["metadata"]
    name = "/".join(filter(None, (meta.get("namespace"), meta["name"])))
    if kind == "HorizontalPodAutoscaler":
        body = autoscaler_to_v2(body)
    stored_type = types.kind_type(endpoint.api_version, kind)
    assert stored_type is not None
    unknown: list[str] = []
    try:
        decoded = decoding.decode(stored_type.name, bodies.without_metadata(body), unknown) | {"metadata": meta}
    except DecodeError as error:
        logger.warning("The stored %s %s is invalid: %s; correct or delete it before other updates", kind, name, error)
        return body
    if unknown:
        logger.warning("Removed unknown fields from the stored %s %s: %s", kind, name, ", ".join(unknown))
    if endpoint.kind.has_generation:
        meta.setdefault("generation", 1)
    if kind == "Job" and "selector" not in decoded["spec"]:
        additions.add(kind, decoded, None)  # only a create generates the selector
    completed = bodies.complete(endpoint, decoded, clone(decoded), [])
    node_ports.allocate(endpoint.kind, completed, clone(completed), taken_ports)
    return completed


def _migrate_managed_fields(body: Raw, endpoints: Iterable[Endpoint]) -> None:
    """
    Rewrite an object's `managedFields` in place, so that its field paths follow the current list keys and atomic types.

    Some version 1 files identified list items by different keys, and recorded some lists and maps as atomic.
    Server-side apply would consider those fields dropped by their manager, and remove them. Each entry is rewritten by
    the rules of the API version that it names.
    """
    entries = body["metadata"].get("managedFields") or ()
    owned = [fieldsets.from_json(entry.get("fieldsV1")) for entry in entries]
    versions = {endpoint.api_version: rules_of(endpoint) for endpoint in endpoints}
    for entry, fields in zip(entries, owned, strict=True):
        # The version may have been removed from the CRD.
        rules = versions.get(entry.get("apiVersion")) or next(iter(versions.values()))
        unowned = fieldsets.of(body, rules).difference(*owned)
        migrated = frozenset(new for path in fields for new in _translate((), path, body, rules, unowned))
        if migrated != fields:
            entry["fieldsV1"] = fieldsets.to_json(migrated)


def _translate(done: Path, rest: Path, value: Any, rules: MergeRules, unowned: Fields) -> Iterator[Path]:
    """
    Yield the current equivalents of `done + rest`, a `managedFields` path from an old state file.

    `done` is the prefix that is already translated. `value` and `rules` are the value and the merge rules at `done`.
    """
    is_builtin = isinstance(rules, TypeRules)
    if not rest:
        was_atomic = is_builtin and (isinstance(value, list) or done[-1] in _FORMERLY_ATOMIC)
        parts = [path for path in unowned if path[: len(done)] == done] if was_atomic else []
        yield from parts or [done]
        return
    step = rest[0]
    if is_builtin and (rules.is_atomic or (rules.expects == "list" and not rules.keys and not rules.is_set)):
        yield done
    elif step.startswith("f:"):
        inner = value.get(step[2:]) if isinstance(value, dict) else None
        yield from _translate((*done, step), rest[1:], inner, rules.field(step[2:]), unowned)
    elif step.startswith("k:") and rules.keys:
        keys = json.loads(step[2:])
        # Ports of built-in kinds were keyed without their protocol. Keys of custom resources only lacked defaults.
        items = value if is_builtin and isinstance(value, list) else []
        matches = [item for item in items if isinstance(item, dict) and keys.items() <= item.items()]
        for item in matches or [keys]:
            place = (*done, fieldsets.item_step(item, rules.keys))
            yield from _translate(place, rest[1:], item, rules.item(), unowned)
    else:
        yield (*done, *rest)
