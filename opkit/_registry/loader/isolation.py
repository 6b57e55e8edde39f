"""
Keep separately loaded sets of handler modules from seeing each other in `sys.modules`. A `Load` is one such set.

User modules of the same name in other directories are hidden too. Library modules are never replaced, and modules
already imported from the same directory are reused.
"""

import contextlib
import importlib
import os
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from importlib.abc import Loader
from pathlib import Path
from types import ModuleType

from opkit._registry.loader.source_files import file_of, is_inside, is_user_module

# The module sets that are currently in `sys.modules`. For duplicate names, the last set wins.
_active: list[Load] = []


class Load:
    """Track the user modules that were loaded together. They stay in `sys.modules` until `drop` is called."""

    def __init__(self, loader_for: Callable[[str, str], Loader | None] = lambda name, file: None) -> None:
        self.loader_for = loader_for
        """A function that may return another loader than the usual one for a handler file."""
        self.modules: dict[str, ModuleType] = {}
        self._folders: list[Path] = []
        self._packages: set[str] = set()
        # Modules that were removed from `sys.modules` because of a name clash.
        self._hidden: dict[str, ModuleType] = {}
        _activate([*_active, self])

    def drop(self) -> None:
        """Remove these handler modules from `sys.modules`, and restore the modules that they shadowed."""
        _activate([load for load in _active if load is not self])

    @contextlib.contextmanager
    def alone(self) -> Iterator[None]:
        """Hide all other sets of handler modules in a `with` block, and add its imports to this set."""
        others = list(_active)
        _activate([self])
        before = sys.modules.copy()
        try:
            yield
        finally:
            if sys.modules != before:  # fast path: the injector enters this for every event
                self.add_imported_since(before)
            _activate(others)

    @contextlib.contextmanager
    def searching(self, folder: Path, package: str = "") -> Iterator[None]:
        """Search a directory first for imports within the block. `package` restricts this to one package."""
        with self.alone():
            if package:
                self._packages.add(package)
            if self._folders[-1:] != [folder]:
                self._folders.append(folder)
                self._put_first(folder)
            yield

    def add_imported_since(self, before: Mapping[str, ModuleType], declaring: Collection[str | None] = ()) -> None:
        """
        Add the handler modules imported since `before`, a snapshot of `sys.modules`, to this set of modules.

        That covers user modules, requested packages and the files in `declaring`. These modules must be executed again
        the next time that handlers are loaded, or their decorators would register nothing.
        """
        for name, module in sys.modules.copy().items():
            if name == "__mp_main__":  # importing multiprocessing gives the running script this second name
                continue
            if before.get(name) is not module and (
                name.partition(".")[0] in self._packages or is_user_module(module) or file_of(module) in declaring
            ):
                self.modules[name] = module
        for name, module in self.modules.items():
            if name not in sys.modules:  # hidden for a module of the same name, which was never imported
                register_module(name, module)

    def _enter(self) -> None:
        for folder in self._folders:
            self._put_first(folder)
        self._hide({name: sys.modules[name] for name in self.modules if name in sys.modules})
        for name, module in self.modules.items():
            register_module(name, module)

    def _leave(self) -> None:
        for name, module in self.modules.items():
            unregister_module(name, module)
        for name, module in self._hidden.items():
            register_module(name, module)
        self._hidden.clear()
        for folder in self._folders:
            with contextlib.suppress(ValueError):  # user code has removed it
                sys.path.remove(str(folder))

    def _put_first(self, folder: Path) -> None:
        importlib.invalidate_caches()  # a file may be newer than the cached directory listing
        sys.path.insert(0, str(folder))
        if not self._packages:  # packages are found by name, so sibling files can't clash
            self._hide(shadowing_modules(folder))

    def _hide(self, modules: Mapping[str, ModuleType]) -> None:
        for name, module in modules.items():
            unregister_module(name, module)
            if self.modules.get(name) is not module:
                self._hidden.setdefault(name, module)


def import_library(name: str) -> None:
    """
    Import a module without searching the handlers' folders.

    kopf tries to import optional libraries, and must not run a `kubernetes.py` that lies beside the handlers.
    """
    before = list(sys.path)
    for folder in (folder for load in _active for folder in load._folders):
        with contextlib.suppress(ValueError):  # the handlers have removed it
            sys.path.remove(str(folder))
    # aiohttp needs the standard `http` package even if the handlers have imported their own http.py.
    shadows = {key: one for load in _active for key, one in load.modules.items() if key in sys.stdlib_module_names}
    for key, module in shadows.items():
        unregister_module(key, module)
    try:
        importlib.import_module(name)
    finally:
        sys.path[:] = before
        sys.modules.update(shadows)


def _activate(loads: Sequence[Load]) -> None:
    """Make exactly these sets of handler modules visible in `sys.modules`. For duplicate names, the last set wins."""
    if loads != _active:
        for load in reversed(_active):
            load._leave()
        _active[:] = loads
        for load in loads:
            load._enter()


def register_module(name: str, module: ModuleType) -> None:
    """Add a module to `sys.modules` and to its parent package."""
    sys.modules[name] = module
    package, _, child = name.rpartition(".")
    if package in sys.modules:
        vars(sys.modules[package]).setdefault(child, module)


def unregister_module(name: str, module: ModuleType) -> None:
    """Remove a module from `sys.modules` and from its parent package."""
    if sys.modules.get(name) is module:
        del sys.modules[name]
    package, _, child = name.rpartition(".")
    # Otherwise `from package import module` would use the attribute and skip the import.
    if package in sys.modules and vars(sys.modules[package]).get(child) is module:
        del vars(sys.modules[package])[child]


def shadowing_modules(folder: Path) -> dict[str, ModuleType]:
    """Return the imported user modules from other directories that would shadow a module in this directory."""
    files = os.listdir(folder) if folder.is_dir() else ()
    names = sys.modules.keys() & ({name.removesuffix(".py") for name in files} - {"__main__", "conftest"})
    tops = {name for name in names if is_user_module(sys.modules[name]) and not is_inside(sys.modules[name], folder)}
    if not tops:  # the usual case, and the injector gets here in each step
        return {}
    return {name: module for name, module in sys.modules.copy().items() if name.partition(".")[0] in tops}
