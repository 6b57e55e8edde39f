"""
Define the errors that opkit raises, and those that handlers raise to control retries.

    OpkitError
    ├── RegistrationError    the handlers' decorators are invalid; lists all problems
    ├── CredentialsError     no usable cluster credentials were found
    ├── ForgottenAwait       a handler did not await an API call, so it was not sent
    ├── LeadershipLost       leadership was lost and a handler did not stop
    ├── InvalidObject        an object failed validation against its class
    ├── StartupError         a startup handler failed, or the settings are invalid
    ├── QueueBackendError    the Redis or PostgreSQL queue has a wrong address, password or version
    │   └── QueueBackendUnavailable   that queue is unreachable; the operation can be retried
    ├── NotSynced            the cache of a related resource is not synced yet; also a TemporaryError
    ├── OutcomeUnknown       an external resource may or may not have been created; also a TemporaryError
    └── ApiError             an API request failed
        ├── Forbidden  NotFound  Conflict  AlreadyExists  AlreadyOwned  Invalid  TooManyRequests
        └── Unreachable      no response; the request may or may not have been processed

    TemporaryError           raised by handlers: retry, optionally after a given delay
    ├── NotCreated           a failed call has certainly created no external resource
    └── Throttled            an external service asks for fewer requests
    PermanentError           raised by handlers: do not retry until the object changes
"""

import contextlib
import dataclasses
import datetime
import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any
lazy import email.utils

from opkit._redaction.text import summary_line


class OpkitError(Exception):
    """
    Serve as the base class of all errors that opkit raises.

    ```python
    assert issubclass(opkit.NotFound, opkit.OpkitError)
    ```
    """


@dataclasses.dataclass(order=True, unsafe_hash=True, slots=True)
class Problem:
    """
    Describe one mistake in the operator's decorators or settings. `file` is empty if it has no source location.

    ```python
    problem = opkit.Problem("handlers.py", 12, "order must be an integer")
    assert str(problem) == "handlers.py:12: order must be an integer"
    ```
    """

    file: str
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line}: {self.message}" if self.file else self.message


class RegistrationError(OpkitError):
    """
    Report mistakes in the operator's decorators or settings. `problems` lists them all, sorted by file and line.

    ```python
    try:
        opkit.Registry().compile()
    except opkit.RegistrationError as error:
        assert "no handlers" in error.problems[0].message
    ```
    """

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(sorted(problems))
        super().__init__("\n".join(str(problem) for problem in self.problems))


class CredentialsError(OpkitError):
    """
    Report that no cluster credentials were found, or that the cluster rejected all of them.

    ```python
    async def serve(operator):
        try:
            await operator.run()
        except opkit.CredentialsError as error:
            print(f"check your kubeconfig: {error}")
    ```
    """


class ForgottenAwait(OpkitError):
    """
    Report that a handler called a `cluster` method without `await`, so the request was never sent.

    ```python
    async def reconcile(name, cluster):
        cluster.delete("configmaps", name)  # the reconcile fails with ForgottenAwait
    ```
    """


class LeadershipLost(OpkitError):
    """
    Report that a handler kept running after this replica lost leadership. The process must exit.

    ```python
    import os


    async def serve(operator):
        try:
            await operator.run()
        except opkit.LeadershipLost:
            os._exit(70)
    ```
    """


class QueueBackendError(OpkitError):
    """
    Report that the database of a shared work queue is misconfigured or unsupported. The message gives the fix.

    ```python
    def check_version(version):
        if version < 2:
            raise opkit.shared_queue.QueueBackendError("the queue server is too old; upgrade it to version 2")
    ```
    """


class QueueBackendUnavailable(QueueBackendError):
    """
    Report that the database of a shared work queue did not respond. The operation may or may not have happened.

    ```python
    async def send(connection, command):
        try:
            return await connection.execute(command)
        except OSError as error:
            raise opkit.shared_queue.QueueBackendUnavailable(str(error)) from error
    ```
    """


