"""Handle create requests."""

import dataclasses

from opkit._apiserver import errors
from opkit._apiserver.admission import bodies, metadata
from opkit._apiserver.errors import bad_value
from opkit._apiserver.kinds.builtin_kinds import CREATED_WITHOUT_GENERATION
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.merging import managers
from opkit._apiserver.merging.managers import ManagerEntry
from opkit._apiserver.storage.records import Record, encode
from opkit._apiserver.writes import node_ports
from opkit._apiserver.writes.context import NAMESPACES, WriteContext
from opkit._apiserver.writes.options import Options
from opkit._core.api.body import Raw
from opkit.errors import ApiError

# With the five-character suffix, a generated name is at most 63 characters long.
_NAME_BASE_LIMIT = 58


def create(
    context: WriteContext,
    endpoint: Endpoint,
    body: Raw,
    namespace: str | None,
    options: Options,
    entries: list[ManagerEntry] | None = None,
) -> Record:
    """Create an object. A server-side apply passes the new object's `managedFields` as `entries`."""
    kind = endpoint.kind
    bodies.check_type(endpoint, body)
    unknown: list[str] = []
    with errors.converting_decode_errors(endpoint):
        meta = metadata.clean(body, unknown)
    if "resourceVersion" in meta:
        # kube-apiserver returns 500 for this client error.
        raise ApiError.of(500, "", "resourceVersion should not be set on objects to be created")
    if kind.verbs == ("create",):
        return _access_review(endpoint, body)
    namespace = _namespace_of(endpoint, meta, namespace)
    if kind.namespaced:
        _require_namespace(context, kind, namespace or "", meta.get("name") or "")
    is_apply, mutated = entries is not None, None
    admission = context.admission(endpoint, "CREATE", meta.get("name") or "", namespace, options)
    if admission is not None and admission.mutates:
        sent, owners = _as_sent(context, endpoint, body, namespace, options, entries)
        if (mutated := admission.mutate(sent, None)) is not None:
            # The fields that a webhook adds have no manager.
            body, meta, entries = mutated, mutated["metadata"], owners
            options = dataclasses.replace(options, field_validation="Ignore")  # the request itself was checked
            _namespace_of(endpoint, meta, namespace)
    new = _new_state(context, endpoint, meta, body, namespace, options, unknown, is_apply)
    if entries is None:
        entries = managers.created(endpoint, new, options.manager, context.time())
    managers.write(meta, entries)
    if admission is not None:
        admission.validate(bodies.as_served(endpoint, bodies.with_unknown(endpoint, mutated, new)), None)
    # Checked last, because kube-apiserver reports an invalid body before a name conflict.
    if context.find(endpoint, meta["name"], namespace) is not None:
        raise errors.already_exists(kind, meta["name"])
    new = endpoint.stored_form(new)
    endpoint.prepare_response(new)
    if options.dry_run:
        return Record.preview(new, stored_as=endpoint.stores_as)
    return context.storage.commit(kind.key, new, None, endpoint.stores_as)


def _as_sent(
    context: WriteContext,
    endpoint: Endpoint,
    body: Raw,
    namespace: str | None,
    options: Options,
    entries: list[ManagerEntry] | None,
) -> tuple[Raw, list[ManagerEntry]]:
    """Return the object that mutating webhooks receive, which has no UID or generated name yet, and its managers."""
    unknown: list[str] = []
    with errors.converting_decode_errors(endpoint):
        sent = bodies.decoded(endpoint, body, unknown)
    options.validate_fields(endpoint, unknown)
    meta = sent["metadata"]
    for field in (*metadata.SYSTEM_FIELDS, "namespace"):
        meta.pop(field, None)
    if namespace is not None:
        meta["namespace"] = namespace
    if entries is None:
        entries = managers.created(endpoint, endpoint.to_storage(sent), options.manager, context.time())
    managers.write(meta, entries)
    return sent, entries


