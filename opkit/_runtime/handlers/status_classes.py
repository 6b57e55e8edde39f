"""Find the model classes that a handler may dump into `patch.status`."""

import contextlib
import inspect
import typing
from collections.abc import Iterator, Sequence
from typing import Any

from opkit._crd.objects import Object, is_model
from opkit._registry.plan.parts import Handler, globals_of


def status_classes(handler: Handler) -> list[type]:
    """Return the status class of a handler's resource and parameters, or else the models in the handler's scope."""
    declared = [handler.resource_class, *(argument.cls for argument in handler.typed)]
    declared += [argument.type for argument in handler.typed if argument.part == "status"]
    return _models(declared) or _models(list(_in_scope(handler.function)))


def _in_scope(function: Any) -> Iterator[type]:
    values = list(globals_of(function).values())
    for cell in getattr(inspect.unwrap(function), "__closure__", None) or ():
        with contextlib.suppress(ValueError):  # not assigned yet
            values.append(cell.cell_contents)
    return (value for value in values if isinstance(value, type))


def _models(annotations: Sequence[Any]) -> list[type]:
    """Return the models in annotations such as `Status | None`, and the status models of resource classes."""
    found: list[type] = []
    for annotation in annotations:
        if is_model(annotation):
            found.append(annotation)
        elif isinstance(annotation, type) and issubclass(annotation, Object):
            found += _models([part.form for name, part in annotation.__opkit_parts__.items() if name == "status"])
        else:
            found += _models(typing.get_args(annotation))
    return list(dict.fromkeys(found))
