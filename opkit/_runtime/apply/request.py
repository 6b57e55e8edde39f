"""Describe an apply and its attempts, and read and patch the stored object on its behalf."""

import contextlib
from collections.abc import Callable, Sequence
from typing import NamedTuple

import msgspec

from opkit._core.api.body import Raw, metadata
from opkit._core.api.owner_references import controlling_uid
from opkit._core.api.protocol import ClusterApi, PatchType, optional_request
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.cache.store import WrittenBy
from opkit._runtime.observers.child_writes import ChildWrite
from opkit._runtime.writer.field_managers import applied_by, with_untracked_owners
from opkit._runtime.writer.writer import Writer
from opkit.errors import Conflict, Forbidden, NotFound

# An apply ignores the resource version when it creates the object, and conflicts if one exists.
IF_ABSENT = {"resourceVersion": "1"}


class ApplyRequest(msgspec.Struct, eq=False):
    """Describe who applies which manifest."""

    writer: Writer
    resource: Resource
    body: Raw
    manager: str
    written_by: WrittenBy | None
    is_complete: bool
    """Whether the manifest stands for the whole child."""
    force: bool
    handled: str | None = None
    """The UID of the object being reconciled, unless the handler chose its own field manager."""
    on_write: Callable[[ChildWrite], None] | None = None
    """The callback for an accepted apply, unless that is known to have changed nothing."""
    with_nulls: Raw | None = None
    """The manifest before its unset fields were omitted, if it has any."""

    def controls(self, live: Raw) -> bool:
        return self.handled is not None and controlling_uid(live) == self.handled


class Attempt(msgspec.Struct, eq=False):
    """Describe one attempt to apply an object, given what is known about the stored one."""

    body: Raw
    precondition: Raw
    live: Raw | None = None
    """The stored object, if it was read."""
    is_ours: bool = False
    """Whether a forced apply may remove other managers' colliding fields from it."""
    is_adoption: bool = False
    obsolete: Sequence[FieldPath] = ()
    """The stored fields that the apply must remove, from any field manager."""
    needs_second_apply: bool = False


class Uncached(NamedTuple):
    """Describe a child that no watch covers, as its last apply has returned it."""

    precondition: Raw
    owner_uid: str
    has_origin: bool
    has_group: bool


class Planner(msgspec.Struct, eq=False):
    """Plan the attempts of an apply without an owner. A subclass adds marks and preconditions for an owner."""

    def may_stay_unowned(self, manifest: Raw, cached: Raw) -> bool:
        """Return whether a cached object may not get the manifest's owner."""
        return False

    def must_read(self, resource: Resource, cached: Sequence[Raw]) -> bool:
        """Return whether `before_overwrite` must get an object, whatever its cached state allows."""
        return False

    async def before_overwrite(self, request: ApplyRequest, live: Raw) -> Raw:
        """Return the state of an existing object for `plan`. Raises `ApiError` if it must not be written."""
        return live

    def plan_unread(self, manifest: Raw, cached: Sequence[Raw], known: Uncached | None) -> Attempt | None:
        """Plan an attempt from the cached or remembered object. Return `None` if it must be read first."""
        return Attempt(manifest, {})

    async def plan(self, request: ApplyRequest, live: Raw | None) -> Attempt:
        """Plan an attempt for an object that was just read. Raises `AlreadyOwned`, or another `ApiError`."""
        return Attempt(request.body, {}, live, is_ours=applied_by(live or {}, request.manager) is not None)

    def reporting(self, attempt: Attempt) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext()

    def summarize(self, manifest: Raw, sent: Raw, response: Raw) -> Uncached | None:
        """Return what `plan_unread` needs to know about an object that no watch covers."""
        return None


async def read_stored(writer: Writer, resource: Resource, body: Raw) -> Raw | None:
    """Return the current state of the object that a manifest names, or `None` if it does not exist."""
    try:
        try:
            return await get_if_allowed(writer.server, resource, body)
        except Forbidden:
            # An apply must work with the patch permission alone. An empty patch returns the object unchanged.
            writer.check_leading()
            return await writer.server.patch(resource, metadata(body)["name"], metadata(body).get("namespace"), {})
    except NotFound as error:
        if not error.is_about_an_object:
            raise
        return None


async def get_if_allowed(server: ClusterApi, resource: Resource, body: Raw) -> Raw:
    """Get the object that a manifest names, with a request that the operator's role need not allow."""
    with optional_request():
        return await server.get(resource, metadata(body)["name"], metadata(body).get("namespace"))


async def write_managed_fields(request: ApplyRequest, live: Raw, entries: list[Raw]) -> bool:
    """Replace a child's `managedFields`. Return `False` if the child has changed since it was read."""
    if not metadata(live).get("managedFields"):
        entries = with_untracked_owners(entries, live, request.body)
    patch = {"metadata": {"resourceVersion": metadata(live).get("resourceVersion"), "managedFields": entries}}
    return await patch_if_unchanged(request, live, patch, "merge")


async def patch_if_unchanged(request: ApplyRequest, live: Raw, patch: Raw | list[Raw], type: PatchType) -> bool:
    """Send a patch with a resource version. Return `False` if the child has changed since it was read."""
    meta = metadata(live)
    request.writer.check_leading()
    try:
        await request.writer.server.patch(
            request.resource, meta["name"], meta.get("namespace"), patch, type=type, manager=request.manager
        )
    except Conflict, NotFound:
        return False
    return True
