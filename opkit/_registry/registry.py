"""
The registry: the declarations in the order in which they were made.

Takes declarations, gives them back, or a plan of them. Never judges, never calls a handler, never touches
the network.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from opkit._core.config.settings import Settings
from opkit._registry.declarations.declarations import Declaration, Mistake
from opkit._registry.plan.compiler import compile_plan
from opkit._registry.plan.plan import Plan


class Registry:
    """
    The declarations of one operator.

    Decorators use the process-wide default registry unless they are given `registry=`.
    """

    def __init__(self) -> None:
        self._declarations: list[Declaration] = []
        self._mistakes: list[Mistake] = []

    @property
    def declarations(self) -> tuple[Declaration, ...]:
        """All declarations, in order."""
        return tuple(self._declarations)

    @property
    def mistakes(self) -> tuple[Mistake, ...]:
        """What the decorators could not make a declaration of."""
        return tuple(self._mistakes)

    def add(self, declaration: Declaration) -> None:
        """Take a declaration as it is."""
        self._declarations.append(declaration)

    def add_mistake(self, mistake: Mistake) -> None:
        """Take note of a mistake, to be told at compile time with all others."""
        self._mistakes.append(mistake)

    def compile(self, settings: Settings | None = None) -> Plan:
        """
        Compile all declarations into a plan.

        Raises `RegistrationError` with every problem at once. Can be called again, also after more declarations.
        """
        return compile_plan(self.declarations, self.mistakes, settings)

    @contextlib.contextmanager
    def as_default(self) -> Iterator[Registry]:
        """Make this the process-wide registry for a `with` block, for example while importing handlers."""
        global _default
        previous, _default = _default, self
        try:
            yield self
        finally:
            _default = previous

    def __repr__(self) -> str:
        return f"<Registry of {len(self._declarations)} declarations>"


_default = Registry()


def default_registry() -> Registry:
    """The registry that decorators use when they are given none."""
    return _default
