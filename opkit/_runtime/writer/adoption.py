"""
Decide whether an existing object may get an owner reference, which lets Kubernetes delete it (rules 7.29 to 7.31).

Every write that would add one to an existing object asks `Adoption.decide` first.
"""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence

from opkit._client.transport.retries import has_unknown_outcome
from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.children import (
    GROUP_LABEL,
    INSTALLATION_LABEL,
    ORIGIN_ANNOTATION,
    group_of,
    installation_of,
    origin_of,
    remote_owner_of,
)
from opkit._core.api.resource import Resource
from opkit._runtime.writer.field_managers import managers_of_annotation, managers_of_label, managers_of_owner
from opkit.errors import AlreadyExists, AlreadyOwned, ApiError

logger = logging.getLogger("opkit.objects")

DATA_KINDS = frozenset(
    {
        ("", "namespaces"),
        ("", "persistentvolumeclaims"),
        ("", "persistentvolumes"),
        ("apiextensions.k8s.io", "customresourcedefinitions"),
    }
)
"""The kinds whose deletion destroys the data in them."""

_MARKS = (GROUP_LABEL, INSTALLATION_LABEL, ORIGIN_ANNOTATION)

_MAX_WARNED = 10_000


class AlreadyTaken(AlreadyOwned, AlreadyExists):
    """Report that a child exists and is someone else's. Handlers can catch `AlreadyOwned` or `AlreadyExists`."""


AlreadyTaken.__name__ = AlreadyOwned.__name__


@dataclasses.dataclass(eq=False, slots=True)
class Owner:
    """Describe the object that a manifest names as its owner."""

    body: Raw
    reference: Raw
    """The owner reference in the manifest."""
    is_terminating: Callable[[], Awaitable[bool]]
    """A function that reads the owner. It raises `ApiError` if that was deleted after the handler received it."""
    adopt: bool | None = None
    """The `adopt` argument of `cluster.sync`."""
    is_remote: bool = False
    """Whether the child can't have the reference, because of its namespace, and gets a label instead."""

    def owns(self, raw: Raw) -> bool:
        """Return whether an object names this owner."""
        return remote_owner_of(raw) == self.reference["uid"] if self.is_remote else has_reference(raw, self.reference)

    def adopts_any(self, resource: Resource, *, is_create_only: bool = False) -> bool:
        """Return whether such a child is adopted even if it is not on record as this owner's."""
        return not (is_create_only or resource.kind_key in DATA_KINDS) if self.adopt is None else self.adopt


class Decision(enum.Enum):
    """Name what a write does with its owner reference."""

    KEEP = enum.auto()
    """The object has the reference already, or does not exist yet."""
    ADOPT = enum.auto()
    OMIT = enum.auto()
    """The object is this operator's, but its owner is being deleted, or a user has removed the reference."""
    FOREIGN = enum.auto()
    """The object is someone else's, so it gets neither the reference nor the marks that would let opkit prune it."""


def controller_of(raw: Raw) -> Raw | None:
    """Return the owner reference of an object's controller."""
    for one in _references(raw):
        if one.get("controller"):
            return one
    return None


def _references(raw: Raw) -> Sequence[Raw]:
    return (raw.get("metadata") or {}).get("ownerReferences") or ()


def controlling_uid(raw: Raw) -> str | None:
    """Return the UID of the owner in another namespace that an object names, or else that of its controller."""
    return remote_owner_of(raw) or (controller_of(raw) or {}).get("uid")


def reference_to(raw: Raw, uid: str) -> Raw | None:
    """Return an object's owner reference with this UID."""
    for one in _references(raw):
        if one.get("uid") == uid:
            return one
    return None


def has_reference(raw: Raw, wanted: Raw) -> bool:
    """Return whether an object has an owner, and has it as its controller if the reference `wanted` says so."""
    found = reference_to(raw, wanted["uid"])
    return found is not None and bool(found.get("controller") or not wanted.get("controller"))