class InvalidObject(OpkitError):
    """
    Report that an object failed validation against the Python class that declares its schema.

    `errors` holds pairs of field path and message. If the object is not the handled one, as with a result of
    `secondary()` or `cluster.get()`, the message begins with its kind, namespace and name.

    ```python
    error = opkit.InvalidObject([("spec.replicas", "Input should be less than or equal to 100")])
    assert error.errors[0][0] == "spec.replicas"
    ```
    """

    _subject: str | None = None
    """The kind, namespace and name of the object, unless it is the handled one."""

    def __init__(self, errors: Iterable[tuple[str, str]]) -> None:
        self.errors = tuple(errors)
        super().__init__(self.errors)

    def __str__(self) -> str:
        (path, message), *others = self.errors
        problem = f"{path}: {message}" + (f" (+{len(others)} more)" if others else "")
        return problem if self._subject is None else f"{self._subject} is invalid: {problem}"


class InvalidValue(ValueError):
    """Reject a manifest, a reference or a file. The message is published, so it must not quote a Secret."""


class InvalidType(TypeError):
    """Reject the type or the form of a value, with a message like that of `InvalidValue`."""


class StartupError(OpkitError):
    """
    Report that the operator can't start, because a startup handler failed or the settings are invalid.

    ```python
    async def serve(operator):
        try:
            await operator.run()
        except opkit.StartupError as error:
            print(f"cannot start: {error}")
    ```
    """


class RestartRequired(StartupError):
    """Report that only a new process can work again, because the handlers' global state is out of date."""


class ApiError(OpkitError):
    """
    Report a failed request to the API server.

    `status` is the HTTP status, or 0 if there was no response. `reason` (such as `NotFound`; may be empty), `message`
    and `details` come from the Kubernetes Status. `retry_after` is the delay in seconds that the server requested, if
    any. `str()` gives the status, the reason and the message on one line, with long quoted values shortened.

    ```python
    async def reconcile(name, cluster):
        try:
            await cluster.get("secrets", name)
        except opkit.ApiError as error:
            raise opkit.TemporaryError(f"HTTP {error.status}: {error.message}") from error
    ```
    """

    status: int
    reason: str
    _unconfirmed: ApiError | None = None
    """The error of an earlier attempt of the same API request, if the server may have processed that attempt."""
    _target: tuple[str, str | None, str | None] | None = None
    """The kind, namespace and name of the request's object. The server's message usually lacks the namespace."""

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
        what, message = f"{self.status} {self.reason}".strip(), str(self.message)
        # A cause may quote a whole Pod template, which would push the other causes out of a condition or an Event.
        for cause in causes if isinstance(causes := self.details.get("causes"), list) else ():
            if isinstance(cause, Mapping) and len(text := str(cause.get("message"))) > _LONGEST_CAUSE:
                message = message.replace(text, shortened(text, _LONGEST_CAUSE))
        return f"{what}: {joined_lines(message)}" if self.message else what

    @staticmethod
    def of(
        status: int,
        reason: str = "",
        message: str = "",
        *,
        details: Mapping[str, Any] | None = None,
        retry_after: float | None = None,
    ) -> ApiError:
        """Return an error of the most specific class for this status and reason."""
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
        """Return the error for a decoded response body: a Kubernetes Status, or any content from a proxy."""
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
    """
    Report HTTP 403: the credentials are valid, but lack the RBAC permission.

    ```python
    assert isinstance(opkit.ApiError.of(403), opkit.Forbidden)
    ```
    """

    status, reason = 403, "Forbidden"


class NotFound(ApiError):
    """
    Report HTTP 404: the object does not exist, or the CRD of its kind is not installed.

    ```python
    async def reconcile(spec, cluster):
        try:
            await cluster.get("secrets", spec["secretName"])
        except opkit.NotFound:
            raise opkit.TemporaryError("the Secret does not exist yet", delay=30) from None
    ```
    """

    status, reason = 404, "NotFound"

    @property
    def is_about_an_object(self) -> bool:
        """
        Return whether the server reported a missing object rather than an unknown path.

        A server that is starting can also return 404 for a path that it will serve later.
        """
        return bool(self.details.get("name"))


class Conflict(ApiError):
    """
    Report HTTP 409: the object has changed since it was read, or a precondition failed.

    ```python
    assert isinstance(opkit.ApiError.of(409, "Conflict"), opkit.Conflict)
    ```
    """

    status, reason = 409, "Conflict"


