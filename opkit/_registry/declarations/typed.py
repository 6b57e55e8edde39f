"""
Typed arguments: parameters whose annotation is a model of the author's.

Takes a parameter's annotation and what the handler is for; gives how its value is read, or what is wrong. pydantic is
imported only to check a TypedDict.
"""

from __future__ import annotations

import dataclasses
import logging
import types
import typing
from collections.abc import Iterable
from typing import Any

from opkit._core.crd.objects import Object, is_model
from opkit._core.slotted import slotted

logger = logging.getLogger("opkit.operator")

_PARTS = ("spec", "status")

# Arguments that are a part of the object, but none that a model could describe.
_PLAIN = frozenset({"body", "meta", "labels", "annotations"})


@slotted(frozen=True)
class TypedArgument:
    """How the value of a parameter is read from the object."""

    parameter: str
    part: str
    """The part of the object that it receives; empty for the whole object."""
    type: Any
    """What it is read as. For the whole object, its class."""
    cls: type[Object] | None = None
    """The class that the part belongs to, if the resource was named by one."""
    may_lack: bool = False
    """Whether it receives `None` in place of what does not fit."""
    takes_none: bool = False
    """Whether the annotation allows for `None`."""


class Misfit(ValueError):
    """An annotation that can't be served; the text completes `handler() has the parameter 'x' `."""


def typed_argument(
    parameter: str, annotation: Any, cls: type[Object] | None, *, is_known: bool, is_lenient: bool
) -> TypedArgument | None:
    """
    Read the annotation of a parameter; None if it asks for no type of the author's.

    `cls` is the class by which the resource was named. `is_known` tells that the parameter is an argument of opkit's
    own. `is_lenient` tells that the function is also called for objects that don't fit. Raises `Misfit`.
    """
    wanted, has_none = _without_none(annotation)
    if cls is None and is_model(wanted) and issubclass(wanted, dict):
        # A TypedDict also describes the plain dict, which is passed wherever it cannot serve as a model.
        may_be_model = parameter in _PARTS and (has_none or not is_lenient)
        if not (may_be_model and _can_validate(parameter, wanted)):
            return None
    if isinstance(wanted, type) and issubclass(wanted, Object):
        if cls is not None and wanted is not cls:
            raise Misfit(f"annotated with {wanted.__name__}, but is called for objects of {cls.__name__}")
        found = TypedArgument(parameter, "", wanted, wanted, is_lenient, has_none)
    elif (part := _part(parameter, cls)) is not None and (cls is not None or is_model(wanted)):
        if cls is not None and not _is_for(wanted, cls, part):
            _refuse_other(wanted, cls, part)
            return None
        found = TypedArgument(parameter, part, wanted, cls, is_lenient or part == "status", has_none)
    elif is_model(wanted) and (parameter in _PLAIN or not is_known):
        raise Misfit(
            f"annotated with {wanted.__name__}; models are for 'spec' and 'status', an opkit.Object for the whole"
        )
    else:
        return None
    if is_lenient and not has_none:
        name = getattr(wanted, "__name__", str(wanted))
        raise Misfit(
            f"annotated with {name}: make it `{name} | None`, since it is also called for objects that don't fit, and"
            " receives None for them"
        )
    return found


def joined(found: Iterable[TypedArgument]) -> tuple[TypedArgument, ...]:
    """The same, where parts of an object that is given as a whole are the very ones that stand in it."""
    found = tuple(found)
    wholes = [one.type for one in found if not one.part]
    return tuple(
        dataclasses.replace(one, cls=next((cls for cls in wholes if _is_for(one.type, cls, one.part)), None))
        if one.part and one.cls is None
        else one
        for one in found
    )


def _can_validate(parameter: str, typed_dict: type) -> bool:
    """Return whether pydantic is installed and supports a TypedDict, and log a warning if not."""
    try:
        from opkit._core.crd.models import adapter

        adapter(typed_dict)
    except (ImportError, TypeError) as error:
        why = "install pydantic to validate it" if isinstance(error, ImportError) else error
        logger.warning("`%s: %s` receives the plain dict, without validation: %s", parameter, typed_dict.__name__, why)
        return False
    return True


def _part(parameter: str, cls: type[Object] | None) -> str | None:
    """The part of an object that a parameter is named after."""
    return parameter if parameter in _PARTS or (cls is not None and parameter in cls.__opkit_parts__) else None


def _is_for(wanted: Any, cls: type[Object], part: str) -> bool:
    """Whether an annotation is the one that the class has for this part."""
    if part not in cls.__opkit_parts__:
        return False
    try:
        return bool(wanted == _without_none(cls.__opkit_parts__[part].form)[0])
    except TypeError:
        return True  # its annotation can't be read, which is told where the class stands


def _refuse_other(wanted: Any, cls: type[Object], part: str) -> None:
    """Raise `Misfit` for a model that is not the one of the class; anything else means the plain dict."""
    if isinstance(wanted, str):
        raise Misfit(f"annotated with {wanted}, which is not defined when the handlers run: import it for them, too")
    if is_model(wanted):
        has = cls.__opkit_parts__.get(part)
        what = f"is {getattr(has.form, '__name__', has.form)}" if has is not None else "is not there"
        raise Misfit(f"annotated with {wanted.__name__}, but {part} {what} in {cls.__name__}")


def _without_none(annotation: Any) -> tuple[Any, bool]:
    """An annotation without its `| None`, and whether there was one."""
    if typing.get_origin(annotation) in (typing.Union, types.UnionType):
        others = [one for one in typing.get_args(annotation) if one is not type(None)]
        if len(others) == 1:
            return others[0], True
    return annotation, False
