"""
Commands: what stands on a command line, files, folders and names of modules, becomes a registry of what they declare.

Never serves anything, and never lets an author's error through as it is: it becomes a `LoadError`.
"""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import SourceFileLoader
from pathlib import Path

from opkit._registry.loader import kopf_handlers
from opkit._registry.loader.errors import LoadError, nothing_in, told_at_the_authors_line
from opkit._registry.loader.isolation import Load
from opkit._registry.loader.source_files import file_of, files_of, handlers_here
from opkit._registry.registry import Registry
from opkit.errors import Problem

# What the last command has loaded. The next one in this process runs it again, and would find nothing otherwise.
_last: Load | None = None


def load(paths: Iterable[str | os.PathLike[str]], modules: Iterable[str] = ()) -> Registry:
    """
    Load files, folders and modules, in this order, into a new registry.

    The folder of each file is put on `sys.path`, as Python does for a script; for modules, the current one
    is. Of a folder, `handlers.py` is loaded; without one, its package; without that, all its Python files but
    tests. Without any, the `handlers.py` of the current folder is meant. Raises `LoadError` for the first that fails,
    and when nothing at all is declared.
    """
    global _last
    sources: list[Path | str] = [*files_of(paths), *modules]  # all are looked up before anything is run
    sources = sources or [handlers_here()]
    forget_last()
    _last = Load()
    registry, _ = run(sources, _last)
    if not registry.declarations and not registry.mistakes:
        raise nothing_in(sources, left_to_kopf())
    return registry


def left_to_kopf() -> str | None:
    """What the last `load` has registered with kopf instead, in one line."""
    return kopf_handlers.hint(_last.modules.values()) if _last is not None else None


def loaded_files() -> list[str]:
    """The files of the author's that the last `load` has run."""
    return sorted({file for module in (_last.modules.values() if _last else ()) if (file := file_of(module))})


def forget_last() -> None:
    """Forget the modules of the last `load`: what comes next finds neither them nor their folders."""
    global _last
    if _last is not None:
        _last.drop()
        _last = None


def run(sources: Sequence[Path | str], load: Load) -> tuple[Registry, list[str]]:
    """
    Run files, and modules by their names, in this order; gives what they declare, and their names as modules.

    Modules are looked for in the current folder, then wherever else Python looks. Raises `LoadError` for the first that
    fails; nothing of what was run is left then.
    """
    try:
        with load.alone(), Registry().as_default() as registry:
            before = dict(sys.modules)
            names = [_run_file(one, load) if isinstance(one, Path) else _run_module(one, load) for one in sources]
            load.take_since(before, {declaration.place.file for declaration in registry.declarations})
    except BaseException:
        load.drop()
        raise
    return registry, names


def _run_file(file: Path, load: Load) -> str:
    is_package = file.name == "__init__.py"
    stem, folder = (file.parent.name, file.parent.parent) if is_package else (file.stem, file.parent)
    for name, module in load.modules.items():
        if file_of(module) == str(file):
            return name  # another one of the handler files has imported it
    with load.looking_into(folder), told_at_the_authors_line(str(file)):
        name = _free_name(stem, load)
        loader = SourceFileLoader(name, str(file))
        spec = importlib.util.spec_from_file_location(name, file, loader=loader)
        assert spec is not None  # only without a loader it could be
        # As after an import: the handlers' globals are found in here, and tests can patch them by this name.
        sys.modules[name] = module = importlib.util.module_from_spec(spec)
        loader.exec_module(module)
    return name


def _free_name(stem: str, load: Load) -> str:
    """The file's own name as a module, or one with a number where a library has it, or another one of the files."""
    name, number = stem, 1
    while name in load.modules or name in sys.modules or name in sys.stdlib_module_names:
        number += 1
        name = f"{stem}_{number}"
    return name


def _run_module(name: str, load: Load) -> str:
    if not name or name.startswith("."):
        raise LoadError(
            Problem("", 0, f"use the module's full name, as in package.module, not {name!r}"), is_usage=True
        )
    with load.looking_into(Path.cwd(), package=name.partition(".")[0]), told_at_the_authors_line(name):
        try:
            importlib.import_module(name)
        except ModuleNotFoundError as error:
            if error.name is None or not f"{name}.".startswith(f"{error.name}."):
                raise  # it is there, and what it imports is not
            message = f"no such module: {name} (looked for {error.name})"
            raise LoadError(Problem("", 0, message), is_usage=True) from error
    return name
