"""Compile the declarations of one resource into a `ResourcePlan`."""

import copy
import functools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from opkit._core.api.health import READY
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import FieldSelector, LabelSelector
from opkit._core.api.watch import EVERYTHING, WatchOptions
from opkit._registry.declarations.arguments import NEED_CONTENT
from opkit._registry.declarations.declarations import (
    Declaration,
    DeleteDeclaration,
    FilterDeclaration,
    FinalizerDeclaration,
    PollDeclaration,
    Problems,
    ReconcileDeclaration,
    ReferenceDeclaration,
    SecondaryDeclaration,
)
from opkit._registry.declarations.signature import HandlerRole
from opkit._registry.plan import options
from opkit._registry.plan.functions import (
    chooser_for,
    compile_filters,
    compile_handler,
    compile_watch_filters,
    compile_when,
    declared_filter,
)
from opkit._registry.plan.model_choice import typed_function
from opkit._registry.plan.parts import (
    ANCHORS,
    ANY_KIND,
    ControllerPlan,
    Filters,
    Finalizer,
    Handler,
    Poll,
    Reference,
    ResourcePlan,
    Secondary,
)
from opkit._registry.predicates.expressions import function_name


class ResourceGroup:
    """Collect the handlers and filters of one primary resource, and compile them into a `ResourcePlan`."""

    def __init__(self, resource: ResourceSelector, problems: Problems) -> None:
        self.resource = resource
        self.problems = problems
        self.reconciles: list[ReconcileDeclaration] = []
        self.deletes: list[DeleteDeclaration] = []
        self.filters: list[FilterDeclaration] = []
        self.finalizers: list[FinalizerDeclaration] = []
        self.secondaries: list[tuple[ResourceSelector, SecondaryDeclaration]] = []
        self.references: list[tuple[ResourceSelector, ReferenceDeclaration]] = []
        self.polls: list[PollDeclaration] = []

    def take(self, declaration: Declaration, resource: ResourceSelector) -> None:
        """Add a handler or filter. `resource` is the one in its decorator, which may be secondary."""
        match declaration:
            case ReconcileDeclaration():
                self.reconciles.append(declaration)
            case DeleteDeclaration():
                self.deletes.append(declaration)
            case FilterDeclaration():
                self.filters.append(declaration)
            case FinalizerDeclaration():
                self.finalizers.append(declaration)
            case SecondaryDeclaration():
                self.secondaries.append((resource, declaration))
            case ReferenceDeclaration():
                self.references.append((resource, declaration))
            case PollDeclaration():
                self.polls.append(declaration)

    def plan(self) -> ResourcePlan:
        """Compile this resource's declarations into its plan, recording any problems."""
        names = [self._name(declaration) for declaration in self.reconciles]
        for declared in self.filters:
            self._check_controller_name(declared, f"filter.{declared.kind}", names)
        # Also check filters that name an unknown controller, to report their own problems.
        filters = [(declared.controller, declared_filter(declared, self.problems)) for declared in self.filters]
        deletes = self._delete_handlers(names)
        controllers = tuple(
            self._controller(
                declaration,
                name,
                [compiled for controller, compiled in filters if controller in (None, name)],
                deletes.get(name),
            )
            for declaration, name in zip(self.reconciles, names, strict=True)
        )
        self._find_duplicates(controllers)
        self._check_health(controllers)
        references = [self._reference(resource, one) for resource, one in self.references]
        plan = ResourcePlan(
            resource=self.resource,
            controllers=controllers,
            finalizers=self._finalizers(),
            secondaries=tuple(self._secondary(resource, one) for resource, one in self.secondaries),
            polls=tuple(self._poll(one) for one in self.polls),
            references=tuple(one for one in references if one.resource != ANY_KIND),
            any_references=tuple(one for one in references if one.resource == ANY_KIND),
        )
        for controller, declaration in zip(controllers, self.reconciles, strict=True):
            for problem in _metadata_only_problems(controller, plan) if controller.metadata_only else ():
                self.problems.add(declaration.place, problem)
        return plan

    def _name(self, declaration: ReconcileDeclaration) -> str:
        default = function_name(declaration.function)
        if declaration.controller is None:
            return default
        return self.problems.attempt(declaration.place, options.text, declaration.controller, "controller") or default

    def _check_controller_name(
        self, declaration: FilterDeclaration | DeleteDeclaration, what: str, names: list[str]
    ) -> bool:
        """
        Return whether a declaration's `controller=` names an existing controller, and record a problem if not.

        The result is true for a resource without any controller, because that problem is reported elsewhere.
        """
        if declaration.controller is None or not names or declaration.controller in names:
            return True
        self.problems.add(
            declaration.place,
            f"@opkit.{what}: {self.resource} has no controller {declaration.controller!r};"
            f" the controllers are: {', '.join(dict.fromkeys(names))}",
        )
        return False

    def _delete_handlers(self, names: list[str]) -> dict[str, Handler]:
        found: dict[str, DeleteDeclaration] = {}
        handlers: dict[str, Handler] = {}
        for declaration in self.deletes:
            handler = compile_handler(declaration, HandlerRole.DELETE, self.problems)
            # A missing or unknown controller has already been reported.
            if not names or not self._check_controller_name(declaration, "delete", names):
                continue
            if declaration.controller is None and len(names) > 1:
                self.problems.add(
                    declaration.place,
                    f"the delete handler {handler.name} must name its controller, since {self.resource}"
                    f" has several: set controller= to one of {', '.join(dict.fromkeys(names))}",
                )
                continue
            name = names[0] if declaration.controller is None else declaration.controller
            if name in found:
                self.problems.add(
                    declaration.place,
                    f"the controller {name!r} of {self.resource} already has a delete handler"
                    f" ({found[name].place}); call both from one function",
                )
            found[name], handlers[name] = declaration, handler
        return handlers

    def _controller(
        self,
        declaration: ReconcileDeclaration,
        name: str,
        filters: Iterable[Filters],
        delete: Handler | None,
    ) -> ControllerPlan:
        place, attempt = declaration.place, self.problems.attempt
        if declaration.label_selector and declaration.field_selector:
            self.problems.add(
                place,
                "label_selector and field_selector can't be combined; use two controllers, or require both with "
                "@opkit.reconcile(opkit.watch(..., label_selector=..., field_selector=...))",
            )
        checked: dict[str, Any] = {
            option: attempt(place, check, declaration.options[option]) for option, check in options.CONTROLLER.items()
        }
        watch = self._watch(declaration)
        checked["label_selector"] = _both(LabelSelector.parse, checked["label_selector"], watch.label_selector)
        checked["field_selector"] = _both(FieldSelector.parse, checked["field_selector"], watch.field_selector)
        reconcile = compile_handler(declaration, HandlerRole.RECONCILE, self.problems)
        filters_of = functools.partial(compile_watch_filters, declaration=declaration, problems=self.problems)
        owned = attempt(place, options.watched, declaration.owns, "owns", filters_of)
        if checked["cross_namespace"] and owned == ():
            self.problems.add(place, "cross_namespace=True applies to the kinds in owns=, which is empty; list them")
        if checked["cross_namespace"] and checked["terminating"]:
            self.problems.add(
                place,
                "with terminating=True, the handler would recreate the children that cross_namespace=True deletes; "
                "give the two options to separate controllers",
            )
        if checked["throttle_key"] is not None:
            chooser = chooser_for(declaration, self.problems, declaration.resource)
            checked["throttle_key"] = typed_function(checked["throttle_key"], chooser)
        if checked["health"]:
            checked["error_condition"] = checked["error_condition"] or READY
        named = tuple(one for one in owned or () if one.resource != ANY_KIND)
        return ControllerPlan(
            name=name,
            resource=self.resource,
            reconcile=reconcile,
            on_invalid=self._on_invalid(declaration, reconcile),
            metrics_name=name if declaration.controller is not None else "",
            delete=delete,
            filters=compile_filters(declaration, filters, self.problems),
            when=compile_when(declaration, self.problems),
            owned=(*named, ANCHORS) if owned and checked["cross_namespace"] else named,
            owned_any=next((one for one in owned or () if one.resource == ANY_KIND), None),
            metadata_only=watch.metadata_only,
            **checked,
        )

    def _on_invalid(self, declaration: ReconcileDeclaration, reconcile: Handler) -> Handler | None:
        if declaration.on_invalid is None:
            return None
        if not reconcile.typed:
            self.problems.add(
                declaration.place,
                f"on_invalid handles validation failures, but {reconcile.name}() has no typed parameters",
            )
        declaration = copy.replace(declaration, function=declaration.on_invalid)
        return compile_handler(declaration, HandlerRole.INVALID, self.problems)

    def _check_health(self, controllers: tuple[ControllerPlan, ...]) -> None:
        """Report the uses of `health=True` that can't take effect."""
        earlier: list[ControllerPlan] = []
        for controller, declaration in zip(controllers, self.reconciles, strict=True):
            if not controller.health:
                continue
            if controller.error_condition != READY:
                self.problems.add(
                    declaration.place,
                    f"health=True reports errors in Ready, not in {controller.error_condition}; remove error_condition",
                )
            if first := next((other for other in earlier if _selects_all_of(other, controller)), None):
                self.problems.add(
                    declaration.place,
                    f"{first.name} already reports the health of these objects; give {controller.name} "
                    'error_condition="Ready" instead of health=True, or divide the objects with selectors or when=',
                )
            earlier.append(controller)

    def _find_duplicates(self, controllers: tuple[ControllerPlan, ...]) -> None:
        """Report duplicate controller names, and handlers registered twice with the same selectors."""
        for index, (controller, declaration) in enumerate(zip(controllers, self.reconciles, strict=True)):
            for earlier, first in zip(controllers[:index], self.reconciles, strict=False):
                # Registering one function with different selectors is allowed.
                if declaration.function == first.function and _selectors(controller) == _selectors(earlier):
                    self.problems.add(
                        declaration.place,
                        f"{controller.reconcile.name}() is already registered for {self.resource} with the"
                        f" same selectors ({first.place})",
                    )
                    break
                if controller.name == earlier.name:
                    self.problems.add(
                        declaration.place,
                        f"{self.resource} already has a controller {controller.name!r} ({first.place});"
                        " name this one with controller=",
                    )
                    break

    def _finalizers(self) -> tuple[Finalizer, ...]:
        found: dict[str, FinalizerDeclaration] = {}
        finalizers = []
        for declaration in self.finalizers:
            place, attempt = declaration.place, self.problems.attempt
            handler = compile_handler(declaration, HandlerRole.FINALIZER, self.problems)
            when = compile_when(declaration, self.problems)
            order = attempt(place, options.order, declaration.order) or 0
            group = self.resource.group
            name = attempt(place, options.finalizer_name, declaration.name, declaration.function, group)
            if name is not None and name in found:
                self.problems.add(
                    place,
                    f"{self.resource} already has a finalizer {name!r} ({found[name].place}); rename this one",
                )
            elif name is not None:
                found[name] = declaration
                is_named = declaration.name is not None
                finalizers.append(Finalizer(name=name, handler=handler, when=when, order=order, is_named=is_named))
        # The sort is stable, so equal `order` values keep their declaration order.
        return tuple(sorted(finalizers, key=lambda finalizer: finalizer.order))

    def _secondary(self, resource: ResourceSelector, declaration: SecondaryDeclaration) -> Secondary:
        return Secondary(
            resource=resource,
            of=self.resource,
            mapper=compile_handler(declaration, HandlerRole.SECONDARY, self.problems),
            filters=compile_filters(declaration, (), self.problems),
            watch=self._watch(declaration),
        )

    def _reference(self, resource: ResourceSelector, declaration: ReferenceDeclaration) -> Reference:
        function = compile_handler(declaration, HandlerRole.REFERENCES, self.problems)
        protect = self.problems.attempt(declaration.place, options.flag, declaration.protect, "protect") is True
        selects_namespaces = self.problems.attempt(
            declaration.place, options.flag, declaration.namespace_selectors, "namespace_selectors"
        )
        crosses = self.problems.attempt(declaration.place, options.flag, declaration.cross_namespace, "cross_namespace")
        if resource == ANY_KIND and (protect or selects_namespaces):
            option = "protect" if protect else "namespace_selectors"
            self.problems.add(declaration.place, f'{option}=True can\'t be combined with "*"; name the resource')
        elif protect and selects_namespaces:
            self.problems.add(
                declaration.place,
                "protect=True can't be combined with namespace_selectors=True, because only named objects can be "
                "protected; return the names from a function of their own",
            )
        return Reference(
            resource,
            function,
            of=self.resource,
            watch=self._watch(declaration),
            protect=protect,
            filters=compile_filters(declaration, (), self.problems),
            namespace_selectors=bool(selects_namespaces),
            cross_namespace=bool(crosses),
        )

    def _watch(self, declaration: Declaration) -> WatchOptions:
        return self.problems.attempt(declaration.place, options.watch, declaration.resource) or EVERYTHING

    def _poll(self, declaration: PollDeclaration) -> Poll:
        place, attempt = declaration.place, self.problems.attempt
        each = attempt(place, options.flag, declaration.each, "each") is True
        if declaration.interval is None:
            self.problems.add(place, "@opkit.poll needs interval=, in seconds")
        interval = attempt(place, options.duration, declaration.interval, "interval", off="polling can't be turned off")
        role = HandlerRole.POLL_OF_WILDCARD if self.resource.is_wildcard else HandlerRole.POLL
        return Poll(
            of=self.resource,
            interval=interval or 0.0,
            each=each,
            handler=compile_handler(declaration, HandlerRole.POLL_EACH if each else role, self.problems),
        )


