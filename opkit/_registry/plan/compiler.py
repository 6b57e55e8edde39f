"""
Compile the recorded decorator calls (declarations) into a `Plan`, or raise `RegistrationError` with all problems.

An invalid declaration still takes part in the other checks, so that one mistake is reported only once.
"""

import collections
import copy
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.names import DNS_LABEL, DOMAIN
from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import Settings
from opkit._crd.library_objects import is_typed_model
from opkit._registry.declarations.declarations import (
    Activity,
    ActivityDeclaration,
    AdmissionDeclaration,
    ClassDeclaration,
    ConvertDeclaration,
    Declaration,
    DeleteDeclaration,
    FilterDeclaration,
    FinalizerDeclaration,
    KopfDeclaration,
    Mistake,
    PermissionDeclaration,
    PollDeclaration,
    Problems,
    ReconcileDeclaration,
    ReferenceDeclaration,
    ResourceDeclaration,
    SecondaryDeclaration,
    TaskDeclaration,
)
from opkit._registry.declarations.signature import HandlerRole
from opkit._registry.plan import options, resources
from opkit._registry.plan.crd_ownership import unreconciled_crds
from opkit._registry.plan.crds import check_health_kind, compile_definitions, declared_classes, named_classes
from opkit._registry.plan.functions import annotated_types, compile_handler
from opkit._registry.plan.group import ResourceGroup
from opkit._registry.plan.parts import (
    ANY_KIND,
    AdmissionWebhook,
    ControllerPlan,
    Handler,
    KopfHandler,
    Permission,
    Reference,
    ResourcePlan,
)
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import group_of, rbac_name
from opkit._registry.plan.resources import named, without_primary_watches
from opkit._registry.plan.unsupported import find_problems
from opkit._registry.plan.webhooks import compile_conversions, compile_webhooks, missing_conversions
from opkit.errors import Problem, RegistrationError


def _with_chains(plans: Sequence[ResourcePlan], indirect: Sequence[Reference]) -> list[ResourcePlan]:
    """Add the plans' `chained` references. `indirect` are those of resources without a controller."""
    declared = [*(one for plan in plans for one in plan.references), *indirect]
    return [
        copy.replace(
            plan, chained=tuple(link for one in plan.references for link in _following(one, declared, [plan.resource]))
        )
        for plan in plans
    ]


def _following(
    last: Reference, declared: Sequence[Reference], passed: Sequence[ResourceSelector]
) -> Iterator[Reference]:
    """Yield the references that continue a chain, each before those that continue it in turn."""
    # A references function needs the whole object. A chain passes each resource once, so that a cycle ends.
    if last.watch.metadata_only or any(last.resource.may_equal(one) for one in passed):
        return
    for one in declared:
        if one.of.may_equal(last.resource):
            yield (link := copy.replace(one, via=last))
            yield from _following(link, declared, [*passed, last.resource])


def named_for_metrics(plans: Sequence[ResourcePlan]) -> tuple[ResourcePlan, ...]:
    """
    Return the plans with a unique `metrics_name` for each controller.

    The name is the user's `controller=` or, as in controller-runtime, the resource's name. The API group or the
    handler's name is added only if two names would clash.
    """
    wishes = [[list(_candidates(plan, controller)) for controller in plan.controllers] for plan in plans]
    uses = collections.Counter(name for names in wishes for one in names for name in one)
    return tuple(
        copy.replace(
            plan,
            controllers=tuple(
                copy.replace(controller, metrics_name=next((name for name in one if uses[name] == 1), one[-1]))
                for controller, one in zip(plan.controllers, names, strict=True)
            ),
        )
        for plan, names in zip(plans, wishes, strict=True)
    )


def _candidates(plan: ResourcePlan, controller: ControllerPlan) -> Iterator[str]:
    """Yield the candidates for a controller's name in metrics, preferred first. The last one is always unique."""
    name, group = plan.resource.name.lower(), plan.resource.group
    if controller.metrics_name:
        yield controller.metrics_name
    elif len(plan.controllers) == 1:
        yield name
        if group:
            yield f"{name}.{group}"
    yield f"{name}/{controller.name}"
    yield f"{plan.resource}/{controller.name}"


