"""
Load a test's handlers from files, directories, modules or a registry, and unload them afterwards.

Modules that the test has already imported are reused and stay loaded. All others are executed for each test, unless
`load_once` names them.
"""

import contextlib
import datetime
import os
import re
import sys
import traceback
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any

from opkit._lazy_imports import run_postponed_imports
from opkit._registry.declarations.declarations import KopfDeclaration
from opkit._registry.loader import kopf_handlers
from opkit._registry.loader.arguments import run
from opkit._registry.loader.errors import OURS, no_handlers_error
from opkit._registry.loader.imported import declared_by, reached, reached_lazily
from opkit._registry.loader.isolation import Load
from opkit._registry.loader.source_files import file_of, files_of
from opkit._registry.registry import Registry
from opkit.testing._libraries.destination import Process, reading_during_import
from opkit.testing._libraries.redirect import Redirect
from opkit.testing._loading.collectors import Collectors
from opkit.testing._loading.load_once import LoadOnce, ModuleNames, explaining_second_load
from opkit.testing._loading.rerun import copy_patches, patches_of, replace_attributes, run_again, watch, without_patches
from opkit.testing._time.wall_clock import WallClock
lazy from opkit._apiserver.store import ClusterStore

_KOPF_DECORATOR = re.compile(rb"@kopf\.")

Source = str | Path | ModuleType
_Resolved = Path | str | ModuleType
Handlers = Source | Registry | Sequence[Source]
Paths = str | os.PathLike[str] | Iterable[str | os.PathLike[str]] | None


