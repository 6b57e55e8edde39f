"""
Running modules again, as a new process would: the same objects, with nothing in them of what was there but for patches.

Takes modules that are loaded, and gives what they declare. Never makes a module that was not there.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Iterator, Mapping
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any

from opkit._registry.loader.errors import as_load_error
from opkit._registry.loader.isolation import put_in, shadowing_modules, take_out
from opkit._registry.loader.source_files import file_of
from opkit._registry.registry import Registry
from opkit.testing._patches import carry_over, patches_of, without_patches


def run_again(modules: Mapping[str, ModuleType]) -> Registry:
    """Import modules by their names, as if they had not been. Raises `LoadError`, and leaves them half-run then."""
    modules = {name: module for name, module in modules.items() if file_of(module) is not None}
    for name, module in modules.items():
        take_out(name, module)
    finder = _Finder(modules)
    sys.meta_path.insert(0, finder)
    try:
        with Registry().as_default() as registry:
            for name in modules:
                with as_load_error(name), _beside(name, modules[name]):
                    importlib.import_module(name)
    finally:
        sys.meta_path.remove(finder)
        for name, module in [*modules.items(), *sys.modules.items()]:
            if name in modules or name.rpartition(".")[0] in modules:  # a package has its modules as attributes
                put_in(name, module)
    return registry


@contextlib.contextmanager
def _beside(name: str, module: ModuleType) -> Iterator[None]:
    """For a block, imports find the neighbours of a module that is no part of a package, as when it was loaded."""
    if "." in name or hasattr(module, "__path__"):
        yield
        return
    folder = Path(str(file_of(module))).parent
    aside = shadowing_modules(folder)
    for one, namesake in aside.items():
        take_out(one, namesake)
    sys.path.insert(0, str(folder))
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the author has removed it
            sys.path.remove(str(folder))
        for one, namesake in aside.items():
            if one not in sys.modules:
                put_in(one, namesake)


class _Finder(MetaPathFinder):
    """Finds the modules that are to be run again, before all others."""

    def __init__(self, modules: Mapping[str, ModuleType]) -> None:
        self._modules = modules

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        module = self._modules.get(name)
        if module is None:
            return None
        file = str(file_of(module))
        usual = PathFinder.find_spec(name, path)
        if usual is not None and usual.origin is not None and _is_neighbour(usual.origin, file):
            return None  # meant is the one of equal name beside another one of the handler files
        return spec_from_file_location(name, file, loader=_Loader(name, file, module))


def _is_neighbour(one: str, other: str) -> bool:
    """Whether two files have one name, and are not the same."""
    return os.path.basename(one) == os.path.basename(other) and os.path.realpath(one) != os.path.realpath(other)


class _Loader(SourceFileLoader):
    """Runs a file in a module that is there."""

    def __init__(self, name: str, file: str, module: ModuleType) -> None:
        super().__init__(name, file)
        self._module = module

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        self._patches, self._before = patches_of(self._module), without_patches(self._module)
        vars(self._module).clear()
        return self._module

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        # At once: who imports from it gets the patches, as when it was first imported.
        carry_over(self._before, module)
        vars(module).update(self._patches)
