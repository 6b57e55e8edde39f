"""Decide how a listed child is written (rule 7.30), and what happens to an unlisted one (rule 13.15). No I/O."""

import dataclasses
import enum
from collections.abc import Collection
from typing import NamedTuple

from opkit._core.api.children import obsolete_label_value
from opkit._runtime.children.rules.marks import RELEASED, RETAINED, Marks, Relation

_SAME_NAME = (Relation.OWNER, Relation.PREDECESSOR)


class WriteAction(enum.Enum):
    OWN = enum.auto()
    """It is new, or belongs to the owner already."""
    ADOPT = enum.auto()
    RETAIN = enum.auto()
    RELEASE = enum.auto()
    """It gets no owner, and a record of that."""
    ORPHAN = enum.auto()
    """It gets no owner now, but a recreated one may adopt it."""
    USE = enum.auto()
    """It is someone else's, and gets neither an owner nor marks."""
    REJECT = enum.auto()
    READ_OWNER = enum.auto()
    """The decision depends on whether the owner is being deleted."""


class ChildOptions(NamedTuple):
    """Describe what a handler has declared about a child."""

    group: str | None = None
    """The value of its group label, or `None` outside `cluster.sync`."""
    adopt: bool | None = None
    holds_data: bool = False
    is_create_only: bool = False
    is_retained: bool = False
    is_cross_namespace: bool = False
    controls: bool = True
    """Whether the owner is to be the controlling one."""
    adds_origin: bool = True
    """Whether `cluster.apply` adds `opkit/origin` to a child that needs no other change of its ownership."""

    @property
    def needs_marks_to_adopt(self) -> bool:
        if self.adopt is not None:
            return not self.adopt
        return self.holds_data or self.is_create_only or self.controls

    @property
    def usual_action(self) -> WriteAction:
        return WriteAction.RETAIN if self.is_retained else WriteAction.OWN


def is_own(marks: Marks, *, is_cross_namespace: bool, controls: bool = True) -> bool:
    """Return whether an existing object is the owner's child, for a write and for `secondary()` alike."""
    if marks.may_be_other_kind or (marks.controller is Relation.OTHER and controls):
        return False
    if is_cross_namespace:
        return marks.synced_for in _SAME_NAME and marks.is_from_other_namespace
    return marks.synced_for in _SAME_NAME or marks.controller in _SAME_NAME or (marks.has_reference and not controls)


def is_released(marks: Marks) -> bool:
    """Return whether a user may have released a detached child: with `opkit/keep`, or by removing its reference."""
    return marks.keep != RETAINED and (marks.keep is not None or marks.synced_for is Relation.OWNER)


def decide_write(marks: Marks, options: ChildOptions, is_terminating: bool | None = None) -> WriteAction:
    """Decide on an existing object. `is_terminating` is about the owner, which must be read after the object."""
    if marks.controller is Relation.OTHER and options.controls:
        return WriteAction.REJECT
    if not is_own(marks, is_cross_namespace=options.is_cross_namespace, controls=options.controls):
        return _decide_foreign(marks, options, is_terminating)
    if _stays_kept(marks, options):
        return WriteAction.RELEASE
    if options.is_cross_namespace:
        is_attached = marks.synced_for is Relation.OWNER
    else:
        is_attached = marks.has_reference and (marks.controller is Relation.OWNER or not options.controls)
    if is_attached and marks.keep is None:
        return options.usual_action
    return _decide_detached(marks, options, is_terminating)


def _decide_foreign(marks: Marks, options: ChildOptions, is_terminating: bool | None) -> WriteAction:
    if options.is_cross_namespace or options.adopt is False:
        return WriteAction.REJECT
    if not (options.adopt or marks.is_applied_without_marks):
        return WriteAction.REJECT
    if marks.is_from_other_namespace and options.controls and not options.adopt:
        return WriteAction.REJECT
    if options.needs_marks_to_adopt or _stays_kept(marks, options):
        return WriteAction.USE
    if options.is_retained:
        return WriteAction.RETAIN
    if marks.keep is not None and not options.adopt:
        return WriteAction.USE
    if is_terminating is None:
        return WriteAction.READ_OWNER
    return WriteAction.USE if is_terminating else WriteAction.ADOPT


def _stays_kept(marks: Marks, options: ChildOptions) -> bool:
    """Return whether an object has an `opkit/keep` annotation that this write can't undo."""
    if marks.keep == RETAINED:
        return options.group is None  # only `sync` says whether a child is retained
    if marks.keep == RELEASED:
        return not options.adopt
    return marks.keep is not None


def would_undo_users_keep(marks: Marks, options: ChildOptions) -> bool:
    """Return whether a user has given a child one of opkit's values of `opkit/keep`, which this write would remove."""
    if not marks.has_foreign_keep or marks.keep is None or marks.synced_for not in _SAME_NAME:
        return False
    return not (_stays_kept(marks, options) or (marks.keep == RETAINED and options.is_retained))


def _decide_detached(marks: Marks, options: ChildOptions, is_terminating: bool | None) -> WriteAction:
    """Decide on one of our children that would not be deleted with the owner."""
    is_unowned = marks.controller is Relation.NONE and marks.keep is None
    was_released = is_unowned and _may_be_released(marks, options)
    if options.is_retained and (is_terminating or not was_released):
        return WriteAction.RETAIN
    if is_terminating is None:
        return WriteAction.READ_OWNER
    if not is_terminating:
        return WriteAction.RELEASE if was_released else WriteAction.ADOPT
    if marks.keep is not None:
        return WriteAction.RELEASE
    if options.is_cross_namespace:
        return WriteAction.REJECT
    # Once the garbage collector has orphaned a child, nothing in the owner shows which deletion the user chose.
    return WriteAction.ORPHAN if is_unowned else WriteAction.ADOPT


