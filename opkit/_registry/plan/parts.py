"""Define the immutable parts of an operator's compiled `Plan`: handlers, controllers, finalizers and resources."""

import dataclasses
import inspect
from collections.abc import Callable, Hashable, Iterator
from typing import Any

import msgspec

from opkit._core.api.body import Body
from opkit._core.api.marks import ANCHOR_LABEL
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import LabelSelector
from opkit._core.api.watch import EVERYTHING, WatchOptions
from opkit._core.config.settings import ReconcileStrategy
from opkit._core.reconcile.retry import Retry
from opkit._registry.declarations.declarations import FROM_SETTINGS, ClassDeclaration, FromSettings, KopfDeclaration
from opkit._registry.declarations.signature import TypedArgument
from opkit._registry.predicates.expressions import Filter


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Handler:
    """
    Describe a user's function and the arguments that it requests.

    `arguments` are the built-in arguments in its signature. `object_argument` is the parameter that receives the object
    under a custom name. `clients` pairs parameters with their client library, such as `"pykube"`.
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
    """The parameters that receive the object, or a part of it, as a typed model."""
    takes_all: bool = False
    """Whether the signature has `**kwargs`, so that all available arguments are passed."""
    module_globals: dict[str, Any] | None = dataclasses.field(default=None, repr=False)
    """Set if the function is a module global, which is looked up again for each call."""
    resource_class: type | None = None
    """The class with which the decorator names the resource, if it uses one."""

    def resolve(self) -> Callable[..., Any]:
        """Return the function to call. It is looked up in its module each time, so that tests can patch it."""
        if self.module_globals is not None:
            # If the name was deleted from the module, use the declared function.
            found: Callable[..., Any] = self.module_globals.get(self.function.__name__, self.function)
            return found
        return self.function


def globals_of(function: Any) -> dict[str, Any]:
    """Return the globals of the module that defines a function, and not those of its decorator."""
    return getattr(inspect.unwrap(function) if hasattr(function, "__wrapped__") else function, "__globals__", {})


class Finalizer(msgspec.Struct, frozen=True, eq=False):
    name: str
    handler: Handler
    when: Filter | None = None
    order: int = 0
    is_named: bool = True
    """Whether the name is the author's, and not derived from that of the function."""
    is_builtin: bool = False
    """Whether it is opkit's own, which is removed even without `finalizers.auto_detach`."""
    accompanies: tuple[Finalizer, ...] = ()
    """For opkit's own: the finalizers with which it is attached. Otherwise, only `cluster.sync` attaches it."""


class Filters(msgspec.Struct, frozen=True):
    """Store one controller's filters, combined by event type. A filter of `None` accepts all events of that type."""

    add: Filter | None = None
    update: Filter | None = None
    delete: Filter | None = None
    generic: Filter | None = None


class Watched(msgspec.Struct, frozen=True):
    """Name a secondary resource, with the options of its watch and the filters for its events."""

    resource: ResourceSelector
    watch: WatchOptions = EVERYTHING
    filters: Filters = Filters()

    def __str__(self) -> str:
        return f"{self.resource} ({self.watch})" if self.watch != EVERYTHING else str(self.resource)


ANY_KIND = ResourceSelector("*")
"""The kinds that are known only at run time."""

ANCHORS = Watched(
    ResourceSelector("controllerrevisions", group="apps", version="v1"), WatchOptions(ANCHOR_LABEL, None, True)
)
"""The watch that `cross_namespace=True` adds to `owns`, for the objects that reveal an orphan deletion."""

NAMESPACES = Watched(ResourceSelector("namespaces", group=""), WatchOptions(metadata_only=True))
"""The watch that `namespace_selectors=True` adds."""