_RESOURCE = re.compile(f"{DNS_LABEL}(/[a-z]+)?")
_GROUP = re.compile(DOMAIN)
_VERB = re.compile(r"[a-z]+")

_READING = "get, list or watch"

# Common mistakes for RBAC verbs. Other unknown verbs are allowed, because they may be custom.
_NOT_VERBS = {
    "read": _READING,
    "view": _READING,
    "post": "create",
    "add": "create",
    "put": "update",
    "replace": "update",
    "write": "create, patch or update",
    "edit": "patch or update",
    "apply": "create and patch",
    "remove": "delete",
    "all": "an explicit list of verbs",
}

# RBAC can't restrict these verbs by resource name.
_NAMELESS = ("create", "deletecollection")


def permission(given: Mapping[str, Any]) -> Permission:
    """Validate the arguments of `@opkit.rbac`. Raises `TypeError` or `ValueError`."""
    words, group = given["resource"], given["group"]
    if len(words) == 1 and isinstance(words[0], type):
        selector = named(words)
        words, group = (selector.name,), group or selector.group
    resource, named_group = _resource(words)
    if named_group and group not in ("", named_group):
        raise ValueError(f"{words[0]!r} is in the group {named_group}, not {group!r}: remove group=")
    group = named_group or group
    if not isinstance(group, str) or (group and not _GROUP.fullmatch(group)):
        raise TypeError(f'group must be an API group, as in "apps", or "" for the core group, not {group!r}')
    known = group_of(resource.partition("/")[0])
    if not group and known:
        raise ValueError(f'{resource} are not in the core group: write "{rbac_name(known, resource)}"')
    verbs = _string_list(given["verbs"], "verbs")
    names = _string_list(given["names"], "names") if given["names"] is not None else ()
    _check_verbs(resource, verbs, names)
    namespace = given["namespace"]
    if namespace is not None and (not isinstance(namespace, str) or not _RESOURCE.fullmatch(namespace)):
        raise TypeError(f"namespace must be a valid namespace name, not {namespace!r}")
    return Permission(resource, verbs, group, names, namespace)


def _resource(words: tuple[Any, ...]) -> tuple[str, str | None]:
    """Return the plural with its subresource, and the API group, of a name such as `deployments.apps/scale`."""
    if len(words) == 1 and isinstance(words[0], str):
        name, slash, subresource = words[0].partition("/")
        resource = name.partition(".")[0] + slash + subresource
        if _RESOURCE.fullmatch(resource) or (name.startswith("*.") and not slash):
            return resource, ResourceSelector.parse(name, allows_wildcard=True).group if "." in name else None
    given = repr(words[0]) if len(words) == 1 else f"{len(words)} arguments"
    example = 'opkit.rbac("deployments.apps", verbs=["get"])'
    raise TypeError(f"rbac needs the plural of a resource, as in {example}, not {given}")


def _check_verbs(resource: str, verbs: tuple[str, ...], names: tuple[str, ...]) -> None:
    for verb in verbs:
        if verb in _NOT_VERBS:
            raise ValueError(f"{verb!r} is not a Kubernetes verb: use {_NOT_VERBS[verb]}")
        if not _VERB.fullmatch(verb):
            raise ValueError(f"{verb!r} is not a verb: list each one, as in verbs=['get', 'list']")
        if names and verb in _NAMELESS:
            raise ValueError(
                f"{verb} can't be limited to names: declare it for all {resource} in a separate opkit.rbac call"
            )


def _string_list(value: Any, what: str) -> tuple[str, ...]:
    """Validate a list of strings and return it sorted, without duplicates."""
    words = [value] if isinstance(value, str) or not isinstance(value, Iterable) else list(value)
    if not words or isinstance(value, str) or not all(isinstance(word, str) and word for word in words):
        raise TypeError(f"{what} must be a list of strings, not {value!r}")
    return tuple(sorted(set(words)))


# A placeholder for an invalid resource name, so that the rest of the declaration can be checked.
_UNREADABLE = ResourceSelector("unreadable", group="unreadable")

