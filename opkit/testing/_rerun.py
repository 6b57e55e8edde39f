"""
Execute handler modules again to simulate a process restart, keeping the module objects and the test's monkeypatches.
"""

import contextlib
import importlib
import os
import sys
from collections.abc import Collection, Iterator, Mapping
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any

from opkit._registry.loader import kopf_handlers
from opkit._registry.loader.errors import as_load_error
from opkit._registry.loader.isolation import register_module, shadowing_modules, unregister_module
from opkit._registry.loader.source_files import file_of
from opkit._registry.registry import Registry
from opkit.testing._load_once import LoadOnce
from opkit.testing._patches import carry_over, patches_of, without_patches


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
        carry_over(before, module)
        for name, value in before.items():
            if (f"{self.name}.{name}" in self._kept or f"*.{name}" in self._kept) and _is_shared(name, value):
                vars(module)[name] = value
        vars(module).update(self._patches)


def _is_shared(name: str, value: Any) -> bool:
    """Return whether a global can be a test's fake or its exception class, as opposed to code or a private cache."""
    if isinstance(value, type):
        return issubclass(value, BaseException)
    return not name.startswith("_") and not isinstance(value, FunctionType | ModuleType)