class AlreadyExists(ApiError):
    """
    Report HTTP 409: an object with this name already exists.

    ```python
    async def ensure(cluster, manifest):
        try:
            await cluster.create(manifest)
        except opkit.AlreadyExists:
            pass
    ```
    """

    status, reason = 409, "AlreadyExists"


class AlreadyOwned(ApiError):
    """
    Report that a write with `owner=` was refused (409), because another owner already controls the object.

    ```python
    async def apply_child(cluster, body, manifest):
        try:
            await cluster.apply(manifest, owner=body)
        except opkit.AlreadyOwned as error:
            raise opkit.TemporaryError(f"name conflict: {error.message}", delay=300) from error
    ```
    """

    status, reason = 409, "AlreadyOwned"


class Invalid(ApiError):
    """
    Report HTTP 422: the object failed the server's validation.

    `cluster` also raises it for a manifest or patch that the server can't parse. `status` may then be 400.

    ```python
    assert isinstance(opkit.ApiError.of(422), opkit.Invalid)
    ```
    """

    status, reason = 422, "Invalid"


class TooManyRequests(ApiError):
    """
    Report HTTP 429: the server is throttling requests. `retry_after` is the delay in seconds.

    ```python
    error = opkit.ApiError.of(429, retry_after=5)
    assert isinstance(error, opkit.TooManyRequests) and error.retry_after == 5
    ```
    """

    status, reason = 429, "TooManyRequests"


class Unreachable(ApiError):
    """
    Report that the API server did not respond. The request may or may not have been processed.

    ```python
    assert opkit.Unreachable("connection reset").status == 0
    ```
    """

    status, reason = 0, "Unreachable"


def not_leading(*, in_doubt: bool, has_lost_claim: bool = False) -> ApiError:
    """
    Return the error for an API write that opkit blocks because this replica is not the leader.

    `in_doubt` means that the Lease renewal is overdue but may still succeed; the returned error is then retryable.
    """
    if has_lost_claim:
        return Forbidden("this run has lost its claim in the shared queue, so it must not write", reason=_NOT_LEADING)
    if in_doubt:
        return Unreachable(
            "API writes are paused until this replica renews its leader election Lease", reason=_NOT_LEADING
        )
    return Forbidden("this process is no longer the leader, so it must not write", reason=_NOT_LEADING)


def is_not_leading(error: BaseException | None) -> bool:
    """Return whether an error means that opkit blocked an API write because another replica may be the leader."""
    return isinstance(error, ApiError) and error.reason == _NOT_LEADING


_NOT_LEADING = "NotLeading"

_BY_STATUS: dict[int, type[ApiError]] = {
    cls.status: cls for cls in (Forbidden, NotFound, Conflict, Invalid, TooManyRequests, Unreachable)
}


class TemporaryError(Exception):
    """
    Fail the current reconcile and request a retry. Raise this in a handler.

    The retry happens after exactly `delay` seconds, or after the retry policy's backoff if `delay` is `None`.
    In an exception group, as from `asyncio.TaskGroup`, the longest delay applies.

    ```python
    def reconcile(status):
        if not status.get("endpoint"):
            raise opkit.TemporaryError("the database is still starting", delay=10)
    ```
    """

    def __init__(self, message: str = "", delay: float | None = None) -> None:
        super().__init__(message)
        self.delay = delay


class NotSynced(OpkitError, TemporaryError):
    """
    Report that a handler read related objects with `secondary()` before their cache was synced.

    opkit reconciles the object again when the cache has synced.

    ```python
    def reconcile(secondary, patch):
        # Don't catch NotSynced: opkit calls the handler again once the Pods are listed.
        patch.status["pods"] = len(secondary("pods"))
    ```
    """

    _awaited: Any = None
    """The lists after which the read can succeed, if they are known."""


class OutcomeUnknown(OpkitError, TemporaryError):
    """
    Report that an earlier call may have created an external resource, which has not been found.

    The methods of `external` raise this, also for an object that was restored without its status. opkit retries until
    it is resolved, whatever `attempts` is.

    ```python
    async def delete(external, memo):
        # Don't catch OutcomeUnknown: the finalizer must stay until the bucket is found or known not to exist.
        if bucket := await external.lookup("bucketId", find=memo.storage.find):
            await memo.storage.delete(bucket)
    ```
    """


