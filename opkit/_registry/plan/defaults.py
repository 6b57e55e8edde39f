"""Compile the calls of `opkit.use_defaults`, and describe the result for `opkit check`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from opkit._core.config.defaults import BY_RELEASE, DECLARATION, UNDECLARED, Defaults, defaults_of
from opkit._registry.declarations.declarations import Declaration, DefaultsDeclaration
from opkit._registry.plan.problems import Problems

_VALID = "the valid versions, with their quotes, are: " + ", ".join(f'"{release}"' for release in BY_RELEASE)


def compile_defaults(declarations: Iterable[Declaration], problems: Problems) -> Defaults:
    """Return the declared defaults, and record a problem for each unknown version."""
    calls = [declaration for declaration in declarations if isinstance(declaration, DefaultsDeclaration)]
    chosen = UNDECLARED
    for call in calls:
        chosen = defaults_of(call.version) or UNDECLARED
        if chosen is UNDECLARED:
            problems.add(call.place, f"use_defaults() has no version {call.version!r}; {_VALID}")
    return chosen


def defaults_lines(defaults: Defaults) -> Iterator[str]:
    """Yield the lines of `opkit check` that name the defaults in effect, and list their risks."""
    yield f"defaults {defaults.version}" if defaults.version else f"defaults not declared; {DECLARATION} is safer"
    yield from (f"  {line}" for line in defaults.risks())
