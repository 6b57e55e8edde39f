"""
Patches: what a test has set in the handlers' modules, and how that outlives that they are run again.

Takes modules, tells what they hold by themselves and what a test has put over it. Never runs a module.
"""

from __future__ import annotations

import ast
import contextlib
import sys
import weakref
from collections.abc import Iterable, Mapping
from types import FunctionType, ModuleType
from typing import Any
from unittest.mock import NonCallableMock

from opkit._registry.loader.source_files import source_of

_GONE: Any = object()

# By name: what stood there before, and what was set.
_Patches = dict[str, tuple[Any, Any]]
_patches: weakref.WeakKeyDictionary[ModuleType, _Patches] = weakref.WeakKeyDictionary()


class _Watched(ModuleType):
    """A module that tells what is set from outside. What it does itself by `global` goes past this."""

    def __setattr__(self, name: str, value: Any) -> None:
        setter = sys._getframe(1).f_globals.get("__name__", "")
        # The import system, and the operator's other modules, set what a new process would set, too.
        if not setter.startswith("importlib.") and not isinstance(sys.modules.get(setter), _Watched):
            patches = _patches[self]
            original, _ = patches.pop(name, (vars(self).get(name, _GONE), None))
            if value is not original:  # else it is the end of a patch
                patches[name] = (original, value)
        super().__setattr__(name, value)


def watch(modules: Iterable[ModuleType]) -> None:
    """Tell patches from now on. Modules with a class of their own are left as they are."""
    for module in modules:
        if type(module) is ModuleType:
            module.__class__ = _Watched
            _patches[module] = _changed_constants(module)


def _changed_constants(module: ModuleType) -> _Patches:
    """Constants (by their names, in capitals) to which a test has given another value than the source does."""
    constants = {
        target.id: statement.value.value
        for statement in source_of(module).body
        if isinstance(statement, ast.Assign) and isinstance(statement.value, ast.Constant)
        for target in statement.targets
        if isinstance(target, ast.Name) and target.id.isupper()
    }
    changed = {name: (value, vars(module).get(name)) for name, value in constants.items()}
    return {name: (value, now) for name, (value, now) in changed.items() if type(now) is type(value) and now != value}


def patches_of(module: ModuleType) -> dict[str, Any]:
    """What a test has set, and the module itself has not written over."""
    return {name: value for name, (_, value) in _in_force(module).items()}


def without_patches(module: ModuleType) -> dict[str, Any]:
    """What a module holds by itself."""
    own = {**vars(module), **{name: original for name, (original, _) in _in_force(module).items()}}
    return {name: value for name, value in own.items() if value is not _GONE}


def _in_force(module: ModuleType) -> _Patches:
    patches = _patches.get(module, {})
    return {name: patch for name, patch in patches.items() if vars(module).get(name, _GONE) is patch[1]}


def hold(module: ModuleType, values: Mapping[str, Any]) -> None:
    """Make a module hold these values, and nothing else."""
    vars(module).clear()
    vars(module).update(values)


def carry_over(before: Mapping[str, Any], now: Any) -> None:
    """
    Put into a module that was run again what the test had put into it before it was watched, and mocks and stand-ins
    that it had put into its classes and objects: these can only be told by what they are.
    """
    for name, old in before.items():
        new = getattr(now, "__dict__", {}).get(name, _GONE)
        if _stands_in(old, new):
            with contextlib.suppress(AttributeError, TypeError):  # frozen: the test has got around that somehow
                setattr(now, name, old)
        elif old is not new and isinstance(now, ModuleType) and _kind(type(old)) == _kind(type(new)):
            carry_over(dict(getattr(old, "__dict__", {})), new)


def _stands_in(old: Any, new: Any) -> bool:
    """Whether a value is a mock, or stands where running the module makes a function or a class that is another."""
    # Of `autospec`, and of spies, it is a function that has one.
    mock = getattr(old, "mock", None) if isinstance(old, FunctionType) else old
    return isinstance(mock, NonCallableMock) or (isinstance(new, (FunctionType, type)) and _kind(old) != _kind(new))


def _kind(value: Any) -> tuple[Any, ...]:
    """What is equal for functions and classes that one statement made in two runs."""
    return type(value), getattr(value, "__module__", None), getattr(value, "__qualname__", None)
