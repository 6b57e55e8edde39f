"""Turn the merge patch of a mutating handler into the JSON patch that the API server expects."""

from typing import Any

import jsonpatch
import jsonpointer

from opkit._core.api.body import Raw, clone
from opkit._core.api.patches import same


def json_patch(raw: Raw, merge_patch: Raw) -> list[Raw]:
    """Return the operations that have the same effect on `raw` as a merge patch. There are none if it has no effect."""
    # Reading `patch.spec` adds an empty dict, which must not create a spec.
    merge_patch = {key: value for key, value in merge_patch.items() if value != {}}
    before = _touched(raw, merge_patch)
    after = _merged(before, merge_patch)
    if same(before, after):
        return []
    try:
        operations: list[Raw] = jsonpatch.make_patch(before, after).patch
        # jsonpatch can miscount the indices in nested lists, and takes `[1]` for `[true]`.
        if same(jsonpatch.apply_patch(clone(before), clone(operations), in_place=True), after):
            return operations
    except jsonpatch.JsonPatchException, jsonpointer.JsonPointerException, TypeError, LookupError:
        pass
    whole = _merged(raw, merge_patch)
    paths = {key: f"/{jsonpointer.escape(key)}" for key in merge_patch if not same(raw.get(key), whole.get(key))}
    return [
        {"op": "add", "path": path, "value": whole[key]} if key in whole else {"op": "remove", "path": path}
        for key, path in paths.items()
    ]


def _touched(node: Any, patch: Any) -> Any:
    """Return only the fields that a patch names, so that the comparison skips the rest, such as `managedFields`."""
    if not (isinstance(node, dict) and isinstance(patch, dict)):
        return node
    return {key: _touched(node[key], value) for key, value in patch.items() if key in node}


def _merged(node: Any, patch: Any) -> Any:
    """Apply a merge patch. Unlike in RFC 7386, removing keys from a missing map does not create the map."""
    if not isinstance(patch, dict):
        return patch
    merged = dict(node) if isinstance(node, dict) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        elif key in merged or not _only_removes(value):
            merged[key] = _merged(merged.get(key), value)
    return merged


def _only_removes(patch: Any) -> bool:
    return isinstance(patch, dict) and bool(patch) and all(one is None or _only_removes(one) for one in patch.values())
