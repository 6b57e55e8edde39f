"""Hold what a process remembers about children. Losing any of it only costs requests, or keeps a child longer."""

import dataclasses
import math
import time
from collections.abc import Callable, Collection
from typing import NamedTuple

from opkit._core.api.body import Raw, identity, is_deleting
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.config.switches import Switches
from opkit._runtime.apply.state import ApplyState, bounded, name_key
from opkit._runtime.children.reports import Reports
from opkit._runtime.children.rules.marks import Marks
from opkit._runtime.children.rules.own_finalizers import OwnFinalizers
from opkit._runtime.children.rules.ownership import Author


@dataclasses.dataclass(eq=False, slots=True)
class Lifetime:
    """Record why an owner may still need its finalizer and its anchor. Times are on the monotonic clock."""

    listed_by: set[str] = dataclasses.field(default_factory=set)
    """The field managers of the controllers that list a cross-namespace child, which need not exist yet."""
    is_listed_now: bool = False
    """Whether the current run has listed one."""
    unconfirmed_until: float = -math.inf
    """Until when a write without a response may still create one."""
    next_check: float | None = None
    """When to repeat a search that has found a child or has failed, if no secondary object changes before."""
    deleted_anchors: frozenset[str] = frozenset()
    """The UIDs of the anchors that were last deleted, which the cache may still have."""


class Relabeled(NamedTuple):
    resource: Resource
    child: Raw
    """Its metadata, because the label may take it out of a watch's selector."""
    due: float
    owner_generation: int | None


@dataclasses.dataclass(eq=False, slots=True)
class ChildrenState:
    """Store the operator's identity, and what all of its handler calls share."""

    applies: ApplyState = dataclasses.field(default_factory=ApplyState)
    author: Author = dataclasses.field(default_factory=Author)
    now: Callable[[], float] = time.monotonic
    switches: Switches = dataclasses.field(default_factory=Switches)
    namespace_patterns: Collection[str] = ()
    declared: Collection[ResourceSelector] = ()
    """The resources that decorators name."""
    has_default_name: bool = False
    """Whether another operator may have the same name and field managers."""
    has_name_conflict: bool = False
    """Whether such an operator has claimed a child."""
    finalizers: OwnFinalizers = dataclasses.field(default_factory=OwnFinalizers)
    reports: Reports = dataclasses.field(default_factory=Reports)
    resources: dict[tuple[str, str], Resource] = dataclasses.field(default_factory=dict)
    """By API version and kind: the resource that `sync` has last discovered."""
    synced: dict[int, None] = dataclasses.field(default_factory=bounded)
    """The hashed UIDs of the children that this process has listed, and that another operator may list too."""
    given_origin: dict[str, None] = dataclasses.field(default_factory=bounded)
    """The UIDs of the existing children to which `cluster.apply` has added `opkit/origin`."""
    relabeled: dict[str, dict[str, Relabeled]] = dataclasses.field(default_factory=bounded)
    """By the UIDs of owner and child: the children that are deleted unless another operator claims them."""
    postponed: dict[tuple[str, str], int] = dataclasses.field(default_factory=bounded)
    """By owner UID, and group or child UID: the number of consecutive runs during which the owner has changed."""
    lifetimes: dict[str, Lifetime] = dataclasses.field(default_factory=bounded)
    """By owner UID: what is known about its cross-namespace children."""

    def forget(self, resource: Resource, raw: Raw, is_deleted: bool) -> None:
        """Forget a child or an owner that is no longer cached. Unless `is_deleted`, it may have left a selector."""
        uid = identity(raw)
        self.applies.forget(name_key(resource, raw["metadata"]), uid)
        self.reports.forget(uid)
        self.synced.pop(hash(uid), None)
        self.given_origin.pop(uid, None)
        for key in [key for key in self.postponed if uid in key]:
            del self.postponed[key]
        if is_deleted or is_deleting(raw):  # the finalizers of an unselected object still need these
            self.relabeled.pop(uid, None)
            self.lifetimes.pop(uid, None)

    def lifetime_of(self, owner: Raw) -> Lifetime:
        """Return the record of an owner's cross-namespace children, and create it if needed."""
        if identity(owner) not in self.lifetimes:
            self.lifetimes[identity(owner)] = Lifetime()
        return self.lifetimes[identity(owner)]

    def author_for(self, child: Raw, marks: Marks) -> Author:
        """Return whom a child's marks should name. Another's are replaced only once, or the two would alternate."""
        operator, installation = self.author
        if self.was_synced(child) and marks.provenance is not None:
            operator = marks.provenance.operator
        may_alternate = self.was_synced(child) and not (installation and marks.is_installation_restored)
        if may_alternate or (installation is None and self.has_default_name):
            installation = marks.installation or installation
        return Author(operator, installation)

    def note_synced(self, owner: Raw, child: Raw) -> None:
        if (key := hash(identity(child))) not in self.synced:
            self.synced[key] = None
        if self.relabeled:
            self.pop_relabeled(owner, child)

    def was_synced(self, child: Raw) -> bool:
        return hash(identity(child)) in self.synced

    def pop_relabeled(self, owner: Raw, child: Raw) -> Relabeled | None:
        if (children := self.relabeled.get(identity(owner))) is None:
            return None
        found = children.pop(identity(child), None)
        if not children:
            del self.relabeled[identity(owner)]
        return found
