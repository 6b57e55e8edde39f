"""Warn about the decorators that run after an operator has compiled its handlers, because they have no effect on it."""

import asyncio
import contextlib
from collections.abc import Callable, Iterator

from opkit._logging import get_logger
from opkit._registry.changes import Changes
from opkit._registry.declarations.declarations import Declaration, Mistake, SourceLocation
from opkit._registry.registry import Registry, default_registry

logger = get_logger("opkit.operator")

# The virtual seconds in which a test can restart its operator after it has added a handler between two steps.
_TIME_TO_RESTART = 1.0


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
        with contextlib.suppress(RuntimeError):  # the loop is closed
            if loop.is_running():
                loop.call_soon_threadsafe(warn, source, declaration)
            elif source is own:  # between its steps, a test may use the default registry for another operator
                loop.call_later(_TIME_TO_RESTART, warn, source, declaration)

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
