"""
The errors that opkit raises, and the two that handlers raise to steer it.

    OpkitError
    ├── RegistrationError    the declarations are wrong: every problem at once
    ├── CredentialsError     no way into a cluster was found
    ├── ForgottenAwait       a handler did not await what it called, so nothing was done
    ├── LeadershipLost       another replica works, and something here does not end
    ├── InvalidObject        an object does not fit the types of its class
    ├── BacklogError         the engine of a shared queue refuses its address, password or version
    │   └── BacklogUnavailable   it can't be reached: to be tried again
    ├── NotSynced            a secondary resource has not been listed yet; also a TemporaryError
    └── ApiError             the API server refused, or did not answer
        ├── Forbidden  NotFound  Conflict  AlreadyExists  AlreadyOwned  Invalid  TooManyRequests
        └── Unreachable      no answer: the request may or may not have been carried out

    TemporaryError           raised by handlers: fail now, come back after a delay of your own
    PermanentError           raised by handlers: fail without retry until the object changes
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping
from typing import Any


class OpkitError(Exception):
    """The base of all errors that opkit itself raises."""


@dataclasses.dataclass(order=True, unsafe_hash=True, slots=True)
class Problem:
    """One thing that is wrong with the declarations, and where it is written (no file: nowhere in particular)."""

    file: str
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line}: {self.message}" if self.file else self.message


class RegistrationError(OpkitError):
    """The declarations can't be compiled; `problems` holds every problem at once, in the order of the files."""

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(sorted(problems))
        super().__init__("\n".join(str(problem) for problem in self.problems))


class CredentialsError(OpkitError):
    """No credentials for a cluster were found, or the cluster refused all of them."""


class ForgottenAwait(OpkitError):
    """A handler called a method of `cluster` and did not await it, so nothing was done."""


class LeadershipLost(OpkitError):
    """Another replica may work by now, and a handler of this one does not end. Only the end of the process helps."""


class BacklogError(OpkitError):
    """The engine of a shared queue can't be used as it is; the message says what to do."""


class BacklogUnavailable(BacklogError):
    """The engine of a shared queue does not answer. What was asked for may or may not have been done."""


class InvalidObject(OpkitError):
    """
    An object does not fit the types of its class.

    `errors` are pairs of path and message, as in `("spec.replicas", "Input should be less than or equal to 100")`.
    """

    def __init__(self, errors: Iterable[tuple[str, str]]) -> None:
        self.errors = tuple(errors)
        super().__init__(self.errors)

    def __str__(self) -> str:
        (path, message), *others = self.errors
        return f"{path}: {message}" + (f" (+{len(others)} more)" if others else "")


class StartupError(OpkitError):
    """A startup handler failed for good, or invalid settings: the operator does not start."""


