"""Recognize the classes that can describe a spec or status in annotations, without importing pydantic."""

import annotationlib
import typing
from collections.abc import Mapping
from typing import Any


def is_model(type_: Any) -> bool:
    """Return whether a type is a pydantic model, a dataclass or a TypedDict."""
    marks = ("__pydantic_complete__", "__dataclass_fields__", "__required_keys__")
    return isinstance(type_, type) and any(hasattr(type_, mark) for mark in marks)


def own_annotations(cls: type) -> dict[str, Any]:
    """Return the annotations in a class's body. One that can't be resolved yet becomes a `ForwardRef`."""
    return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)


def without_aliases(annotation: Any, seen: tuple[object, ...] = ()) -> Any:
    """Replace the aliases of `type` statements with their values, also in a union or in `Annotated`."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    alias = origin or annotation
    if isinstance(alias, typing.TypeAliasType) and alias not in seen:
        try:
            value = annotationlib.call_evaluate_function(alias.evaluate_value, annotationlib.Format.FORWARDREF)
        except TypeError:  # such as `"Spec" | None`, which only a type checker accepts
            return annotation
        variables = [one for one in alias.__type_params__ if isinstance(one, typing.TypeVar)]
        given = {one: one.__default__ for one in variables if one.has_default()}
        given.update(zip(variables, (without_aliases(one, seen) for one in arguments), strict=False))
        return without_aliases(substitute_type_vars(value, given), (*seen, alias))
    if origin is typing.Union:
        return typing.Union[*(without_aliases(member, seen) for member in arguments)]
    if origin is typing.Annotated:
        return typing.Annotated[without_aliases(arguments[0], seen), *arguments[1:]]
    return annotation


def substitute_type_vars(annotation: Any, arguments: Mapping[Any, Any]) -> Any:
    if isinstance(annotation, typing.TypeVar):
        return arguments.get(annotation, annotation)
    variables = () if isinstance(annotation, type) else getattr(annotation, "__parameters__", ())
    return annotation[tuple(arguments.get(one, one) for one in variables)] if variables else annotation
