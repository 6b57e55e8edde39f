"""
Source files: which Python files a path stands for, and where the source of a module lies.

Takes paths and modules, gives files. Never imports anything.
"""

from __future__ import annotations

import ast
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from opkit._registry.loader.errors import LIBRARIES, OURS, LoadError
from opkit._registry.plan.printing import short_path
from opkit.errors import Problem

_NOT_HANDLERS = ("test_*.py", "*_test.py", "conftest.py", "setup.py")
_NATIVE = (".so", ".pyd")
_INSTALLED = frozenset({"site-packages", "dist-packages"})


def files_of(paths: Iterable[str | os.PathLike[str]]) -> list[Path]:
    """The Python files that paths stand for. Raises `LoadError` where there are none."""
    return [file for path in paths for file in _files(Path(path).absolute())]


def handlers_here() -> Path:
    """The file that is meant where none is named. Raises `LoadError` if it is not there."""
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
    """The Python file of a module, as it says itself."""
    # Not by `getattr`: objects in `sys.modules` that stand for modules may have an answer for any name.
    file = getattr(module, "__dict__", {}).get("__file__")
    return file if isinstance(file, str) and not file.endswith(_NATIVE) else None


def source_of(module: object) -> ast.Module:
    """A module's source as a tree; an empty one, where it is not there any more, or was never a file."""
    try:
        return ast.parse(Path(file_of(module) or os.devnull).read_bytes())
    except (OSError, SyntaxError, ValueError):
        return ast.Module([], [])


def is_own(module: object) -> bool:
    """Whether a module may be an author's own: from Python files (or a folder of them), and of no library."""
    # The environment may lie in the author's folder, and another one's packages may be on the path.
    places = _places(module)
    return bool(places) and not any(
        place.startswith((*LIBRARIES, OURS)) or not _INSTALLED.isdisjoint(Path(place).parts) for place in places
    )


def lies_in(module: object, folder: Path) -> bool:
    """Whether all of a module is in this folder or below."""
    return all(Path(place).is_relative_to(folder) for place in _places(module))


def _places(module: object) -> list[str]:
    file = file_of(module)
    path = getattr(module, "__dict__", {}).get("__path__", ())  # of a package; one without `__init__.py` has only that
    return [os.path.abspath(place) for place in ([file] if file is not None else path)]