class ApiError(OpkitError):
    """
    A request to the API server failed.

    `status` is the HTTP status (0 if there was no response), `reason` the machine-readable reason of the
    Kubernetes Status (`NotFound`, `Conflict`, ...; may be empty), `message` its human-readable message, `details`
    its details, and `retry_after` the number of seconds that the server asked to wait, if any.
    """

    status: int
    reason: str
    _unconfirmed: ApiError | None = None
    """The failure of an earlier attempt of this request, which the server may have processed."""

    def __init__(
        self,
        message: str = "",
        *,
        status: int | None = None,
        reason: str | None = None,
        details: Mapping[str, Any] | None = None,
        retry_after: float | None = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        if status is not None:
            self.status = status
        elif not hasattr(self, "status"):
            self.status = 500
        if reason is not None:
            self.reason = reason
        elif not hasattr(self, "reason"):
            self.reason = ""
        self.details: dict[str, Any] = dict(details or {})
        self.retry_after = retry_after

    def __str__(self) -> str:
        what = f"{self.status} {self.reason}".strip()
        return f"{what}: {self.message}" if self.message else what

    @staticmethod
    def of(
        status: int,
        reason: str = "",
        message: str = "",
        *,
        details: Mapping[str, Any] | None = None,
        retry_after: float | None = None,
    ) -> ApiError:
        """Make the error of the most specific class for this status and reason."""
        cls: type[ApiError] = _BY_STATUS.get(status, ApiError)
        if status == 409 and reason == "AlreadyExists":
            cls = AlreadyExists
        return cls(
            message,
            status=status,
            reason=reason or getattr(cls, "reason", ""),
            details=details,
            retry_after=retry_after,
        )

    @staticmethod
    def of_body(body: Any, *, http_status: int, retry_after: float | None = None) -> ApiError:
        """Make the error from a decoded answer, which is a Kubernetes Status or, from proxies, anything else."""
        if not isinstance(body, Mapping) or body.get("kind") != "Status":
            return ApiError.of(http_status, message="" if body is None else str(body)[:256], retry_after=retry_after)
        given = body.get("details")
        details: Mapping[str, Any] = given if isinstance(given, Mapping) else {}
        wait, code = details.get("retryAfterSeconds"), body.get("code")
        if retry_after is None and isinstance(wait, int | float) and not isinstance(wait, bool):
            retry_after = wait
        return ApiError.of(
            code if type(code) is int and code else http_status,
            str(body.get("reason") or ""),
            str(body.get("message") or ""),
            details=details,
            retry_after=retry_after,
        )


class Forbidden(ApiError):
    """403: the credentials are valid, but lack the permission."""

    status, reason = 403, "Forbidden"


class NotFound(ApiError):
    """404: the object does not exist. This includes objects of a kind whose CRD is not installed."""

    status, reason = 404, "NotFound"

    @property
    def is_about_an_object(self) -> bool:
        """
        Whether the server says that it has no object of this name.

        Otherwise it does not know the path at all, which while it starts also happens for what it will serve.
        """
        return bool(self.details.get("name"))


class Conflict(ApiError):
    """409: the object has changed since it was read, or a precondition failed."""

    status, reason = 409, "Conflict"


class AlreadyExists(ApiError):
    """409: an object with this name already exists."""

    status, reason = 409, "AlreadyExists"


class AlreadyOwned(ApiError):
    """409: the object that was written with `owner=` is controlled by another object, and was left unchanged."""

    status, reason = 409, "AlreadyOwned"


class Invalid(ApiError):
    """422: the server rejected the content of the object."""

    status, reason = 422, "Invalid"


class TooManyRequests(ApiError):
    """429: the server is overloaded; `retry_after` says how long to wait."""

    status, reason = 429, "TooManyRequests"


class Unreachable(ApiError):
    """There was no response. The request may or may not have been carried out."""

    status, reason = 0, "Unreachable"


def not_leading(*, in_doubt: bool) -> ApiError:
    """The refusal of a write by opkit itself. If the lead is only `in_doubt`, it may be sent a little later."""
    if in_doubt:
        return Unreachable("nothing is written until the Lease can be renewed", reason=_NOT_LEADING)
    return Forbidden("this process is no longer the leader, so it must not write", reason=_NOT_LEADING)


def is_not_leading(error: BaseException | None) -> bool:
    """Whether a write was not sent, because another replica may be at work."""
    return isinstance(error, ApiError) and error.reason == _NOT_LEADING


_NOT_LEADING = "NotLeading"

_BY_STATUS: dict[int, type[ApiError]] = {
    cls.status: cls for cls in (Forbidden, NotFound, Conflict, Invalid, TooManyRequests, Unreachable)
}


class TemporaryError(Exception):
    """
    Raised by a handler: this run failed and should be retried.

    The retry comes after exactly `delay` seconds, or else after the retry policy's delay.
    """

    def __init__(self, message: str = "", delay: float | None = None) -> None:
        super().__init__(message)
        self.delay = delay


class NotSynced(OpkitError, TemporaryError):
    """Raised by `secondary()` until a list of the resource succeeds. The object is reconciled when it does."""


class PermanentError(Exception):
    """Raised by a handler: this run failed and should not be retried until the object changes."""


def is_temporary(error: BaseException | None) -> bool:
    """opkit's TemporaryError, or kopf's: they mean the same."""
    return _is_named(error, "TemporaryError")


def is_permanent(error: BaseException | None) -> bool:
    """opkit's PermanentError, or kopf's: they mean the same."""
    return _is_named(error, "PermanentError")


def _is_named(error: BaseException | None, name: str) -> bool:
    # By name, so that kopf need not be imported to know its errors: whoever raises one has imported it.
    return any(
        cls.__name__ == name and cls.__module__.partition(".")[0] in ("opkit", "kopf") for cls in type(error).__mro__
    )


# Characters of a failure that are kept: there are many objects, and many decisions about each.
_LONGEST = 4096


def shortened(text: str) -> str:
    """The beginning of a text of anybody, if it is too long to be kept."""
    return text if len(text) <= _LONGEST else f"{text[: _LONGEST - 1]}…"


def describe(error: BaseException) -> str:
    """An error in one line, which is not too long."""
    kind = type(error).__name__
    try:
        text = str(error).strip().splitlines()
    except Exception as failure:  # the author's own class, which must not fail the runtime
        return f"{kind} (its text raised {type(failure).__name__})"
    return shortened(f"{kind}: {text[0]}") if text else kind