def has_same_name(one: Raw, other: Raw) -> bool:
    """Return whether two owner references have the same API group, kind and name."""
    if one == other:
        return True
    keys = {(str(ref.get("apiVersion")).rpartition("/")[0], ref.get("kind"), ref.get("name")) for ref in (one, other)}
    return len(keys) == 1


def already_owned(child: Raw, controller: Raw, cls: type[AlreadyOwned] = AlreadyOwned) -> AlreadyOwned:
    """Return the error for a child that another object controls."""
    return cls(
        f"{child.get('kind')} {reference(child)} is controlled by {controller.get('kind')} {controller.get('name')}; "
        "give the child another name, or remove that owner reference",
        details={"name": metadata(child).get("name"), "owner": dict(controller)},
    )


def without_owner(manifest: Raw, owner: Owner, decision: Decision) -> Raw:
    """Return a copy of a manifest without its reference to the owner and, for a foreign object, opkit's marks."""
    meta = dict(manifest["metadata"])
    meta["ownerReferences"] = [one for one in meta["ownerReferences"] if one["uid"] != owner.reference["uid"]]
    for part in ("labels", "annotations") if decision is Decision.FOREIGN else ():
        meta[part] = {key: value for key, value in (meta.get(part) or {}).items() if key not in _MARKS}
    return {**manifest, "metadata": {key: value for key, value in meta.items() if value not in ([], {})}}


