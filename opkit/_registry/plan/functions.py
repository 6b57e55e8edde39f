"""Compile the user's functions into the handlers and filters of a plan."""

import functools
import operator
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from opkit._core.api.resource import ResourceSelector
from opkit._core.api.watch import Watch
from opkit._crd.library_objects import is_typed_model
from opkit._crd.objects import Object
from opkit._registry.declarations.binding import parameters_of
from opkit._registry.declarations.declarations import (
    Declaration,
    FilterDeclaration,
    PollDeclaration,
    Problems,
    ReferenceDeclaration,
    ResourceDeclaration,
)
from opkit._registry.declarations.signature import (
    HandlerRole,
    ObjectNames,
    Signature,
    alternatives,
    filter_problems,
    read_signature,
    source_of,
)
from opkit._registry.plan import options, resources
from opkit._registry.plan.crds import MODELS_MISSING, has_models
from opkit._registry.plan.model_choice import ModelChooser, is_class_of, typed_filter
from opkit._registry.plan.parts import Filters, Handler, globals_of
from opkit._registry.plan.resource_names import object_parameter_name, parameter_names
from opkit._registry.predicates.expressions import Filter, FilterKind, function_name
lazy from opkit._crd import models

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
    words = _object_names(declaration)
    chooser = chooser_for(declaration, problems, _named_by(declaration))
    signature = read_signature(function, role, words, declaration.local, chooser)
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
        module_globals=globals_of(function) if _is_global(function) else None,
        resource_class=_named_class(declaration),
    )


def chooser_for(declaration: Declaration, problems: Problems, resource: Any) -> ModelChooser:
    """Return what chooses the models for a decorator's functions that are called for objects of `resource`."""
    subresource = declaration.options.get("subresource")
    return ModelChooser(
        resource,
        declaration.place,
        declaration.local,
        problems,
        subresource=None if subresource == "status" else subresource,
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
        return resources.primary(named) if named is not None else None
    except TypeError, ValueError:
        return None  # the invalid resource is reported elsewhere


def _named_by(declaration: Declaration) -> Any:
    """Return the decorator arguments that name the resource that a handler is called for."""
    if isinstance(declaration, (PollDeclaration, ReferenceDeclaration)):
        return declaration.of
    return resources.without_watch(declaration.resource) if isinstance(declaration, ResourceDeclaration) else None


def _typed_problems(signature: Signature, declaration: Declaration) -> Iterator[str]:
    if not signature.typed:
        return
    name = function_name(declaration.function)
    if not has_models():
        yield f"{name}() is annotated with {_shown(signature.typed[0].type)}: {MODELS_MISSING}"
        return
    for one in signature.typed:
        if one.part:
            try:
                models.adapter(one.type)
            except TypeError as error:
                yield f"{name}() is annotated with {_shown(one.type)}: {error}"
            if _is_other_model(one.type, _named_class(declaration), one.part):
                yield f"{name}() is annotated with {_shown(one.type)}, which is not the {one.part} of this resource"
        elif (own := _own_resource(declaration)) is not None and not is_class_of(one.type, own):
            yield f"{name}() is annotated with {one.type.__name__}, which is the class of another resource"


def _is_other_model(annotation: Any, cls: Any, part: str) -> bool:
    """Return whether two classes are `kubernetes` models, and the first is not the type of the second one's field."""
    if not (is_typed_model(annotation) and is_typed_model(cls)):
        return False
    return cls.openapi_types.get(part) not in [base.__name__ for base in annotation.__mro__]


def _shown(type_: Any) -> str:
    return getattr(type_, "__name__", str(type_))


def compile_when(declaration: ResourceDeclaration, problems: Problems) -> Filter | None:
    chooser = chooser_for(declaration, problems, declaration.resource)
    return _compile_filter(declaration.when, FilterKind.GENERIC, "when", chooser)


def _compile_filter(value: Any, kind: FilterKind, what: str, chooser: ModelChooser) -> Filter | None:
    """Return a filter option as a `Filter`, recording a problem for each of its functions with an invalid signature."""
    found = chooser.problems.attempt(chooser.place, options.event_filter, value, kind, what)
    if found is None:
        return None
    for part in found.parts():
        for problem in filter_problems(part):
            chooser.problems.add(chooser.place, problem)
    return typed_filter(found, chooser)


def compile_filters(declaration: Declaration, declared: Iterable[Filters], problems: Problems) -> Filters:
    """Combine a decorator's event filters: those from `@opkit.filter.*`, from its `opkit.watch`, and its own."""
    chooser = chooser_for(declaration, problems, declaration.resource)
    # Resource-level filters come first, so they are evaluated and reported first.
    groups = [
        *declared,
        compile_watch_filters(declaration.resource, declaration, problems),
        _compile_options(declaration.options, chooser),
    ]
    composed: dict[str, Filter | None] = {}
    for kind in FilterKind:
        present = [filter_ for group in groups if (filter_ := getattr(group, kind)) is not None]
        composed[kind.value] = functools.reduce(operator.and_, present) if present else None
    return Filters(**composed)


def compile_watch_filters(resource: Any, declaration: Declaration, problems: Problems) -> Filters:
    watch = resources.watch_in(resource)
    chooser = chooser_for(declaration, problems, resource)
    return _compile_options({} if watch is None else watch.filters, chooser)


def _compile_options(given: Mapping[str, Any], chooser: ModelChooser) -> Filters:
    return Filters(
        **{kind.value: _compile_filter(given.get(option), kind, option, chooser) for kind, option in _OPTIONS.items()}
    )


def declared_filter(declaration: FilterDeclaration, problems: Problems) -> Filters:
    kind = declaration.kind
    chooser = chooser_for(declaration, problems, declaration.resource)
    return Filters(**{kind.value: _compile_filter(declaration.function, kind, f"@opkit.filter.{kind}", chooser)})


def _is_global(function: Any) -> bool:
    found = globals_of(function).get(getattr(function, "__name__", ""))
    # A test may have patched it before the operator starts, or restarts.
    return found is function or type(found).__module__ == "unittest.mock"


def annotated_types(declarations: Iterable[Declaration]) -> Iterator[Any]:
    """Yield the parameter types of the decorated functions, and of the functions in the decorators' arguments."""
    for declaration in declarations:
        values = [declaration.function, getattr(declaration, "resource", ()), *declaration.options.values()]
        for function in _functions_in(values):
            for parameter in parameters_of(function) or ():
                yield from alternatives(parameter.annotation, function, declaration.local)


def import_annotated(declarations: Iterable[Declaration]) -> None:
    """Run the lazy imports that the annotations need, because those modules may declare resource classes."""
    for _ in annotated_types(declarations):
        pass


def _functions_in(values: Iterable[Any]) -> Iterator[Callable[..., Any]]:
    for value in values:
        if isinstance(value, Filter):
            yield from (part.function for part in value.parts())
        elif isinstance(value, Watch):
            yield from _functions_in(value.filters.values())
        elif isinstance(value, tuple | list):
            yield from _functions_in(value)
        elif callable(value) and not isinstance(value, type):
            yield value
