"""Turn the argument of `cluster.sync` into a flat list of manifests, and its result back into that layout."""

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from opkit._core.api.body import Body, Raw
from opkit._core.api.children import CreateOnly, Recreated, Retained, is_kept
from opkit._core.api.protocol import Propagation
from opkit._crd.library_objects import is_library_object
from opkit._crd.objects import as_json
from opkit._runtime.children.manifests import list_of, manifest_of
from opkit._runtime.children.retention import HELM_POLICY_ANNOTATION, has_keep_policy


class Listed(NamedTuple):
    """Pair a manifest with its wrappers."""

    manifest: Raw
    is_create_only: bool
    is_retained: bool
    is_checked: bool
    """Whether the manifest is a result of `manifest_of`, which a dict needs only if its child has no known shape."""
    propagation: Propagation | None = None
    """How the child is deleted if it can't be updated, or `None` without `opkit.recreate`."""


def as_list(children: Iterable[Any]) -> list[Any]:
    """Return the argument of `cluster.sync` as a list. Raises `TypeError` for a single body."""
    if type(children) is list:
        return children.copy()
    # A pydantic model is iterable too.
    if isinstance(children, (Mapping, str, bytes)) or not isinstance(children, Iterable) or is_library_object(children):
        raise TypeError(f"cluster.sync() takes a list of bodies, not a {type(children).__name__}")
    return list(children)


def unpack(
    body: Any,
    manifests: list[Listed],
    is_create_only: bool = False,
    is_retained: bool = False,
    propagation: Propagation | None = None,
) -> Any:
    """Append the manifests of one argument to a list. Return the argument with their indexes in their place."""
    if type(body) is dict and "items" not in body and body.get("kind") != "List" and not is_create_only:
        # A copy, because the handler may change its own during the call, or before a later write to the child.
        manifests.append(Listed(as_json(body, "labels"), False, is_retained, False, propagation))
        return len(manifests) - 1
    if isinstance(body, CreateOnly):
        return unpack(body.body, manifests, True, is_retained, propagation)
    if isinstance(body, Retained):
        return unpack(body.body, manifests, is_create_only, True, propagation)
    if isinstance(body, Recreated):
        return unpack(body.body, manifests, is_create_only, is_retained, body.propagation)
    if body is None:
        return None
    if isinstance(body, (list, tuple, bool, str)):
        raise TypeError(
            f"cluster.sync(): each child must be a body or None, not a {type(body).__name__}; unpack a nested list "
            "with *, and write `body if condition else None` for an optional child"
        )
    if (found := list_of(body)) is not None:
        items = [unpack(item, manifests, is_create_only, is_retained, propagation) for item in found["items"]]
        return {**found, "items": items}
    manifest = manifest_of(body, "sync", overwrites=not is_create_only)
    manifests.append(Listed(manifest, is_create_only, is_retained, True, propagation))
    return len(manifests) - 1


def retained_names(bodies: Iterable[Any], is_retained: bool = False) -> list[Listed]:
    """Return the children that may be retained as create-only manifests without content. Skip each invalid one."""
    retained = []
    for body in bodies:
        with contextlib.suppress(TypeError, ValueError):
            if isinstance(body, (CreateOnly, Recreated, Retained)):
                retained += retained_names([body.body], is_retained or isinstance(body, Retained))
            elif isinstance(body, (list, tuple)):
                retained += retained_names(body, is_retained)
            elif (found := list_of(body)) is not None:
                retained += retained_names(found["items"], is_retained)
            elif is_kept(manifest := manifest_of(body, "sync", overwrites=False)) or is_retained:
                retained.append(Listed(_without_content(manifest), True, is_retained=True, is_checked=True))
            elif has_keep_policy(manifest):
                named = _without_content(manifest)
                named["metadata"]["annotations"] = {HELM_POLICY_ANNOTATION: "keep"}
                retained.append(Listed(named, True, is_retained=False, is_checked=True))
    return retained


def _without_content(manifest: Raw) -> Raw:
    meta = {key: value for key, value in manifest["metadata"].items() if key in ("name", "namespace")}
    return {"apiVersion": manifest["apiVersion"], "kind": manifest["kind"], "metadata": meta}


def pack(layout: Any, stored: Sequence[Body]) -> Body | None:
    """Replace the indexes in a result of `unpack` with the stored bodies."""
    if isinstance(layout, dict):
        return Body({**layout, "items": [pack(item, stored) for item in layout["items"]]})
    return None if layout is None else stored[layout]