def _may_be_released(marks: Marks, options: ChildOptions) -> bool:
    """Return whether an unowned child may have been released, as opposed to restored or orphaned."""
    if marks.is_origin_reverted:
        return True  # the rollback may have removed a user's `opkit/keep`, which holds even with `adopt=True`
    has_lost_reference = marks.synced_for is Relation.OWNER and (marks.is_origin_reverted or not marks.is_restored)
    return options.needs_marks_to_adopt and has_lost_reference


def is_deleted_with_owner(marks: Marks) -> bool:
    """Return whether the garbage collector or opkit's finalizer would delete a child for its owner."""
    return marks.controller in _SAME_NAME and (marks.has_reference or marks.keep is None)


def is_origin_evidence(marks: Marks, action: WriteAction) -> bool:
    """Return whether only the field manager of `opkit/origin` shows a release, until `opkit/keep` is stored."""
    return action is WriteAction.RELEASE and marks.keep is None and marks.is_origin_reverted


def needs_origin(marks: Marks, action: WriteAction, options: ChildOptions) -> bool:
    """Return whether `cluster.apply` writes `opkit/origin` to an existing child."""
    if action is WriteAction.USE or is_origin_evidence(marks, action):
        return False
    if marks.group is not None:  # `sync` maintains the annotation, but an apply under its field manager would remove it
        return marks.is_origin_applied
    if action is not WriteAction.OWN or marks.synced_for is not Relation.NONE:
        return True
    # Two operators that apply to one child would replace each other's origin in every run.
    return options.adds_origin and marks.provenance is None


class PruneAction(enum.Enum):
    IGNORE = enum.auto()
    REPORT_INSTALLATION = enum.auto()
    REPORT_RESTORED = enum.auto()
    REPORT_SHARED_NAME = enum.auto()
    RELABEL = enum.auto()
    """It gets another group label, which any other operator that lists it restores."""
    RELEASE = enum.auto()
    ORPHAN = enum.auto()
    DELETE = enum.auto()

    @property
    def is_write(self) -> bool:
        return self in (PruneAction.RELABEL, PruneAction.RELEASE, PruneAction.ORPHAN, PruneAction.DELETE)


@dataclasses.dataclass(slots=True)
class PruneContext:
    """Describe what decides on an unlisted object, apart from its marks."""

    group: str | None = None
    """The group label that is pruned, or `None` for all."""
    installation: str | None = None
    other_controllers: Collection[str] = ()
    """The owner's other controllers that have synced the object."""
    holds_data: bool = False
    is_referred_to: bool = False
    """Whether a references function names the object for its owner."""
    is_retained_by_policy: bool = False
    """Whether its `helm.sh/resource-policy` retains it."""
    is_orphan_deletion: bool = False
    may_be_shared: bool = False
    """Whether another operator with the default name may want the object."""
    is_only_operator: bool = False
    """Whether a test has declared that there is no such operator."""
    is_exempt: bool = False
    """Whether the object is being deleted already, or a concurrent call has listed it."""


def decide_prune(marks: Marks, context: PruneContext) -> PruneAction:
    if context.is_exempt or marks.controller is not Relation.OWNER or marks.synced_for is Relation.NONE:
        return PruneAction.IGNORE
    is_in_group = context.group is None or marks.group in (context.group, obsolete_label_value(context.group))
    if marks.keep == RETAINED and context.is_retained_by_policy and is_in_group and not context.other_controllers:
        return PruneAction.RELEASE  # its handler does not know that it stays, and may wait for it to go
    if marks.keep is not None:  # in any group, because its own may never be synced again
        return PruneAction.RELEASE if marks.has_reference else PruneAction.IGNORE
    if not is_in_group or context.other_controllers:
        return PruneAction.IGNORE
    may_be_shared = context.may_be_shared and not context.is_only_operator
    is_ambiguous = may_be_shared and marks.installation is None and not marks.is_restored
    if is_ambiguous and not context.holds_data:
        return PruneAction.RELABEL
    if context.is_referred_to or context.is_retained_by_policy:
        return PruneAction.RELEASE
    if marks.installation not in (None, context.installation):
        return PruneAction.REPORT_INSTALLATION
    if marks.is_restored:
        return PruneAction.REPORT_RESTORED
    if is_ambiguous:
        return PruneAction.REPORT_SHARED_NAME  # the other operator may be down
    return PruneAction.ORPHAN if marks.has_second_owner or context.is_orphan_deletion else PruneAction.DELETE


def decide_unshared(marks: Marks, context: PruneContext) -> PruneAction:
    """Decide on an unlisted object that no other operator wants."""
    return decide_prune(marks, dataclasses.replace(context, may_be_shared=False))


def is_pruned_only_in_tests(marks: Marks, context: PruneContext) -> bool:
    """Return whether only `is_only_operator` allows pruning an object."""
    production = dataclasses.replace(context, is_only_operator=False)
    return context.is_only_operator and decide_prune(marks, production) is PruneAction.REPORT_SHARED_NAME
