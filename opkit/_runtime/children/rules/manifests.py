"""Check and complete the manifests that handlers send, and flatten the list that `cluster.sync` takes. No I/O."""

import base64
import contextlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from opkit._core.api.body import Body, Raw, reference
from opkit._core.api.children import CreateOnly, Recreated, Retained
from opkit._core.api.marks import (
    PARTS,
    InManifest,
    find_mark,
    is_kept,
)
from opkit._core.api.owner_references import already_owned, controller_of, has_same_name
from opkit._core.api.protocol import Propagation
from opkit._core.api.resource import Resource, checked_name
from opkit._core.api.watch import MetadataBody
from opkit._crd.library_objects import is_library_object
from opkit._crd.objects import Object, as_json, body_of, is_built, is_foreign
from opkit._runtime.children.rules.marks import (
    HELM_POLICY_ANNOTATION,
    RELEASED,
    RETAINED,
    has_keep_policy,
    is_cross_namespace,
)
from opkit._runtime.writer.kind_schemas import may_have_null, omit_all
from opkit.errors import InvalidType, InvalidValue

_WRAPPERS = {CreateOnly: "create_only", Recreated: "recreate", Retained: "retain"}

# A workload's Pod template omits the same label, so that its own selector still matches its Pods.
_OWN_SELECTORS = {
    ("apps/v1", "DaemonSet"): ".spec.selector",
    ("apps/v1", "Deployment"): ".spec.selector",
    ("apps/v1", "ReplicaSet"): ".spec.selector",
    ("apps/v1", "StatefulSet"): ".spec.selector",
    ("batch/v1", "Job"): ".spec.selector",
    ("batch/v1", "CronJob"): ".spec.jobTemplate.spec.selector",
    ("batch/v1beta1", "CronJob"): ".spec.jobTemplate.spec.selector",
}


ChildKey = tuple[tuple[str, str], str | None, str]
"""The identity of a child in all API versions: its group and plural, its namespace and its name."""


def key_of(resource: Resource, raw: Raw) -> ChildKey:
    meta = raw["metadata"]
    return resource.kind_key, meta.get("namespace") if resource.namespaced else None, meta["name"]


def manifest_of(body: Any, verb: str, *, overwrites: bool = True) -> Raw:
    """
    Return a copy of a dict, a `kubernetes` model or a pykube object as the manifest for `cluster.<verb>`.

    Raises `TypeError` or `ValueError` if it identifies no object, or if it `overwrites` one with only its metadata.
    """
    _check_type(body, verb)
    manifest = as_json(body, "labels") if type(body) is dict or not is_library_object(body) else body_of(body)
    is_partial = isinstance(body, MetadataBody) or isinstance(manifest, MetadataBody)
    if overwrites and is_partial and manifest.keys() <= {"apiVersion", "kind", "metadata"}:
        raise InvalidValue(
            f"cluster.{verb}(): {manifest.get('kind')} {reference(dict(manifest))} comes from a metadata-only watch, "
            "so writing it would erase its content; build a whole body, or use cluster.patch()"
        )
    if not isinstance(manifest, dict):
        raise InvalidType(f"cluster.{verb}() takes one manifest as a dict, not a {type(body).__name__}")
    if not (_is_text(manifest.get("apiVersion")) and _is_text(manifest.get("kind"))):
        raise _without_kind(body, manifest, verb)
    meta = manifest["metadata"] = omit_all(manifest.get("metadata") or {})
    if not isinstance(meta, dict):
        raise InvalidType(f"cluster.{verb}(): metadata must be a dict, not a {type(meta).__name__}")
    _check_target(manifest, verb)
    if verb != "replace":
        _remove_sync_marks(meta)
    return manifest


def _check_type(body: Any, verb: str) -> None:
    """Raise `TypeError` for the values that are often mistaken for a manifest."""
    if isinstance(body, Object) and not isinstance(body, dict):
        name = type(body).__name__
        if not is_built(body):
            raise InvalidType(
                f"a {name} can't be sent as a whole if it was read: use a patch, send its .body, or build a new one "
                f"with {name}(metadata=..., spec=...)"
            )
        if verb == "replace" and is_foreign(type(body)):
            raise InvalidType(
                f"cluster.replace() would erase the fields that {name} doesn't declare, because it has crd=False; use "
                "cluster.patch() or cluster.apply()"
            )
    if isinstance(body, type):
        raise InvalidType(f"cluster.{verb}() takes an object, not the class {body.__name__}")
    if wrapper := _WRAPPERS.get(type(body)):
        raise InvalidType(f"cluster.{verb}(): opkit.{wrapper}(...) is only for cluster.sync(); pass the body itself")


