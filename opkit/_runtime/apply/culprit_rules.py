"""Decide how the search for colliding fields continues after each dry run (rule 7.33). No I/O."""

import dataclasses
import enum

from opkit._runtime.apply.validation_causes import is_duplicate_node_port, places_of
from opkit.errors import ApiError

# The most fields to try without eliminating a cause of the error.
MAX_TRIED = 30

# After this many futile tries, one dry run checks whether any removal can help.
_TRIES_BEFORE_CHECK = 2


class Effect(enum.Enum):
    """Name what the removal of a field does to a validation error."""

    SOLVES = enum.auto()
    REDUCES = enum.auto()
    """Some of the error's causes are gone."""
    UNCLEAR = enum.auto()
    """The removal stays for now, because one cause may have several culprits."""
    HARMS = enum.auto()


class Step(enum.Enum):
    """Name the next step of a search whose object is still invalid."""

    TRY_FIRST = enum.auto()
    TRY_ALL = enum.auto()
    """Remove all suspects at once, and give up if the error persists."""
    GIVE_UP = enum.auto()


@dataclasses.dataclass(frozen=True, slots=True)
class Progress:
    """Describe how far a search has come."""

    suspects: int
    """The number of suspects that have not been tried."""
    futile_tries: int
    has_tried_all: bool


def next_step(progress: Progress) -> Step:
    """Return the next step of a search."""
    if progress.futile_tries > MAX_TRIED or not progress.suspects:
        return Step.GIVE_UP
    is_in_doubt = progress.futile_tries == _TRIES_BEFORE_CHECK and not progress.has_tried_all
    return Step.TRY_ALL if is_in_doubt and progress.suspects > 1 else Step.TRY_FIRST


def effect_of(before: ApiError, after: ApiError | None) -> Effect:
    """Compare the errors before and after the removal of a field."""
    if after is None:
        return Effect.SOLVES
    causes_before = len(places_of(before))
    causes_after = len(places_of(after))
    if 0 < causes_after < causes_before:
        return Effect.REDUCES
    # The allocator's error hides those of the validation, so more causes are no step back.
    has_passed_allocator = is_duplicate_node_port(before) and after.status < 500
    return Effect.UNCLEAR if 0 < causes_after == causes_before or has_passed_allocator else Effect.HARMS
