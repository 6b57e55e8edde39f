"""Choose the class in a parameter's annotation that describes a function's resource, and pass it to filters."""

import copy
import functools
import operator
import sys
import types
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from opkit._core.api.body import Body
from opkit._core.api.resource import ResourceSelector
from opkit._crd.library_objects import is_typed_model
from opkit._crd.objects import Object, is_model, is_resource_class, read_object
from opkit._registry.declarations.binding import parameters_of
from opkit._registry.declarations.declarations import Problems, SourceLocation
from opkit._registry.declarations.signature import alternatives
from opkit._registry.plan import resources
from opkit._registry.plan.resource_names import parameter_names
from opkit._registry.predicates.expressions import AllOf, AnyOf, Filter, FilterKind, FunctionFilter, Not, function_name
from opkit.errors import InvalidObject


class ModelChooser(msgspec.Struct, frozen=True):
    """Choose the models for the functions of one decorator, and report the annotations that have none."""

    named: Any
    """The decorator's arguments that name the resource."""
    place: SourceLocation
    local: Mapping[str, Any]
    problems: Problems
    subresource: str | None = None
    """The subresource whose requests the functions get, if they contain another kind."""

    @property
    def cls(self) -> type | None:
        words = resources.without_watch(self.named)
        word = words[0] if isinstance(words, tuple) and len(words) == 1 else words
        return word if isinstance(word, type) else None

    def choose(self, function: str, parameter: str, members: Sequence[Any], part: str = "") -> Any:
        """Return the model for the object or its `part`, or `None` if the parameter receives a plain dict."""
        members = [member for member in members if member is not types.NoneType]
        models = [member for member in members if _is_candidate(member, part)]
        if not models:
            return None
        try:
            resource = resources.primary(resources.without_watch(self.named))
        except TypeError, ValueError:
            return None  # the invalid resource is reported elsewhere
        try:
            return _part_model(models, resource, self.cls, part) if part else self._object_model(models, resource)
        except TypeError as error:
            if len(models) == len(members):  # another member, such as opkit.Body, stands for the other kinds
                shown = " | ".join(model.__name__ for model in models)
                self._report(f"{function}() has the parameter {parameter!r} annotated with {shown}, but {error}")
            return None

    def check_whole(self, function: str, parameter: str, members: Sequence[Any]) -> None:
        """Report a parameter that always gets a whole object, if it is annotated with the model of a part."""
        members = [member for member in members if member is not types.NoneType]
        if members and all(_is_candidate(member, "spec") and not is_resource_class(member) for member in members):
            shown = " | ".join(member.__name__ for member in members)
            self._report(
                f"{function}() has the parameter {parameter!r} annotated with {shown}, but it gets the whole object; "
                "use the resource's class or opkit.Body"
            )

    def _object_model(self, models: list[type], resource: ResourceSelector) -> type:
        if self.subresource is not None:
            raise TypeError(f"a request to {self.subresource} contains another kind; use opkit.Body")
        if self.cls is not None and issubclass(self.cls, tuple(models)):
            model = self.cls
        else:
            model = _only([model for model in models if is_class_of(model, resource)], f"the class of {resource}")
        watch = resources.watch_in(self.named)
        if watch is not None and watch.metadata_only and issubclass(model, Object):
            raise TypeError("metadata_only=True caches no spec or status; use opkit.Body")
        return model

    def _report(self, message: str) -> None:
        self.problems.add(self.place, message)


def is_class_of(cls: type, resource: ResourceSelector) -> bool:
    """Return whether a class may describe a resource, which may be named by its singular, kind or short name."""
    described = resources.named(cls)
    if resource.name.lower() in parameter_names(described):
        resource = copy.replace(resource, name=described.name)
    return described.may_equal(resource)


def _is_candidate(member: Any, part: str) -> bool:
    if part:
        return is_model(member) and not issubclass(member, dict)
    return is_resource_class(member)


def _part_model(models: list[type], resource: ResourceSelector, cls: type | None, part: str) -> Any:
    """Return the model of a resource's spec or status. Raises `TypeError` unless it is among `models`."""
    what = f"the {part} of {resource}"
    if cls is not None and issubclass(cls, Object):
        field = cls.__opkit_parts__.get(part)
        declared = [form for form in alternatives(field.form, None, {}) if form is not types.NoneType] if field else []
        is_listed = declared and all(form in models for form in declared)
        return _only([functools.reduce(operator.or_, declared)] if is_listed else [], what)
    found = [model for model in models if _is_builtin_part(model, resource, part)]
    if not found and cls is None and not all(map(is_typed_model, models)):
        raise TypeError(f"opkit can't tell which is {what}; name the resource with its class")
    return _only(found, what)


def _is_builtin_part(model: type, resource: ResourceSelector, part: str) -> bool:
    if not is_typed_model(model) or not model.__name__.endswith(part.title()):
        return False
    owner = getattr(sys.modules.get("kubernetes.client"), model.__name__.removesuffix(part.title()), None)
    return owner is not None and is_class_of(owner, resource)


def _only(found: list[type], what: str) -> type:
    if not found:
        raise TypeError(f"that lacks {what}; add it, or remove the annotation")
    if len(found) > 1:
        raise TypeError(f"several of those may be {what}; name the resource with its class")
    return found[0]


def typed_filter(filter_: Filter, chooser: ModelChooser) -> Filter:
    """Return a filter for one resource. The original stays as it is, because other resources may use it."""
    if isinstance(filter_, FunctionFilter):
        function = typed_function(filter_.function, chooser, bodies=2 if filter_.kind is FilterKind.UPDATE else 1)
        return filter_ if function is filter_.function else filter_.calling(function)
    if isinstance(filter_, Not):
        part = typed_filter(filter_.part, chooser)
        return filter_ if part is filter_.part else Not(part)
    if isinstance(filter_, AllOf | AnyOf):
        operands = tuple(typed_filter(operand, chooser) for operand in filter_.operands)
        return filter_ if operands == filter_.operands else type(filter_)(filter_.kind, operands)
    return filter_


def typed_function(function: Callable[..., Any], chooser: ModelChooser, *, bodies: int = 1) -> Callable[..., Any]:
    """Return a function that converts its first `bodies` arguments, or the same one if none is annotated."""
    name = function_name(function)
    # The function may come from another scope than the decorator.
    local = {**({chooser.cls.__name__: chooser.cls} if chooser.cls else {}), **chooser.local}
    readers: dict[int, Callable[[Body], Any]] = {}
    for position, parameter in enumerate((parameters_of(function) or [])[:bodies]):
        members = alternatives(parameter.annotation, function, local)
        if (model := chooser.choose(name, parameter.name, members)) is None:
            chooser.check_whole(name, parameter.name, members)
            continue
        readers[position] = functools.partial(_read_or_none if types.NoneType in members else read_object, model)
    if not readers:
        return function

    def call(*args: Any) -> Any:
        return function(*(readers[index](value) if index in readers else value for index, value in enumerate(args)))

    call.__name__ = name
    return call


def _read_or_none(model: type, body: Body) -> Any:
    try:
        typed = read_object(model, body)
        for name in getattr(model, "__opkit_parts__", ()):
            if name != "status":  # as for handlers, an unreadable status does not hide the spec
                getattr(typed, name)
    except InvalidObject:
        return None
    return typed
