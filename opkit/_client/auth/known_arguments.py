"""
Known arguments: functions that are called with more than they ask for, as kopf calls login handlers.

kopf wants them to end in `**_`. Handlers of opkit need not, so these need not either.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any


def taking_only_known(function: Callable[..., Any]) -> Callable[..., Any]:
    """The function, called with those of the arguments that it has parameters for."""
    parameters = inspect.signature(function).parameters.values()
    if any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters):
        return function
    names = {parameter.name for parameter in parameters}

    def known(given: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in given.items() if name in names}

    @functools.wraps(function)
    async def asynchronous(**given: Any) -> Any:
        return await function(**known(given))

    @functools.wraps(function)
    def plain(**given: Any) -> Any:
        return function(**known(given))

    return asynchronous if inspect.iscoroutinefunction(function) else plain
