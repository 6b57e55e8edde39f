"""Record the arguments and source location of each decorator, unvalidated, and the problems found in them."""

import enum
import sys
import types
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import msgspec

from opkit._registry.predicates.expressions import FilterKind
from opkit.errors import Problem


class SourceLocation(msgspec.Struct, frozen=True, order=True):
    """Identify a line in the user's source code."""

    file: str
    line: int

    @classmethod
    def of_caller(cls) -> SourceLocation:
        frame = calling_frame()
        return cls(frame.f_code.co_filename, frame.f_lineno)

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


def calling_frame() -> types.FrameType:
    """Return the innermost stack frame outside opkit's decorators."""
    # `inspect.stack()` would read the source of every frame.
    frame = sys._getframe(1)
    while frame.f_back is not None and _is_ours(frame.f_globals.get("__name__", "")):
        frame = frame.f_back
    return frame


def local_names(frame: types.FrameType) -> dict[str, Any]:
    """Return a copy of a frame's local variables, or an empty dict at module level."""
    return dict(frame.f_locals) if frame.f_locals is not frame.f_globals else {}


def _is_ours(module: str) -> bool:
    return module.startswith("opkit._registry.") or module == "opkit.filter"


class Activity(enum.StrEnum):
    """Name the operator-level handlers, which are called without an object."""

    STARTUP = "startup"
    SHUTDOWN = "shutdown"
    LOGIN = "login"
    PROBE = "probe"


class FromSettings(enum.Enum):
    """Provide the default that means "use the settings", for decorator options where `None` means "disabled"."""

    FROM_SETTINGS = "from settings"


FROM_SETTINGS: Final = FromSettings.FROM_SETTINGS


class Declaration(msgspec.Struct, frozen=True, kw_only=True):
    """Record one use of an opkit decorator: the decorated function, the options and the source location."""

    function: Any
    place: SourceLocation
    options: Mapping[str, Any] = {}
    """The decorator's options, unvalidated and including defaults. They can also be read as attributes."""
    local: Mapping[str, Any] = {}
    """The local variables where the decorator was called, for evaluating the handler's string annotations."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} at {self.place}>"  # the local variables may hold secrets

    def __getattr__(self, name: str) -> Any:
        try:
            return self.options[name]
        except KeyError as error:
            raise AttributeError(f"{type(self).__name__} has no option {name!r}") from error


class ResourceDeclaration(Declaration, frozen=True, kw_only=True):
    """Record a decorator whose positional arguments name a resource."""

    resource: tuple[Any, ...]


class ReconcileDeclaration(ResourceDeclaration, frozen=True):
    """Record a reconcile handler, which defines a controller."""


class ClassDeclaration(ResourceDeclaration, frozen=True):
    """Record an `opkit.Object` subclass decorated with `@opkit.resource`. The field `function` holds the class."""


class DeleteDeclaration(ResourceDeclaration, frozen=True):
    """Record a delete handler."""


class FinalizerDeclaration(ResourceDeclaration, frozen=True):
    """Record a finalizer handler."""


class SecondaryDeclaration(ResourceDeclaration, frozen=True):
    """Record an `@opkit.secondary` function, which maps a related object to the primary objects to reconcile."""


class ReferenceDeclaration(ResourceDeclaration, frozen=True):
    """Record an `@opkit.references` function, which returns the names that a primary object refers to."""


class FilterDeclaration(ResourceDeclaration, frozen=True, kw_only=True):
    kind: FilterKind


class AdmissionDeclaration(ResourceDeclaration, frozen=True):
    """Record a handler of admission requests."""


class ValidateDeclaration(AdmissionDeclaration, frozen=True):
    """Record a validating webhook."""


class MutateDeclaration(AdmissionDeclaration, frozen=True):
    """Record a mutating webhook."""


class ConvertDeclaration(ResourceDeclaration, frozen=True):
    """Record a function that converts an object between two API versions."""


class PollDeclaration(Declaration, frozen=True):
    """Record a function that polls external state."""


class TaskDeclaration(Declaration, frozen=True):
    """Record a function that runs for as long as this replica leads."""


class ActivityDeclaration(Declaration, frozen=True, kw_only=True):
    """Record a startup, shutdown, login or probe handler."""

    activity: Activity


class PermissionDeclaration(Declaration, frozen=True):
    """Record an RBAC permission from `@opkit.rbac`. Its `function` is `None`."""


class KopfDeclaration(Declaration, frozen=True, kw_only=True):
    """Record a handler that a kopf decorator registered. `source` is the adapter's record of it."""

    source: Any


class Mistake(msgspec.Struct, frozen=True, kw_only=True):
    """Record an invalid decorator call, so that it is reported with the other problems at compile time."""

    message: str
    place: SourceLocation


class Problems:
    """Collect problems, so that the user sees all of them at once. Duplicates at the same location are dropped."""

    def __init__(self) -> None:
        self._found: dict[Problem, None] = {}

    def add(self, place: SourceLocation, message: str) -> None:
        # A filter or name that is used twice is checked twice, but should be reported once.
        self._found[Problem(place.file, place.line, message)] = None

    def attempt[**P, T](
        self, place: SourceLocation, check: Callable[P, T], *args: P.args, **kwargs: P.kwargs
    ) -> T | None:
        """Return the result of `check`, or record its `TypeError` or `ValueError` as a problem."""
        try:
            return check(*args, **kwargs)
        except (TypeError, ValueError) as error:
            self.add(place, str(error))
            return None

    def __iter__(self) -> Iterator[Problem]:
        return iter(self._found)

    def __len__(self) -> int:
        return len(self._found)
