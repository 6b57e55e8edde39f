"""
The parts of a plan, as values: handlers, controllers, finalizers, the resources that they are for.
"""

from __future__ import annotations

import dataclasses
import inspect
from collections.abc import Callable, Iterator
from typing import Any

from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import ReconcileStrategy
from opkit._core.reconcile.retry import Retry
from opkit._registry.declarations.declarations import FROM_SETTINGS, FromSettings
from opkit._registry.declarations.signature import TypedArgument
from opkit._registry.predicates.expressions import Filter


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Handler:
    """
    A function of the author, and what it wants to be given.

    `arguments` are the names that the runtime knows and the signature asks for; `object_argument` is the one
    parameter that receives the object under a name of the author's choice; `clients` maps parameters to the
    client library that their annotation asks for (`"kubernetes"` or `"pykube"`).
    """

    function: Callable[..., Any]
    name: str
    file: str
    line: int
    is_async: bool
    arguments: frozenset[str] = frozenset()
    object_argument: str | None = None
    clients: tuple[tuple[str, str], ...] = ()
    typed: tuple[TypedArgument, ...] = ()
    """Parameters that receive the object, or a part of it, as a type of the author's."""
    takes_all: bool = False
    """The signature ends in `**kwargs`: everything that the runtime knows is passed."""
    is_global: bool = False
    """The function is its module's global of that name, so it is looked up there when it is called."""

    def wants_all(self, function: Callable[..., Any]) -> bool:
        """Return whether the handler takes `**kwargs`."""
        return self.takes_all

    def resolve(self) -> Callable[..., Any]:
        """
        The function to call now.

        Looked up in its module each time, so that a test that patches the module patches the operator.
        """
        if self.is_global:
            # A name that is gone from its module (`del`) still means the function that was declared.
            found: Callable[..., Any] = globals_of(self.function).get(self.function.__name__, self.function)
            return found
        return self.function


def globals_of(function: Any) -> dict[str, Any]:
    """Return the globals of the module that defines a function, and not those of its decorator."""
    return getattr(inspect.unwrap(function) if hasattr(function, "__wrapped__") else function, "__globals__", {})


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Finalizer:
    """A cleanup that must succeed before an object may go."""

    name: str
    handler: Handler
    when: Filter | None = None
    order: int = 0


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Filters:
    """The author's filters of one controller, each composed to a single one; `None` accepts."""

    add: Filter | None = None
    update: Filter | None = None
    delete: Filter | None = None
    generic: Filter | None = None


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ControllerPlan:
    """
    One reconcile handler with all that belongs to it.

    Where an option is `None`, and for `timeout` and `resync` where it is `FROM_SETTINGS`, the settings decide.
    """

    name: str
    resource: ResourceSelector
    reconcile: Handler
    on_invalid: Handler | None = None
    """Called for objects that do not fit the types of `reconcile`."""
    metrics_name: str = ""
    """Its name in metrics and in what is told outside: no other controller of the plan has it."""
    delete: Handler | None = None
    label_selector: str | None = None
    field_selector: str | None = None
    default_filters: bool = True
    filters: Filters = Filters()
    when: Filter | None = None
    """A condition on the object, asked before every run."""
    owns: tuple[ResourceSelector, ...] = ()
    strategy: ReconcileStrategy | None = None
    retry: Retry | None = None
    resync: float | FromSettings | None = FROM_SETTINGS
    """Seconds after the last run; `None` is off."""
    timeout: float | FromSettings | None = FROM_SETTINGS
    """Seconds for one run; `None` is off."""


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Secondary:
    """Secondary objects, and the function that maps one of them to the primary objects it concerns."""

    resource: ResourceSelector
    of: ResourceSelector
    mapper: Handler
    filters: Filters = Filters()


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Poll:
    """A function that fetches outside state every `interval` seconds, for all primary objects or for each."""

    of: ResourceSelector
    interval: float
    each: bool
    handler: Handler


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class ResourcePlan:
    """
    One resource as the author names it, with its controllers.

    `finalizers` are in the order in which they run. Where the author names one resource in several ways,
    `resource` holds the most that all of them say.
    """

    resource: ResourceSelector
    controllers: tuple[ControllerPlan, ...]
    finalizers: tuple[Finalizer, ...] = ()
    secondaries: tuple[Secondary, ...] = ()
    polls: tuple[Poll, ...] = ()


@dataclasses.dataclass(frozen=True, slots=True)
class Permission:
    """
    What the author says that handlers need to be allowed.

    `names` limits it to these objects, `namespace` to one namespace; without one it holds wherever the operator serves.
    """

    resource: str
    verbs: tuple[str, ...]
    group: str = ""
    names: tuple[str, ...] = ()
    namespace: str | None = None

    def __str__(self) -> str:
        resource = f"{self.resource}.{self.group}" if self.group else self.resource
        names = f" {', '.join(self.names)}" if self.names else ""
        where = f" in {self.namespace}" if self.namespace is not None else ""
        return f"{', '.join(self.verbs)} {resource}{names}{where}"


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Parts:
    """All parts of a plan, as `Plan` has them."""

    resources: tuple[ResourcePlan, ...] = ()
    startup: tuple[Handler, ...] = ()
    shutdown: tuple[Handler, ...] = ()
    logins: tuple[Handler, ...] = ()
    probes: tuple[tuple[str, Handler], ...] = ()
    permissions: tuple[Permission, ...] = ()
    definitions: tuple[dict[str, Any], ...] = ()
    """The bodies of the CustomResourceDefinitions that typed classes make."""
    notes: tuple[str, ...] = ()
    """What an author should know of these definitions."""

    def named_resources(self) -> Iterator[ResourceSelector]:
        """All resources that are watched, as the author names them: primary and secondary ones."""
        for plan in self.resources:
            yield plan.resource
            for controller in plan.controllers:
                yield from controller.owns
            yield from (secondary.resource for secondary in plan.secondaries)

    def handlers(self) -> Iterator[Handler]:
        """All functions that may ask for a client of another library: those for objects, and polls."""
        for plan in self.resources:
            for controller in plan.controllers:
                yield controller.reconcile
                if controller.delete is not None:
                    yield controller.delete
            yield from (finalizer.handler for finalizer in plan.finalizers)
            yield from (poll.handler for poll in plan.polls)
