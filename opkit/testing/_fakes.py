"""Find a test's mocks and fakes, and read and replace the calls that they have recorded."""

import collections
import contextlib
import dataclasses
import sys
from collections.abc import Collection, Iterator, Mapping
from types import CellType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any
from unittest.mock import NonCallableMock

from opkit._registry.loader.source_files import file_of
from opkit.testing._callers import is_user_code

Path = tuple[Any, ...]

# The lists in the objects of these libraries record calls.
_LIBRARIES = frozenset({"responses", "respx", "requests_mock", "pytest_httpx", "aioresponses", "pytest_mock"})
_MOCK_RECORDS = ("call_args_list", "await_args_list", "mock_calls", "method_calls")
_SCALARS = (str, bytes, int, float, type(None))
_MAX_DEPTH = 10


class CallLog[T](list[T]):
    """
    Record a fake's calls in a list whose repeated items are harmless, as those of a mock are.

    A fault makes a handler run again. The fault search reports a repeated item in a plain list, because it may be a
    duplicate resource. In a `CallLog`, it accepts repeats, but no lost or different call.

    ```python
    import opkit.testing


    class FakeDns:
        def __init__(self):
            self.requests = opkit.testing.CallLog()

        def put(self, host):
            self.requests.append(("put", host))
    ```
    """


@dataclasses.dataclass(frozen=True, slots=True)
class Member:
    """Describe a value that a test or its handlers can reach."""

    path: Path
    value: Any
    owner: Any = None
    may_repeat: bool = False
    """Whether its type declares that repeats in it are harmless."""

    def __str__(self) -> str:
        return ".".join(str(name) for name in self.path[1:] if name != "cell_contents")

    def items(self) -> list[Any] | None:
        """Return the recorded calls, or `None` if this is not a list."""
        return list(self.value) if issubclass(type(self.value), list | collections.deque) else None

    def replace(self, items: list[Any]) -> None:
        """Replace the recorded calls, and what a mock derives from them."""
        name = self.path[-1]
        self.value.clear()
        self.value.extend(items)
        if is_mock(self.owner) and name in ("call_args_list", "await_args_list"):
            setattr(self.owner, name.replace("args_list", "count"), len(items))
            setattr(self.owner, name.removesuffix("_list"), items[-1] if items else None)
            self.owner.called = bool(self.owner.call_count)


def reachable(scopes: Mapping[object, Mapping[str, Any]], expected: Collection[Path]) -> Iterator[Member]:
    """Yield what these variables lead to, the nearest first. Add the missing records of the `expected` calls."""
    waiting = collections.deque(Member((name,), scope) for name, scope in scopes.items())
    seen: dict[object, Any] = {}
    while waiting:
        member = waiting.popleft()
        value = member.value
        path = member.path
        if (id(value), member.may_repeat) in seen:
            continue
        seen[id(value), member.may_repeat] = value
        yield member
        if len(path) > _MAX_DEPTH or (member.may_repeat and member.items() is not None):
            continue
        for other in expected:
            if is_mock(value) and other[:-1][: len(path)] == path:
                getattr(value, other[len(path)], None)
        for name, child in members_of(value).items():
            if not issubclass(type(child), _SCALARS):
                waiting.append(Member((*path, name), child, value, _may_repeat(member, name, child)))


def _may_repeat(owner: Member, name: object, value: object) -> bool:
    module = owner.value.__name__ if type(owner.value) is ModuleType else type(owner.value).__module__
    if issubclass(type(value), CallLog) or str(module).partition(".")[0] in _LIBRARIES or name == "spy_return_list":
        return True
    if name in _MOCK_RECORDS and is_mock(owner.value):
        return True
    return owner.may_repeat and issubclass(type(owner.value), dict | CellType)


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
