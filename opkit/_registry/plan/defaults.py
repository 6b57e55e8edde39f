"""Compile the calls of `opkit.use_defaults`, and describe the result for `opkit check`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from opkit._core.config.defaults import DECLARABLE, DECLARATION, UNDECLARED, Defaults
from opkit._registry.declarations.declarations import Declaration, DefaultsDeclaration
from opkit._registry.plan.problems import Problems

_VALID = "the valid versions, with their quotes, are: " + ", ".join(f'"{defaults.version}"' for defaults in DECLARABLE)


def compile_defaults(declarations: Iterable[Declaration], problems: Problems) -> Defaults:
    """Return the declared defaults, and record a problem for each unknown or contradicting version."""
    calls = [declaration for declaration in declarations if isinstance(declaration, DefaultsDeclaration)]
    chosen = UNDECLARED
    for call in calls:
        chosen = next((defaults for defaults in DECLARABLE if defaults.version == call.version), UNDECLARED)
        if chosen is UNDECLARED:
            problems.add(call.place, f"use_defaults() has no version {call.version!r}; {_VALID}")
        if call.version != calls[0].version:
            conflict = f"use_defaults({call.version!r}) contradicts {calls[0].version!r} at {calls[0].place}"
            problems.add(call.place, f"{conflict}; declare one version for the whole registry ({_VALID})")
    return chosen


def defaults_lines(defaults: Defaults) -> Iterator[str]:
    """Yield the lines of `opkit check` that list the defaults in effect."""
    yield f"defaults {defaults.version}" if defaults.version else f"defaults not declared; {DECLARATION} is safer"
    yield from (f"  {line}" for line in defaults.describe())
