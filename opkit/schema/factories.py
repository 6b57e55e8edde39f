"""
Find the default factories whose result can be a default in a CRD.

Equal results of two calls prove nothing: `date.today` and `socket.gethostname` would freeze the day and the machine on
which the CRD was generated. So a factory counts as constant only if everything that its code refers to is known to be.
"""

from __future__ import annotations

import builtins
import collections
import datetime
import decimal
import dis
import enum
import functools
import ipaddress
import types
import typing
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import pydantic

from opkit.schema import models
from opkit.schema.objects import is_model
from opkit.schema.texts import Quantity

# Types whose instances depend only on the arguments of the constructor.
_VALUES = (
    type(None), str, bytes, int, float, decimal.Decimal, enum.Enum, datetime.timedelta, uuid.UUID, Quantity,
    ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network, *models.SECRETS,
)  # fmt: skip
_CONTAINERS = (list, tuple, set, frozenset, dict, collections.deque, range)


def constant_result(factory: Callable[..., Any]) -> Any:
    """Return the result of a factory. Raises `ValueError` if it may vary, and whatever the factory raises."""
    if _is_constant(factory, frozenset(), set()):
        first, second = factory(), factory()
        if first == second:  # a model's validators are not inspected
            return first
    raise ValueError("the result of the factory may vary")


def _is_constant(value: Any, names: frozenset[str], seen: set[int]) -> bool:
    """Return whether using a value always has the same result. `names` are the attributes that may be read of it."""
    if isinstance(value, (types.FunctionType, types.ModuleType, *_CONTAINERS)) or is_model(value):
        if id(value) in seen:
            return True
        seen = seen | {id(value)}
    if isinstance(value, types.FunctionType):
        return _is_constant_function(value, seen)
    parts = _parts(typing.get_origin(value) or value, names)
    return parts is not None and all(_is_constant(part, names, seen) for part in parts)


def _parts(value: Any, names: frozenset[str]) -> list[Any] | None:
    """Return the values on which the use of a value depends, or `None` if they are unknown."""
    if isinstance(value, _VALUES):
        return []
    if isinstance(value, _CONTAINERS):
        return [*value, *(value.values() if isinstance(value, dict) else ())]
    if isinstance(value, functools.partial):
        return [value.func, value.args, value.keywords]
    if isinstance(value, types.ModuleType):
        return [getattr(value, name) for name in names if hasattr(value, name)]
    if is_model(value):
        own = [vars(base) for base in value.__mro__ if base not in pydantic.BaseModel.__mro__]
        hooks = names | {"__post_init__", "model_post_init"}
        return [*models.default_factories(value), *(one[name] for one in own for name in hooks if name in one)]
    if is_model(type(value)):
        return [type(value)]
    return [] if isinstance(value, type) and issubclass(value, (*_VALUES, *_CONTAINERS)) else None


def _is_constant_function(function: types.FunctionType, seen: set[int]) -> bool:
    instructions = list(_instructions(function.__code__))
    if any(one.opname == "IMPORT_NAME" for one in instructions):
        return False
    names = frozenset(one.argval for one in instructions if one.opcode in dis.hasname)
    scope = collections.ChainMap(function.__globals__, vars(builtins))
    used = [scope[one.argval] for one in instructions if one.opname == "LOAD_GLOBAL"]
    used += [cell.cell_contents for cell in function.__closure__ or ()]
    return _is_constant([*used, function.__defaults__, function.__kwdefaults__], names, seen)


def _instructions(code: types.CodeType) -> Iterator[dis.Instruction]:
    yield from dis.get_instructions(code)
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _instructions(constant)