def _both(parse: Callable[[str], object], first: str | None, second: str | None) -> str | None:
    """Return a selector in canonical form that requires two optional selectors."""
    return str(parse(f"{first},{second}")) if first and second else first or second


def _selects_all_of(first: ControllerPlan, second: ControllerPlan) -> bool:
    """Return whether the first controller certainly reconciles every object that the second does."""
    has_selector = first.label_selector or first.field_selector
    return first.when in (None, second.when) and (not has_selector or _selectors(first) == _selectors(second))


def _selectors(controller: ControllerPlan) -> tuple[str | None, str | None]:
    return controller.label_selector, controller.field_selector


def _metadata_only_problems(controller: ControllerPlan, resource: ResourcePlan) -> Iterator[str]:
    """Yield the conflicts of a metadata-only controller with its own options and with the rest of its resource."""
    for what in _needs_of_content(controller, resource):
        yield f"metadata_only=True caches no spec or status, but {what}; remove that, or watch whole objects"
    if not all(other.metadata_only for other in resource.controllers):
        for what in _shared_functions(resource):
            yield (
                f"{what} would get whole objects from one controller of {resource.resource}, and only metadata from "
                "another; set metadata_only=True for all of them, or for none"
            )


def _needs_of_content(controller: ControllerPlan, resource: ResourcePlan) -> Iterator[str]:
    if controller.error_condition and not controller.health:
        yield "error_condition= needs the status"
    # Every controller of a resource takes part in these two.
    for other in resource.controllers:
        if other.health:
            yield f"{other.name} has health=True"
        if other.external_fields:
            yield f"{other.name} has external_fields="
    yield from (f"{handler.name}() takes 'external'" for handler in resource.external_handlers)
    handlers = [controller.reconcile, controller.on_invalid, controller.delete]
    handlers += [reference.function for reference in (*resource.references, *resource.any_references)]
    handlers += [poll.handler for poll in resource.polls]
    for handler in filter(None, handlers):
        yield from (f"{handler.name}() takes {name!r}" for name in _content_parameters(handler))
    for poll in resource.polls:
        handler = poll.handler
        # Nothing would keep a poll from writing its partial body back.
        if poll.each and _takes_body(handler):
            yield f"the poll {handler.name}() takes the whole object"


def _content_parameters(handler: Handler) -> list[str]:
    """Return the parameters that would show an absent spec or status as empty, or as its defaults."""
    typed = {argument.parameter for argument in handler.typed if not argument.is_kubernetes_object}
    return sorted(typed | (handler.arguments & NEED_CONTENT))


def _shared_functions(resource: ResourcePlan) -> Iterator[str]:
    """Yield the functions that get their object from the cache of any controller."""
    yield from (f"when= of {finalizer.name}" for finalizer in resource.finalizers if finalizer.when is not None)
    references = (*resource.references, *resource.any_references)
    yield from (f"{reference.function.name}()" for reference in references if _takes_body(reference.function))


def _takes_body(handler: Handler) -> bool:
    return bool(handler.object_argument or handler.typed or handler.takes_all or "body" in handler.arguments)
