"""Find a test's mocks and fakes, and read and replace the calls that they have recorded."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import sys
from collections.abc import Iterator, Mapping
from types import CellType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, Literal
from unittest.mock import NonCallableMock

from opkit._registry.loader.source_files import file_of
from opkit.testing._call_log import CallLog
from opkit.testing._callers import is_user_code

Path = tuple[Any, ...]
Repeats = Literal["reported", "declared", "named"]

# The lists in the objects of these libraries record calls.
_LIBRARIES = frozenset({"responses", "respx", "requests_mock", "pytest_httpx", "aioresponses", "pytest_mock"})
_MOCK_RECORDS = ("call_count", "await_count", "call_args_list", "await_args_list", "mock_calls", "method_calls")
_SCALARS = (str, bytes, int, float, type(None))
_MAX_DEPTH = 10
_MAX_COUNT = 100_000


@dataclasses.dataclass(frozen=True, slots=True)
class Member:
    """Describe a value that a test or its handlers can reach."""

    path: Path
    value: Any
    owner: Any = None
    repeats: Repeats = "reported"
    """Whether repeats in it are reported, or harmless because of its type or, without `use_defaults`, its name."""

    def __str__(self) -> str:
        return ".".join(str(name) for name in self.path[1:] if name != "cell_contents")

    def items(self) -> list[Any] | None:
        """Return the recorded calls, or `None` if this is neither a list nor a counter of calls."""
        if type(self.value) is int and self.repeats == "named" and self.value < _MAX_COUNT:
            return [None] * self.value
        return list(self.value) if issubclass(type(self.value), list | collections.deque) else None

    def replace(self, items: list[Any]) -> None:
        """Replace the recorded calls, and what a mock derives from them."""
        name = self.path[-1]
        if type(self.value) is not int:
            self.value.clear()
            self.value.extend(items)
        elif isinstance(self.owner, dict):
            self.owner[name] = len(items)
        else:
            setattr(self.owner, name, len(items))
        if is_mock(self.owner) and name in ("call_args_list", "await_args_list"):
            setattr(self.owner, name.replace("args_list", "count"), len(items))
            setattr(self.owner, name.removesuffix("_list"), items[-1] if items else None)
            self.owner.called = bool(self.owner.call_count)


def reachable(
    scopes: Mapping[object, Mapping[str, Any]], expected: Mapping[Path, Any], reads_words: bool
) -> Iterator[Member]:
    """Yield what these variables lead to, the nearest first. Add the missing records of the `expected` calls."""
    waiting = collections.deque(Member((name,), scope) for name, scope in scopes.items())
    seen: dict[object, Any] = {}
    while waiting:
        member = waiting.popleft()
        value = member.value
        path = member.path
        if (id(value), member.repeats) in seen and type(value) is not int:
            continue
        seen[id(value), member.repeats] = value
        yield member
        if len(path) > _MAX_DEPTH or (member.repeats != "reported" and member.items() is not None):
            continue
        for other, call in expected.items():
            if is_mock(value) and other[:-1][: len(path)] == path:
                getattr(value, other[len(path)], None)
            elif member.repeats == "named" and other[:-1] == path and isinstance(value, dict):
                value.setdefault(other[-1], 0 if call is None else [])
        for name, child in members_of(value).items():
            repeats = _repeats(member, name, child, reads_words)
            if not issubclass(type(child), _SCALARS) or repeats == "named":
                waiting.append(Member((*path, name), child, value, repeats))


def _repeats(owner: Member, name: object, value: object, reads_words: bool) -> Repeats:
    module = owner.value.__name__ if type(owner.value) is ModuleType else type(owner.value).__module__
    if issubclass(type(value), CallLog) or str(module).partition(".")[0] in _LIBRARIES or name == "spy_return_list":
        return "declared"
    if name in _MOCK_RECORDS and is_mock(owner.value):
        return "declared"
    if reads_words and name in ("calls", *_MOCK_RECORDS):
        return "named"
    return owner.repeats if issubclass(type(owner.value), dict | CellType) else "reported"


def members_of(value: Any) -> Mapping[Any, Any]:
    """Return the items or attributes of a container, a mock or the user's object, without running any of its code."""
    kind = type(value)
    if issubclass(kind, dict):
        return {name: item for name, item in dict.copy(value).items() if not str(name).startswith(("__", "@"))}
    if issubclass(kind, list | tuple):
        return dict(enumerate(value))
    if issubclass(kind, NonCallableMock):
        own = {name.removeprefix("_mock_"): item for name, item in vars(value).items()}
        return {**own.pop("children"), **own}
    if kind is FunctionType:
        return {**dict(zip(value.__code__.co_freevars, value.__closure__ or (), strict=True)), **vars(value)}
    if kind is MethodType:
        return {"self": value.__self__}
    if issubclass(kind, ModuleType | type):
        if _is_searched(value if issubclass(kind, ModuleType) else sys.modules.get(value.__module__)):
            return members_of(dict(vars(value)))
        return {name: item for name, item in vars(value).items() if is_mock(item)}  # the test has patched them
    found = {}
    if kind in (CellType, SimpleNamespace) or _is_searched(sys.modules.get(kind.__module__)):
        for name in ("cell_contents", "__dict__", *getattr(kind, "__slots__", ())):
            with contextlib.suppress(AttributeError, ValueError):
                found[name] = object.__getattribute__(value, name)
    return members_of({**found.pop("__dict__", {}), **found})


def _is_searched(module: object) -> bool:
    package = getattr(module, "__dict__", {}).get("__name__", "").partition(".")[0]
    return package in _LIBRARIES or is_user_code(file_of(module) or "")


def is_mock(value: object) -> bool:
    """Return whether a value is a mock, or a function that `autospec` has made for one."""
    return issubclass(type(vars(value).get("mock") if type(value) is FunctionType else value), NonCallableMock)