class ControllerPlan(msgspec.Struct, frozen=True, eq=False):
    """
    Describe one controller: its reconcile handler, filters and options.

    An option of `None` (or `FROM_SETTINGS` for `timeout` and `resync`) means that the settings apply.
    """

    name: str
    resource: ResourceSelector
    reconcile: Handler
    on_invalid: Handler | None = None
    """The handler to call for objects that fail validation against the reconcile handler's models."""
    metrics_name: str = ""
    """The controller's name in metrics and reports, unique within the plan."""
    delete: Handler | None = None
    label_selector: str | None = None
    field_selector: str | None = None
    default_filters: bool = True
    filters: Filters = Filters()
    when: Filter | None = None
    """The `when=` condition that an object must meet to be reconciled, checked before every reconcile."""
    owned: tuple[Watched, ...] = ()
    """The watches that the option `owns` declares."""
    owned_any: Watched | None = None
    """The options and filters for the other kinds of children, if `owns` has `"*"`."""
    cross_namespace: bool = False
    strategy: ReconcileStrategy | None = None
    retry: Retry | None = None
    resync: float | FromSettings | None = FROM_SETTINGS
    """Seconds after its last reconcile until an unchanged object is reconciled again; `None` disables resync."""
    timeout: float | FromSettings | None = FROM_SETTINGS
    """The time limit for one reconcile, in seconds; `None` means no limit."""
    min_interval: float | None = None
    """The least number of seconds between the starts of an object's reconciles."""
    error_condition: str | None = None
    """The type of the status condition that reports failed reconciles."""
    throttle_key: Callable[[Body], Hashable] | None = None
    """The function that tells which objects `opkit.Throttled` delays together."""
    external_fields: tuple[str, ...] | None = None
    """The status fields that are declared to hold the IDs of external resources."""
    health: bool = False
    """Whether the controller reports its objects' health. Its error condition is then `Ready`."""
    metadata_only: bool = False
    terminating: bool = False
    """Whether the reconcile handler is also called for objects that are being deleted."""

    def watch(self, *, is_shared: bool) -> WatchOptions:
        """Return the options of the controller's watch. Only a watch without a field selector can be shared."""
        labels = None if is_shared and self.field_selector is None else self.label_selector
        return WatchOptions(labels, self.field_selector, self.metadata_only)

    @property
    def owns(self) -> tuple[ResourceSelector, ...]:
        return tuple(dict.fromkeys(one.resource for one in self.owned))


class Secondary(msgspec.Struct, frozen=True, eq=False):
    """Describe a secondary resource, and the function that maps its objects to primary objects."""

    resource: ResourceSelector
    of: ResourceSelector
    mapper: Handler
    filters: Filters = Filters()
    watch: WatchOptions = EVERYTHING


class Reference(msgspec.Struct, frozen=True, eq=False):
    """Describe a watched secondary resource, and the function that names the objects that a primary refers to."""

    resource: ResourceSelector
    function: Handler
    of: ResourceSelector
    watch: WatchOptions = EVERYTHING
    protect: bool = False
    via: Reference | None = None
    """In a chain, the reference that leads to the objects for which the function is called."""
    filters: Filters = Filters()
    namespace_selectors: bool = False
    cross_namespace: bool = False
    """With `"*"`: whether a namespaced object may refer to another namespace."""


class Poll(msgspec.Struct, frozen=True, eq=False):
    """Describe a handler that polls external state every `interval` seconds. With `each`, it is called per object."""

    of: ResourceSelector
    interval: float
    each: bool
    handler: Handler


class ResourcePlan(msgspec.Struct, frozen=True, eq=False):
    """
    Describe one primary resource and its controllers.

    `finalizers` are in execution order. `resource` combines the group and version from all decorators that name the
    resource.
    """

    resource: ResourceSelector
    controllers: tuple[ControllerPlan, ...]
    finalizers: tuple[Finalizer, ...] = ()
    secondaries: tuple[Secondary, ...] = ()
    polls: tuple[Poll, ...] = ()
    references: tuple[Reference, ...] = ()
    any_references: tuple[Reference, ...] = ()
    """The references to `"*"`, which are not among `references`."""
    chained: tuple[Reference, ...] = ()
    """The references of the referenced resources, each after the one that it continues."""

    @property
    def external_handlers(self) -> list[Handler]:
        handlers = [one for controller in self.controllers for one in (controller.reconcile, controller.on_invalid)]
        handlers += [finalizer.handler for finalizer in self.finalizers]
        return [one for one in handlers if one is not None and "external" in one.arguments]

    @property
    def relations(self) -> tuple[Secondary | Reference, ...]:
        """Return the secondary resources that a user's function relates to this resource."""
        return (*self.secondaries, *self.references, *self.chained)

    @property
    def selects_namespaces(self) -> bool:
        """Return whether a references function may select namespaces by their labels."""
        return any(reference.namespace_selectors for reference in (*self.references, *self.chained))


class Permission(msgspec.Struct, frozen=True):
    """
    Describe an RBAC permission from `@opkit.rbac`.

    `names` restricts it to specific objects. Without `namespace`, it applies to all watched namespaces.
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


class KopfHandler(msgspec.Struct, frozen=True, eq=False):
    """Describe a handler that was registered with a kopf decorator, and that opkit hosts."""

    kind: str
    """The decorator's name, such as `create`, `timer` or `startup`."""
    name: str
    """kopf's ID of the handler."""
    function: Callable[..., Any]
    file: str
    line: int
    resource: ResourceSelector | None
    """The handler's resource, or `None` unless it names exactly one."""
    target: str
    """A description of the handler's resources, which is empty for startup, cleanup, login and probe handlers."""
    source: Any
    """The kopf adapter's record of the handler."""

    @classmethod
    def of(cls, declaration: KopfDeclaration) -> KopfHandler:
        source, place = declaration.source, declaration.place
        name = source.handler.id
        return cls(
            source.kind, name, declaration.function, place.file, place.line, source.resource, source.target, source
        )

    @property
    def is_webhook(self) -> bool:
        return self.kind in ("validate", "mutate")

    @property
    def needs_watch(self) -> bool:
        return bool(self.target) and not self.is_webhook


