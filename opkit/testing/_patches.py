"""Track a test's mocks and monkeypatches in handler modules, so that they survive a simulated operator restart."""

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

# The original and the patched value of each attribute.
_Patches = dict[str, tuple[Any, Any]]
_patches: weakref.WeakKeyDictionary[ModuleType, _Patches] = weakref.WeakKeyDictionary()


class _PatchRecordingModule(ModuleType):
    """
    Record the attributes that a test monkeypatches on a module. The module's own `global` assignments are not recorded.
    """

    def __setattr__(self, name: str, value: Any) -> None:
        setter = sys._getframe(1).f_globals.get("__name__", "")
        # Assignments by the import system or by other handler modules are not patches: a new process repeats them.
        if not setter.startswith("importlib.") and not isinstance(sys.modules.get(setter), _PatchRecordingModule):
            patches = _patches[self]
            original, _ = patches.pop(name, (vars(self).get(name, _GONE), None))
            if value is not original:  # otherwise a patch is being undone
                patches[name] = (original, value)
        super().__setattr__(name, value)


def watch(modules: Iterable[ModuleType]) -> None:
    """Start recording monkeypatches in these modules, except in those that have a custom module class."""
    for module in modules:
        if type(module) is ModuleType:
            module.__class__ = _PatchRecordingModule
            _patches[module] = _changed_constants(module)


def _changed_constants(module: ModuleType) -> _Patches:
    """
    Return a module's upper-case constants whose values differ from its source code, because a test has patched them.
    """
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
    """Return the attributes that a test has patched in a module, except those that the module has since reassigned."""
    return {name: value for name, (_, value) in _in_force(module).items()}


def without_patches(module: ModuleType) -> dict[str, Any]:
    """Return a module's attributes as they would be without the test's monkeypatches."""
    own = {**vars(module), **{name: original for name, (original, _) in _in_force(module).items()}}
    return {name: value for name, value in own.items() if value is not _GONE}


def _in_force(module: ModuleType) -> _Patches:
    patches = _patches.get(module, {})
    return {name: patch for name, patch in patches.items() if vars(module).get(name, _GONE) is patch[1]}


def replace_attributes(module: ModuleType, values: Mapping[str, Any]) -> None:
    """Replace all of a module's attributes."""
    vars(module).clear()
    vars(module).update(values)


def carry_over(before: Mapping[str, Any], now: Any) -> None:
    """
    Copy a test's unrecorded monkeypatches from a module's old attributes, `before`, into the re-executed module `now`.

    A patch is unrecorded if it was made before recording began, or inside one of the module's classes or objects. Such
    a patch can only be recognized by its value: a mock, or a replaced function or class.
    """
    for name, old in before.items():
        new = getattr(now, "__dict__", {}).get(name, _GONE)
        if _is_replacement(old, new):
            with contextlib.suppress(
                AttributeError, TypeError
            ):  # a frozen object, which the test patched by other means
                setattr(now, name, old)
        elif (
            old is not new and isinstance(now, ModuleType) and _definition_key(type(old)) == _definition_key(type(new))
        ):
            carry_over(dict(getattr(old, "__dict__", {})), new)


def _is_replacement(old: Any, new: Any) -> bool:
    """Return whether the attribute value `old` is a test's mock, or its replacement for the function or class `new`."""
    # `autospec` and spies create a function with a `mock` attribute.
    mock = getattr(old, "mock", None) if isinstance(old, FunctionType) else old
    return isinstance(mock, NonCallableMock) or (
        isinstance(new, (FunctionType, type)) and _definition_key(old) != _definition_key(new)
    )


def _definition_key(value: Any) -> tuple[Any, ...]:
    """
    Return a key that identifies a function or class by name, so that it still matches after its module is re-executed.
    """
    return type(value), getattr(value, "__module__", None), getattr(value, "__qualname__", None)
