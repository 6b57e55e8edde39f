"""Define the return values of handlers: `opkit.success(...)` and `opkit.failure(...)`."""

import dataclasses
import datetime
import math

from opkit._redaction.text import redact

# Ten years: longer than any process runs, but small enough not to overflow a timer.
LONGEST_DELAY = 10 * 365 * 24 * 3600.0


@dataclasses.dataclass(frozen=True, slots=True)
class Result:
    """
    Represent the result of one reconcile. Create it with `opkit.success` or `opkit.failure`.

    ```python
    def reconcile(spec) -> opkit.Result:
        return opkit.success(requeue_after=spec.get("interval"))
    ```
    """

    ok: bool
    requeue_after: float | None = None
    """Seconds until the object is reconciled again; `None` leaves this to the resync or the retry policy."""
    message: str = ""
    error: BaseException | None = None


def seconds(value: float | datetime.timedelta | None, what: str) -> float | None:
    """
    Convert a user's duration to seconds, capped at ten years.

    Raises `TypeError` for a value that is not a duration, and `ValueError` for a negative or non-finite one.
    """
    if value is None:
        return None
    if isinstance(value, datetime.timedelta):
        value = value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise TypeError(f"{what} must be seconds or a timedelta, not {value!r}")
    if not math.isfinite(value) or value < 0:
        raise ValueError(f"{what} must be finite and not negative, not {value!r}")
    return min(float(value), LONGEST_DELAY)


def success(requeue_after: float | datetime.timedelta | None = None) -> Result:
    """
    Report a successful reconcile. `requeue_after`, in seconds or as a timedelta, schedules another reconcile.

    Zero requeues the object immediately, behind everything that is already due. Negative or infinite values raise
    `ValueError`. A finalizer that sets `requeue_after` is not finished: it stays on the object and is called again.

    ```python
    def reconcile(status):
        if status.get("phase") == "Provisioning":
            return opkit.success(requeue_after=30)
    ```
    """
    return Result(ok=True, requeue_after=seconds(requeue_after, "requeue_after"))


def failure(
    message: str,
    *,
    error: BaseException | None = None,
    requeue_after: float | datetime.timedelta | None = None,
) -> Result:
    """
    Report a failed reconcile, which is retried after exactly `requeue_after`, or else after the retry policy's backoff.

    The usual way to fail is to raise an exception, such as `opkit.TemporaryError`.

    `error` is logged with the message. Negative or infinite delays raise `ValueError`.

    ```python
    def reconcile(status):
        if not status.get("endpoint"):
            return opkit.failure("the database has no endpoint yet", requeue_after=10)
    ```
    """
    message = redact(str(message), error)
    return Result(ok=False, requeue_after=seconds(requeue_after, "requeue_after"), message=message, error=error)