class HandlerModules:
    """Load, re-execute and unload a test's handler modules, and keep the registry of the handlers that they declare."""

    def __init__(
        self,
        registry: Registry,
        beside: Sequence[Path],
        clock: WallClock,
        once: LoadOnce,
        collectors: Collectors,
        sources: Sequence[_Resolved] = (),
        roots: Sequence[str] = (),
        load: Load | None = None,
        redirect: Redirect | None = None,
    ) -> None:
        self.beside = beside
        """The directories in which the test's relative paths are tried first."""
        self._once = once
        self.clock = clock
        self.redirect = redirect or Redirect()
        self._collectors = collectors
        self._sources = {one: _text_of(one) for one in sources}
        self.registry = registry
        self._roots = roots
        self._load = load
        self._earlier = set(sys.modules)
        # The modules' unpatched attributes from before the first restart.
        self._before: dict[ModuleType, dict[str, Any]] = {}
        modules = self.modules()
        watch(modules.values())
        self._once.remember(modules, registry)

    @classmethod
    def of(
        cls,
        handlers: Handlers,
        beside: Sequence[Path] = (),
        start: datetime.datetime | None = None,
        load_once: ModuleNames = (),
    ) -> HandlerModules:
        """
        Load the handlers. A relative path is tried in `beside`, the calling file's directory and the working directory.

        The modules see `start` as the time. Raises `LoadError` if loading fails, or `ValueError` if a module declares
        no handlers.
        """
        run_postponed_imports()
        return cls._of(handlers, beside, WallClock(start), LoadOnce(load_once), Collectors(), None)

    @classmethod
    def after(cls, earlier: Sequence[HandlerModules], handlers: Handlers, store: ClusterStore) -> HandlerModules:
        """
        Load another release like the earlier ones, with the test's patches of their modules of the same names.

        The modules' clients read from `store`.
        """
        last = earlier[-1]
        code = cls._of(handlers, last.beside, last.clock, last._once, Collectors(last._collectors), store)
        patched = {name: module for one in earlier for name, module in one.modules().items()}
        for name, module in code._load.modules.items() if code._load is not None else ():
            if name in patched and not code._once.covers(name):  # such a module would keep them after the test
                copy_patches(patched[name], module)
        return code

    @classmethod
    def _of(
        cls,
        handlers: Handlers,
        beside: Sequence[Path],
        clock: WallClock,
        once: LoadOnce,
        collectors: Collectors,
        store: ClusterStore | None,
    ) -> HandlerModules:
        if isinstance(handlers, Registry):
            return cls(handlers, beside, clock, once, collectors)
        load = Load(once.loader_for)
        try:
            with clock.following(), load.alone(), collectors.tracking(), once.active(), explaining_second_load():
                wanted = _resolve(handlers, beside)
                # The handlers are not known yet, but the modules may already create clients.
                redirect = Redirect(takes_all=any(map(_uses_kopf, wanted)))
                with redirect.active(), reading_during_import(store):
                    registry, roots = _load_handlers(wanted, load)
                    return cls(registry, beside, clock, once, collectors, wanted, roots, load, redirect)
        except BaseException:
            load.drop()
            collectors.undo()
            raise

    @property
    def name(self) -> str:
        return ", ".join(str(getattr(one, "__name__", one)) for one in self._sources) or "a registry"

    def is_loaded_from(self, handlers: Handlers) -> bool:
        """Return whether these modules come from the same files, with the same text."""
        if isinstance(handlers, Registry):
            return handlers is self.registry
        return bool(self._sources) and self._sources == {one: _text_of(one) for one in _resolve(handlers, self.beside)}

    @property
    def folders(self) -> list[Path]:
        """Return the directories of the handler files, which may also contain CRDs."""
        # kopf's own handlers, such as its logins, have no location.
        located = [one for one in self.registry.declarations if not isinstance(one, KopfDeclaration) or one.place.line]
        folders = {Path(declaration.place.file).parent for declaration in located}
        # A script may only import its handlers from a package.
        modules = self.modules()
        scripts = {Path(file).parent for name in self._roots if name in modules and (file := file_of(modules[name]))}
        return [folder for folder in (*sorted(folders), *sorted(scripts - folders)) if folder.is_dir()]

    @property
    def has_imported_modules(self) -> bool:
        """Return whether the test has imported some of the modules itself, so that they outlast it."""
        return self._load is not None and bool(self.modules().keys() - self._load.modules.keys())

    def own_globals(self) -> dict[int, Any]:
        """Return the values of the modules' globals by `id`, except those that the test gets back when it ends."""
        loaded = self._load.modules if self._load is not None else {}
        modules = [module for name, module in self.modules().items() if name in loaded or module in self._before]
        return {id(value): value for module in modules for value in vars(module).values()}

    def restart(self, kept: Collection[str] = (), store: ClusterStore | None = None) -> None:
        """
        Execute the handler modules again, discarding their global state except for the test's monkeypatches.

        `kept` names modules without handlers, and globals as `module.name` or `*.name`, that keep their state. The
        modules' clients read from `store`, or else from an empty cluster.
        """
        self._collectors.restart()
        self.redirect.restart()
        with self.clock.following(), self.activated(), reading_during_import(store), explaining_second_load():
            modules = self.modules()
            self._once.remember(modules, self.registry)
            if kept:
                files = {declaration.place.file for declaration in self.registry.declarations}
                declaring = {name for name, module in modules.items() if file_of(module) in files}
                spared = reached(modules.keys() & set(kept) - declaring).keys() - declaring
                modules = {name: module for name, module in modules.items() if name not in spared}
            watch(modules.values())
            for name, module in modules.items():
                if not self._once.covers(name):
                    self._before.setdefault(module, without_patches(module))
            if modules:
                self.registry = run_again(modules, kept, self._once)

    @contextlib.contextmanager
    def preserving_modules(self) -> Iterator[None]:
        """Restore the handler modules' attributes after a `with` block that may execute the modules again."""
        registry, before = self.registry, [(module, dict(vars(module))) for module in self.modules().values()]
        try:
            with self._collectors.temporary(), self.redirect.temporary():
                yield
        finally:
            self.registry = registry
            for module, values in before:
                replace_attributes(module, values)

    @contextlib.contextmanager
    def activated(self, process: Callable[[], Process | None] | None = None) -> Iterator[None]:
        """
        Put this test's handler modules into `sys.modules` during a `with` block, hiding those loaded for other tests.

        Their own API clients use the simulated cluster, on behalf of the operator process that `process` returns.
        """
        with self.visible(), self._collectors.tracking(), self.redirect.active(process), self._once.active():
            yield

    def visible(self) -> contextlib.AbstractContextManager[None]:
        """Hide the modules of other tests and releases during a `with` block, because their names may be the same."""
        return self._load.alone() if self._load is not None else contextlib.nullcontext()

    def close(self, *, restores_loaded: bool = True) -> None:
        """
        Unload the handler modules that were loaded for the test, and restore those that the test imported itself.

        Without `restores_loaded`, the former lose their globals from before a restart, such as a dead connection.
        """
        if self._load is not None:
            self._assign_lazy_imports(self._load)
        for module in self._load.modules.values() if self._load is not None and not restores_loaded else ():
            self._before.pop(module, None)
        for module, own in self._before.items():
            replace_attributes(
                module, {**own, **patches_of(module)}
            )  # the test's fixtures undo the remaining patches later
        self._before.clear()
        if self._load is not None:
            self._once.remember(self._load.modules, self.registry)  # handlers may have imported more
            self._load.drop()
        self._collectors.undo()

    def _assign_lazy_imports(self, load: Load) -> None:
        """Let a lazily imported module last as long as its importer, whether a handler or the test has resolved it."""
        with load.alone():
            imported = [module for name, module in reached(self._roots).items() if name in self._earlier]
            lasting = reached_lazily(module for module in imported if module not in load.modules.values())
            later = {
                name: one for name, one in reached_lazily(load.modules.values()).items() if name not in self._earlier
            }
            load.modules = {name: one for name, one in (load.modules | later).items() if name not in lasting}

    def modules(self) -> dict[str, ModuleType]:
        """Return the handler modules and the user's modules that they have imported so far, including lazy imports."""
        if self._load is None:
            return {}
        # Never execute a running test file again, even if it declares the handlers.
        running = {frame.f_code.co_filename for frame, _ in traceback.walk_stack(None)}
        with self.visible():
            roots = [name for name in self._roots if file_of(sys.modules.get(name)) not in running]
            return {**reached(roots), **self._load.modules}