def _without_kind(body: Any, manifest: Raw, verb: str) -> TypeError:
    """Return the error for a manifest that lacks `apiVersion` or `kind`."""
    missing = [key for key in ("apiVersion", "kind") if not _is_text(manifest.get(key))]
    if "api_version" in manifest:
        return TypeError(f"cluster.{verb}(): the body has api_version; pass the model itself, not its to_dict()")
    if is_library_object(body):
        return TypeError(
            f"cluster.{verb}(): can't infer the API version and kind of a {type(body).__name__}; set them on the "
            "object, or put it inside a manifest if it is only a part of one"
        )
    return TypeError(f"cluster.{verb}(): the body needs apiVersion and kind; set {' and '.join(missing)} to a string")


def _check_target(manifest: Raw, verb: str) -> None:
    """Raise `ValueError` unless a manifest is one object that this verb can write."""
    meta = manifest["metadata"]
    if _is_list(manifest):
        raise InvalidValue(f"cluster.{verb}() takes one object, not a {manifest['kind']}; pass each of its items")
    if verb != "create" and is_eviction(manifest):
        raise InvalidValue(f"cluster.{verb}(): an Eviction can only be created; use cluster.create()")
    if verb != "create" or is_eviction(manifest):
        if not meta.get("name"):
            hint = ", or use cluster.create() for generateName" if verb != "create" and "generateName" in meta else ""
            raise InvalidValue(f"cluster.{verb}(): the {manifest['kind']} has no name; set metadata.name{hint}")
        checked_name(meta["name"], "name")


def check_selectors(manifest: Raw, verb: str) -> None:
    """Raise `ValueError` for a `None` label in a selector, because omitting it would widen the selector."""
    if may_have_null(manifest) and (field := next(_widening_fields(manifest), None)):
        raise InvalidValue(
            f"cluster.{verb}(): {manifest.get('kind')} {reference(manifest)} has None in {field}, and without "
            "that label the selector would match more objects; give the label a value, or remove its key"
        )


def _widening_fields(manifest: Raw) -> Iterator[str]:
    kind = (str(manifest.get("apiVersion")), str(manifest.get("kind")))
    match kind, manifest:
        case ("v1", "Service"), {"spec": {"selector": dict(labels)}}:
            yield from (f"spec.selector.{label}" for label in labels if labels[label] is None)
    for selector, label in _missing_labels(manifest, ""):
        if selector != _OWN_SELECTORS.get(kind):
            yield f"{selector}.matchLabels.{label}".removeprefix(".")


def _missing_labels(value: Raw | list[Any], path: str) -> Iterator[tuple[str, str]]:
    """Yield the path of the selector, and the label's key, for each `None` value in a `matchLabels`."""
    for key, part in value.items() if isinstance(value, dict) else enumerate(value):
        if key == "matchLabels" and isinstance(part, dict):
            yield from ((path, label) for label in part if part[label] is None)
        elif isinstance(part, dict | list) and key != "openAPIV3Schema":  # a schema only describes such a field
            yield from _missing_labels(part, f"{path}.{key}" if isinstance(value, dict) else f"{path}[{key}]")


def _remove_sync_marks(meta: Raw) -> None:
    """Remove the marks that a manifest has from a synced object, and that would get this one pruned or kept."""
    for part in PARTS:
        if isinstance(values := meta.get(part), dict):
            meta[part] = {key: value for key, value in values.items() if _may_carry(part, key, value)}


def _may_carry(part: str, key: str, value: Any) -> bool:
    if (mark := find_mark(part, key)) is None or mark.in_manifest is InManifest.UNLESS_COPIED:
        return True
    return mark.in_manifest is InManifest.WITH_USER_VALUE and value not in (RETAINED, RELEASED)


def _is_text(value: Any) -> bool:
    return isinstance(value, str) and value != ""


