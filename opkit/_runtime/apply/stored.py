"""Read and patch the stored object on behalf of an apply."""

from collections.abc import Callable

from opkit._core.api.body import Raw, metadata
from opkit._core.api.protocol import ClusterApi, PatchType, optional_request
from opkit._core.api.resource import Resource
from opkit._runtime.apply.request import ApplyRequest
from opkit._runtime.writer.field_managers import with_untracked_owners
from opkit.errors import Conflict, Forbidden, NotFound


async def read_stored(server: ClusterApi, resource: Resource, body: Raw, fence: Callable[[], None]) -> Raw | None:
    """Return the current state of the object that a manifest names, or `None` if it does not exist."""
    try:
        try:
            return await get_if_allowed(server, resource, body)
        except Forbidden:
            # An apply must work with the patch permission alone. An empty patch returns the object unchanged.
            fence()
            return await server.patch(resource, metadata(body)["name"], metadata(body).get("namespace"), {})
    except NotFound as error:
        if not error.is_about_an_object:
            raise
        return None


async def get_if_allowed(server: ClusterApi, resource: Resource, body: Raw) -> Raw:
    """Get the object that a manifest names, with a request that the operator's role need not allow."""
    with optional_request():
        return await server.get(resource, metadata(body)["name"], metadata(body).get("namespace"))


async def write_managed_fields(server: ClusterApi, request: ApplyRequest, live: Raw, entries: list[Raw]) -> bool:
    """Replace a child's `managedFields`. Return `False` if the child has changed since it was read."""
    if not metadata(live).get("managedFields"):
        entries = with_untracked_owners(entries, live, request.body)
    patch = {"metadata": {"resourceVersion": metadata(live).get("resourceVersion"), "managedFields": entries}}
    return await patch_if_unchanged(server, request, live, patch, "merge")


async def patch_if_unchanged(
    server: ClusterApi, request: ApplyRequest, live: Raw, patch: Raw | list[Raw], type: PatchType
) -> bool:
    """Send a patch with a resource version. Return `False` if the child has changed since it was read."""
    meta = metadata(live)
    request.fence()
    try:
        await server.patch(
            request.resource, meta["name"], meta.get("namespace"), patch, type=type, manager=request.manager
        )
    except Conflict, NotFound:
        return False
    return True
