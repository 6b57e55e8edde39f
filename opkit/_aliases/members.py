"""Keep the legacy attributes, methods and keyword arguments of classes and functions working."""

from __future__ import annotations

import dataclasses
import enum
import functools
import operator
from collections.abc import Callable, Mapping
from typing import Any, TypeVar, cast

from opkit._aliases.names import KEYWORDS, MEMBERS

C = TypeVar("C", bound=type)
F = TypeVar("F", bound=Callable[..., Any])


class LegacyAttribute:
    """Forward the use of a legacy attribute or method to the current one."""

    def __init__(self, current: str) -> None:
        self.current = current
        self._get = operator.attrgetter(current)

    def __get__(self, instance: Any, owner: type | None = None) -> Any:
        return getattr(owner, self.current, self) if instance is None else self._get(instance)

    def __set__(self, instance: Any, value: Any) -> None:
        setattr(instance, self.current, value)

    def __delete__(self, instance: Any) -> None:
        delattr(instance, self.current)


def legacy_members(cls: C) -> C:
    """Add the legacy names of a class's members. Apply this above `@dataclass`."""
    renamed = MEMBERS[cls.__name__]
    target: Any = cls
    for old, new in renamed.items():
        if issubclass(cls, enum.Enum):
            type.__setattr__(cls, old, cls[new])
            cls._member_map_[old] = cls[new]
        else:
            setattr(cls, old, LegacyAttribute(new))
    fields = getattr(cls, "__dataclass_fields__", ())
    if keywords := {old: new for old, new in renamed.items() if new in fields}:
        target.__init__ = _accepting(target.__init__, keywords)
    return cls


def legacy_keywords(function: F) -> F:
    """Make a function accept the legacy names of its parameters."""
    return _accepting(function, KEYWORDS[function.__qualname__])


def _accepting(function: F, renamed: Mapping[str, str]) -> F:
    legacy = frozenset(renamed)

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        if kwargs and not legacy.isdisjoint(kwargs):
            # The legacy name wins, because `dataclasses.replace` also passes the present value by the current name.
            kwargs |= {renamed[old]: kwargs.pop(old) for old in legacy.intersection(kwargs)}
        return function(*args, **kwargs)

    vars(call)["legacy_keywords"] = renamed
    return cast(F, call)


def _renamed_in(cls: type) -> dict[str, str]:
    """Return the current name of each legacy member of a class and its bases."""
    members = (member for base in cls.__mro__ for member in vars(base).items())
    return {name: member.current for name, member in members if isinstance(member, LegacyAttribute)}


def current_name(cls: type, name: str) -> str:
    """Return the current name of a member, given either name."""
    return _renamed_in(cls).get(name, name)


def oldest_name(cls: type, name: str) -> str:
    """
    Return the legacy name of a member, or `name` if it has none.

    Call a method that users override by this name: it reaches an override of either one.
    """
    return next((old for old, new in _renamed_in(cls).items() if new == name), name)


def as_json(instance: Any) -> dict[str, Any]:
    """Return a dataclass as a dict for an HTTP response, whose keys are never renamed."""
    keys = {new: old for old, new in _renamed_in(type(instance)).items()}
    return {keys.get(name, name): value for name, value in dataclasses.asdict(instance).items()}
