"""Handle replace and patch requests for existing objects."""

import dataclasses
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import bodies, metadata
from opkit._apiserver.admission.builtin_rules import POD_SPEC_SUBRESOURCES
from opkit._apiserver.errors import Cause, bad_value
from opkit._apiserver.kinds.builtin_kinds import FIXED_GENERATION, GENERATION_METADATA, REQUIRES_RESOURCE_VERSION
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.merging import managers, patches
from opkit._apiserver.merging.managers import ManagerEntry
from opkit._apiserver.schemas.checks import same
from opkit._apiserver.storage.records import Record
from opkit._apiserver.writes import node_ports
from opkit._apiserver.writes.context import NAMESPACES, WriteContext
from opkit._apiserver.writes.options import Options
from opkit._core.api.body import Raw
from opkit._kubemodel.field_rules import builtin_rules


def replace(
    context: WriteContext, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
) -> Record:
    """Replace an object. The body's resourceVersion is a precondition, and required for custom resources."""
    check_subresource(endpoint, name, options)
    return update(context, endpoint, context.get(endpoint, name, namespace), body, options)


def patch(
    context: WriteContext,
    endpoint: Endpoint,
    name: str,
    namespace: str | None,
    change: Any,
    type: str,
    options: Options,
) -> Record:
    """Patch an object. `type` is merge, json or strategic. A resourceVersion in the patch is a precondition."""
    check_subresource(endpoint, name, options)
    record = context.get(endpoint, name, namespace)
    patched = _patched(endpoint, endpoint.decode(record), change, type)
    return update(context, endpoint, record, patched, options, is_patch=True)


def _patched(endpoint: Endpoint, document: Raw, change: Any, type: str) -> Raw:
    if type == "json":
        return patches.apply_json_patch(document, change)
    if type == "merge":
        return patches.apply_merge_patch(document, change)
    # Only built-in kinds have strategic merge keys.
    if type == "strategic" and endpoint.kind.is_builtin:
        return patches.apply_strategic_patch(document, change, builtin_rules(endpoint.api_version, endpoint.kind.kind))
    raise errors.unsupported_media(f"{type} patches are not supported for {endpoint.kind.qualified}")


def check_subresource(endpoint: Endpoint, name: str, options: Options) -> None:
    if options.subresource:
        endpoint.require_subresource(options.subresource, name)


