"""
A group of settings: a branch of their tree, which checks what is put into it, and is frozen once the operator runs.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import types
import typing
from typing import Any

_NOTHING = object()


@dataclasses.dataclass(eq=False, repr=False)
class Group:
    """
    A branch of the tree. Once frozen it can't be changed any more.

    Branches have these methods from here: to compile some for each of them would take time at every start.
    """

    def __post_init__(self) -> None:
        self.__dict__["_frozen"] = False

    def __eq__(self, other: object) -> bool:
        return self._content() == other._content() if isinstance(other, type(self)) else NotImplemented

    def __repr__(self) -> str:
        return f"{type(self).__qualname__}({', '.join(f'{name}={value!r}' for name, value in self._content().items())})"

    def _content(self) -> dict[str, Any]:
        return {field.name: getattr(self, field.name) for field in dataclasses.fields(self)}

    def __setattr__(self, name: str, value: Any) -> None:
        # Rooms have copied what they need by now: a later change would hold for some of them only.
        if self.__dict__.get("_frozen"):
            raise AttributeError(
                f"settings are frozen once the operator has started; set {name!r} in a startup handler"
            )
        if "_frozen" in self.__dict__ and name not in self.__dataclass_fields__:
            names = ", ".join(sorted(self.__dataclass_fields__))
            raise AttributeError(f"there is no setting {name!r} here; the settings are: {names}")
        # A word is as good as the enumeration's member, and is checked at the line that sets it.
        default = getattr(type(self), name, _NOTHING)
        if isinstance(default, enum.Enum) and isinstance(value, str) and not isinstance(value, enum.Enum):
            value = _word(name, value, type(default))
        if value is not default:  # to read all annotations takes time, which most operators never need
            group: Any = type(self)
            _check_type(name, value, _types(group).get(name, Any))
        super().__setattr__(name, value)

    def freeze(self) -> None:
        """Refuse every later change, here and in the branches below."""
        for field in dataclasses.fields(self):
            value = getattr(self, field.name)
            if isinstance(value, Group):
                value.freeze()
        self.__dict__["_frozen"] = True


@functools.cache
def _types(group: Any) -> dict[str, Any]:
    return typing.get_type_hints(group)


_IN_WORDS = {int: "an integer", float: "a number", bool: "true or false", str: "a string", type(None): "None"}


def _check_type(name: str, value: Any, wanted: Any) -> None:
    """Raise `TypeError` for a value that would only fail when it is needed, such as a number that is still a text."""
    is_union = typing.get_origin(wanted) in (typing.Union, types.UnionType)
    kinds = typing.get_args(wanted) if is_union else (wanted,)
    # A subclass of an author's own may have fields such as `list[str]`, which no look at the value can tell.
    if Any in kinds or any(typing.get_origin(kind) is not None for kind in kinds):
        return
    if float in kinds and type(value) is int:  # nobody writes 5.0 for seconds
        return
    if not isinstance(value, kinds) or (isinstance(value, bool) and bool not in kinds):
        words = " or ".join(_IN_WORDS.get(kind) or f"a {kind.__name__}" for kind in kinds)
        raise TypeError(f"the setting {name!r} must be {words}, not {value!r}")


def _word(name: str, value: str, kind: type[enum.Enum]) -> enum.Enum:
    """The value that a word stands for. Raises `ValueError` with all that there are."""
    try:
        return kind(value)
    except ValueError:
        words = ", ".join(str(one.value) for one in kind)
        raise ValueError(f"the setting {name!r} must be one of {words}, not {value!r}") from None
