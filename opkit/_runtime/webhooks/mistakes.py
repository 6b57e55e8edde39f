"""Detect changes by a mutating handler that the API server will not store."""

from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.patches import same
from opkit._core.api.resource import ResourceSelector
from opkit._runtime.webhooks.arguments import AdmissionSource
from opkit.errors import ApiError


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
        resource = await source.api.resolve(ResourceSelector(named.plural, named.group, named.version))
    except ApiError:
        return False
    return "status" in resource.subresources
