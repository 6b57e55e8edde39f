"""Handle server-side apply requests: merge the configuration, then create or update the object."""

from opkit._apiserver import errors
from opkit._apiserver.admission import bodies, metadata
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import server_side_apply
from opkit._apiserver.storage.records import Record
from opkit._apiserver.writes.context import WriteContext
from opkit._apiserver.writes.create import create
from opkit._apiserver.writes.options import Options
from opkit._apiserver.writes.update import check_subresource, require_version, update
from opkit._core.api.body import Raw
from opkit._kubemodel import structure


def apply(
    context: WriteContext, endpoint: Endpoint, name: str, namespace: str | None, body: Raw, options: Options
) -> tuple[Record, bool]:
    """Return the object after a server-side apply, and whether it was created. Raises 409 on field conflicts."""
    check_subresource(endpoint, name, options)
    bodies.check_type(endpoint, body)
    with errors.converting_decode_errors(endpoint):
        meta = metadata.clean(body, [])
    record = context.find(endpoint, name, namespace)
    _check_target(endpoint, name, meta, record, options)
    result = server_side_apply.merge(
        endpoint,
        endpoint.decode(record) if record is not None else {"metadata": {}},
        # Unlike other writes, an apply treats 1.0 and 1 as equal.
        structure.stored(_config(endpoint, body, meta, options)),
        manager=options.manager,
        subresource=options.subresource,
        force=options.force,
        time=context.time(),
    )
    applied = {**result.body, "apiVersion": endpoint.api_version, "kind": endpoint.kind.kind}
    # The resourceVersion is a precondition only if the client sent it, not if it came from the merge.
    if record is None or "resourceVersion" not in meta:
        applied["metadata"].pop("resourceVersion", None)
    if record is not None and (body.get("metadata") or {}).get("resourceVersion", "") is None:
        require_version(endpoint, name)  # the null replaces the version of the object
    if record is None:
        return create(context, endpoint, applied, namespace, options, result.entries), True
    # As in a patch, the name and resourceVersion may be omitted.
    return update(context, endpoint, record, applied, options, is_patch=True, entries=result.entries), False


def _check_target(endpoint: Endpoint, name: str, meta: Raw, record: Record | None, options: Options) -> None:
    if "managedFields" in meta:
        raise errors.bad_request("metadata.managedFields must be nil")
    if meta.get("name", name) != name:
        raise errors.name_mismatch(meta["name"], name)
    if record is not None and meta.get("uid", record.uid) != record.uid:
        raise errors.conflict(endpoint.kind, name, "Precondition failed: the UID does not match")
    # An apply with a UID must not recreate a deleted object.
    if record is None and "uid" in meta:
        raise errors.conflict(
            endpoint.kind,
            name,
            f"uid mismatch: the provided object specified uid {meta['uid']}, and no existing object was found",
        )
    if record is None and options.subresource:
        raise errors.not_found(endpoint.kind, name)
    if record is None and "name" not in meta:
        raise errors.name_missing(name)


def _config(endpoint: Endpoint, body: Raw, meta: Raw, options: Options) -> Raw:
    """Return the part of a body to apply: the status for the status subresource, and otherwise everything else."""
    if endpoint.version.schema is not None:
        body = structure.plain(body)  # normalize numbers before comparing them
    if options.subresource:
        return {"metadata": {}, **{key: value for key, value in body.items() if key == options.subresource}}
    dropped = ("metadata", "status") if endpoint.version.has_status else ("metadata",)
    sent = body.get("metadata") or {}
    # Reading the metadata has turned null items into empty ones, but the merge rejects them.
    nulls = {key: one for key, one in sent.items() if isinstance(one, list) and None in one}
    # It has also dropped empty maps, which the manager owns.
    empty = {key: sent[key] for key in ("labels", "annotations") if key in sent and not sent[key]}
    return {"metadata": {**meta, **nulls, **empty}, **{key: value for key, value in body.items() if key not in dropped}}
