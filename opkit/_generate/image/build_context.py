"""Choose the Docker build context of an operator, and locate the handlers in its image."""

import dataclasses
import os
from collections.abc import Iterable
from pathlib import Path

from opkit.errors import OpkitError

HOME = "/app"


@dataclasses.dataclass(frozen=True, slots=True)
class BuildContext:
    """Store the Docker build context, which becomes `/app`, and the `opkit run` arguments that name its handlers."""

    folder: Path
    handlers: tuple[str, ...]
    subdirectory: str = ""
    """The handlers' directory, if the user chose a build context above it."""

    @classmethod
    def of(cls, paths: Iterable[str], modules: Iterable[str], chosen: str | None = None) -> BuildContext:
        """
        Return the build context for the given handler paths and modules. Modules must be in the current directory.

        Raises `OpkitError` if the `chosen` directory does not contain them.
        """
        places = [_resolve_handlers_path(Path(path).absolute()) for path in paths]
        modules = tuple(modules)
        roots = [*map(_import_root, places), *([Path.cwd()] if modules else [])]
        smallest = Path(os.path.commonpath(roots))
        folder = smallest
        if chosen is not None:
            folder = Path(os.path.abspath(chosen))
            places = [Path(os.path.abspath(path)) for path in places]
            smallest = Path(os.path.abspath(smallest))
            if not smallest.is_relative_to(folder):
                raise OpkitError(
                    f"--build-context {chosen} does not contain the handlers; name {smallest} or a directory above it"
                )
        found = [(Path(HOME) / path.relative_to(folder)).as_posix() for path in places]
        subdirectory = "/".join(smallest.relative_to(folder).parts)
        return cls(folder, (*found, *(f"--module={module}" for module in modules)), subdirectory)


def _resolve_handlers_path(path: Path) -> Path:
    """Return a directory's handlers.py, or else the path itself, so that `.` and `handlers.py` give the same output."""
    handlers = path / "handlers.py"
    return handlers if handlers.is_file() else path


def _import_root(path: Path) -> Path:
    """Return the import root for a path: the parent of a file or package, or else the directory itself."""
    return path if path.is_dir() and not (path / "__init__.py").is_file() else path.parent