class NotCreated(TemporaryError):
    """
    Fail the current reconcile, and tell `external.create_once` that its `create` function has certainly made nothing.

    The next attempt then creates at once. Don't raise this after a timeout or a 5xx, which may hide a success.

    ```python
    def check_response(status, text):
        if status in (400, 401, 403):
            raise opkit.NotCreated(f"the service rejects the bucket: {text}")
    ```
    """


class Throttled(TemporaryError):
    """
    Pause the controller's handlers for `delay` seconds, because an external service has refused a request as too many.

    `delay` may also be the text of a `Retry-After` header. If it is `None` or invalid text, the pause lasts 1 s.

    Handlers then resume gradually. This is no failure: it costs no attempt and sets no condition, but a wait of ten
    minutes posts an Event. It also works inside an exception group. From the `create` function of
    `external.create_once`, and outside a group, it says that nothing was made. `throttle_key=` of `@opkit.reconcile`
    limits the pause to some objects. Each process throttles its own handlers.

    ```python
    def check_response(status, headers):
        if status == 429:
            raise opkit.Throttled(headers.get("Retry-After"))
    ```
    """

    delay: float

    def __init__(self, delay: float | datetime.timedelta | str | None = None) -> None:
        seconds = delay.total_seconds() if isinstance(delay, datetime.timedelta) else delay
        self._until: datetime.datetime | None = None
        if seconds is None or isinstance(seconds, str):
            seconds, self._until = _retry_after(seconds or "")
        if isinstance(seconds, bool) or not isinstance(seconds, int | float):
            raise TypeError(f"opkit.Throttled takes seconds, a timedelta or a Retry-After header, not {delay!r}")
        if not math.isfinite(seconds):
            raise ValueError(f"the delay of opkit.Throttled must be finite, not {delay!r}")
        # A delay that is computed from a service's reset time may be negative.
        super().__init__(delay=max(0.0, float(seconds)))
        self.args = (self.delay,)

    def _resolve(self, now: datetime.datetime) -> None:
        """Compute the delay from the operator's clock, if the header has named a time."""
        if self._until is not None:
            self.delay = max(0.0, (self._until - now).total_seconds())

    def __str__(self) -> str:
        return f"an external service asks to wait for {self.delay:g} s"


def _retry_after(header: str) -> tuple[float, datetime.datetime | None]:
    """Return the seconds and the time in a Retry-After header. An invalid one still means a refusal."""
    with contextlib.suppress(ValueError):
        if math.isfinite(seconds := float(header)):
            return seconds, None
    with contextlib.suppress(ValueError, OverflowError):
        until = email.utils.parsedate_to_datetime(header)
        return 1.0, until.replace(tzinfo=until.tzinfo or datetime.UTC)
    return 1.0, None


class PermanentError(Exception):
    """
    Fail the current reconcile, and don't retry it until the object changes. Raise this in a handler.

    An exception group, as from `asyncio.TaskGroup`, is permanent only if all its errors are.

    ```python
    def reconcile(spec):
        if spec["engine"] not in ("postgres", "mysql"):
            raise opkit.PermanentError(f"unsupported engine {spec['engine']}")
    ```
    """


class Denied(Exception):
    """
    Reject an admission request. Raise this in a function decorated with `@opkit.validate` or `@opkit.mutate`.

    The client gets `message` and the HTTP `status`, which must be from 400 to 499. `causes` are pairs of field path and
    message, for clients that show errors by field.

    ```python
    def check(spec):
        if spec["replicas"] % 2 == 0:
            raise opkit.Denied("replicas must be odd", status=422, causes=[("spec.replicas", "must be odd")])
    ```
    """

    def __init__(self, message: str, status: int = 403, causes: Iterable[tuple[str, str]] = ()) -> None:
        if not isinstance(status, int) or not 400 <= status <= 499:
            raise ValueError(f"the status of opkit.Denied must be from 400 to 499, not {status!r}")
        pairs = list(causes)
        if not all(isinstance(one, tuple | list) and len(one) == 2 for one in pairs):
            raise TypeError("the causes of opkit.Denied must be a list of (field, message) pairs")
        super().__init__(message)
        self.message = str(message)
        self.status = int(status)
        self.causes = tuple((str(field), str(text)) for field, text in pairs)