# Declarations that need a reconcile handler for their resource, with their names in messages.
_NOUNS: dict[type[Declaration], str] = {
    DeleteDeclaration: "delete handler",
    FilterDeclaration: "filter",
    FinalizerDeclaration: "finalizer",
    SecondaryDeclaration: "mapper of secondary objects",
    ReferenceDeclaration: "references function",
    PollDeclaration: "poll",
}

# Declarations whose positional arguments have a syntax of their own.
_NAMED_ELSEWHERE = (ClassDeclaration, ConvertDeclaration)

# Declarations whose positional arguments name a primary resource.
_NAMING_PRIMARY = (ReconcileDeclaration, DeleteDeclaration, FilterDeclaration, FinalizerDeclaration)

# Declarations that do not depend on a reconcile handler.
_APART = (
    ReconcileDeclaration,
    ActivityDeclaration,
    TaskDeclaration,
    ClassDeclaration,
    PermissionDeclaration,
    KopfDeclaration,
    AdmissionDeclaration,
    ConvertDeclaration,
)


def compile_plan(
    declarations: tuple[Declaration, ...], mistakes: Iterable[Mistake], settings: Settings | None = None
) -> Plan:
    """
    Compile a registry's recorded decorators into a `Plan`. `mistakes` are the invalid decorator calls.

    The handlers are also checked against `settings`: for example, a custom queue supports only one controller. Raises
    `RegistrationError` with all problems.
    """
    if settings is not None and settings.ignore_kopf_handlers:
        declarations = tuple(one for one in declarations if not isinstance(one, KopfDeclaration))
    compiler = _Compiler(declarations)
    for mistake in mistakes:
        compiler.problems.add(mistake.place, mistake.message)
    plan = compiler.plan()
    found = [*compiler.problems, *_index_problems(plan), *_protection_problems(plan)]
    if found := [*found, *find_problems(plan, settings or Settings())]:
        raise RegistrationError(found)
    # An operator without handlers would start, do nothing, and look healthy.
    if not (plan.resources or plan.kopf_handlers or plan.has_webhooks or plan.tasks):
        raise RegistrationError([_nothing_to_reconcile(declarations)])
    if found := list(unreconciled_crds(plan)):
        raise RegistrationError(found)
    return plan


def _index_problems(plan: Plan) -> Iterator[Problem]:
    """Report opkit handlers that still request a kopf index, because that parameter would receive the object."""
    indices = {one.name for one in plan.kopf_handlers if one.kind == "index"}
    for handler in plan.handlers() if indices else ():
        if (name := handler.object_argument) in indices:
            message = (
                f"{handler.name}() takes {name}, which is a kopf index, and opkit's handlers can't receive one; use "
                "@opkit.secondary, or rename the parameter if it is meant to be the object"
            )
            yield Problem(handler.file, handler.line, message)


def _protection_problems(plan: Plan) -> Iterator[Problem]:
    """Reject `protect=True` for a wildcard, because only a kind's own controller removes its finalizers."""
    for resource in (one for one in plan.resources if one.resource.is_wildcard):
        for function in (one.function for one in (*resource.references, *resource.chained) if one.protect):
            message = (
                f'{function.name}() has protect=True, but "{resource.resource}" can\'t protect objects, directly or '
                "through a chain, because the finalizer of a deleted kind would stay; remove it, or name each kind"
            )
            yield Problem(function.file, function.line, message)


def _nothing_to_reconcile(declarations: tuple[Declaration, ...]) -> Problem:
    message = "no handlers: nothing is decorated with @opkit.reconcile(...)"
    place = declarations[0].place if declarations else None
    return Problem(place.file, place.line, message) if place else Problem("", 0, message)


