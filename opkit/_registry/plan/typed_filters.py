"""Wrap the functions that take bodies by position, such as filters, so that they get the models that they annotate."""

import functools
import types
from collections.abc import Callable
from typing import Any

from opkit._core.api.body import Body
from opkit._crd.objects import read_object
from opkit._registry.declarations.binding import parameters_of
from opkit._registry.declarations.signature import alternatives
from opkit._registry.plan.model_choice import ModelChooser
from opkit._registry.predicates.expressions import AllOf, AnyOf, Filter, FilterKind, FunctionFilter, Not, function_name
from opkit.errors import InvalidObject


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
