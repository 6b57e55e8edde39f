"""
Implement `load_once`: importing such a module again returns the existing one, and repeats only its declarations.

The module still leaves `sys.modules` after each test, because another directory may have a file with the same name.
"""

import contextlib
import dataclasses
import importlib
import os
import sys
import traceback
from collections.abc import Iterable, Iterator, Mapping, Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import ModuleType
from typing import Any

from opkit._registry.declarations.declarations import Declaration
from opkit._registry.loader.errors import LoadError
from opkit._registry.loader.imported import imports_of, is_declared_by
from opkit._registry.loader.source_files import file_of
from opkit._registry.registry import Registry, default_registry
from opkit.testing._callers import module_of

ModuleNames = str | ModuleType | Iterable[str | ModuleType] | None


@dataclasses.dataclass(frozen=True, slots=True)
class _Loaded:
    """Store a module, and the effects of its import that a later import must repeat."""

    module: ModuleType
    imports: Sequence[str]
    declarations: Sequence[Declaration]


# The modules that are not executed again, by name and real path.
_loaded: dict[str, dict[str, _Loaded]] = {}

# The files of all handler modules that have been executed without an error.
_executed: set[str] = set()

# The options of the tests whose handlers are being loaded or run.
_active: list[LoadOnce] = []


def module_names(given: ModuleNames) -> frozenset[str]:
    """Return the names in a value of `load_once`. Raises `ValueError` for anything but modules and their names."""
    names: set[str] = set()
    items: Any = given if isinstance(given, Iterable) and not isinstance(given, str) else [given or ""]
    for item in items:
        text = item.__name__ if isinstance(item, ModuleType) else item
        if not isinstance(text, str) or text.endswith(".py") or "/" in text or "*" in text:
            raise ValueError(f'load_once takes the names of modules or packages, as in ["app.tables"], not {item!r}')
        names.update(text.replace(",", " ").split())
    return frozenset(names)


class LoadOnce:
    """Keep the modules that a test names, and their submodules, from being executed again."""

    def __init__(self, names: ModuleNames) -> None:
        self._prefixes = tuple(f"{name}." for name in module_names(names))

    def covers(self, name: str) -> bool:
        return f"{name}.".startswith(self._prefixes)

    def remember(self, modules: Mapping[str, ModuleType], registry: Registry) -> None:
        """Record that these modules have been executed, and keep the named ones with their part of `registry`."""
        for name, module in modules.items():
            if (file := file_of(module)) is None:
                continue
            _executed.add(file)
            if self.covers(name):
                imports = [imported for imported in imports_of(module) if imported in modules]
                declarations = [found for found in registry.declarations if is_declared_by(found, [module], [file])]
                _loaded.setdefault(name, {})[os.path.realpath(file)] = _Loaded(module, imports, declarations)
                if _FINDER not in sys.meta_path:
                    sys.meta_path.insert(0, _FINDER)

    def loader_for(self, name: str, file: str) -> SourceFileLoader | None:
        """Return a loader that reuses a module, or `None` if its file must be executed."""
        return _existing(name, file) if self.covers(name) else None

    @contextlib.contextmanager
    def active(self) -> Iterator[None]:
        """Reuse only this test's modules during a `with` block, and not those that other tests have named."""
        _active.append(self)
        try:
            yield
        finally:
            _active.pop()


def is_loaded_once(scope: Mapping[str, Any]) -> bool:
    return any(vars(loaded.module) is scope for loaded in _loaded.get(scope.get("__name__", ""), {}).values())


def _existing(name: str, file: str) -> SourceFileLoader | None:
    loaded = _loaded.get(name, {}).get(os.path.realpath(file))
    return None if loaded is None else _Loader(name, file, loaded)


class _Finder(MetaPathFinder):
    """Find the existing modules. It stays installed, because a later test may import one before its handlers."""

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if name not in _loaded or (_active and not _active[-1].covers(name)):
            return None
        later_finders = sys.meta_path[sys.meta_path.index(self) + 1 :]
        spec = next(filter(None, (finder.find_spec(name, path, target) for finder in later_finders)), None)
        if spec is not None and spec.origin is not None:
            spec.loader = _existing(name, spec.origin) or spec.loader
        return spec


_FINDER = _Finder()


class _Loader(SourceFileLoader):
    """Import an existing module without executing it."""

    def __init__(self, name: str, file: str, loaded: _Loaded) -> None:
        super().__init__(name, file)
        self._loaded = loaded

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return self._loaded.module

    def exec_module(self, module: ModuleType) -> None:
        attributes = dict(vars(module))
        imported = {name: importlib.import_module(name) for name in self._loaded.imports}
        # After `import config`, the module must see the same `config` as this test's handlers.
        for name, value in attributes.items():
            vars(module)[name] = imported.get(value.__name__, value) if issubclass(type(value), ModuleType) else value
        registry = default_registry()
        for declaration in self._loaded.declarations:
            if not any(known is declaration for known in registry.declarations):
                registry.add(declaration)


def remedy(module: str) -> str:
    """Say how to keep a module from being executed again."""
    return f'add {module} to the ini option opkit_load_once, or pass load_once=["{module}"] in each test'


def second_load_hint(error: BaseException) -> str:
    """Return advice if an error comes from the import of a module that has been imported before, and otherwise ""."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__) if frame.f_code.co_name == "<module>"]
    if not frames or frames[-1].f_code.co_filename not in _executed:
        return ""
    name = module_of(frames[-1])
    return f"each test and restart executes the module {name} again; if it can run only once, {remedy(name)}"


@contextlib.contextmanager
def explaining_second_load() -> Iterator[None]:
    """Add the remedy to the `LoadError` of a module that has been imported before."""
    try:
        yield
    except LoadError as error:
        if error.__cause__ is not None and (hint := second_load_hint(error.__cause__)):
            error.args = (f"{error}\n  {hint}",)
        raise
