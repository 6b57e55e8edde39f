"""Convert import failures into one-line errors that point at the user's own code."""

import contextlib
import linecache
import os
import sysconfig
import traceback
from collections.abc import Iterable, Iterator
from pathlib import Path

from opkit._crd.library_objects import old_model_problem
from opkit._redaction.text import redact
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError, Problem

OURS = os.path.join(Path(__file__).parents[2], "")
_PATHS = sysconfig.get_paths()
LIBRARIES = tuple(os.path.join(_PATHS[name], "") for name in ("stdlib", "platstdlib", "purelib", "platlib"))


class LoadError(OpkitError):
    """
    Report that handlers can't be loaded.

    `problem` has the location and message. `is_usage` is true if a path or module name was wrong. `__cause__` is the
    exception from user code, if any.
    """

    def __init__(self, problem: Problem, *, is_usage: bool = False) -> None:
        super().__init__(str(problem))
        self.problem = problem
        self.is_usage = is_usage


def no_handlers_error(sources: Iterable[object]) -> LoadError:
    """Return the error for files that have neither opkit nor kopf handlers."""
    named = ", ".join(short_path(str(one)) if isinstance(one, Path) else str(one) for one in sources)
    return LoadError(Problem("", 0, f"no handlers in {named}: nothing is decorated with @opkit.reconcile(...)"))


@contextlib.contextmanager
def as_load_error(imported: str) -> Iterator[None]:
    """Convert exceptions from user code into `LoadError`. `KeyboardInterrupt` propagates."""
    try:
        yield
    except LoadError:
        raise
    except (Exception, SystemExit) as error:
        raise LoadError(problem_of(error, imported)) from error


def problem_of(error: BaseException, imported: str) -> Problem:
    """Describe an exception from the import of a file or module, at the innermost line of the user's code."""
    if isinstance(error, SyntaxError) and error.filename:
        message = _with_line(f"{type(error).__name__}: {error.msg}", error.text)
        return Problem(short_path(error.filename), error.lineno or 0, message)
    frames = _user_frames(error)
    if isinstance(error, OSError) and error.filename == imported and not frames:
        return Problem(short_path(imported), 0, f"can't be read: {error.strerror}")
    what = f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
    what = old_model_problem(error) or what
    if isinstance(error, ImportError) and "relative import" in str(error):
        what += "; to load a module of a package, name it with -m, as in `-m package.handlers`"
    if isinstance(error, ModuleNotFoundError) and error.name == "pydantic":
        what += " (opkit's extra `models` installs it)"
    if isinstance(error, SystemExit):
        what = f"calls sys.exit({'' if error.code is None else repr(error.code)}) while it is imported"
    what = redact(what, error)
    if not frames:
        return Problem("", 0, f"{short_path(imported)} can't be imported: {what}")
    file, line = frames[-1]
    return Problem(short_path(file), line, _with_line(what, linecache.getline(file, line)))


def _with_line(what: str, line: str | None) -> str:
    """Join a message and the offending source line into one line."""
    what = " ".join(what.split())
    return f"{what}, in `{line.strip()}`" if line and line.strip() else what


def _user_frames(error: BaseException) -> list[tuple[str, int]]:
    """Return the file and line number of each traceback frame in the user's code, innermost last."""
    frames = [(one.filename, one.lineno or 0) for one in traceback.extract_tb(error.__traceback__)]
    frames = [(file, line) for file, line in frames if not file.startswith(("<", OURS))]
    # If the handlers are an installed package, their frames look like library frames, so keep all of them.
    return [(file, line) for file, line in frames if not file.startswith(LIBRARIES)] or frames