def update(
    context: WriteContext,
    endpoint: Endpoint,
    record: Record,
    body: Raw,
    options: Options,
    *,
    is_patch: bool = False,
    entries: list[ManagerEntry] | None = None,
) -> Record:
    """
    Update an object to a new body.

    A no-op write returns the stored object and causes no watch event. Removing the last finalizer of a terminating
    object deletes it. A server-side apply passes the new `managedFields` as `entries`.
    """
    bodies.check_type(endpoint, body)
    stored = record.body()
    # Built-in kinds with a conversion are updated in their storage version.
    is_converted = endpoint.version.from_storage is not None
    old = stored if is_converted else endpoint.from_stored(stored, record.version, record.stored_as)
    unknown: list[str] = []
    patched = body if is_patch else None
    with errors.converting_decode_errors(endpoint, patched):
        meta = metadata.clean(body, unknown)
    check_identity(endpoint, record, meta, is_patch)
    is_apply, mutated = entries is not None, None
    admission = context.admission(endpoint, "UPDATE", record.name, record.namespace, options)
    if admission is not None and admission.mutates:
        sent, owners = _as_sent(context, endpoint, old, body, options, patched, entries)
        if (mutated := admission.mutate(sent, endpoint.decode(record))) is not None:
            # The fields that a webhook adds have no manager.
            body, meta, entries = mutated, mutated["metadata"], owners
            options = dataclasses.replace(options, field_validation="Ignore")  # the request itself was checked
            meta.pop("managedFields", None)
            check_identity(endpoint, record, meta, is_patch)
    _check_version(endpoint, record, meta, is_patch)
    new = _next_state(context, endpoint, old, meta, body, options, unknown, patched, is_apply)
    seen = bodies.with_unknown(endpoint, mutated, new, options.subresource)
    # 1.0 differs from the stored 1, so writing it again increases the generation again.
    if _counts_changes(endpoint.kind, old) and not same(
        _generation_fields(endpoint, old), _generation_fields(endpoint, seen)
    ):
        new["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1
    keeps_managers = entries is None or _same_managers(entries, managers.read(old["metadata"]), is_apply)
    if admission is not None:
        seen = {**seen, "metadata": dict(new["metadata"])}
        managers.write(seen["metadata"], _managers(context, endpoint, old, new, options, entries))
        admission.validate(bodies.as_served(endpoint, seen), endpoint.decode(record))
    # As in kube-apiserver, a no-op write creates no version and no event, unless it changes the storage version.
    is_migration = endpoint.has_converter and record.stored_as != endpoint.stores_as
    if keeps_managers and not is_migration and same(stored, endpoint.stored_form(new)):
        return record
    managers.write(new["metadata"], _managers(context, endpoint, old, new, options, entries))
    return _store_or_delete(context, endpoint, record, new, options)


def _managers(
    context: WriteContext, endpoint: Endpoint, old: Raw, new: Raw, options: Options, known: list[ManagerEntry] | None
) -> list[ManagerEntry]:
    """Return the `managedFields` entries after a write, unless they are already `known`."""
    if known is not None:
        return known
    return managers.updated(endpoint, old, new, options.manager, options.subresource, context.time())


def _same_managers(new: list[ManagerEntry], old: list[ManagerEntry], is_apply: bool) -> bool:
    if is_apply:
        return new == old
    # A webhook may have undone the change, and a new time alone is no reason to store the object.
    return {(one.owner, one.fields) for one in new if one.fields} == {(one.owner, one.fields) for one in old}


def _as_sent(
    context: WriteContext,
    endpoint: Endpoint,
    old: Raw,
    body: Raw,
    options: Options,
    patched: Raw | None,
    entries: list[ManagerEntry] | None,
) -> tuple[Raw, list[ManagerEntry]]:
    """Return the object that mutating webhooks receive, before any field is reset, and its managers."""
    unknown: list[str] = []
    with errors.converting_decode_errors(endpoint, patched):
        sent = bodies.decoded(endpoint, body, unknown)
    options.validate_fields(endpoint, unknown, patched)
    meta, given = sent["metadata"], endpoint.to_storage(sent)
    if "namespace" in old["metadata"]:
        meta["namespace"] = old["metadata"]["namespace"]
    else:
        meta.pop("namespace", None)
    if options.subresource:
        owned = _with_subresource(old, given, options.subresource)
    else:
        owned = _with_body(endpoint, old, meta, given)
    entries = _managers(context, endpoint, old, owned, options, entries)
    managers.write(meta, entries)
    return sent, entries


def check_identity(endpoint: Endpoint, record: Record, meta: Raw, is_patch: bool) -> None:
    """Raise 400 or 409 if the metadata of an update names another object."""
    name = meta.get("name")
    if not name:
        raise errors.name_missing(record.name)
    if name != record.name:
        raise errors.name_mismatch(name, record.name)
    # The namespace of a cluster-scoped object is dropped.
    if endpoint.kind.namespaced and meta.get("namespace", record.namespace) != record.namespace:
        raise errors.namespace_mismatch()
    # A patch with another UID is rejected later, as a change to an immutable field: see `change_causes`.
    if not is_patch and meta.get("uid", record.uid) != record.uid:
        raise errors.conflict(
            endpoint.kind,
            record.name,
            f"Precondition failed: UID in precondition: {meta['uid']}, UID in object meta: {record.uid}",
        )


def require_version(endpoint: Endpoint, name: str) -> None:
    """Raise 422 for an update that lacks a resourceVersion, unless its kind is a built-in one that allows this."""
    if not endpoint.kind.is_builtin or endpoint.kind.plural in REQUIRES_RESOURCE_VERSION:
        cause = bad_value("metadata.resourceVersion", 0, "must be specified for an update")
        # Here, kube-apiserver names the resource instead of the kind.
        called = dataclasses.replace(endpoint.kind, kind=endpoint.kind.plural)
        raise errors.invalid(called, name, [cause])


def _check_version(endpoint: Endpoint, record: Record, meta: Raw, is_patch: bool) -> None:
    version = meta.get("resourceVersion")
    if version is None:
        if not is_patch:
            require_version(endpoint, record.name)
        return
    if not (version.isascii() and version.isdigit()):
        raise errors.bad_request(f"metadata.resourceVersion: Invalid value: {errors.show(version)}")
    # Version 0 matches any version, as for built-in kinds in kube-apiserver.
    if version != str(record.version) and version != "0":
        raise errors.conflict(endpoint.kind, record.name)


def _next_state(
    context: WriteContext,
    endpoint: Endpoint,
    old: Raw,
    meta: Raw,
    body: Raw,
    options: Options,
    unknown: list[str],
    patched: Raw | None,
    is_apply: bool,
) -> Raw:
    given = endpoint.to_storage(body)
    found: list[Cause] = []
    if options.subresource:
        new = _with_subresource(old, given, options.subresource)
    else:
        found += metadata.change_causes(old["metadata"], meta)
        metadata.restore(old["metadata"], meta)
        new = _with_body(endpoint, old, meta, given)
    # A client may replace the field managers, but not through a subresource, and not with invalid entries.
    if not managers.are_valid(new["metadata"].get("managedFields")) and "managedFields" in old["metadata"]:
        new["metadata"]["managedFields"] = old["metadata"]["managedFields"]
    merged = new
    # Defaulting would restore a Namespace's finalizers, which only this subresource may change.
    if options.subresource != "finalize":
        with errors.converting_decode_errors(endpoint, patched):
            new = bodies.complete(endpoint, new, old, unknown)
        options.validate_fields(endpoint, unknown, patched)
        options.warn_about_finalizers(endpoint, new["metadata"], old["metadata"])
        node_ports.allocate(endpoint.kind, new, old, context.storage.node_ports, options.dry_run)
    checked = bodies.with_applied_nulls(endpoint, merged, new) if is_apply and not options.drops_nulls else new
    bodies.raise_if_invalid(endpoint, meta, [*found, *bodies.causes(endpoint, checked, old, options.subresource)])
    return new


def _with_subresource(old: Raw, given: Raw, subresource: str) -> Raw:
    """Return the old object with only the fields of a subresource, such as the status, taken from the request."""
    new = {**old, "metadata": dict(old["metadata"])}
    if subresource == "finalize":
        spec = given.get("spec")
        finalizers = spec.get("finalizers") if isinstance(spec, dict) else None
        new["spec"] = {
            **(old.get("spec") or {}),
            "finalizers": finalizers if isinstance(finalizers, list) else [],
        }
    elif subresource in POD_SPEC_SUBRESOURCES:
        spec = given.get("spec")
        new["spec"] = _pod_spec(old["spec"], spec if isinstance(spec, dict) else {}, subresource)
        if subresource == "binding":
            new["status"] = given.get("status")
    elif given.get("status") is not None:
        new["status"] = given["status"]
    else:
        new.pop("status", None)
    return new


def _pod_spec(old: Raw, given: Raw, subresource: str) -> Raw:
    """Return a Pod's old spec with the fields that a subresource may change taken from the request."""
    if subresource != "resize":
        field = "nodeName" if subresource == "binding" else "ephemeralContainers"
        return {**old, field: given.get(field)}
    spec = dict(old)
    for field in ("containers", "initContainers"):
        if field in old and isinstance(given.get(field), list):
            resized = {str(one.get("name")): one for one in given[field] if isinstance(one, dict)}
            spec[field] = [
                {**one, **{key: resized.get(one["name"], one).get(key) for key in ("resources", "resizePolicy")}}
                for one in old[field]
            ]
    return spec


def _with_body(endpoint: Endpoint, old: Raw, meta: Raw, given: Raw) -> Raw:
    """Return the object after a write to the main resource, with the old status if that is a subresource."""
    new = {"metadata": meta, **bodies.without_metadata(given)}
    if endpoint.version.has_status:
        new.pop("status", None)
        if "status" in old:
            new["status"] = old["status"]
    return new


def _store_or_delete(context: WriteContext, endpoint: Endpoint, record: Record, new: Raw, options: Options) -> Record:
    kind = endpoint.kind
    new = endpoint.stored_form(new)
    endpoint.prepare_response(new)
    if options.dry_run:
        return Record.preview(new, str(record.version), endpoint.stores_as)
    if _is_finalized(kind, new):
        # Watchers get the last stored state; only the client sees the object without its finalizer.
        context.storage.remove(kind.key, record)
        return Record.preview(new, str(record.version), endpoint.stores_as)
    return context.storage.commit(kind.key, new, record, endpoint.stores_as)


def _counts_changes(kind: Kind, stored: Raw) -> bool:
    # An object from a state file can have a generation that its kind lacks. A fixed one would hide each change.
    return (kind.has_generation or "generation" in stored["metadata"]) and kind.key not in FIXED_GENERATION


def _generation_fields(endpoint: Endpoint, body: Raw) -> Raw:
    # Without the status subresource, a status write also increases the generation.
    ignored = ("metadata", "status") if endpoint.version.has_status else ("metadata",)
    counted = {key: value for key, value in body.items() if key not in ignored}
    if mark := GENERATION_METADATA.get(endpoint.kind.key):
        counted["metadata"] = body["metadata"].get(mark) or {}
    return counted


def _is_finalized(kind: Kind, body: Raw) -> bool:
    meta = body["metadata"]
    if not meta.get("deletionTimestamp") or meta.get("finalizers"):
        return False
    # A Namespace also has `spec.finalizers`, which remain until it is empty.
    return kind.key != NAMESPACES or not body.get("spec", {}).get("finalizers")
