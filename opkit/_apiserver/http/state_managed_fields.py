"""
Migrate an object's `managedFields` from version 1 of the embedded API server's state file format.

Some version 1 files identified list items by different keys, and recorded some lists and maps as atomic. Without
migration, server-side apply would consider those fields dropped by their manager and remove them.
"""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import fieldsets
from opkit._apiserver.merging.endpoint_rules import rules_of
from opkit._apiserver.merging.fieldsets import Fields, Path
from opkit._core.api.body import Raw
from opkit._kubemodel.field_rules import MergeRules, TypeRules

_FORMERLY_ATOMIC = ("f:selector", "f:nodeSelector", "f:resources")


def migrate_managed_fields(body: Raw, endpoints: Iterable[Endpoint]) -> None:
    """
    Rewrite an object's `managedFields` in place, so that its field paths follow the current list keys and atomic types.

    Each entry is rewritten by the rules of the API version that it names.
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
