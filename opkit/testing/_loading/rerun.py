"""
Execute handler modules again to simulate a process restart, in their existing module objects.

A restart must reset the operator's own state, and keep the test's mocks and monkeypatches. Three rules tell them apart:

1. `_is_test_assignment`: after `watch`, each `module.name = value` from outside the operator is recorded.
2. `_changed_constants`: before `watch`, nothing records `handlers.TIMEOUT = 1`. It shows as an upper-case name whose
   value differs from the literal in the source.
3. `_is_test_double`: any other patch, such as `handlers.Client.send = Mock()`, shows only by its value.
"""

import ast
import contextlib
import importlib
import os
import sys
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, NamedTuple
from unittest.mock import NonCallableMock

from opkit._registry.loader import kopf_handlers
from opkit._registry.loader.errors import as_load_error
from opkit._registry.loader.isolation import register_module, shadowing_modules, unregister_module
from opkit._registry.loader.source_files import file_of, source_of
from opkit._registry.registry import Registry
from opkit.testing._loading.load_once import LoadOnce

_ABSENT = sentinel("_ABSENT")


def run_again(modules: Mapping[str, ModuleType], kept: Collection[str], once: LoadOnce) -> Registry:
    """
    Execute the handler modules again, and return a registry of the handlers that they declare.

    The objects that `kept` names as `module.name` or `*.name` replace their new versions. If this raises `LoadError`,
    the modules are left partly executed.
    """
    modules = {name: module for name, module in modules.items() if file_of(module) is not None}
    for name, module in modules.items():
        unregister_module(name, module)
    finder = _Finder(modules, kept, once)
    sys.meta_path.insert(0, finder)
    try:
        with Registry().as_default() as registry, kopf_handlers.isolated(), kopf_handlers.collecting(registry):
            for name in modules:
                with as_load_error(name), _importable_directory(name, modules[name]):
                    importlib.import_module(name)
    finally:
        sys.meta_path.remove(finder)
        for name, module in [*modules.items(), *sys.modules.items()]:
            if name in modules or name.rpartition(".")[0] in modules:  # also restore the package's submodule attributes
                register_module(name, module)
    return registry


@contextlib.contextmanager
def _importable_directory(name: str, module: ModuleType) -> Iterator[None]:
    """Make a top-level module's directory importable during the block, as it was when the module was loaded."""
    if "." in name or hasattr(module, "__path__"):
        yield
        return
    folder = Path(str(file_of(module))).parent
    aside = shadowing_modules(folder)
    for one, shadowed in aside.items():
        unregister_module(one, shadowed)
    sys.path.insert(0, str(folder))
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # user code has removed it
            sys.path.remove(str(folder))
        for one, shadowed in aside.items():
            if one not in sys.modules:
                register_module(one, shadowed)


class _Finder(MetaPathFinder):
    """Intercept imports of handler modules during a restart, to execute them in their existing module objects."""

    def __init__(self, modules: Mapping[str, ModuleType], kept: Collection[str], once: LoadOnce) -> None:
        self._once = once
        self._modules = modules
        self._kept = kept

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        module = self._modules.get(name)
        if module is None:
            return None
        file = str(file_of(module))
        usual = PathFinder.find_spec(name, path)
        if usual is not None and usual.origin is not None and _is_other_file_with_same_name(usual.origin, file):
            return None  # the import refers to a file of the same name beside another handler file
        loader = self._once.loader_for(name, file) or _Loader(name, file, module, self._kept)
        # The stub asks for `load_module`, which Python 3.15 has removed.
        return spec_from_file_location(name, file, loader=loader)  # type: ignore[arg-type]


def _is_other_file_with_same_name(one: str, other: str) -> bool:
    return os.path.basename(one) == os.path.basename(other) and os.path.realpath(one) != os.path.realpath(other)


class _Loader(SourceFileLoader):
    """Execute a source file in an existing module object."""

    def __init__(self, name: str, file: str, module: ModuleType, kept: Collection[str]) -> None:
        super().__init__(name, file)
        self._module = module
        self._kept = kept

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        self._patches, self._before = patches_of(self._module), without_patches(self._module)
        vars(self._module).clear()
        return self._module

    def exec_module(self, module: ModuleType) -> None:
        # The module refers to this loader, which would keep every earlier execution alive.
        before, self._before = self._before, {}
        super().exec_module(module)
        # Restore the patches now, so that modules that import from this one see them.
        _carry_over(before, module, _is_test_double)
        for name, value in before.items():
            if (f"{self.name}.{name}" in self._kept or f"*.{name}" in self._kept) and _is_shared(name, value):
                vars(module)[name] = value
        vars(module).update(self._patches)


def _is_shared(name: str, value: Any) -> bool:
    """Return whether a global can be a test's fake or its exception class, as opposed to code or a private cache."""
    if isinstance(value, type):
        return issubclass(value, BaseException)
    return not name.startswith("_") and not isinstance(value, FunctionType | ModuleType)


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


def copy_patches(old: ModuleType, new: ModuleType) -> None:
    """Give a module the test's patches and mocks from another release's module, whose other code may differ."""
    _carry_over(without_patches(old), new, lambda before, after: _is_mock(before) and not _is_mock(after))
    for name, value in patches_of(old).items():
        setattr(new, name, value)


def _carry_over(old_attributes: Mapping[str, Any], target: Any, is_double: Callable[[Any, Any], bool]) -> None:
    """Copy the test doubles of rule 3 into a module that was executed again, and into its classes and objects."""
    for name, old in old_attributes.items():
        new = getattr(target, "__dict__", {}).get(name, _ABSENT)
        if is_double(old, new):
            # A frozen object rejects this. The test has patched it by other means.
            with contextlib.suppress(AttributeError, TypeError):
                setattr(target, name, old)
        elif isinstance(target, ModuleType) and old is not new and _is_same_definition(type(old), type(new)):
            _carry_over(dict(getattr(old, "__dict__", {})), new, is_double)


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
    return _is_mock(old) or (isinstance(new, (FunctionType, type)) and not _is_same_definition(old, new))


def _is_mock(value: Any) -> bool:
    # `autospec` and spies create a function with a `mock` attribute.
    mock = getattr(value, "mock", None) if isinstance(value, FunctionType) else value
    return isinstance(mock, NonCallableMock)


def _is_same_definition(old: Any, new: Any) -> bool:
    """Compare two functions or classes by name, because each execution of a module creates new objects for them."""
    names = ("__module__", "__qualname__")
    return type(old) is type(new) and all(getattr(old, name, None) == getattr(new, name, None) for name in names)
