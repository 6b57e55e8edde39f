"""Turn a mutating handler's merge patch into a JSON patch, and find the changes that the server won't store."""

from collections.abc import Iterator
from typing import Any

import jsonpatch
import jsonpointer

from opkit._core.api.body import Raw, clone
from opkit._core.api.patches import same
from opkit._core.api.resource import ResourceSelector
from opkit._runtime.webhooks.arguments import AdmissionSource
from opkit.errors import ApiError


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


async def find_mistake(source: AdmissionSource, operations: list[Raw]) -> str | None:
    """Describe a change by a mutating handler that will not be stored, or return `None`."""
    name = source.handler.name
    if _has_lost_edits(source):
        return f"{name}() edited its copy of the object, which has no effect; write the changes to `patch`"
    parts = {operation["path"].split("/")[1] for operation in operations}
    if (subresource := source.request.get("subResource")) == "status" and "spec" in parts:
        return f"{name}() patched the spec in a write to the status subresource, so the API server drops the change"
    if not subresource and "status" in parts and await _has_status_subresource(source):
        return (
            f"{name}() patched the status, which the API server drops in a write to the main resource; set it in a "
            'reconcile handler, or use subresource="status"'
        )
    return None


def _has_lost_edits(source: AdmissionSource) -> bool:
    """Return whether the handler edited a field of its arguments that its patch does not have."""
    made = source.__dict__
    patch = made.get("patch") or {}
    copies = [(source.declared, source.typed_json())] if source.declared else []
    if any(key in made for key in ("body", "spec", "meta")):
        copies.append((source.raw, source.body))
    values = (value for before, after in copies for value in _edits(before, after, source.raw, patch))
    # A handler that uses `patch` may remove fields from its copy only to compare or hash the rest.
    return any(value is not None or not patch for value in values)


def _edits(before: Any, after: Any, raw: Any, patch: Any) -> Iterator[Any]:
    """Yield the values that differ from both `before` and `raw`, in the fields that a merge patch leaves alone."""
    if not isinstance(patch, dict) or before == after:
        return
    if isinstance(after, dict):
        before, raw = (one if isinstance(one, dict) else {} for one in (before, raw))
        for key in {**before, **after}:
            yield from _edits(before.get(key), after.get(key), raw.get(key), patch.get(key, {}))
    elif not same(after, raw) and (after != [] or before is not None):
        yield after


async def _has_status_subresource(source: AdmissionSource) -> bool:
    named = source.resource
    try:
        resource = await source.writer.server.resolve(ResourceSelector(named.plural, named.group, named.version))
    except ApiError:
        return False
    return "status" in resource.subresources
