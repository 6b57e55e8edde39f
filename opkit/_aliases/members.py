"""Keep the legacy attributes, methods and keyword arguments of classes and functions working."""

from __future__ import annotations

import copy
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
        # The class has seen this assignment already, or it was bypassed, as when a frozen dataclass is unpickled.
        object.__setattr__(instance, self.current, value)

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
        _keep_field_names(cls, keywords)
    return cls


def _keep_field_names(cls: Any, renamed: Mapping[str, str]) -> None:
    """Make `dataclasses.fields` return the legacy names, because they are the keys of JSON that is stored or served."""
    fields = {name: copy.copy(field) for name, field in cls.__dataclass_fields__.items()}
    for old, new in renamed.items():
        fields[new].name = old
        cls.__annotations__[old] = cls.__annotations__[new]
    cls.__dataclass_fields__ = {field.name: field for field in fields.values()}


def legacy_keywords(function: F) -> F:
    """Make a function accept the legacy names of its parameters."""
    return _accepting(function, KEYWORDS[function.__qualname__])


def _accepting(function: F, renamed: Mapping[str, str]) -> F:
    legacy = frozenset(renamed)

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        if kwargs and not legacy.isdisjoint(kwargs):
            # The first of two names wins: `dataclasses.replace` passes the changes, and then the present values.
            kwargs = {renamed.get(name, name): value for name, value in reversed(kwargs.items())}
        return function(*args, **kwargs)

    vars(call)["legacy_keywords"] = renamed
    return cast(F, call)


def current_name(cls: type, name: str) -> str:
    """Return the current name of a member, given either name."""
    found = (vars(base).get(name) for base in cls.__mro__)
    return next((member.current for member in found if isinstance(member, LegacyAttribute)), name)


def oldest_name(cls: type, name: str) -> str:
    """
    Return the legacy name of a member, or `name` if it has none.

    Call a method that users override by this name: it reaches an override of either one.
    """
    return next((old for old, new in MEMBERS[cls.__name__].items() if new == name), name)
