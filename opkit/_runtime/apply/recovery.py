"""Decide what follows a rejected apply (rules 7.15, 7.16 and 7.33). No I/O."""

import dataclasses
import enum

from opkit._client.transport.retries import is_unparsable, own_conflict
from opkit._runtime.apply.remedies import remedy_for
from opkit._runtime.apply.request import IF_ABSENT, Attempt
from opkit._runtime.apply.validation_causes import is_validation_error
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError


class Step(enum.Enum):
    """Name the next step after a rejection."""

    RAISE = enum.auto()
    EXPLAIN = enum.auto()
    """Raise the error with its remedy."""
    READ = enum.auto()
    """Read the object, and decide again."""
    MIGRATE = enum.auto()
    """Take over the fields of earlier managers, and retry. If there are none, decide again."""
    FORCE = enum.auto()
    REPAIR = enum.auto()
    """Search for colliding fields with dry runs, and remove or name them."""
    RETRY = enum.auto()


@dataclasses.dataclass(eq=False, slots=True)
class Rejection:
    """Collect what is known about a rejected attempt."""

    error: ApiError
    failed: Attempt
    defers_force: bool = False
    """Whether a forced apply was sent without force."""
    is_last: bool = False
    current: Attempt | None = None
    """The attempt for the stored object, once that has been read."""
    is_migrated: bool = False
    """Whether the stored object is known to have no fields to take over."""

    @property
    def needs_force(self) -> bool:
        """Return whether the error is due to the deferred force."""
        return self.defers_force and _is_field_conflict(self.error)

    @property
    def remedy(self) -> str | None:
        """Return what the user can do about an error that opkit can't resolve."""
        return remedy_for(self.error, self.failed.body, self.current.live if self.current else None)

    @property
    def is_expected(self) -> bool:
        """Return whether opkit has provoked the error, which would therefore mislead the handler."""
        return self.needs_force or (self.failed.precondition is IF_ABSENT and self.error.status == 409)


def next_step(rejection: Rejection) -> Step:
    """Return the step that may remove the cause of a rejection."""
    error = rejection.error
    current = rejection.current
    # Fields of a former manager can cause either: a conflict, or an invalid mix of old and new values.
    may_recover = error.status in (409, 422) or is_validation_error(error)
    if not may_recover or is_unparsable(error) or own_conflict(error, rejection.failed.body):
        return Step.EXPLAIN if rejection.remedy else Step.RAISE
    if current is None:
        return Step.READ
    if rejection.is_last and (error.status != 409 or _is_field_conflict(error)):
        return Step.RAISE
    if current.live is not None and not rejection.is_migrated:
        return Step.MIGRATE
    if rejection.needs_force:
        return Step.FORCE
    if current.live is not None and is_validation_error(error):
        return Step.EXPLAIN if rejection.remedy else Step.REPAIR
    return Step.RAISE if current.precondition == rejection.failed.precondition else Step.RETRY


def _is_field_conflict(error: ApiError) -> bool:
    return any(cause.get("reason") == "FieldManagerConflict" for cause in causes_of(error))
