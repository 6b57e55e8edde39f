"""
Keep a finalizer from creating a dependent while the garbage collector processes its object's dependents.

The collector would delete the new object in a foreground deletion, and leave it behind in an orphan deletion. Once it
has removed its own finalizer, a new dependent lasts exactly as long as its owner.
"""

import dataclasses

from opkit._core.api.body import Raw, finalizers, identity, metadata
from opkit._core.api.owner_references import reference_to
from opkit._core.api.resource import Resource
from opkit._runtime.writer.writer import Writer

_COLLECTOR_ACTIONS = {"foregroundDeletion": "delete", "orphan": "orphan"}


class FinalizerPostponed(BaseException):
    """End a finalizer call early. It passes `except Exception`, so that no cleanup goes on without its backup."""


def reason_to_wait(owner: Raw, dependent: Raw) -> str | None:
    """Return why a dependent of a terminating owner can't be created yet, or `None` if it can."""
    meta = metadata(dependent)
    name = meta.get("name") or meta.get("generateName")
    for finalizer, action in _COLLECTOR_ACTIONS.items():
        if finalizer in finalizers(owner):
            return (
                f"the garbage collector would {action} the new {dependent['kind']} {name} while its owner has the "
                f"finalizer {finalizer}"
            )
    return None


@dataclasses.dataclass(eq=False, slots=True)
class CollectorWait:
    """Record whether one finalizer call for a terminating object must be repeated after the garbage collector."""

    resource: Resource
    owner: Raw
    reason: str | None = None
    """Why the call was postponed. It stays set even if the handler catches the exception."""

    def covers(self, manifest: Raw) -> bool:
        """Return whether a manifest describes a dependent of the terminating object."""
        return reference_to(manifest, identity(self.owner)) is not None

    async def find_reason(self, writer: Writer, dependent: Raw) -> str | None:
        """Return why a dependent can't be created in this call, if it can't. Raises `ApiError`."""
        # Even if the collector has finished since, the handler may rely on children that are now gone.
        if reason := reason_to_wait(self.owner, dependent):
            return reason
        # A second delete request can change the policy, and the cache may not show that yet.
        return reason_to_wait(await writer.refresh(self.resource, self.owner), dependent)

    def postpone(self, reason: str) -> FinalizerPostponed:
        self.reason = reason
        return FinalizerPostponed(reason)
