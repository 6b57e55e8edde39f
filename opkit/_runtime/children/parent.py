"""Describe the object whose children a handler syncs."""

import dataclasses
from collections.abc import Awaitable, Callable, Collection, Sequence

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._registry.plan.parts import Watched
from opkit._runtime.children.marks import Marks
from opkit._runtime.dynamic.kinds import DynamicKinds
from opkit._runtime.writer.own_writes import OwnWrite


@dataclasses.dataclass(eq=False, slots=True)
class Parent:
    """Describe the handled object and its controller, as far as `cluster.sync` needs them."""

    resource: Resource
    raw: Raw
    own_writes: Sequence[OwnWrite]
    controller: str
    manager: str
    finalizer_manager: str
    is_reconciling: bool
    """Whether the reconcile handler is running, as opposed to a finalizer, a delete handler or `on_invalid`."""
    owned: Sequence[Watched]
    dynamic: Sequence[DynamicKinds]
    """The dynamic kinds of each controller with `owns="*"` whose children the handler may write."""
    other_managers: Callable[[], Collection[str]]
    """A function that returns the field managers of this operator's other controllers that reconcile the object."""
    find: Callable[[str], Awaitable[Sequence[tuple[Resource, Raw]]]]
    """A function that returns the known children that may match a label selector."""
    count_children: Callable[[], int | None]
    """A function that returns at least the number of children that `find` would, or `None` if only that can tell."""
    referenced: Callable[[Resource], Collection[tuple[str | None, str]] | None]
    """A function that returns the namespaces and names that the object refers to in a kind, or `None` if unknown."""
    requeue: Callable[[float], object]
    namespaces: Collection[str | None]
    """The watched namespaces. `None` stands for the whole cluster."""
    crosses_namespaces: bool
    may_attach: Callable[[Raw], bool]
    """A function that returns whether this operator would ever remove a finalizer that it adds to an object now."""

    def other_controllers(self, marks: Marks) -> Collection[str]:
        """Return the field managers of the object's other controllers that have synced a child."""
        if not self.is_reconciling:
            return ()  # any of the controllers may call a finalizer
        managers = marks.synced_by
        if self.manager in marks.attached_by:
            managers &= marks.attached_by  # any other one has only called a finalizer of an earlier owner
        return managers.intersection(self.other_managers()) - {self.manager}