class _Compiler:
    """Group declarations by resource and compile each group."""

    def __init__(self, declarations: tuple[Declaration, ...]) -> None:
        self.problems = Problems()
        self._declarations = without_primary_watches(declarations, self.problems)
        self._named: dict[int, ResourceSelector] = {}
        self._groups: list[ResourceGroup] = []
        self._strays: list[ResourceGroup] = []

    def plan(self) -> Plan:
        self._name_resources()
        self._make_groups()
        indirect: list[tuple[ReferenceDeclaration, ResourceSelector]] = []
        # A second pass, because a finalizer or filter may be declared before its reconcile handler.
        for declaration in (one for one in self._declarations if not isinstance(one, _APART)):
            primary = self._primary(declaration)
            is_indirect = primary is not None and not any(one.resource.may_equal(primary) for one in self._groups)
            if is_indirect and primary is not None and self._named.get(id(declaration)) == ANY_KIND:
                why = '; "*" can\'t continue a chain of references'
                self.problems.add(declaration.place, self._no_handler(primary, declaration, why))
            elif isinstance(declaration, ReferenceDeclaration) and primary is not None and is_indirect:
                indirect.append((declaration, primary))
            else:
                self._place(declaration, primary)
        # Compile these groups only to report their problems.
        for strays in self._strays:
            strays.plan()
        classes = declared_classes(self._declarations)
        primaries = named_for_metrics(self._resources(indirect))
        definitions = compile_definitions(classes, primaries, self.problems)
        self._check_health_kinds([*definitions.bodies, *definitions.placeholders])
        converters = [one for one in self._declarations if isinstance(one, ConvertDeclaration)]
        conversions = compile_conversions(converters, definitions.bodies, primaries, self.problems)
        named = named_classes(self._declarations, ("of", "owns", "resource"))
        return Plan(
            resources=primaries,
            startup=self._activities(Activity.STARTUP),
            shutdown=self._activities(Activity.SHUTDOWN),
            logins=self._activities(Activity.LOGIN),
            probes=self._probes(),
            tasks=self._tasks(),
            permissions=self._permissions(),
            definitions=definitions.bodies,
            placeholder_crds=definitions.placeholders,
            classes=tuple(classes),
            notes=(*definitions.notes, *missing_conversions(definitions.bodies, conversions)),
            kopf_handlers=tuple(KopfHandler.of(one) for one in self._declarations if isinstance(one, KopfDeclaration)),
            webhooks=self._webhooks(definitions.bodies),
            conversions=conversions,
            names_kubernetes_models=any(map(is_typed_model, [*named, *annotated_types(self._declarations)])),
        )

    def _resources(self, indirect: Sequence[tuple[ReferenceDeclaration, ResourceSelector]]) -> list[ResourcePlan]:
        """Compile the primary resources. `indirect` are the references functions for resources without a controller."""
        references: list[Reference] = []
        for declaration, resource in indirect:
            group = ResourceGroup(resource, self.problems)
            group.take(declaration, self._named.get(id(declaration), _UNREADABLE))
            references += group.plan().references
        plans = _with_chains([group.plan() for group in self._groups], references)
        reached = {one.function for plan in plans for one in plan.chained}
        for (declaration, resource), reference in zip(indirect, references, strict=True):
            if reference.function not in reached:
                why = ", and to which no references function leads through a watch of whole objects"
                self.problems.add(declaration.place, self._no_handler(resource, declaration, why))
        return plans

    def _check_health_kinds(self, definitions: Sequence[dict[str, Any]]) -> None:
        for group in self._groups:
            for declaration in group.reconciles:
                if declaration.options.get("health") is True:
                    self.problems.attempt(declaration.place, check_health_kind, group.resource, definitions)

    def _no_handler(self, resource: ResourceSelector, declaration: Declaration, detail: str = "") -> str:
        message = f"a {_NOUNS[type(declaration)]} for {resource}, which has no reconcile handler{detail}"
        served = ", ".join(str(group.resource) for group in self._groups)
        return message + (f" (there are handlers for {served}; spell the resource the same way)" if served else "")

    def _webhooks(self, definitions: Sequence[dict[str, Any]]) -> tuple[AdmissionWebhook, ...]:
        found = [one for one in self._declarations if isinstance(one, AdmissionDeclaration)]
        selectors = [(one, self._named.get(id(one), _UNREADABLE)) for one in found]
        return compile_webhooks(selectors, [group.resource for group in self._groups], definitions, self.problems)

    def _name_resources(self) -> None:
        for declaration in self._declarations:
            if isinstance(declaration, ResourceDeclaration) and not isinstance(declaration, _NAMED_ELSEWHERE):
                takes_watch = isinstance(
                    declaration, (ReconcileDeclaration, SecondaryDeclaration, ReferenceDeclaration)
                )
                words = resources.without_watch(declaration.resource) if takes_watch else declaration.resource
                is_any = isinstance(declaration, ReferenceDeclaration) and resources.is_any(words)
                parse = resources.primary if isinstance(declaration, _NAMING_PRIMARY) else resources.named
                named = ANY_KIND if is_any else self.problems.attempt(declaration.place, parse, words)
                if named is not None:
                    self._named[id(declaration)] = named

    def _make_groups(self) -> None:
        """Create a `ResourceGroup` to collect the handlers of each resource that has a reconcile handler."""
        reconciles = [one for one in self._declarations if isinstance(one, ReconcileDeclaration)]
        found = resources.distinct(self._named[id(one)] for one in reconciles if id(one) in self._named)
        self._groups = [ResourceGroup(resource, self.problems) for resource in found]
        for declaration in reconciles:
            self._place(declaration, self._named.get(id(declaration)))

    def _place(self, declaration: Declaration, resource: ResourceSelector | None) -> None:
        """Add a handler or filter to the `ResourceGroup` of its primary resource."""
        group = self._group(resource, declaration) if resource is not None else None
        if group is None:
            # Use a throwaway group, so that the declaration's other problems are still reported.
            group = ResourceGroup(resource or _UNREADABLE, self.problems)
            self._strays.append(group)
        group.take(declaration, self._named.get(id(declaration), _UNREADABLE))

    def _group(self, resource: ResourceSelector, declaration: Declaration) -> ResourceGroup | None:
        """Return the group of a resource's handlers, or record a problem if none or several match."""
        found = [group for group in self._groups if group.resource.may_equal(resource)]
        if len(found) == 1:
            return found[0]
        if found:
            choice = " or ".join(str(group.resource) for group in found)
            message = f"{resource} may be {choice}: name the group and the version"
        else:
            message = self._no_handler(resource, declaration)
        self.problems.add(declaration.place, message)
        return None

    def _primary(self, declaration: Declaration) -> ResourceSelector | None:
        """Return the resource in a declaration's `of=`, or else the one that it names."""
        if isinstance(declaration, (SecondaryDeclaration, ReferenceDeclaration, PollDeclaration)):
            return self.problems.attempt(
                declaration.place, options.resource, declaration.of, "of", allows_wildcard=True
            )
        return self._named.get(id(declaration))

    def _activities(self, activity: Activity) -> tuple[Handler, ...]:
        return tuple(
            compile_handler(declaration, HandlerRole.ACTIVITY, self.problems)
            for declaration in self._declarations
            if isinstance(declaration, ActivityDeclaration) and declaration.activity is activity
        )

    def _tasks(self) -> tuple[Handler, ...]:
        found: dict[str, Handler] = {}
        for declaration in (one for one in self._declarations if isinstance(one, TaskDeclaration)):
            handler = compile_handler(declaration, HandlerRole.TASK, self.problems)
            # The name identifies the task in metrics, and as a field manager.
            if handler.name in found:
                self.problems.add(declaration.place, f"there already is a task {handler.name}(); rename this one")
            found[handler.name] = handler
        return tuple(found.values())

    def _permissions(self) -> tuple[Permission, ...]:
        found = (
            self.problems.attempt(declaration.place, permission, declaration.options)
            for declaration in self._declarations
            if isinstance(declaration, PermissionDeclaration)
        )
        return tuple(dict.fromkeys(one for one in found if one is not None))

    def _probes(self) -> tuple[tuple[str, Handler], ...]:
        found: dict[str, Handler] = {}
        for declaration in self._declarations:
            if isinstance(declaration, ActivityDeclaration) and declaration.activity is Activity.PROBE:
                handler = compile_handler(declaration, HandlerRole.ACTIVITY, self.problems)
                name = handler.name if declaration.id is None else declaration.id
                # The name becomes a key in the liveness response.
                self.problems.attempt(declaration.place, options.text, name, "id")
                if name in found:
                    self.problems.add(declaration.place, f"there already is a probe {name!r}; name this one with id=")
                found[name] = handler
        return tuple(found.items())
