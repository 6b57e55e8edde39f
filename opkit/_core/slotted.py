"""
Slotted: dataclasses that cost little when their module is imported.

`@slotted(...)` stands for `@dataclasses.dataclass(slots=True, ...)`, takes the same options, and makes dataclasses as
well. The standard one compiles up to seven functions for each class at every start, and an operator has about a hundred
of them: that was a fifth of its start. Here only `__init__` is compiled, and all classes share the others.

That a class is `frozen` is for type checkers: nothing enforces it at run time. So what authors have in their hands
while others use it, such as a `Result`, is made by the standard one.
"""

from __future__ import annotations

import dataclasses
import operator
import reprlib
from collections.abc import Callable
from typing import Any, TypeVar, dataclass_transform, overload

C = TypeVar("C", bound=type[Any])

_ORDER = (operator.lt, operator.le, operator.gt, operator.ge)


@overload
def slotted(cls: C) -> C: ...


@overload
def slotted(
    *, frozen: bool = False, eq: bool = True, order: bool = False, repr: bool = True, kw_only: bool = False
) -> Callable[[C], C]: ...


@dataclass_transform(field_specifiers=(dataclasses.field,))
def slotted(cls: Any = None, **options: bool) -> Any:
    """Make a class a dataclass with slots."""
    return _made(cls) if cls is not None else lambda cls: _made(cls, **options)


def _made(
    cls: type[Any],
    *,
    frozen: bool = False,
    eq: bool = True,
    order: bool = False,
    repr: bool = True,
    kw_only: bool = False,
) -> type[Any]:
    made: type[Any] = dataclasses.dataclass(slots=True, eq=False, repr=False, kw_only=kw_only)(cls)
    fields, methods = dataclasses.fields(made), dict[str, Any]()
    if repr:
        methods["__repr__"] = _shown([field.name for field in fields if field.repr])
    if eq:
        content = operator.attrgetter(*(field.name for field in fields if field.compare))
        methods["__hash__"] = (lambda self: hash(content(self))) if frozen else None
        for compare in (operator.eq, *(_ORDER if order else ())):
            methods[f"__{compare.__name__}__"] = _compared(compare, content)
    for name, method in methods.items():
        if name not in cls.__dict__:
            setattr(made, name, method)
    return made


def _compared(compare: Callable[[Any, Any], bool], content: Callable[[Any], Any]) -> Callable[[Any, Any], Any]:
    def method(self: Any, other: Any) -> Any:
        return compare(content(self), content(other)) if other.__class__ is self.__class__ else NotImplemented

    return method


def _shown(names: list[str]) -> Callable[[Any], str]:
    @reprlib.recursive_repr()
    def method(self: Any) -> str:
        return f"{type(self).__qualname__}({', '.join(f'{name}={getattr(self, name)!r}' for name in names)})"

    return method