class AdmissionWebhook(msgspec.Struct, frozen=True, eq=False):
    """Describe a validating or mutating handler, with the options of its decorator."""

    kind: str
    """`validate` or `mutate`."""
    name: str
    resource: ResourceSelector
    handler: Handler
    operations: tuple[str, ...] = ("create", "update")
    subresource: str | None = None
    on_failure: str = "fail"
    timeout: int = 5
    when: Filter | None = None
    label_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    """The namespaces in which the webhook applies, among the installation's or, with `all_namespaces`, among all."""
    match: tuple[str, ...] = ()
    dry_run_safe: bool = True
    again: bool = False
    all_namespaces: bool = False

    @property
    def path(self) -> str:
        return f"/{self.kind}/{self.name}"


class Converter(msgspec.Struct, frozen=True, eq=False):
    """Describe a function that converts an object from the API version `source` to `target`."""

    source: str
    target: str
    handler: Handler


class ConversionWebhook(msgspec.Struct, frozen=True, eq=False):
    group: str
    plural: str
    converters: tuple[Converter, ...]
    has_health: bool = False
    """Whether a controller of the kind has `health=True`."""

    @property
    def name(self) -> str:
        """Return the name of the CRD."""
        return f"{self.plural}.{self.group}"

    @property
    def path(self) -> str:
        return f"/convert/{self.name}"

    @property
    def versions(self) -> list[str]:
        return list(dict.fromkeys(version for one in self.converters for version in (one.source, one.target)))

    def route(self, source: str, target: str) -> tuple[Converter, ...] | None:
        """Return the shortest chain of functions from one version to another, or `None` if there is none."""
        routes: dict[str, tuple[Converter, ...]] = {source: ()}
        reached = [source]
        for version in reached:
            for one in self.converters:
                if one.source == version and one.target not in routes:
                    routes[one.target] = (*routes[version], one)
                    reached.append(one.target)
        return routes.get(target)


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Parts:
    """Define the fields of `Plan`, in a base class that the printing code can import without a cycle."""

    resources: tuple[ResourcePlan, ...] = ()
    startup: tuple[Handler, ...] = ()
    shutdown: tuple[Handler, ...] = ()
    logins: tuple[Handler, ...] = ()
    probes: tuple[tuple[str, Handler], ...] = ()
    tasks: tuple[Handler, ...] = ()
    permissions: tuple[Permission, ...] = ()
    definitions: tuple[dict[str, Any], ...] = ()
    """The CRD manifests generated from typed classes."""
    notes: tuple[str, ...] = ()
    """Warnings for the user about the generated CRDs."""
    kopf_handlers: tuple[KopfHandler, ...] = ()
    """The hosted kopf handlers."""
    webhooks: tuple[AdmissionWebhook, ...] = ()
    """The admission webhooks, in declaration order."""
    conversions: tuple[ConversionWebhook, ...] = ()
    classes: tuple[ClassDeclaration, ...] = ()
    """The declarations of the typed classes."""
    names_kubernetes_models: bool = False
    """Whether a decorator or a parameter's annotation names a model of the `kubernetes` client."""

    @property
    def has_webhooks(self) -> bool:
        """Return whether there are admission or conversion webhooks, not counting those of kopf."""
        return bool(self.webhooks or self.conversions)

    @property
    def has_only_webhooks(self) -> bool:
        """Return whether nothing needs a leader."""
        return self.has_webhooks and not (self.resources or self.kopf_handlers or self.tasks)

    @property
    def has_dynamic_kinds(self) -> bool:
        """Return whether `owns=` or a references function has `"*"`."""
        return any(plan.any_references or any(one.owned_any for one in plan.controllers) for plan in self.resources)

    @property
    def has_wildcards(self) -> bool:
        """Return whether a reconcile handler is for all kinds of an API group."""
        return any(plan.resource.is_wildcard for plan in self.resources)

    def named_resources(self) -> Iterator[ResourceSelector]:
        for plan in self.resources:
            yield plan.resource
            for controller in plan.controllers:
                yield from controller.owns
            yield from (relation.resource for relation in plan.relations)
            if plan.selects_namespaces:
                yield NAMESPACES.resource

    def handlers(self) -> Iterator[Handler]:
        """Yield the reconcile, delete, finalizer, poll and webhook handlers, and the tasks."""
        for plan in self.resources:
            for controller in plan.controllers:
                yield controller.reconcile
                if controller.delete is not None:
                    yield controller.delete
            yield from (finalizer.handler for finalizer in plan.finalizers)
            yield from (poll.handler for poll in plan.polls)
        yield from self.tasks
        yield from (one.handler for one in self.webhooks)
        yield from (one.handler for conversion in self.conversions for one in conversion.converters)
