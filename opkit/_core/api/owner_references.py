"""Read and compare owner references."""

from collections.abc import Sequence

from opkit._core.api.body import Raw, is_deleting, metadata, reference
from opkit._core.api.marks import is_kept, labeled_owner_of
from opkit.errors import AlreadyExists, AlreadyOwned


class AlreadyTaken(AlreadyOwned, AlreadyExists):
    """Report that a child exists and is someone else's. Handlers can catch `AlreadyOwned` or `AlreadyExists`."""


AlreadyTaken.__name__ = AlreadyOwned.__name__


def controller_of(raw: Raw) -> Raw | None:
    for one in references_of(raw):
        if one.get("controller"):
            return one
    return None


def references_of(raw: Raw) -> Sequence[Raw]:
    return (raw.get("metadata") or {}).get("ownerReferences") or ()


def controlling_uid(raw: Raw) -> str | None:
    """Return the UID in an object's owner label, or else that of its controlling owner."""
    return labeled_owner_of(raw) or (controller_of(raw) or {}).get("uid")


def deleting_owner(raw: Raw) -> str | None:
    """Return the UID of the one owner whose deletion would start that of an object."""
    if is_deleting(raw) or is_kept(raw):
        return None
    owners = {labeled_owner_of(raw), *(owner.get("uid") for owner in references_of(raw))} - {None}
    return owners.pop() if len(owners) == 1 else None


def is_deleted_by_finalizer(raw: Raw) -> bool:
    """Return whether opkit's finalizer, and not the garbage collector, deletes a child with its owner."""
    return labeled_owner_of(raw) is not None and not is_kept(raw)


def reference_to(raw: Raw, uid: str) -> Raw | None:
    for one in references_of(raw):
        if one.get("uid") == uid:
            return one
    return None


def qualified_kind(raw: Raw) -> str:
    group = str(raw.get("apiVersion")).rpartition("/")[0]
    return f"{raw.get('kind')}.{group}".removesuffix(".")


def has_same_name(one: Raw, other: Raw) -> bool:
    if one == other:
        return True
    keys = {(str(ref.get("apiVersion")).rpartition("/")[0], ref.get("kind"), ref.get("name")) for ref in (one, other)}
    return len(keys) == 1


def already_owned(child: Raw, controller: Raw, cls: type[AlreadyOwned] = AlreadyOwned) -> AlreadyOwned:
    return cls(
        f"{child.get('kind')} {reference(child)} is controlled by {controller.get('kind')} {controller.get('name')}; "
        "give the child another name, or remove that owner reference",
        details={"name": metadata(child).get("name"), "owner": dict(controller)},
    )
