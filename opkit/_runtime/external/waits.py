"""Time the retries of a call that must wait, and build the errors that request them. No I/O."""

from opkit.errors import OutcomeUnknown

# The most seconds between two calls of `find`, and between two checks for a user's repair.
_FIND_INTERVAL = 10.0
_REPAIR_INTERVAL = 60.0


def for_service(message: str, remaining: float) -> OutcomeUnknown:
    """Return the error for a grace period that ends in `remaining` seconds."""
    return OutcomeUnknown(message, delay=min(_FIND_INTERVAL, max(0.0, remaining) + 0.01))


def for_user(message: str) -> OutcomeUnknown:
    """Return the error for a problem that only a user can resolve."""
    return OutcomeUnknown(message, delay=_REPAIR_INTERVAL)


def for_status(message: str, waited: float) -> OutcomeUnknown:
    """Return the error for a restored object. The first retries are quick, as the status may soon follow."""
    return OutcomeUnknown(message, delay=min(1 + waited, _REPAIR_INTERVAL))
