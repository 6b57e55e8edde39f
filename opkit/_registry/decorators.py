"""
The decorators: what authors write above their functions.

Each notes what it was given and where it stands, and returns the function unchanged. None raises for what an
author wrote: the compiler tells all problems together.

The decorator of typed classes, which tells what resource their objects are.
"""

from __future__ import annotations

import datetime
import functools
import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar

from opkit._core.api.body import Body
from opkit._core.config.settings import ReconcileStrategy
from opkit._core.crd.objects import Object, equip
from opkit._core.reconcile.retry import Retry
from opkit._registry.declarations.declarations import (
    FROM_SETTINGS,
    Activity,
    ActivityDeclaration,
    ClassDeclaration,
    Declaration,
    DeleteDeclaration,
    FilterDeclaration,
    FinalizerDeclaration,
    FromSettings,
    Mistake,
    PermissionDeclaration,
    Place,
    PollDeclaration,
    ReconcileDeclaration,
    SecondaryDeclaration,
    calling_frame,
    local_names,
)
from opkit._registry.predicates.expressions import Filter, FilterKind
from opkit._registry.registry import Registry, default_registry

if TYPE_CHECKING:
    from opkit._core.crd.columns import Column, Scale

T = TypeVar("T", bound=type[Object])


P = ParamSpec("P")
R = TypeVar("R")
F = TypeVar("F", bound=Callable[..., Any])

Seconds = float | datetime.timedelta
ResourceWord = str | type[Object]
"""One of the words of a decorator, or a typed class in their place."""
ResourceName = ResourceWord | tuple[str, ...]
"""A resource in an option: `"deployments"`, `("apps", "v1", "deployments")`, or a typed class."""

BodyFilter = Filter | Callable[[Body], object]
UpdateFilter = Filter | Callable[[Body, Body], object]
DeleteFilter = Filter | Callable[[Body], object] | Callable[[Body, bool], object]


# What people who come from kopf try first, and what they find instead.
_KNOWN_ELSEWHERE = {
    "labels": "label_selector=",
    "annotations": "generic= with a filter",
    "field": "on_update= with a filter that compares the field",
    "retries": "retry=opkit.Retry(attempts=...)",
    "backoff": "retry=opkit.Retry(initial=...)",
    "errors": "opkit.PermanentError for errors that should not be retried",
    "id": "controller=",
    "optional": "@opkit.delete, or @opkit.finalizer for a cleanup that must succeed",
    "group": "positional words, as in ('example.com', 'v1', 'webapps')",
    "version": "positional words, as in ('example.com', 'v1', 'webapps')",
    "plural": "positional words, as in ('example.com', 'v1', 'webapps')",
    "kind": "positional words, as in ('example.com', 'v1', 'WebApp')",
}


# How those are called whose words are no resource to reconcile.
_EXAMPLES = {"rbac": "('secrets', verbs=['get'])"}


def forgiving(decorator: Callable[P, R]) -> Callable[P, R]:
    """Make a wrong call of a decorator a problem among others, rather than an error amid an import."""
    parameters = inspect.signature(decorator).parameters
    options = [name for name, parameter in parameters.items() if parameter.kind is parameter.KEYWORD_ONLY]
    takes_words = len(options) < len(parameters)
    example = _EXAMPLES.get(decorator.__name__, "('example.com', 'v1', 'webapps')" if takes_words else "()")
    takes_classes = takes_words and decorator.__name__ != "resource"  # which stands above one

    @functools.wraps(decorator)
    def call(*args: Any, **kwargs: Any) -> Any:
        registry = registry_of(kwargs.get("registry"))
        # Used without parentheses, a decorator is given the function itself.
        if len(args) == 1 and not kwargs and callable(args[0]) and not (takes_classes and isinstance(args[0], type)):
            _mistake(registry, f"@opkit.{decorator.__name__} needs parentheses: @opkit.{decorator.__name__}{example}")
            return args[0]
        if args and not takes_words:
            _mistake(registry, f"@opkit.{decorator.__name__} takes options by name only, not {args[0]!r}")
            args = ()
        for name in [name for name in kwargs if name not in options]:
            _mistake(registry, _unknown_option(decorator.__name__, name, options))
            # Told, and otherwise left out: the declaration stands, so that what belongs to it is not told to lack it.
            del kwargs[name]
        return decorator(*args, **{**kwargs, "registry": registry})

    return call


