"""Patch optional libraries without importing them: at once if they are loaded, or else when the handlers load them."""

import contextlib
import sys
from collections.abc import Callable, Collection, Iterator
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

Patch = Callable[[str, ModuleType], None]
"""A function that patches the module with this name."""


@contextlib.contextmanager
def patching_modules(names: Collection[str], patch: Patch) -> Iterator[None]:
    """Call `patch` for each of these modules that is loaded, or is imported during the block. Nothing is undone."""
    finder = _Finder(names, patch)
    finders = sys.meta_path  # the block may end at interpreter shutdown, when that attribute is None
    finders.insert(0, finder)
    try:
        for name in names:
            if isinstance(module := sys.modules.get(name), ModuleType):  # a test may have put a mock there
                patch(name, module)
        yield
    finally:
        finders.remove(finder)


class _Finder:
    """Find a module with the other finders, and wrap its loader."""

    def __init__(self, names: Collection[str], patch: Patch) -> None:
        self._names = names
        self._patch = patch

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if name not in self._names:
            return None
        # Two such finders would call each other without end.
        specs = (finder.find_spec(name, path, target) for finder in sys.meta_path if not isinstance(finder, _Finder))
        spec = next(filter(None, specs), None)
        if spec is not None and spec.loader is not None:
            spec.loader = _Loader(spec.loader, lambda module: self._on_loaded(name, module))  # type: ignore[assignment]
        return spec

    def _on_loaded(self, name: str, module: ModuleType) -> None:
        if self in sys.meta_path:  # a lazy import may end after the block
            self._patch(name, module)


class _Loader:
    """Execute a module with its own loader, and then report it."""

    def __init__(self, loader: Any, on_loaded: Callable[[ModuleType], None]) -> None:
        self._loader = loader
        self._on_loaded = on_loaded

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        module.__spec__.loader = self._loader
        module.__loader__ = self._loader
        self._loader.exec_module(module)
        self._on_loaded(module)
