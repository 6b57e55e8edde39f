"""Load the files, directories and modules named on the command line. Errors in user code become `LoadError`."""

import importlib
import importlib.util
import os
import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import SourceFileLoader
from pathlib import Path

from opkit import _kopf_version as kopf_version
from opkit._registry.loader import kopf_handlers
from opkit._registry.loader.errors import LoadError, as_load_error, no_handlers_error
from opkit._registry.loader.imported import shadows_imported_package
from opkit._registry.loader.isolation import Load
from opkit._registry.loader.source_files import default_handlers_file, file_of, files_of
from opkit._registry.plan.functions import import_annotated
from opkit._registry.registry import Registry
from opkit.errors import Problem, StartupError
lazy from opkit._registry.loader.imported import files_with_imports

# The modules from the previous `load` call. They must be dropped first, or importing them again would register nothing.
_last: Load | None = None


def load(paths: Iterable[str | os.PathLike[str]], modules: Iterable[str] = ()) -> Registry:
    """
    Load files, directories and modules, in this order, into a new registry.

    Each file's directory is added to `sys.path`, as for a script; for modules, the working directory is added. For a
    directory, the first of these that exists is loaded: `handlers.py`, `__init__.py`, or all Python files except tests.
    Without arguments, `./handlers.py` is loaded. Raises `LoadError` for the first source that fails, or if nothing is
    declared.
    """
    global _last
    sources: list[Path | str] = [*files_of(paths), *modules]  # resolve all paths before running any file
    sources = sources or [default_handlers_file()]
    forget_last()
    _last = Load()
    registry, _ = run(sources, _last)
    if not registry.declarations and not registry.mistakes:
        raise no_handlers_error(sources)
    return registry


def loaded_files() -> list[str]:
    """Return the user's files that the last `load` executed, and those that they import lazily or in a function."""
    return sorted(files_with_imports(_last.modules.values() if _last else ()))


def forget_last() -> None:
    """Undo the last `load`, in `sys.modules` and in `sys.path`."""
    global _last
    if _last is not None:
        _last.drop()
        _last = None


def run(sources: Sequence[Path | str], load: Load) -> tuple[Registry, list[str]]:
    """
    Execute handler files and modules in order, and return their registry and module names.

    Modules are searched in the working directory first. If a source fails, every module imported so far is unloaded and
    `LoadError` is raised.
    """
    try:
        _check_kopf()
        with load.alone(), Registry().as_default() as registry:
            before = dict(sys.modules)
            with kopf_handlers.collecting(registry):
                names = [
                    _run_file(one, load, sources) if isinstance(one, Path) else _run_module(one, load)
                    for one in sources
                ]
                with as_load_error("an annotation"):
                    import_annotated(registry.declarations)
            load.add_imported_since(before, {declaration.place.file for declaration in registry.declarations})
    except BaseException:
        load.drop()
        raise
    return registry, names


def _check_kopf() -> None:
    try:
        kopf_version.require_supported()
    except StartupError as error:
        raise LoadError(Problem("", 0, str(error))) from None


def _run_file(file: Path, load: Load, sources: Sequence[Path | str]) -> str:
    is_package = file.name == "__init__.py"
    stem, folder = (file.parent.name, file.parent.parent) if is_package else (file.stem, file.parent)
    for name, module in load.modules.items():
        if file_of(module) == str(file):
            return name  # already imported by another handler file
    with load.searching(folder), as_load_error(str(file)):
        name = _free_name(stem, load, is_reserved=not is_package and shadows_imported_package(file, sources))
        loader = load.loader_for(name, str(file)) or SourceFileLoader(name, str(file))
        # The stub asks for `load_module`, which Python 3.15 has removed.
        spec = importlib.util.spec_from_file_location(name, file, loader=loader)  # type: ignore[arg-type]
        assert spec is not None  # `None` only without a loader
        # Register the module as an import would, so that tests can patch it by name.
        sys.modules[name] = module = importlib.util.module_from_spec(spec)
        loader.exec_module(module)
    return name


def _free_name(stem: str, load: Load, *, is_reserved: bool) -> str:
    """Return a module name for a file, with a numeric suffix if its stem is reserved or already taken."""
    name, number = (f"{stem}_2", 2) if is_reserved else (stem, 1)
    while name in load.modules or name in sys.modules or name in sys.stdlib_module_names:
        number += 1
        name = f"{stem}_{number}"
    return name


def _run_module(name: str, load: Load) -> str:
    if not name or name.startswith("."):
        raise LoadError(
            Problem("", 0, f"use the module's full name, as in package.module, not {name!r}"), is_usage=True
        )
    with load.searching(Path.cwd(), package=name.partition(".")[0]), as_load_error(name):
        try:
            importlib.import_module(name)
        except ModuleNotFoundError as error:
            if error.name is None or not f"{name}.".startswith(f"{error.name}."):
                raise  # the module exists, but one of its imports does not
            message = f"no such module: {name} (looked for {error.name})"
            raise LoadError(Problem("", 0, message), is_usage=True) from error
    return name
