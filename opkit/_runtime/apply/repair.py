"""Take over the stored fields that collide with a manifest, so that the next apply removes them (rule 7.33)."""

import logging

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.protocol import ClusterApi
from opkit._kubemodel import field_sets
from opkit._logging import get_logger
from opkit._runtime.apply.collisions import Collisions
from opkit._runtime.apply.culprit_search import CulpritSearch
from opkit._runtime.apply.request import ApplyRequest
from opkit._runtime.apply.stored import patch_if_unchanged, read_stored, write_managed_fields
from opkit._runtime.apply.validation_causes import is_validation_error
from opkit._runtime.writer.field_managers import with_sole_owner
from opkit.errors import ApiError

logger = get_logger("opkit.objects")

# Attempts to write `managedFields` while a child's status keeps changing.
_TRIES = 5

# Admission puts the default class in place of an applied null. The applier then owns a value that it can never remove.
_STORAGE_CLASS = field_sets.path_of("spec", "storageClassName")


async def repair_collisions(
    server: ClusterApi, request: ApplyRequest, live: Raw, error: ApiError, *, may_remove: bool
) -> None:
    """Deal with the stored fields that make an apply invalid, or raise its error with their names."""
    meta = metadata(live)
    collisions = Collisions(live, request.body, request.manager)

    async def dry_run(patch: list[Raw]) -> ApiError | None:
        options: Raw = {"type": "json", "manager": request.manager, "dry_run": True}
        request.fence()
        try:
            await server.patch(request.resource, meta["name"], meta.get("namespace"), patch, **options)
        except ApiError as failure:
            if is_transient(failure) and not is_validation_error(failure):
                raise
            return failure
        return None

    unset = collisions.unset_in(request.with_nulls) if request.with_nulls is not None else []
    is_claim = request.resource.kind_key == ("", "persistentvolumeclaims")
    if is_claim and _STORAGE_CLASS in unset and collisions.is_only_ours(_STORAGE_CLASS):
        if await write_managed_fields(server, request, live, collisions.released(_STORAGE_CLASS)):
            logger.info("PersistentVolumeClaim %s keeps its storageClassName, which is immutable.", reference(live))
        return
    if (removals := collisions.emptying_patch(error)) and await dry_run(collisions.preview().patch) is None:
        pin = {"op": "replace", "path": "/metadata/resourceVersion", "value": meta.get("resourceVersion")}
        await patch_if_unchanged(server, request, live, [pin, *removals], "json")
        return
    paths, are_removable = await CulpritSearch(collisions, dry_run).find(error)
    # `None` asks for the removal, so a default needs no force.
    are_unset = set(paths).issubset(unset)
    may_remove = may_remove or (are_unset and not any(map(collisions.is_theirs, paths)))
    if not (may_remove and are_removable):
        raise collisions.explained(error, paths) from None
    # The search takes a while. Its result still holds if only the status has changed since.
    content = collisions.preview().patch
    for _ in range(_TRIES):
        if await write_managed_fields(server, request, live, with_sole_owner(live, paths, request.manager)):
            what = (live.get("kind"), reference(live), collisions.describe(paths))
            level = logging.INFO if are_unset else logging.WARNING
            logger.log(level, "%s %s: removing %s, which can't be combined with the handler's fields.", *what)
            return
        newer = await read_stored(server, request.resource, request.body, request.fence)
        if newer is None or identity(newer) != identity(live):
            return
        live = newer
        collisions = Collisions(newer, request.body, request.manager)
        if collisions.preview().patch != content:
            return
