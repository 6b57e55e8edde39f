"""Warn about the decorators that run after an operator has compiled its handlers, because they have no effect on it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator

from opkit._registry.changes import Changes
from opkit._registry.declarations.declarations import Declaration, Mistake, SourceLocation
from opkit._registry.registry import Registry, default_registry

logger = logging.getLogger("opkit.operator")


@contextlib.contextmanager
def warn_of_late_declarations(registry: Registry, is_stopping: Callable[[], bool]) -> Iterator[None]:
    """Log a warning for each line that declares a handler too late, while an operator runs with this registry."""
    loop, own = asyncio.get_running_loop(), registry._changes
    reported: set[SourceLocation] = set()

    def warn(source: Changes, declaration: Declaration | Mistake) -> None:
        if declaration.place not in reported and id(declaration) in source.uncompiled and not is_stopping():
            reported.add(declaration.place)
            logger.warning(
                "The declaration at %s has no effect, because it ran after the operator had compiled its handlers. "
                "Run it earlier, for example by importing its module at the top of the handlers file.",
                declaration.place,
            )

    def warn_soon(source: Changes, declaration: Declaration | Mistake) -> None:
        # Between two steps of an event injector, a test may use the default registry for another operator.
        if source is own or loop.is_running():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(warn, source, declaration)

    for declaration in list(own.uncompiled.values()):
        warn(own, declaration)
    # Once the handlers are loaded, their decorators without `registry=` use the process-wide registry again.
    sources = {own, default_registry()._changes} if own.replaces_default else {own}
    for source in sources:
        source.listeners.append(warn_soon)
    try:
        yield
    finally:
        for source in sources:
            source.listeners.remove(warn_soon)
