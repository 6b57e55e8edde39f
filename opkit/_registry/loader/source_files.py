"""Resolve paths to Python files and locate the source of modules, without importing anything."""

import ast
import functools
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from opkit._registry.loader.errors import LIBRARIES, OURS, LoadError
from opkit._registry.plan.printing import short_path
from opkit.errors import Problem

_NOT_HANDLERS = ("test_*.py", "*_test.py", "conftest.py", "setup.py")
_NATIVE = (".so", ".pyd")

_parse: Callable[[bytes], ast.Module] = functools.lru_cache(maxsize=64)(ast.parse)  # each test loads its handlers again
_INSTALLED = frozenset({"site-packages", "dist-packages"})


def files_of(paths: Iterable[str | os.PathLike[str]]) -> list[Path]:
    """Return the Python files for these paths. Raises `LoadError` if a path has none."""
    return [file for path in paths for file in _files(Path(path).absolute())]


def default_handlers_file() -> Path:
    """Return the path of `./handlers.py`, which is loaded by default. Raises `LoadError` if it does not exist."""
    path = Path("handlers.py").absolute()
    if not path.is_file():
        message = "name a file with handlers, or a module with -m: there is no handlers.py in this folder"
        raise LoadError(Problem("", 0, message), is_usage=True)
    return path


def _files(path: Path) -> Iterator[Path]:
    if not path.exists():
        raise LoadError(Problem("", 0, f"no such file or folder: {short_path(str(path))}"), is_usage=True)
    if not path.is_dir():
        yield path
        return
    for single in ("handlers.py", "__init__.py"):
        if (path / single).is_file():
            yield path / single
            return
    found = [file for file in sorted(path.glob("*.py")) if not any(map(file.match, _NOT_HANDLERS))]
    if not found:
        message = f"no Python files with handlers in the folder {short_path(str(path))}"
        raise LoadError(Problem("", 0, message), is_usage=True)
    yield from found


def file_of(module: object) -> str | None:
    # Avoid `getattr`: proxy objects in `sys.modules` may return a value for any name.
    file = getattr(module, "__dict__", {}).get("__file__")
    return file if isinstance(file, str) and not file.endswith(_NATIVE) else None


def source_of(module: object) -> ast.Module:
    """Parse a module's source. Returns an empty tree if the source is unavailable. The tree is shared."""
    return parsed(Path(file_of(module) or os.devnull))


def parsed(file: Path) -> ast.Module:
    """Parse a Python file. Returns an empty tree if it is missing or invalid. The tree is shared."""
    try:
        return _parse(file.read_bytes())
    except OSError, SyntaxError, ValueError:
        return ast.Module([], [])


def is_user_module(module: object) -> bool:
    """Return whether a module is user code: Python source outside opkit and installed libraries."""
    places = _places(module)
    return bool(places) and all(map(is_user_path, places))


def is_user_path(path: str) -> bool:
    """Return whether an absolute path is outside opkit and installed libraries."""
    # A virtual environment may be inside the project, and other environments may be on `sys.path`.
    return not path.startswith((*LIBRARIES, OURS)) and _INSTALLED.isdisjoint(Path(path).parts)


def is_inside(module: object, folder: Path) -> bool:
    """Return whether a module is entirely inside a directory, however their paths are spelled."""
    file = file_of(module)
    # The file itself may be a link, as in a mounted ConfigMap.
    places = [os.path.dirname(file)] if file is not None else _places(module)
    real = os.path.realpath(folder)
    return all(
        Path(place).is_relative_to(folder) or Path(os.path.realpath(place)).is_relative_to(real) for place in places
    )


def _places(module: object) -> list[str]:
    file = file_of(module)
    path = getattr(module, "__dict__", {}).get("__path__", ())  # a namespace package has no `__file__`
    return [os.path.abspath(place) for place in ([file] if file is not None else path)]
