"""
Find the handler parameters that opkit must not fill: those bound with `functools.partial`, and some with defaults.
"""

from __future__ import annotations

import dataclasses
import datetime
import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any

from opkit._core.api.conditions import Conditions

# Never extend these two: a handler may already use a new name for a parameter of its own, with a default.
_OVERRIDE_ANY_DEFAULT = frozenset({
    "annotations", "attempt", "body", "cluster", "errors", "event", "labels", "logger", "memo", "meta", "name",
    "namespace", "patch", "reason", "requeue", "resource", "retry", "secondary", "settings", "spec", "status",
    "stopping", "trigger", "uid",
})  # fmt: skip
_OVERRIDE_SAME_TYPE: dict[str, type] = {"now": datetime.datetime, "term": int, "conditions": Conditions}


@dataclasses.dataclass(frozen=True, slots=True)
class PreservedArguments:
    """
    List the handler parameters that keep the user's own value, so opkit must not pass them, even through `**kwargs`.
    """

    always: frozenset[str]
    without_value: frozenset[str]
    """The parameters that keep their default only when the value that opkit would pass is `None`."""


def preserved_arguments(function: Callable[..., Any]) -> PreservedArguments:
    """Return the parameters of a handler that opkit must not fill, because a partial or a default supplies them."""
    optional = [one for one in parameters_of(function) or () if one.default is not one.empty]
    return PreservedArguments(
        always=bound_names(function) | {one.name for one in optional if keeps_default(one)},
        without_value=frozenset(
            one.name for one in optional if one.name in _OVERRIDE_SAME_TYPE and one.default is not None
        ),
    )


def keeps_default(parameter: inspect.Parameter) -> bool:
    """Return whether a handler parameter keeps its default, even if opkit offers a handler argument of that name."""
    name, default = parameter.name, parameter.default
    if default is parameter.empty or name in _OVERRIDE_ANY_DEFAULT:
        return False
    if name not in _OVERRIDE_SAME_TYPE:
        return True
    if default is None or default is ... or type(default) is object:
        return False  # a placeholder says nothing about the type
    return isinstance(default, bool) or not isinstance(default, _OVERRIDE_SAME_TYPE[name])


def bound_names(function: Any) -> frozenset[str]:
    """Return the parameter names that `functools.partial` has bound, looking through decorators and nested partials."""
    function = inspect.unwrap(function, stop=lambda one: isinstance(one, functools.partial))
    if not isinstance(function, functools.partial):
        return frozenset()
    inner = bound_names(function.func)
    positional = [
        one.name
        for one in parameters_of(function.func) or ()
        if one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD) and one.name not in inner
    ]
    return inner.union(function.keywords, positional[: len(function.args)])


def protect_bound(function: Callable[..., Any]) -> Callable[..., Any]:
    """
    Wrap a login handler that kopf calls, so that kopf's arguments do not override those bound by `functools.partial`.
    """
    function = _with_call_method(function)
    bound = bound_names(function)
    if not bound:
        return function

    # kopf follows `__wrapped__` to see whether the result must be awaited.
    @functools.wraps(function)
    def call(**given: Any) -> Any:
        return function(**{name: value for name, value in given.items() if name not in bound})

    return call


def _with_call_method(function: Callable[..., Any]) -> Callable[..., Any]:
    """Replace an object that has an async `__call__` with that method, because kopf awaits only functions."""
    if isinstance(function, functools.partial):
        inner = _with_call_method(function.func)
        return function if inner is function.func else functools.partial(inner, *function.args, **function.keywords)
    method = function.__call__  # type: ignore[operator]
    return method if inspect.iscoroutinefunction(method) else function


def parameters_of(function: Callable[..., Any]) -> list[inspect.Parameter] | None:
    """Return the parameters of a function, or `None` if it has no readable signature."""
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):
        import annotationlib

        # Tolerate annotations whose names are imported only for type checkers.
        options["annotation_format"] = annotationlib.Format.FORWARDREF
    try:
        return list(inspect.signature(function, **options).parameters.values())
    except (TypeError, ValueError):
        return None
