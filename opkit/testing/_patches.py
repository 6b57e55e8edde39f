"""
Keep a test's mocks and monkeypatches in handler modules when a simulated restart executes the modules again.

A restart must reset the operator's own state, and keep what the test has changed. Three rules tell them apart:

1. `_is_test_assignment`: after `watch`, each `module.name = value` from outside the operator is recorded.
2. `_changed_constants`: before `watch`, nothing records `handlers.TIMEOUT = 1`. It shows as an upper-case name whose
   value differs from the literal in the source.
3. `_is_test_double`: any other patch, such as `handlers.Client.send = Mock()`, shows only by its value.
"""

import ast
import contextlib
import sys
import weakref
from collections.abc import Collection, Iterable, Iterator, Mapping
from types import FunctionType, ModuleType
from typing import Any, NamedTuple
from unittest.mock import NonCallableMock

from opkit._registry.loader.source_files import source_of

_ABSENT = sentinel("_ABSENT")


class _Patch(NamedTuple):
    original: Any
    replacement: Any
    calling_module: str = ""


_patches: weakref.WeakKeyDictionary[ModuleType, dict[str, _Patch]] = weakref.WeakKeyDictionary()


def watch(modules: Collection[ModuleType]) -> None:
    """Start recording monkeypatches in these modules, except in those that have a custom module class."""
    for module in modules:
        if type(module) is ModuleType:
            module.__class__ = _WatchedModule
            _patches[module] = _changed_constants(module)
            _forget_assignments_by(module.__name__, modules)


def _forget_assignments_by(calling_module: str, modules: Iterable[ModuleType]) -> None:
    """Discard the patches of a module that a handler has imported lazily, and that was taken for a part of the test."""
    for patches in (_patches.get(module, {}) for module in modules):
        for name in [name for name, patch in patches.items() if patch.calling_module == calling_module]:
            del patches[name]


def is_watched(module: object) -> bool:
    """Return whether a module is known to be the operator's, because a test has loaded its handlers from it."""
    return isinstance(module, _WatchedModule)


def replacements() -> list[Any]:
    """Return the values that tests have patched into the operator's modules, by rules 1 and 2."""
    return [value for module in list(_patches) for value in patches_of(module).values()]


def patches_of(module: ModuleType) -> dict[str, Any]:
    """Return the attributes that a test has patched in a module, by rules 1 and 2."""
    return {name: patch.replacement for name, patch in _active_patches(module).items()}


def without_patches(module: ModuleType) -> dict[str, Any]:
    """Return a module's attributes as they would be without those patches."""
    originals = {name: patch.original for name, patch in _active_patches(module).items()}
    return {name: value for name, value in (vars(module) | originals).items() if value is not _ABSENT}


def replace_attributes(module: ModuleType, values: Mapping[str, Any]) -> None:
    """Replace all of a module's attributes, without recording that as patches."""
    vars(module).clear()
    vars(module).update(values)


def carry_over(old_attributes: Mapping[str, Any], target: Any) -> None:
    """Copy the test doubles of rule 3 into a module that was executed again, and into its classes and objects."""
    for name, old in old_attributes.items():
        new = getattr(target, "__dict__", {}).get(name, _ABSENT)
        if _is_test_double(old, new):
            # A frozen object rejects this. The test has patched it by other means.
            with contextlib.suppress(AttributeError, TypeError):
                setattr(target, name, old)
        elif isinstance(target, ModuleType) and old is not new and _is_same_definition(type(old), type(new)):
            carry_over(dict(getattr(old, "__dict__", {})), new)


def _active_patches(module: ModuleType) -> dict[str, _Patch]:
    """Return the recorded patches, except those that the module has since overwritten itself."""
    patches = _patches.get(module, {})
    return {name: patch for name, patch in patches.items() if vars(module).get(name, _ABSENT) is patch.replacement}


class _WatchedModule(ModuleType):
    """Record a test's assignments to a module. The module's own `global` assignments bypass `__setattr__`."""

    def __setattr__(self, name: str, value: Any) -> None:
        # `monkeypatch`, `mock.patch` and a plain assignment share no hook, so only the calling frame tells who assigns.
        calling_module = sys._getframe(1).f_globals.get("__name__", "")
        if _is_test_assignment(calling_module):
            earlier = _patches[self].pop(name, None)
            original = earlier.original if earlier else vars(self).get(name, _ABSENT)
            if value is not original:  # otherwise the test undoes its patch
                _patches[self][name] = _Patch(original, value, calling_module)
        super().__setattr__(name, value)


def _is_test_assignment(calling_module: str) -> bool:
    """Apply rule 1. A new process repeats the assignments of the import system and of handler modules."""
    is_import = calling_module.startswith("importlib.")
    is_handler_module = isinstance(sys.modules.get(calling_module), _WatchedModule)
    return not is_import and not is_handler_module


def _changed_constants(module: ModuleType) -> dict[str, _Patch]:
    """Apply rule 2. A value of another type is no patch, because `CLIENT = None` is a placeholder for state."""
    patches = {}
    for name, literal in dict(_literal_constants(module)).items():
        value = vars(module).get(name)
        if type(value) is type(literal) and value != literal:
            patches[name] = _Patch(literal, value)
    return patches


def _literal_constants(module: ModuleType) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each top-level statement such as `TIMEOUT = 30`."""
    for statement in source_of(module).body:
        if isinstance(statement, ast.Assign) and isinstance(statement.value, ast.Constant):
            for target in statement.targets:
                if isinstance(target, ast.Name) and target.id.isupper():
                    yield target.id, statement.value.value


def _is_test_double(old: Any, new: Any) -> bool:
    """Apply rule 3: the old value is a mock, or stands in for the function or class that the source defines."""
    # `autospec` and spies create a function with a `mock` attribute.
    mock = getattr(old, "mock", None) if isinstance(old, FunctionType) else old
    if isinstance(mock, NonCallableMock):
        return True
    return isinstance(new, (FunctionType, type)) and not _is_same_definition(old, new)


def _is_same_definition(old: Any, new: Any) -> bool:
    """Compare two functions or classes by name, because each execution of a module creates new objects for them."""
    names = ("__module__", "__qualname__")
    return type(old) is type(new) and all(getattr(old, name, None) == getattr(new, name, None) for name in names)
