"""
Declarations: what a decorator was given, word for word, and where it stands.

Frozen values without any judgement: whatever an author wrote is kept as it is, right or wrong, until the
compiler looks at all of them together.
"""

from __future__ import annotations

import dataclasses
import enum
import sys
import types
from collections.abc import Mapping
from typing import Any, Final

from opkit._registry.predicates.expressions import FilterKind


@dataclasses.dataclass(frozen=True, order=True, slots=True)
class Place:
    """A line in a file of the author's."""

    file: str
    line: int

    @classmethod
    def of_caller(cls) -> Place:
        """The line outside opkit that called into it: there stands the decorator."""
        frame = calling_frame()
        return cls(frame.f_code.co_filename, frame.f_lineno)

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


def calling_frame() -> types.FrameType:
    """The frame outside opkit that called into it."""
    # Not by `inspect.stack()`, which reads the source of every frame on the way.
    frame = sys._getframe(1)
    while frame.f_back is not None and _is_ours(frame.f_globals.get("__name__", "")):
        frame = frame.f_back
    return frame


def local_names(frame: types.FrameType) -> dict[str, Any]:
    """The local names of a function at this moment; none of a module."""
    return dict(frame.f_locals) if frame.f_locals is not frame.f_globals else {}


def _is_ours(module: str) -> bool:
    return module.startswith("opkit._registry.") or module == "opkit.filter"


class Activity(enum.StrEnum):
    """What is called for the operator, not for an object."""

    STARTUP = "startup"
    SHUTDOWN = "shutdown"
    LOGIN = "login"
    PROBE = "probe"


class FromSettings(enum.Enum):
    """The default of options for which `None` means something else."""

    FROM_SETTINGS = "from settings"


FROM_SETTINGS: Final = FromSettings.FROM_SETTINGS


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class Declaration:
    """A function that was decorated."""

    function: Any
    place: Place
    options: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    """All options of the decorator, as the author gave them, of whatever type, or their defaults. Attributes too."""
    local: Mapping[str, Any] = dataclasses.field(default_factory=dict, repr=False)
    """The names around the function, if it stands in another one: annotations may use them."""

    def __getattr__(self, name: str) -> Any:
        try:
            return self.options[name]
        except KeyError as error:
            raise AttributeError(f"{type(self).__name__} has no option {name!r}") from error


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class ResourceDeclaration(Declaration):
    """One that names a resource, by the positional arguments of its decorator."""

    resource: tuple[Any, ...]


class ReconcileDeclaration(ResourceDeclaration):
    """A reconcile handler, and with it a controller."""


class ClassDeclaration(ResourceDeclaration):
    """A class of typed objects, which is its `function`."""


class DeleteDeclaration(ResourceDeclaration):
    """A delete handler."""


class FinalizerDeclaration(ResourceDeclaration):
    """A finalizer's cleanup."""


class SecondaryDeclaration(ResourceDeclaration):
    """A mapper from secondary objects to primary ones."""


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class FilterDeclaration(ResourceDeclaration):
    """A filter of the resource's events."""

    kind: FilterKind


class PollDeclaration(Declaration):
    """A poll of outside state."""


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class ActivityDeclaration(Declaration):
    """A startup, shutdown, login or probe handler."""

    activity: Activity


class PermissionDeclaration(Declaration):
    """What the handlers need to be allowed. Belongs to no function."""


@dataclasses.dataclass(frozen=True, kw_only=True, slots=True)
class Mistake:
    """A decorator called in a way that it does not know: found at once, told with all other problems."""

    message: str
    place: Place
