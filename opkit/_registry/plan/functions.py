"""Compile the user's functions into the handlers and filters of a plan."""

from __future__ import annotations

import dataclasses
import functools
import operator
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from opkit._core.api.resource import ResourceSelector
from opkit._crd.library_objects import is_typed_model
from opkit._crd.objects import Object
from opkit._registry.declarations.declarations import (
    Declaration,
    FilterDeclaration,
    PollDeclaration,
    ReferenceDeclaration,
    ResourceDeclaration,
    SourceLocation,
)
from opkit._registry.declarations.signature import (
    HandlerRole,
    ObjectNames,
    Signature,
    filter_problems,
    read_signature,
    source_of,
)
from opkit._registry.plan import options, resources
from opkit._registry.plan.crds import MODELS_MISSING, has_models
from opkit._registry.plan.parts import Filters, Handler, globals_of
from opkit._registry.plan.problems import Problems
from opkit._registry.plan.resource_names import object_parameter_name, parameter_names
from opkit._registry.predicates.expressions import Filter, FilterKind, function_name

# The decorator option for each kind of filter.
_OPTIONS = {
    FilterKind.ADD: "on_add",
    FilterKind.UPDATE: "on_update",
    FilterKind.DELETE: "on_delete",
    FilterKind.GENERIC: "generic",
}


def compile_handler(declaration: Declaration, role: HandlerRole, problems: Problems) -> Handler:
    """Build the `Handler` for a decorated function. If its signature has problems, the result is only a placeholder."""
    function, place = declaration.function, declaration.place
    # The resource's names distinguish a misspelled argument from a parameter that is meant for the object.
    signature = read_signature(function, role, _object_names(declaration), declaration.local)
    for problem in (*signature.problems, *_typed_problems(signature, declaration)):
        problems.add(place, problem)
    file, line = source_of(function) or (place.file, place.line)
    return Handler(
        function=function,
        name=function_name(function),
        file=file,
        line=line,
        is_async=signature.is_async,
        arguments=signature.arguments,
        object_argument=signature.object_argument,
        clients=signature.clients,
        typed=signature.typed,
        takes_all=signature.takes_all,
        is_global=_is_global(function),
        resource_class=_named_class(declaration),
    )


def _object_names(declaration: Declaration) -> ObjectNames | None:
    """Return the parameter names that can mean a handler's object, or `None` if the handler has no valid resource."""
    selector = _own_resource(declaration)
    if selector is None:
        return None
    cls = _named_class(declaration)
    return ObjectNames(
        str(selector),
        parameter_names(selector),
        object_parameter_name(selector),
        cls if cls is not None and issubclass(cls, Object) else None,
    )


def _named_class(declaration: Declaration) -> type | None:
    """Return the class with which a decorator names a handler's resource, if it uses one."""
    named = _named_by(declaration)
    word = named[0] if isinstance(named, tuple) and len(named) == 1 else named
    return word if isinstance(word, type) else None


def _own_resource(declaration: Declaration) -> ResourceSelector | None:
    """Return the resource that a handler is called for, or `None` if it has no valid one."""
    named = _named_by(declaration)
    try:
        return resources.named(named) if named is not None else None
    except (TypeError, ValueError):
        return None  # the invalid resource is reported elsewhere


def _named_by(declaration: Declaration) -> Any:
    """Return the decorator arguments that name the resource that a handler is called for."""
    if isinstance(declaration, (PollDeclaration, ReferenceDeclaration)):
        return declaration.of
    return resources.without_watch(declaration.resource) if isinstance(declaration, ResourceDeclaration) else None


def _typed_problems(signature: Signature, declaration: Declaration) -> Iterator[str]:
    """Yield the problems with a handler's typed parameters."""
    if not signature.typed:
        return
    name = function_name(declaration.function)
    if not has_models():
        yield f"{name}() is annotated with {_shown(signature.typed[0].type)}: {MODELS_MISSING}"
        return
    # Imported lazily, because it imports pydantic.
    from opkit._crd import models

    for one in signature.typed:
        if one.part:
            try:
                models.adapter(one.type)
            except TypeError as error:
                yield f"{name}() is annotated with {_shown(one.type)}: {error}"
            if _is_other_model(one.type, _named_class(declaration), one.part):
                yield f"{name}() is annotated with {_shown(one.type)}, which is not the {one.part} of this resource"
        elif (own := _own_resource(declaration)) is not None and not _is_class_of(one.type, own):
            yield f"{name}() is annotated with {one.type.__name__}, which is the class of another resource"


def _is_other_model(annotation: Any, cls: Any, part: str) -> bool:
    """Return whether two classes are `kubernetes` models, and the first is not the type of the second one's field."""
    if not (is_typed_model(annotation) and is_typed_model(cls)):
        return False
    return cls.openapi_types.get(part) not in [base.__name__ for base in annotation.__mro__]


def _is_class_of(cls: type, resource: ResourceSelector) -> bool:
    """Return whether a class may describe a resource, which may be named by its singular, kind or short name."""
    described = resources.named(cls)
    if resource.name.lower() in parameter_names(described):
        resource = dataclasses.replace(resource, name=described.name)
    return described.may_equal(resource)


def _shown(type_: Any) -> str:
    return getattr(type_, "__name__", str(type_))


def compile_filter(value: Any, kind: FilterKind, what: str, place: SourceLocation, problems: Problems) -> Filter | None:
    """Return a filter option as a `Filter`, recording a problem for each of its functions with an invalid signature."""
    found = problems.attempt(place, options.event_filter, value, kind, what)
    if found is not None:
        for part in found.parts():
            for problem in filter_problems(part):
                problems.add(place, problem)
    return found


def compile_filters(declaration: Declaration, declared: Iterable[FilterDeclaration], problems: Problems) -> Filters:
    """Combine a decorator's event filters: those from `@opkit.filter.*`, from its `opkit.watch`, and its own."""
    given = [_filters_in_watch(declaration.resource), declaration.options]
    return _combined_filters(list(declared), given, declaration.place, problems)


def compile_watch_filters(resource: Any, place: SourceLocation, problems: Problems) -> Filters:
    """Compile the event filters of the `opkit.watch(...)` that names a resource. A plain name has none."""
    return _combined_filters([], [_filters_in_watch(resource)], place, problems)


def _filters_in_watch(resource: Any) -> Mapping[str, Any]:
    watch = resources.watch_in(resource)
    return {} if watch is None else watch.filters


def _combined_filters(
    declared: list[FilterDeclaration], given: list[Mapping[str, Any]], place: SourceLocation, problems: Problems
) -> Filters:
    composed: dict[str, Filter | None] = {}
    for kind, option in _OPTIONS.items():
        # Resource-level filters come first, so they are evaluated and reported first.
        found = [declared_filter(declaration, problems) for declaration in declared if declaration.kind is kind]
        found += [compile_filter(arguments.get(option), kind, option, place, problems) for arguments in given]
        present = [filter_ for filter_ in found if filter_ is not None]
        composed[kind.value] = functools.reduce(operator.and_, present) if present else None
    return Filters(**composed)


def declared_filter(declaration: FilterDeclaration, problems: Problems) -> Filter | None:
    """Compile a filter that was registered for a resource."""
    what = f"@opkit.filter.{declaration.kind}"
    return compile_filter(declaration.function, declaration.kind, what, declaration.place, problems)


def _is_global(function: Any) -> bool:
    """Return whether a function is bound to its own name in its module."""
    return globals_of(function).get(getattr(function, "__name__", "")) is function