def errors_in(error: BaseException | None) -> list[BaseException]:
    """Return the errors in an exception group, at any depth. Any other exception is its own only error."""
    if isinstance(error, BaseExceptionGroup):
        return [found for member in error.exceptions for found in errors_in(member)]
    return [] if error is None else [error]


def is_temporary(error: BaseException | None) -> bool:
    """Return whether an error is opkit's or kopf's `TemporaryError`, or a group of them and any permanent errors."""
    retried = [member for member in errors_in(error) if not _is_named(member, "PermanentError")]
    return _is_named(error, "TemporaryError") or _are_named(retried, "TemporaryError")


def is_permanent(error: BaseException | None) -> bool:
    """Return whether an error is opkit's or kopf's `PermanentError`, or a group of only such errors."""
    return _is_named(error, "PermanentError") or _are_named(errors_in(error), "PermanentError")


def _are_named(errors: list[BaseException], name: str) -> bool:
    return bool(errors) and all(_is_named(error, name) for error in errors)


def _is_named(error: BaseException | None, name: str) -> bool:
    # Compare by name, to avoid importing kopf.
    return any(
        cls.__name__ == name and cls.__module__.partition(".")[0] in ("opkit", "kopf") for cls in type(error).__mro__
    )


# The maximum stored length of an error message. Several are kept for each object.
_LONGEST = 4096

# The maximum length of each cause in the text of an `ApiError`.
_LONGEST_CAUSE = 400

# How many errors of an exception group are named, and their total length, which must fit in a condition or an Event.
MAX_GROUP_ERRORS = 10
_LONGEST_GROUP = 900


def shortened(text: str, longest: int = _LONGEST) -> str:
    """Limit an error message to `longest` characters. It loses its middle, because the cause often comes last."""
    end = (longest - 1) // 2
    return text if len(text) <= longest else f"{text[: longest - 1 - end]}…{text[-end:]}"


def joined_lines(text: str) -> str:
    """Return a message on one line, so that it can't be mistaken for several log records."""
    return " ".join(filter(None, map(str.strip, text.splitlines())))


def describe(error: BaseException, mark: str = "") -> str:
    """Return an error's type and first line, redacted and truncated if needed. `mark` stands for any further lines."""
    if isinstance(error, BaseExceptionGroup):
        return describe_group(error, lambda member: describe(member, mark))
    kind = type(error).__name__
    try:
        text = summary_line(str(error), error, mark)
    except Exception as failure:  # a user-defined `__str__` must not crash the runtime
        return f"{kind} (str() raised {type(failure).__name__})"
    return shortened(f"{kind}: {text}") if text else kind


def is_for_users(error: BaseException) -> bool:
    """Return whether an error's text is meant for an object's users. Any other exception may quote a secret."""
    is_deliberate = _is_named(error, "TemporaryError") or _is_named(error, "PermanentError")
    return is_deliberate or isinstance(error, OpkitError | InvalidValue | InvalidType | Denied)


def describe_for_users(error: BaseException, describe_error: Callable[[BaseException], str] = describe) -> str:
    """Return what the cluster and the open endpoints may show of an error: its type, unless it is meant for users."""
    if isinstance(error, BaseExceptionGroup):
        untitled = BaseExceptionGroup("", error.exceptions)
        return describe_group(untitled, lambda member: describe_for_users(member, describe_error))
    if is_for_users(error):
        return describe_error(error)
    return f"{type(error).__name__} (for details, see the operator's log or `opkit explain`)"


def describe_group(group: BaseExceptionGroup[Any], describe_error: Callable[[BaseException], str]) -> str:
    """Return the distinct causes in an exception group on one line, after the group's own message if it has one."""
    # Sorted, so that the order in which tasks fail does not rewrite a condition or post another Event.
    causes = sorted({describe_error(error) for error in errors_in(group)})
    shown = causes[:MAX_GROUP_ERRORS]
    text = "; ".join(shortened(cause, _LONGEST_GROUP // len(shown)) for cause in shown) if causes[1:] else causes[0]
    if len(causes) > len(shown):
        text += f" (and {len(causes) - len(shown)} more)"
    title = summary_line(group.message, group)
    return shortened(text if title in ("", "unhandled errors in a TaskGroup") else f"{title}: {text}")
