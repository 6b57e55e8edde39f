"""
Find the default factories whose result can be a default in a CRD.

Equal results of two calls prove nothing: `date.today` would freeze the day on which the CRD was generated, and a module
variable may hold a password from the environment. So a factory may use only literals and the names of classes.
"""

import builtins
import collections
import datetime
import decimal
import enum
import functools
import types
import typing
from collections.abc import Callable, Iterator
from typing import Any

import pydantic

from opkit._crd import models
from opkit._crd.model_types import is_model
from opkit._crd.string_types import Quantity

# Types whose instances depend only on the arguments of the constructor.
_PURE = (
    str,
    int,
    float,
    list,
    tuple,
    set,
    frozenset,
    dict,
    collections.deque,
    decimal.Decimal,
    datetime.timedelta,
    enum.Enum,
    Quantity,
)
_HOOKS = ("__post_init__", "model_post_init")


def constant_result(factory: Callable[..., Any]) -> Any:
    """
    Call a field's default factory and return the result. Raises `ValueError` if the result may vary between calls.

    Exceptions from the factory propagate.
    """
    if _is_constant(factory, frozenset()):
        first, second = factory(), factory()
        if first == second:  # a model's validators are not inspected
            return first
    raise ValueError("the default factory may return a different value on each call")


def _is_constant(factory: Any, outer: frozenset[int]) -> bool:
    if id(factory) in outer:
        return True
    outer |= {id(factory)}
    if isinstance(factory, functools.partial):
        return _is_constant(factory.func, outer)
    if isinstance(factory, types.FunctionType):
        return all(isinstance(one, type) and _is_constant(one, outer) for one in _used_by(factory))
    cls = typing.get_origin(factory) or factory
    if is_model(cls):
        own = [vars(base) for base in cls.__mro__ if base not in pydantic.BaseModel.__mro__]
        has_hook = any(hook in one for one in own for hook in _HOOKS)
        return not has_hook and all(_is_constant(one, outer) for one in models.default_factories(cls))
    return isinstance(cls, type) and issubclass(cls, _PURE)


def _used_by(function: types.FunctionType) -> list[Any]:
    """
    Return the globals, closure values and defaults that a function uses.

    Each import, and each attribute other than an enum member, is represented by `None`, because its value is unknown.
    """
    scope = collections.ChainMap(function.__globals__, vars(builtins))
    names = set(_names(function.__code__))
    used = [scope[name] for name in names if name in scope]
    used += [cell.cell_contents for cell in function.__closure__ or ()]
    used += [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    members = {name for one in used if isinstance(one, enum.EnumType) for name in one.__members__}
    return [*used, *(None for name in names if name not in scope and name not in members)]


def _names(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _names(constant)
