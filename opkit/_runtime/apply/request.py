"""Describe an apply, and the attempts to send it."""

import contextlib
import dataclasses
from collections.abc import Callable, Sequence
from typing import NamedTuple

from opkit._core.api.body import Raw
from opkit._core.api.owner_references import controlling_uid
from opkit._core.api.resource import Resource
from opkit._kubemodel.field_sets import FieldPath
from opkit._runtime.writer.field_managers import applied_by

# An apply ignores the resource version when it creates the object, and conflicts if one exists.
IF_ABSENT = {"resourceVersion": "1"}


@dataclasses.dataclass(eq=False, slots=True)
class ApplyRequest:
    """Describe who applies which manifest."""

    resource: Resource
    body: Raw
    manager: str
    handled: str | None
    """The UID of the object being reconciled, unless the handler chose its own field manager."""
    is_complete: bool
    """Whether the manifest stands for the whole child."""
    fence: Callable[[], None]
    """A function to call before each write. It raises if this replica is no longer the leader."""
    force: bool
    with_nulls: Raw | None = None
    """The manifest before its unset fields were omitted, if it has any."""

    def controls(self, live: Raw) -> bool:
        """Return whether the reconciled object is a child's controller."""
        return self.handled is not None and controlling_uid(live) == self.handled


@dataclasses.dataclass(eq=False, slots=True)
class Attempt:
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


class Planner:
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
        """Return the context in which an attempt is sent."""
        return contextlib.nullcontext()

    def summarize(self, manifest: Raw, sent: Raw, response: Raw) -> Uncached | None:
        """Return what `plan_unread` needs to know about an object that no watch covers."""
        return None
