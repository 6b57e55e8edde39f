"""
Sources: where a test's handlers come from.

Takes what a test names (files, folders, modules, a registry), gives what it declares, and takes it back at the end:
what the test has imported itself is used as it is and stays; what it has not is run anew, and forgotten.
"""

from __future__ import annotations

import contextlib
import os
import sys
import traceback
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any

from opkit._registry.loader.arguments import run
from opkit._registry.loader.errors import OURS, nothing_in
from opkit._registry.loader.imported import declared_by, reached
from opkit._registry.loader.isolation import Load
from opkit._registry.loader.source_files import file_of, files_of
from opkit._registry.registry import Registry
from opkit.testing._collectors import Collectors
from opkit.testing._patches import hold, patches_of, watch, without_patches
from opkit.testing._rerun import run_again

Source = str | Path | ModuleType
Handlers = Source | Registry | Sequence[Source]


class Code:
    """The handlers of a test: what they declare, and the modules that they stand in."""

    def __init__(
        self,
        registry: Registry,
        roots: Sequence[str] = (),
        load: Load | None = None,
        collectors: Collectors | None = None,
    ) -> None:
        self._collectors = collectors or Collectors()
        self.registry = registry
        self._roots = roots
        self._load = load
        # What the modules held by themselves, before they were run again.
        self._before: dict[ModuleType, dict[str, Any]] = {}
        watch(self._modules().values())

    @classmethod
    def of(cls, handlers: Handlers, beside: Sequence[Path] = ()) -> Code:
        """
        Find the handlers. A relative path is looked for in the folder of the test (`beside`, or that of the file which
        calls), then in the current one.

        Raises `LoadError` when they can't be loaded, `ValueError` when a module has declared nothing.
        """
        if isinstance(handlers, Registry):
            return cls(handlers)
        sources = [handlers] if isinstance(handlers, (str, os.PathLike, ModuleType)) else list(handlers)
        folders, collectors, load = [*beside, *_folder_of_caller()], Collectors(), Load()
        try:
            with load.alone(), collectors.tracking():
                return cls._found([one for source in sources for one in _looked_up(source, folders)], load, collectors)
        except BaseException:
            load.drop()
            collectors.undo()
            raise

    @classmethod
    def _found(cls, wanted: Sequence[Path | str | ModuleType], load: Load, collectors: Collectors) -> Code:
        known = [_imported(one) for one in wanted]
        missing = [one for one, name in zip(wanted, known, strict=True) if name is None]
        fresh, names = run([one for one in missing if not isinstance(one, ModuleType)], load)
        roots = [name if name is not None else names.pop(0) for name in known]
        theirs = {name: module for name, module in reached(roots).items() if name not in load.modules}
        registry = declared_by(theirs.values())
        for declaration in fresh.declarations:
            registry.add(declaration)
        for mistake in fresh.mistakes:
            registry.add_mistake(mistake)
        if not registry.declarations and not registry.mistakes:
            raise nothing_in(missing)
        return cls(registry, roots, load, collectors)

    @property
    def folders(self) -> list[Path]:
        """The folders of the files with declarations, where definitions may lie as well."""
        folders = {Path(declaration.place.file).parent for declaration in self.registry.declarations}
        return sorted(folder for folder in folders if folder.is_dir())

    def restart(self) -> None:
        """Run the modules again: all that was in them is gone, but for the patches of the test."""
        self._collectors.restart()
        with self.in_place():
            modules = self._modules()
            watch(modules.values())
            for module in modules.values():
                self._before.setdefault(module, without_patches(module))
            if modules:
                self.registry = run_again(modules)

    @contextlib.contextmanager
    def tried(self) -> Iterator[None]:
        """A block that may run the modules again; after it they are what they were."""
        registry, before = self.registry, [(module, dict(vars(module))) for module in self._modules().values()]
        try:
            with self._collectors.temporary():
                yield
        finally:
            self.registry = registry
            for module, values in before:
                hold(module, values)

    @contextlib.contextmanager
    def in_place(self) -> Iterator[None]:
        """For a block, the names of the modules mean these."""
        with self._load.alone() if self._load is not None else contextlib.nullcontext(), self._collectors.tracking():
            yield

    def close(self) -> None:
        """Forget what was loaded, and leave what the test had imported as it was before it was run again."""
        for module, own in self._before.items():
            hold(module, {**own, **patches_of(module)})  # whoever has set a patch that is left undoes it later
        self._before.clear()
        if self._load is not None:
            self._load.drop()
        self._collectors.undo()

    def _modules(self) -> dict[str, ModuleType]:
        """The modules that were given, and what they have imported by now, inside of functions as well."""
        if self._load is None:
            return {}
        # A test that holds its own handlers is running, and is not to be run again.
        running = {frame.f_code.co_filename for frame, _ in traceback.walk_stack(None)}
        roots = [name for name in self._roots if file_of(sys.modules.get(name)) not in running]
        return {**reached(roots), **self._load.modules}


def _looked_up(source: Source, folders: Sequence[Path]) -> Sequence[Path | str | ModuleType]:
    """A module, the files of a path, or a module's name."""
    if isinstance(source, ModuleType):
        return [source]
    path = next((folder / source for folder in folders if (folder / source).exists()), Path(source))
    if path.exists() or not isinstance(source, str) or not all(part.isidentifier() for part in source.split(".")):
        return files_of([path])
    # `handlers.py` is a file that is missing, not the module `py` of a package.
    return files_of([path]) if source.endswith(".py") and source not in sys.modules else [source]


def _imported(wanted: Path | str | ModuleType) -> str | None:
    """The name of the module that is meant, if the test has imported it itself."""
    names = [name for name, module in list(sys.modules.items()) if _is_meant(wanted, name, module)]
    for name in names:
        if declared_by(reached([name]).values()).declarations:
            return name
    if names and not isinstance(wanted, Path):  # by its path, it is loaded anew
        raise ValueError(
            f"the module {names[0]} has declared nothing in the default registry; give its registry, or its path"
        )
    if isinstance(wanted, ModuleType):
        raise ValueError(f"the module {wanted.__name__} is not in sys.modules; import it again, or give its path")
    return None


def _is_meant(wanted: Path | str | ModuleType, name: str, module: ModuleType) -> bool:
    if not isinstance(wanted, Path):
        return module is wanted or name == wanted
    file = file_of(module) or ""
    return os.path.basename(file) == wanted.name and os.path.realpath(file) == os.path.realpath(wanted)


def _folder_of_caller() -> list[Path]:
    """The folder of the file that asks for an injector."""
    files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(None))
    file = next((file for file in files if not file.startswith(OURS)), "")
    folder = Path(file).absolute().parent
    return [folder] if not file.startswith("<") and folder.is_dir() else []
