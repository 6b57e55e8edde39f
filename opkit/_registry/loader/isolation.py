"""
Isolation: the modules of one load, kept apart from those of other loads and from namesakes in other folders.

Lets imports look into the folders of handlers first, and knows what was run. Never touches the modules of libraries;
what somebody else has imported from the same folder is used as it is.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from types import ModuleType

from opkit._registry.loader.source_files import file_of, is_own, lies_in

# Loads whose modules are in `sys.modules`. Of equal names the last one's are there.
_shown: list[Load] = []


class Load:
    """The modules of an author's that were run together, by name. They are in `sys.modules` until they are dropped."""

    def __init__(self) -> None:
        self.modules: dict[str, ModuleType] = {}
        self._folders: list[Path] = []
        self._packages: set[str] = set()
        # What its modules and their namesakes have pushed aside.
        self._hidden: dict[str, ModuleType] = {}
        _show([*_shown, self])

    def drop(self) -> None:
        """Forget the modules; what had their names before has them again."""
        _show([load for load in _shown if load is not self])

    @contextlib.contextmanager
    def alone(self) -> Iterator[None]:
        """For a block, the modules of no other load are found. What is imported in it is of this one, too."""
        others = list(_shown)
        _show([self])
        before = dict(sys.modules)
        try:
            yield
        finally:
            if sys.modules != before:  # the injector enters for each event, and hardly any imports something
                self.take_since(before)
            _show(others)

    @contextlib.contextmanager
    def looking_into(self, folder: Path, package: str = "") -> Iterator[None]:
        """For a block, let imports find what lies in this folder first; with `package`, only what has that name."""
        with self.alone():
            if package:
                self._packages.add(package)
            if self._folders[-1:] != [folder]:
                self._folders.append(folder)
                self._put_first(folder)
            yield

    def take_since(self, before: Mapping[str, ModuleType], declaring: Collection[str | None] = ()) -> None:
        """
        Of what was imported since, take the author's own modules, those of packages that were asked for, and the files
        that declare something: where these are not run again, the next load would find nothing.
        """
        for name, module in list(sys.modules.items()):
            if before.get(name) is not module and (
                name.partition(".")[0] in self._packages or is_own(module) or file_of(module) in declaring
            ):
                self.modules[name] = module
        for name, module in self.modules.items():
            if name not in sys.modules:  # a namesake was looked for, and has not come
                put_in(name, module)

    def _enter(self) -> None:
        for folder in self._folders:
            self._put_first(folder)
        self._hide({name: sys.modules[name] for name in self.modules if name in sys.modules})
        for name, module in self.modules.items():
            put_in(name, module)

    def _leave(self) -> None:
        for name, module in self.modules.items():
            take_out(name, module)
        for name, module in self._hidden.items():
            put_in(name, module)
        self._hidden.clear()
        for folder in self._folders:
            with contextlib.suppress(ValueError):  # the author has removed it
                sys.path.remove(str(folder))

    def _put_first(self, folder: Path) -> None:
        importlib.invalidate_caches()  # a file may be younger than what is remembered of its folder
        sys.path.insert(0, str(folder))
        if not self._packages:  # packages are found by name, wherever they lie: no neighbours, no namesakes
            self._hide(namesakes(folder))

    def _hide(self, modules: Mapping[str, ModuleType]) -> None:
        for name, module in modules.items():
            take_out(name, module)
            if self.modules.get(name) is not module:
                self._hidden.setdefault(name, module)


def import_library(name: str) -> None:
    """
    Import a module without searching the handlers' folders.

    kopf tries to import optional libraries, and must not run a `kubernetes.py` that lies beside the handlers.
    """
    before = list(sys.path)
    for folder in (folder for load in _shown for folder in load._folders):
        with contextlib.suppress(ValueError):  # the handlers have removed it
            sys.path.remove(str(folder))
    # aiohttp needs the standard `http` package even if the handlers have imported their own http.py.
    shadows = {key: one for load in _shown for key, one in load.modules.items() if key in sys.stdlib_module_names}
    for key, module in shadows.items():
        take_out(key, module)
    try:
        importlib.import_module(name)
    finally:
        sys.path[:] = before
        sys.modules.update(shadows)


def _show(loads: Sequence[Load]) -> None:
    """Show these loads and no other, the last one first of all."""
    if loads != _shown:
        for load in reversed(_shown):
            load._leave()
        _shown[:] = loads
        for load in loads:
            load._enter()


def put_in(name: str, module: ModuleType) -> None:
    """Let imports find a module: in `sys.modules`, and as an attribute of its package."""
    sys.modules[name] = module
    package, _, child = name.rpartition(".")
    if package in sys.modules:
        vars(sys.modules[package]).setdefault(child, module)


def take_out(name: str, module: ModuleType) -> None:
    """Let imports not find a module."""
    if sys.modules.get(name) is module:
        del sys.modules[name]
    package, _, child = name.rpartition(".")
    # `from package import module` is content with the attribute, and would import nothing.
    if package in sys.modules and vars(sys.modules[package]).get(child) is module:
        del vars(sys.modules[package])[child]


def namesakes(folder: Path) -> dict[str, ModuleType]:
    """An author's own modules that have the name of something in this folder, but come from elsewhere."""
    files = os.listdir(folder) if folder.is_dir() else ()
    names = {name.removesuffix(".py") for name in files} & sys.modules.keys() - {"__main__", "conftest"}
    tops = {name for name in names if is_own(sys.modules[name]) and not lies_in(sys.modules[name], folder)}
    return {name: module for name, module in list(sys.modules.items()) if name.partition(".")[0] in tops}
