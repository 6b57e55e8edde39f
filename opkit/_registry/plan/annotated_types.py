"""Find the types that the parameters of a program's handlers and filters are annotated with."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from opkit._core.api.watch import Watch
from opkit._registry.declarations.binding import parameters_of
from opkit._registry.declarations.declarations import Declaration
from opkit._registry.declarations.signature import alternatives
from opkit._registry.predicates.expressions import Filter


def annotated_types(declarations: Iterable[Declaration]) -> Iterator[Any]:
    """Yield the parameter types of the decorated functions, and of the functions in the decorators' arguments."""
    for declaration in declarations:
        values = [declaration.function, getattr(declaration, "resource", ()), *declaration.options.values()]
        for function in _functions_in(values):
            for parameter in parameters_of(function) or ():
                yield from alternatives(parameter.annotation, function, declaration.local)


def import_annotated(declarations: Iterable[Declaration]) -> None:
    """Run the lazy imports that the annotations need, because those modules may declare resource classes."""
    for _ in annotated_types(declarations):
        pass


def _functions_in(values: Iterable[Any]) -> Iterator[Callable[..., Any]]:
    for value in values:
        if isinstance(value, Filter):
            yield from (part.function for part in value.parts())
        elif isinstance(value, Watch):
            yield from _functions_in(value.filters.values())
        elif isinstance(value, tuple | list):
            yield from _functions_in(value)
        elif callable(value) and not isinstance(value, type):
            yield value
