"""Remove the copied marks, finalizers and owner references that would block or cause a deletion."""

import dataclasses
import functools
from collections.abc import Collection, Sequence
from typing import Any

from opkit._core.api.body import Raw, finalizers, identity, metadata, reference
from opkit._core.api.owner_references import reference_to
from opkit._core.api.protocol import optional_request
from opkit._core.api.resource import Resource
from opkit._core.api.tool_marks import APPLY_SET_LABEL, LEFT_OUT
from opkit._runtime.apply.request import read_stored
from opkit._runtime.children import writes
from opkit._runtime.children.call import HandlerCall, ObjectCall, selector_of_kind
from opkit._runtime.children.rules.copied_marks import CopiedMarks
from opkit._runtime.writer.field_managers import finalizer_path, is_only_applied_by
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, Conflict, Forbidden

_REQUIRED = ("apiVersion", "kind", "name", "uid")
_APPLY_SET = LEFT_OUT["labels", APPLY_SET_LABEL]
_TRIES = 4


async def without_copies(call: HandlerCall, resource: Resource, copies: CopiedMarks, *, is_create: bool = False) -> Raw:
    """Return the manifest `copies.target` without all that it must not have from its sources. Raises `ApiError`."""
    manifest: Raw = copies.removed_from(copies.target)
    meta = manifest["metadata"]
    namespace = meta.get("namespace")
    apply_set = _APPLY_SET.value_in(manifest)
    if apply_set is not None and apply_set in map(_APPLY_SET.value_in, copies.other_sources()):
        call.state.reports.keeps_apply_set(manifest)
    if isinstance(meta.get("finalizers"), list):
        stored = _cached(call, resource, meta)
        for source in copies.other_sources():
            is_child = copies.is_child_of(source)
            _remove(meta, "finalizers", call.state.finalizers.copied(manifest, source, stored, is_child=is_child))
    # The garbage collector leaves a cluster-scoped object with an invalid reference alone.
    if namespace is not None and isinstance(meta.get("ownerReferences"), list):
        for owner in meta["ownerReferences"]:
            if await _is_invalid(call, resource, copies, owner, is_create):
                _remove(meta, "ownerReferences", [owner])
                call.state.reports.invalid_reference(manifest, owner)
    return manifest


async def with_own_marks(call: HandlerCall, resource: Resource, copies: CopiedMarks, payload: Any) -> Any:
    """Return the body of a replace or a JSON patch with the stored object's marks in place of copied ones."""
    if copies.removed_from(payload) == payload:
        return payload
    read = functools.partial(read_stored, call.writer, resource, copies.target)
    try:
        with optional_request():
            stored = await call.writer.cancellable(read)
    except Forbidden:  # a replace must work with the update permission alone
        meta = metadata(copies.target)
        stored = next(iter(call.writer.cached(resource, meta["name"], meta.get("namespace"))), None)
        if stored is not None and meta.get("resourceVersion") not in (None, metadata(stored)["resourceVersion"]):
            raise Conflict(f"{reference(stored)} has changed, so its cached metadata may be outdated") from None
    return payload if stored is None else dataclasses.replace(copies, stored=stored).removed_from(payload)


async def remove_applied_finalizers(
    call: HandlerCall, resource: Resource, manifest: Raw, listed: Collection[str], manager: str
) -> None:
    """
    Remove the finalizers that a handler has `listed`, that are now left out, and that its field manager has stored.

    The apply would remove the whole list, including those that admission has added, such as a claim's protection.
    """
    if finalizers(manifest):
        return
    cached = _cached(call, resource, manifest["metadata"])
    if cached and not any(name in listed for name in finalizers(cached)):
        return
    read = functools.partial(read_stored, call.writer, resource, manifest)
    for tries_left in reversed(range(_TRIES)):
        live = await call.writer.cancellable(read) or {}
        applied = [
            name
            for name in finalizers(live)
            if name in listed and is_only_applied_by(live, finalizer_path(name), manager)
        ]
        remaining = [name for name in finalizers(live) if name not in applied]
        try:
            if applied and remaining:
                await writes.patch_metadata(call, resource, live, {"finalizers": remaining})
            return
        except Conflict:
            if not tries_left:
                raise


def _cached(call: HandlerCall, resource: Resource, meta: Raw) -> Raw:
    return next(iter(call.writer.cached(resource, meta.get("name", ""), meta.get("namespace"))), {})


def _remove(meta: Raw, field: str, items: Sequence[object]) -> None:
    """Remove some items from a list in the metadata, but not others that are equal to them."""
    if items and (remaining := [item for item in meta.pop(field, ()) if all(item is not other for other in items)]):
        meta[field] = remaining


async def _is_invalid(call: HandlerCall, resource: Resource, copies: CopiedMarks, owner: Raw, is_create: bool) -> bool:
    """Return whether an owner reference of a manifest certainly names no object in the manifest's namespace."""
    if not (isinstance(owner, dict) and all(isinstance(owner.get(key), str) for key in _REQUIRED)):
        return False  # the server reports that
    meta = metadata(copies.target)
    witness = _find_witness(copies.sources, owner)
    if witness is None:
        # Only a watched child is written again after the garbage collector has deleted it or its reference.
        is_child = any(copies.is_child_of(source) for source in copies.sources)
        if is_create or not isinstance(call, ObjectCall) or not is_child or not call.writer.watches(resource):
            return False
        if reference_to(_cached(call, resource, meta), owner["uid"]) is not None:
            return False
        names = call.controller.secondaries.referenced(call.raw, resource) or ()
        referenced = [raw for namespace, name in names for raw in call.writer.cached(resource, name, namespace)]
        witness = _find_witness(referenced, owner)
    if witness is None:
        return await _is_missing(call, copies.target, owner)
    is_elsewhere = metadata(witness).get("namespace") not in (None, meta["namespace"])
    return is_elsewhere and await _namespaced_kind(call, owner) is not None


def _find_witness(objects: Sequence[Raw], owner: Raw) -> Raw | None:
    """Return an object that shows a namespaced owner's namespace, because it is that owner or one of its dependents."""
    uid = owner["uid"]
    return next((raw for raw in objects if identity(raw) == uid or reference_to(raw, uid) is not None), None)


async def _is_missing(call: HandlerCall, manifest: Raw, owner: Raw) -> bool:
    """Return whether the API server confirms that a manifest's namespace lacks an owner."""
    try:
        with optional_request():
            if (kind := await _namespaced_kind(call, owner)) is not None:
                meta = {**owner, "namespace": metadata(manifest)["namespace"]}
                await call.writer.get_live(kind, {"metadata": meta})
    except Forbidden:
        call.state.reports.unchecked_reference(manifest, owner)
    except (ApiError, ValueError) as error:
        return isinstance(error, ObjectGone)
    return False


async def _namespaced_kind(call: HandlerCall, owner: Raw) -> Resource | None:
    """Return the resource of an owner, unless it is cluster-scoped or not served. Raises `ApiError`."""
    try:
        resource = await call.writer.server.resolve(selector_of_kind(owner["apiVersion"], owner["kind"]))
    except ApiError as error:
        if error.status not in (400, 404):
            raise
        return None
    return resource if resource.namespaced else None
