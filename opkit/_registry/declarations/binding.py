"""Read a handler's parameters, and find those that `functools.partial` has bound, which opkit must not fill."""

import functools
import inspect
from collections.abc import Callable
from typing import Any

from opkit._core.signatures import signature_of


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
    """Wrap a login handler, so that kopf's arguments don't override those of a `functools.partial`."""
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
    try:
        return list(signature_of(function).parameters.values())
    except TypeError, ValueError:
        return None