def _load_handlers(wanted: Sequence[_Resolved], load: Load) -> tuple[Registry, list[str]]:
    """Execute the modules that the test has not imported. Return the handlers of all of them, and their names."""
    known = [_imported(one) for one in wanted]
    missing = [one for one, name in zip(wanted, known, strict=True) if name is None]
    with kopf_handlers.isolated():
        fresh, names = run([one for one in missing if not isinstance(one, ModuleType)], load)
    roots = [name if name is not None else names.pop(0) for name in known]
    theirs = {name: module for name, module in reached(roots).items() if name not in load.modules}
    registry = declared_by(theirs.values())
    for declaration in fresh.declarations:
        registry.add(declaration)
    for mistake in fresh.mistakes:
        registry.add_mistake(mistake)
    if not registry.declarations and not registry.mistakes:
        raise no_handlers_error(missing)
    return registry, roots


def reject_further_handlers(*arguments: object) -> None:
    """Raise `TypeError` if one of the arguments after a test's handlers is another file or module."""
    for argument in arguments:
        if isinstance(argument, str | os.PathLike | ModuleType):
            raise TypeError(
                f"{argument!r} is a separate argument after the handlers; pass several files or modules as one list, "
                'as in ["shops.py", "carts.py"]'
            )


def locate(paths: Paths, beside: Sequence[Path] = ()) -> list[Path]:
    """Return the `crds` argument of a test as absolute paths. A relative one is tried where a handler file would be."""
    given = [paths] if isinstance(paths, str | os.PathLike) else list(paths or ())
    if isinstance(paths, dict) or not all(isinstance(one, str | os.PathLike) for one in given):
        raise TypeError("crds= takes the paths of files and directories; to install a CRD from a dict, use apply(...)")
    folders = [*beside, *_folder_of_caller()] if given else []
    return [_find(one, folders).absolute() for one in given]


def _find(path: str | os.PathLike[str], folders: Sequence[Path]) -> Path:
    return next((folder / path for folder in folders if (folder / path).exists()), Path(path))


def _resolve(handlers: Source | Sequence[Source], beside: Sequence[Path]) -> list[_Resolved]:
    sources = [handlers] if isinstance(handlers, (str, os.PathLike, ModuleType)) else list(handlers)
    folders = [*beside, *_folder_of_caller()]
    return [one for source in sources for one in _resolve_source(source, folders)]


def _resolve_source(source: Source, folders: Sequence[Path]) -> Sequence[_Resolved]:
    """Resolve the handlers argument of a test to a module, a list of files or a module name."""
    if isinstance(source, ModuleType):
        return [source]
    path = _find(source, folders)
    if path.exists() or not isinstance(source, str) or not all(part.isidentifier() for part in source.split(".")):
        return files_of([path])
    # Treat `handlers.py` as a missing file, not as the module `py` in a package.
    return files_of([path]) if source.endswith(".py") and source not in sys.modules else [source]


def _uses_kopf(wanted: _Resolved) -> bool:
    """Return whether a handler file's text has a kopf decorator."""
    return _KOPF_DECORATOR.search(_text_of(wanted)) is not None


def _text_of(wanted: _Resolved) -> bytes:
    with contextlib.suppress(OSError):  # loading the file reports this
        return wanted.read_bytes() if isinstance(wanted, Path) else b""
    return b""


def _imported(wanted: _Resolved) -> str | None:
    """Return the module's name if the test has already imported it, otherwise `None`."""
    names = _names_of(wanted)
    for name in names:
        if declared_by(reached([name]).values()).declarations:
            return name
    if names and not isinstance(wanted, Path):  # a path is loaded again instead
        raise ValueError(
            f"the module {names[0]} has declared no handlers in the default registry; pass the module's "
            "own registry or its file path"
        )
    if isinstance(wanted, ModuleType):
        raise ValueError(f"the module {wanted.__name__} is not in sys.modules; import it again, or pass its path")
    return None


def _names_of(wanted: _Resolved) -> list[str]:
    """Return the names under which a module or file is in `sys.modules`."""
    modules = sys.modules.copy()
    if not isinstance(wanted, Path):
        return [name for name, module in modules.items() if module is wanted or name == wanted]
    file_name = wanted.name
    return [
        name
        for name, module in modules.items()
        if (file := file_of(module)) and file.endswith(file_name) and os.path.realpath(file) == os.path.realpath(wanted)
    ]


def _folder_of_caller() -> list[Path]:
    files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(None))
    file = next((file for file in files if not file.startswith(OURS)), "")
    folder = Path(file).absolute().parent
    return [folder] if not file.startswith("<") and folder.is_dir() else []