class Adoption:
    """Recognize the objects that this operator has written, and decide on and report the adoption of objects."""

    def __init__(self, operator: str = "", installation: str | None = None) -> None:
        """Create the component. `installation` is the label value that tells operators with the default name apart."""
        self.operator = operator
        self.installation = installation
        self.post_event: Callable[[Raw, str], None] = lambda owner, message: None
        """A function that posts the Event for an adoption."""
        self._warned: set[str] = set()

    def origin(self, child: Raw, owner: Owner) -> str:
        """
        Return a child's origin annotation: `<operator>:<child>:<owner's kind and name>:<owner's UID>`.

        It survives a restore from a backup, but does not fit a copy under another name.
        """
        found = owner.reference
        return f"{self.operator}:{reference(child)}:{found.get('kind')}/{found.get('name')}:{found['uid']}"

    def has_synced(self, live: Raw) -> bool:
        """Return whether `cluster.sync` of an operator with this name and installation has written an object."""
        if remote_owner_of(live) is not None:
            return self.has_created(live)
        if group_of(live) is None or installation_of(live) not in (None, self.installation):
            return False
        return origin_of(live).startswith(f"{self.operator}:{reference(live)}:") or self._has_set_label(live)

    def has_created(self, live: Raw) -> bool:
        """Return whether this operator has set an object's origin annotation, which it does only in a creation."""
        managers = managers_of_annotation(live, ORIGIN_ANNOTATION)  # anyone can copy the annotation itself
        return (
            origin_of(live).startswith(f"{self.operator}:{reference(live)}:")
            and installation_of(live) in (None, self.installation)
            and any(one.startswith(f"{self.operator}/") for one in managers)
        )

    def has_foreign_owner(self, live: Raw, owner: Raw, manager: str) -> bool:
        """Return whether another client has given a synced child a second owner."""
        ours = managers_of_label(live, GROUP_LABEL) | {manager}
        others = [one["uid"] for one in metadata(live).get("ownerReferences") or () if one["uid"] != identity(owner)]
        return any((names := managers_of_owner(live, uid)) and names.isdisjoint(ours) for uid in others)

    def _has_set_label(self, live: Raw) -> bool:
        managers = managers_of_label(live, GROUP_LABEL)  # anyone can copy a label
        return not managers or any(one.startswith(f"{self.operator}/") for one in managers)

    def is_foreign(self, live: Raw, owner: Owner) -> bool:
        """Return whether an object is someone else's. Raises `AlreadyOwned` if it must not even be written."""
        if owner.is_remote:
            recorded, wanted = (origin.rpartition(":")[0] for origin in (origin_of(live), self.origin(live, owner)))
            if recorded != wanted or not self.has_created(live):
                raise _taken(live, f"opkit did not create it for {_name_of(owner)}; delete it, or rename the child")
            return False
        other = controller_of(live)
        if other is not None and has_same_name(other, owner.reference):
            return False  # a recreated owner inherits the child
        if other is not None and owner.reference.get("controller"):
            raise already_owned(live, other)
        recorded, wanted = (origin.rpartition(":")[0] for origin in (origin_of(live), self.origin(live, owner)))
        if self.has_synced(live) and recorded in ("", wanted):
            return False
        if owner.adopt is False:
            remedy = "give the child another name, or allow its adoption in cluster.sync(adopt=...)"
            raise _taken(live, f"is not on record as a child of {_name_of(owner)}; {remedy}")
        return True

    async def decide(self, resource: Resource, live: Raw, owner: Owner, *, is_create_only: bool = False) -> Decision:
        """Decide on the owner reference of an object that was just read. Raises `AlreadyOwned` or `ApiError`."""
        if owner.is_remote:
            return await self._decide_remote(live, owner)
        if has_reference(live, owner.reference):
            return Decision.KEEP
        is_foreign, is_unowned = self.is_foreign(live, owner), controller_of(live) is None
        if not owner.adopts_any(resource, is_create_only=is_create_only):
            if is_foreign and not is_create_only:  # using an existing object is what `create_only` is for
                self._warn(live, owner, "already exists, and is not on record as a child")
            if is_foreign:
                return Decision.FOREIGN
            if is_unowned and self._was_released(live, owner):
                self._warn(live, owner, "has lost its owner reference")
                return Decision.OMIT
        # Once the garbage collector has orphaned a child, nothing in the owner shows which deletion the user chose.
        if await owner.is_terminating() and (is_foreign or is_unowned):
            return Decision.FOREIGN if is_foreign else Decision.OMIT
        return Decision.ADOPT

    async def _decide_remote(self, live: Raw, owner: Owner) -> Decision:
        self.is_foreign(live, owner)  # raises unless it is the child of an owner with this name
        if origin_of(live) == self.origin(live, owner):
            return Decision.KEEP
        if await owner.is_terminating():
            raise _taken(live, f"can't be adopted, because {_name_of(owner)} is being deleted")
        return Decision.ADOPT

    def _was_released(self, live: Raw, owner: Owner) -> bool:
        """Return whether a synced child had this very owner, so that someone must have removed the reference."""
        if origin := origin_of(live):
            return origin == self.origin(live, owner) and self._has_set_label(live)
        child, parent = (metadata(raw).get("creationTimestamp") or "" for raw in (live, owner.body))
        return child >= parent  # the child of an earlier release

    @contextlib.contextmanager
    def reporting(self, decision: Decision, child: Raw, owner: Owner | None) -> Iterator[None]:
        """Log an adoption and post it as an Event about the owner, unless the write in the block is rejected."""
        is_rejected = False
        try:
            yield
        except ApiError as error:
            is_rejected = not has_unknown_outcome(error)
            raise
        finally:
            if decision is Decision.ADOPT and owner is not None and not is_rejected:
                what = f"{child.get('kind')} {reference(child)}"
                message = f"Adopting {what}, which already exists; it will be deleted with {_name_of(owner)}."
                logger.info("%s", message)
                self.post_event(owner.body, message)

    def _warn(self, live: Raw, owner: Owner, problem: str) -> None:
        if identity(live) in self._warned or metadata(owner.body).get("deletionTimestamp"):
            return
        if len(self._warned) >= _MAX_WARNED:
            self._warned.clear()
        self._warned.add(identity(live))
        logger.warning(
            "%s %s %s. It is not adopted, so it is never pruned, or deleted with %s. To adopt it, use "
            "cluster.sync(..., adopt=True).",
            live.get("kind"),
            reference(live),
            problem,
            _name_of(owner),
        )


def _taken(live: Raw, detail: str) -> AlreadyTaken:
    message = f"{live.get('kind')} {reference(live)} already exists, and {detail}"
    return AlreadyTaken(message, details={"name": metadata(live).get("name")})


def _name_of(owner: Owner) -> str:
    return f"{owner.reference.get('kind')} {reference(owner.body)}"
