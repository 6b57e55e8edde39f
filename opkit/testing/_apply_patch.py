"""Compute the patch with which a test's `apply` updates an object, as a client-side `kubectl apply` does."""

from typing import Any

from opkit._apiserver.kinds.kind import Endpoint
from opkit._core.api.body import Raw, metadata
from opkit._kubemodel.field_rules import TypeRules, builtin_rules


def apply_patch(endpoint: Endpoint, previous: Raw, manifest: Raw) -> tuple[Raw, str]:
    """Return the patch that sets a manifest's fields and removes those that only the previous one had, and its type."""
    before, after = metadata(previous), metadata(manifest)
    # The operator may have added its own labels and annotations.
    emptied: Raw = {key: {} for key in ("labels", "annotations") if before.get(key) and not after.get(key)}
    rules = builtin_rules(endpoint.api_version, endpoint.kind.kind) if endpoint.kind.is_builtin else None
    patch = _changes(previous, {**manifest, "metadata": after | emptied}, rules)
    return patch, "merge" if rules is None else "strategic"


def _changes(old: Any, new: Raw, rules: TypeRules | None) -> Raw:
    old = old if isinstance(old, dict) and not (rules is not None and rules.is_replaced) else {}
    patch: Raw = dict.fromkeys(key for key in old if key not in new)
    if rules is not None and rules.retains_keys and old != new:
        patch["$retainKeys"] = list(new)
    for key, value in new.items():
        below = None if rules is None else rules.below(key)
        patch[key] = _changes(old.get(key), value, below) if isinstance(value, dict) else value
        if isinstance(value, list) and isinstance(old.get(key) or [], list) and below is not None and below.is_merged:
            if below.merge_key:
                patch[key] = _item_changes(old.get(key) or [], value, below)
            else:
                patch[f"$deleteFromPrimitiveList/{key}"] = [item for item in old.get(key) or () if item not in value]
    return patch


def _item_changes(old: list[Any], new: list[Any], rules: TypeRules) -> list[Any]:
    """Return the patch of a list whose items are merged by a key, such as the name of a container."""
    key = rules.merge_key
    before, after = (
        {item[key]: item for item in items if isinstance(item, dict) and key in item} for items in (old, new)
    )
    if (len(before), len(after)) != (len(old), len(new)):  # such as one port for both TCP and UDP
        return [*new, {"$patch": "replace"}]
    removals = [{key: name, "$patch": "delete"} for name in before if name not in after]
    return [*(_changes(before.get(name), item, rules.item()) for name, item in after.items()), *removals]