@forgiving
def reconcile(
    *resource: ResourceWord,
    controller: str | None = None,
    label_selector: str | Mapping[str, str] | None = None,
    field_selector: str | Mapping[str, str] | None = None,
    on_add: BodyFilter | None = None,
    on_update: UpdateFilter | None = None,
    on_delete: DeleteFilter | None = None,
    generic: BodyFilter | None = None,
    when: BodyFilter | None = None,
    default_filters: bool = True,
    strategy: ReconcileStrategy | None = None,
    owns: Iterable[ResourceName] = (),
    retry: Retry | None = None,
    timeout: Seconds | FromSettings | None = FROM_SETTINGS,
    resync: Seconds | FromSettings | None = FROM_SETTINGS,
    on_invalid: Callable[..., Any] | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """The function is the reconcile handler of one controller: it brings about what the object asks for.

    - `controller`: the controller's name, unique within the resource (default: the function's name).
    - `label_selector`, `field_selector`: which objects to reconcile, in Kubernetes' syntax; the two can't be combined.
    - `on_add`: a filter for additions, `(body)`. This and the next three apply on top of the filters declared for the
      resource.
    - `on_update`: a filter for updates, `(new, old)`.
    - `on_delete`: a filter for deletions, `(body)` or `(body, final_state_unknown)`.
    - `generic`: a filter for events of any kind, `(body)`.
    - `when`: a condition on the object, checked before every run, whatever triggered it. While it is false, only
      finalizers are called; a change that makes it true triggers a run.
    - `default_filters`: false turns the default filters off, so that only your own filters judge updates.
    - `strategy`: which updates the default filters accept.
    - `owns`: secondary resources with owner references to this one: their events reconcile the owner.
    - `retry`: how failures are retried.
    - `timeout`: the time limit for one run, in seconds; `None` means no limit.
    - `resync`: seconds after the last run until the object is reconciled again without a change; `None` turns it off.
    - `on_invalid`: called in place of the function for an object that does not fit the function's types, with `errors`
      and without types of its own.
    - `registry`: the registry to declare it in, for programs with more than one operator.

    Options that are not given come from the settings.
    """
    return _declaring(ReconcileDeclaration, locals())


@forgiving
def delete(
    *resource: ResourceWord, controller: str | None = None, registry: Registry | None = None
) -> Callable[[F], F]:
    """The function is called after an object is gone, but this is not guaranteed.

    For a cleanup that must happen before an object is deleted, use a finalizer.

    - `controller`: the controller that this delete handler belongs to, if the resource has several.
    - `registry`: the registry to declare it in.
    """
    return _declaring(DeleteDeclaration, locals())


@forgiving
def finalizer(
    *resource: ResourceWord,
    name: str | None = None,
    when: BodyFilter | None = None,
    order: int = 0,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """The function is a cleanup that must succeed before an object can be deleted.

    To wait for something, return `opkit.success(requeue_after=...)`: the finalizer stays and is called again.

    - `name`: the finalizer's name (default: `<group>/<function-name>`; required for the core group).
    - `when`: a condition that selects the objects that need it.
    - `order`: finalizers are called in ascending order, those with the same number in the order of their declaration.
    - `registry`: the registry to declare it in.
    """
    return _declaring(FinalizerDeclaration, locals())


@forgiving
def secondary(
    *resource: ResourceWord,
    of: ResourceName | None = None,
    on_add: BodyFilter | None = None,
    on_update: UpdateFilter | None = None,
    on_delete: DeleteFilter | None = None,
    generic: BodyFilter | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """The function maps a secondary object to the primary objects that depend on it.

    It returns a name (in the namespace of the secondary object), a pair (namespace, name), or an iterable of these.

    - `of`: the primary resource.
    - `on_add`: a filter for additions, `(body)`. There are no default filters.
    - `on_update`: a filter for updates, `(new, old)`.
    - `on_delete`: a filter for deletions, `(body)` or `(body, final_state_unknown)`.
    - `generic`: a filter for events of any kind, `(body)`.
    - `registry`: the registry to declare it in.
    """
    return _declaring(SecondaryDeclaration, locals())


@forgiving
def poll(
    *,
    of: ResourceName | None = None,
    interval: Seconds | None = None,
    each: bool = False,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """The function polls external state; objects whose value has changed are reconciled.

    It returns a mapping from primary objects (a name, or a pair of namespace and name) to values.

    - `of`: the primary resource.
    - `interval`: seconds between calls.
    - `each`: if true, the function is called for each object and returns that object's value.
    - `registry`: the registry to declare it in.
    """
    return _declaring(PollDeclaration, locals())


@forgiving
def startup(*, registry: Registry | None = None) -> Callable[[F], F]:
    """The function is called once, before the first event. It may change the `settings`, which are frozen afterwards.

    - `registry`: the registry to declare it in.
    """
    return _declaring(ActivityDeclaration, locals(), activity=Activity.STARTUP)


@forgiving
def shutdown(*, registry: Registry | None = None) -> Callable[[F], F]:
    """The function is called once, after the last event.

    - `registry`: the registry to declare it in.
    """
    return _declaring(ActivityDeclaration, locals(), activity=Activity.SHUTDOWN)


@forgiving
def login(*, registry: Registry | None = None) -> Callable[[F], F]:
    """The function returns credentials, as in kopf. It replaces the built-in ways to log in.
    It is not called with `--kubeconfig`, `--context` or `--embedded`, or by `opkit dev` without `--cluster`.

    - `registry`: the registry to declare it in.
    """
    return _declaring(ActivityDeclaration, locals(), activity=Activity.LOGIN)


@forgiving
def probe(*, id: str | None = None, registry: Registry | None = None) -> Callable[[F], F]:
    """The function's result is shown by the liveness endpoint.

    - `id`: the name of the result (default: the function's name).
    - `registry`: the registry to declare it in.
    """
    return _declaring(ActivityDeclaration, locals(), activity=Activity.PROBE)


@forgiving
def rbac(
    *resource: ResourceWord,
    verbs: Iterable[str] = (),
    group: str = "",
    names: Iterable[str] | None = None,
    namespace: str | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """Declares what handlers need to be allowed, for `opkit generate rbac`.

    It takes the plural of a resource, also with a subresource: `opkit.rbac("pods/eviction", verbs=["create"])`; or a
    typed class. It may
    stand above a handler, which it leaves as it is. What controllers reconcile, own and watch is known without it.

    - `verbs`: what they do with it, as in `["get", "list"]`.
    - `group`: the API group; the core group by default.
    - `names`: the objects that it is limited to.
    - `namespace`: the namespace that it is limited to (default: all that the operator serves).
    - `registry`: the registry to declare it in.
    """
    options = {"resource": resource, "verbs": verbs, "group": group, "names": names, "namespace": namespace}
    registry_of(registry).add(PermissionDeclaration(function=None, place=Place.of_caller(), options=options))
    return lambda function: function


def event_filter(kind: FilterKind) -> Callable[..., Callable[[F], F]]:
    """The declaring side of `opkit.filter.add`, `.update`, `.delete` and `.generic`."""

    def declare(
        *resource: ResourceWord, controller: str | None = None, registry: Registry | None = None
    ) -> Callable[[F], F]:
        return _declaring(FilterDeclaration, locals(), kind=kind)

    declare.__name__ = f"filter.{kind}"
    return forgiving(declare)


def _declaring(form: type[Declaration], given: dict[str, Any], **fixed: Any) -> Callable[[F], F]:
    """
    What a decorator gives: it makes a declaration of the function below it.

    `given` are the decorator's own arguments, as `locals()` has them in its first line: so an option is spelled in its
    signature, and nowhere else on the way to the compiler.
    """
    # Here, where the decorator stands above us in the stack; in `decorate` it would be the function's line.
    place, local = Place.of_caller(), local_names(calling_frame())
    registry = given["registry"]
    words = {"resource": given["resource"]} if "resource" in given else {}
    options = {name: value for name, value in given.items() if name not in ("resource", "registry", *fixed)}

    def decorate(function: F) -> F:
        registry_of(registry).add(form(function=function, place=place, options=options, local=local, **words, **fixed))
        return function

    return decorate


def registry_of(given: Any) -> Registry:
    if given is None or isinstance(given, Registry):
        return default_registry() if given is None else given
    _mistake(default_registry(), f"registry= must be an opkit.Registry(), not {given!r}")
    return default_registry()


def _mistake(registry: Registry, message: str) -> None:
    registry.add_mistake(Mistake(message=message, place=Place.of_caller()))


def _unknown_option(decorator: str, name: str, options: list[str]) -> str:
    message = f"@opkit.{decorator} has no option {name!r}"
    import difflib  # only mistakes need it

    close = difflib.get_close_matches(name, options, n=1)
    if name in _KNOWN_ELSEWHERE:
        return f"{message}; you may be looking for {_KNOWN_ELSEWHERE[name]}"
    if close:
        return f"{message}; did you mean {close[0]!r}?"
    return f"{message}; the options are: {', '.join(options)}"


@forgiving
def resource(
    *resource: str,
    kind: str | None = None,
    singular: str | None = None,
    short_names: Iterable[str] = (),
    categories: Iterable[str] = (),
    namespaced: bool = True,
    columns: Iterable[Column] = (),
    scale: Scale | None = None,
    served: bool = True,
    storage: bool = True,
    deprecated: str | bool | None = None,
    selectable: Iterable[str] = (),
    registry: Registry | None = None,
) -> Callable[[T], T]:
    """The class says what the objects of a custom resource hold; its definition is made of it.

    - `kind`: the kind (default: the class's name).
    - `singular`: the singular (default: the kind in lower case).
    - `short_names`: short names for kubectl, as in `["wa"]`.
    - `categories`: the groups that kubectl lists it with, as in `["all"]`.
    - `namespaced`: whether its objects live in namespaces.
    - `columns`: what `kubectl get` shows, each an `opkit.column(...)`; the age comes last by itself.
    - `scale`: an `opkit.scale(...)`, to let `kubectl scale` and autoscalers set the replicas.
    - `served`: whether the API server offers this version.
    - `storage`: whether it is the version that is stored; with several versions, exactly one is.
    - `deprecated`: what kubectl warns of when this version is used; true for a general text.
    - `selectable`: paths of fields that field selectors may use, as in `[".spec.image"]` (Kubernetes 1.31).
    - `registry`: the registry to declare it in, for programs with more than one operator.
    """
    place, frame = Place.of_caller(), calling_frame()
    scope = frame.f_globals, local_names(frame)
    words = resource
    options = {
        "kind": kind,
        "singular": singular,
        "short_names": short_names,
        "categories": categories,
        "namespaced": namespaced,
        "columns": columns,
        "scale": scale,
        "served": served,
        "storage": storage,
        "deprecated": deprecated,
        "selectable": selectable,
    }

    def decorate(cls: T) -> T:
        declaration = ClassDeclaration(function=cls, place=place, options=options, resource=words)
        registry_of(registry).add(declaration)
        if isinstance(cls, type) and issubclass(cls, Object):
            equip(cls, words, scope)
            # Whoever names the class means its definition, too, whatever registry it stands in.
            cls.__opkit_declaration__ = declaration
        return cls

    return decorate