def list_of(body: Any) -> Raw | None:
    """Return a `List` or a typed list as a dict whose items have an API version and a kind; otherwise `None`."""
    if type(body) is not dict and is_library_object(body) and hasattr(body, "items"):
        body = {"kind": "List", **as_json(body), "items": body.items}
    if not (isinstance(body, (dict, Mapping)) and _is_list(body)):
        return None
    if not isinstance(items := body.get("items") or [], list | tuple):
        raise InvalidType(f"cluster.sync(): the items of a {body['kind']} must be a list, not a {type(items).__name__}")
    # The API server omits both from the items of a built-in kind.
    kind = body["kind"].removesuffix("List")
    implied = {"apiVersion": body.get("apiVersion"), "kind": kind} if kind else {}
    return {**body, "items": [{**implied, **one} if type(one) is dict else one for one in items]}


def _is_list(manifest: Mapping[str, Any]) -> bool:
    """Return whether a manifest is a list. A custom kind may end in `List` too, but its objects have names."""
    kind, meta = manifest.get("kind"), manifest.get("metadata")
    if not (isinstance(kind, str) and kind.endswith("List")):
        return False
    is_named = isinstance(meta, Mapping) and (meta.get("name") or meta.get("generateName"))
    return kind == "List" or ("items" in manifest and not is_named)


def is_eviction(manifest: Raw) -> bool:
    """Return whether a manifest is an Eviction, which is posted to a subresource of its Pod."""
    return manifest["kind"] == "Eviction" and manifest["apiVersion"] in ("policy/v1", "policy/v1beta1")


def encode_string_data(secret: Raw) -> None:
    """
    Move a Secret's `stringData` to `data`, because server-side apply never removes keys that came from `stringData`.
    """
    strings, data = secret.get("stringData"), secret.get("data") or {}
    if not isinstance(strings, dict) or not isinstance(data, dict):
        return
    for key in [key for key, value in strings.items() if isinstance(value, str)]:  # the server reports other types
        if re.search("[\ud800-\udfff]", strings[key]):  # a UnicodeEncodeError would contain the value
            raise InvalidValue(f"stringData[{key!r}] is not valid Unicode; put binary values in `data`, base64-encoded")
        data[key] = base64.b64encode(strings.pop(key).encode()).decode()
        secret["data"] = data
    for key in [key for key, value in strings.items() if value is None]:  # the writer omits it from there
        data.setdefault(key, strings.pop(key))
        secret["data"] = data
    if not strings:
        del secret["stringData"]


def owner_reference(owner: Raw) -> Raw:
    """Return a reference to a controlling owner. Raises `ValueError` for an object that is not stored."""
    owning = owner.get("metadata") or {}
    added = {
        "apiVersion": owner.get("apiVersion"),
        "kind": owner.get("kind"),
        "name": owning.get("name"),
        "uid": owning.get("uid"),
        "controller": True,
        # Make a foreground deletion of the owner wait for this object.
        "blockOwnerDeletion": True,
    }
    if not all(added.values()):
        missing = [f"metadata.{key}" if key in ("name", "uid") else key for key, value in added.items() if not value]
        raise InvalidValue(f"the owner has no {', '.join(missing)}; pass the handler's body, or a result of `cluster`")
    return added


def add_owner(child: Raw, owner: Raw, added: Raw) -> None:
    """Add a result of `owner_reference` to a manifest, so that the child is deleted with the owner."""
    meta = child["metadata"]
    owning = owner["metadata"]
    if is_cross_namespace(owner, child):
        what = f"an object in {meta['namespace']!r}" if meta.get("namespace") else "a cluster-scoped object"
        raise InvalidValue(
            f"an owner in namespace {owning['namespace']!r} can't own {what}: Kubernetes would garbage-collect it. "
            f"Write {child['kind']} {reference(child)} with cluster.sync(), and set cross_namespace=True in "
            "@opkit.reconcile"
        )
    meta["ownerReferences"] = [*_other_owners(child, added), added] if meta.get("ownerReferences") else [added]


def _other_owners(child: Raw, added: Raw) -> list[Raw]:
    """Return the references that stay beside a new one. Raises `AlreadyOwned` for another controlling owner."""
    controller = controller_of(child)
    if controller is not None and controller.get("uid") != added["uid"] and not has_same_name(controller, added):
        raise already_owned(child, controller)
    listed = child["metadata"]["ownerReferences"]
    return [item for item in listed if item is not controller and item.get("uid") != added["uid"]]


class Listed(msgspec.Struct, frozen=True):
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