def _namespace_of(endpoint: Endpoint, meta: Raw, namespace: str | None) -> str | None:
    if not endpoint.kind.namespaced:
        meta.pop("namespace", None)
        return None
    namespace = namespace or meta.get("namespace")
    if not namespace:
        raise errors.bad_request("an object of this kind needs a namespace")
    if meta.get("namespace", namespace) != namespace:
        raise errors.namespace_mismatch()
    return str(namespace)


def _require_namespace(context: WriteContext, kind: Kind, namespace: str, name: str) -> None:
    """Raise 404 if the namespace does not exist, and 403 if it is terminating."""
    record = context.namespace(namespace)
    if record is None:
        raise errors.not_found(context.catalog[NAMESPACES], namespace)
    # Search the raw JSON first, because this runs for every create and namespaces rarely terminate.
    if b'"deletionTimestamp"' in record.data and record.body()["metadata"].get("deletionTimestamp"):
        message = f"namespace {namespace} is being terminated"
        cause = {"reason": "NamespaceTerminating", "message": message, "field": "metadata.namespace"}
        text = f"unable to create new content in namespace {namespace} because it is being terminated"
        raise errors.forbidden(kind, name, text, [cause])


def _new_state(
    context: WriteContext,
    endpoint: Endpoint,
    meta: Raw,
    body: Raw,
    namespace: str | None,
    options: Options,
    unknown: list[str],
    is_apply: bool,
) -> Raw:
    _complete_metadata(context, endpoint, meta, namespace)
    new = {"metadata": meta, **bodies.without_metadata(endpoint.to_storage(body))}
    if endpoint.version.has_status:
        # The status can be written only through its subresource.
        new.pop("status", None)
    given = new
    with errors.converting_decode_errors(endpoint):
        new = bodies.complete(endpoint, new, None, unknown)
    options.validate_fields(endpoint, unknown)
    options.warn_about_finalizers(endpoint, meta)
    node_ports.allocate(endpoint.kind, new, None, context.storage.node_ports, options.dry_run)
    checked = bodies.with_applied_nulls(endpoint, given, new) if is_apply and not options.drops_nulls else new
    bodies.raise_if_invalid(endpoint, meta, bodies.causes(endpoint, checked, None))
    return new


def _complete_metadata(context: WriteContext, endpoint: Endpoint, meta: Raw, namespace: str | None) -> None:
    # Dropped silently: clients send them along when they copy an object.
    for field in (*metadata.SYSTEM_FIELDS, "managedFields"):
        meta.pop(field, None)
    once = context.webhooks.dispatcher.once
    if "name" not in meta and "generateName" in meta:
        meta["name"] = meta["generateName"][:_NAME_BASE_LIMIT] + once("suffix", context.stamps.name_suffix)
    if namespace is not None:
        meta["namespace"] = namespace
    meta["uid"] = once("uid", context.stamps.uid)
    meta["creationTimestamp"] = context.time()
    if endpoint.kind.has_generation and endpoint.kind.key not in CREATED_WITHOUT_GENERATION:
        meta["generation"] = 1


def _access_review(endpoint: Endpoint, body: Raw) -> Record:
    """Respond to a SelfSubjectAccessReview without storing it. Every authenticated request is allowed."""
    spec = body.get("spec")
    if not isinstance(spec, dict):
        raise errors.invalid(endpoint.kind, "", [errors.required("spec")])
    if bool(spec.get("resourceAttributes")) == bool(spec.get("nonResourceAttributes")):
        cause = bad_value(
            "spec.resourceAttributes",
            None,
            "exactly one of resourceAttributes and nonResourceAttributes must be specified",
        )
        raise errors.invalid(endpoint.kind, "", [cause])
    review = {
        "metadata": {},
        "spec": spec,
        "status": {"allowed": True, "reason": "everything is allowed here"},
    }
    return Record("", "", "", 0, None, encode(review))
