"""Describe what an operator did after one change, and tell whether it has failed or has declined the change."""

import contextlib
import dataclasses
import json
import re
import traceback
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from opkit._core.reconcile.report import Call
from opkit.errors import InvalidObject, describe, is_permanent, is_temporary, shortened
from opkit.testing._callers import is_user_code, location
from opkit.testing._cluster.state import UID, Key, State


class Problem(NamedTuple):
    """Describe a bug. `check` is its name for `allow`, and problems with the same `cause` are reported together."""

    check: str
    text: str
    cause: object


@dataclasses.dataclass(frozen=True, slots=True)
class Result:
    """Hold the cluster's state after a change of the object `key`, and the errors since that change."""

    key: Key
    state: State
    """The objects, without what depends on the time. See `Schedule.comparable`."""
    full_state: State
    """The objects with their rotating fields and all scheduled runs."""
    immediate_state: State | None
    """For an operator with a schedule, the full state after a creation, before any time had passed."""
    runs: State
    """The scheduled runs that started after the change."""
    periods: Mapping[str, int]
    """The seconds between the scheduled changes of each kind, if they could be measured."""
    may_lack_runs: bool
    """Whether the operator may have missed scheduled runs, because the check skips some of its polls."""
    has_timers: bool
    volumes: Mapping[Key, str]
    """The UID of each PersistentVolumeClaim."""
    conditions: Mapping[str, tuple[object, object]]
    """The status and reason of each condition of the object."""
    was_handled: bool
    error: Problem | None
    decline_reason: str
    """Why the operator declined the object, if it did."""
    missing: Problem | None
    """A lasting 404, which declines the spec if a new object gets it too."""

    @property
    def has_failed(self) -> bool:
        return bool(self.error or self.decline_reason or self.missing)

    def turned_false(self, reference: Result) -> list[str]:
        """Return the false conditions that are true in `reference`, and `Ready` unless it is false for that reason."""
        return [
            f"{name}=False ({reason})"
            for name, (status, reason) in self.conditions.items()
            if status == "False"
            and (before := reference.conditions.get(name, (None, None))) != (status, reason)
            and (name == "Ready" or before[0] == "True")
        ]


def judge(calls: Sequence[Call], logged: Sequence[BaseException]) -> tuple[Problem | None, str, Problem | None]:
    """
    Return the first bug, reason for declining, and missing object in these handler calls.

    A crash always counts, but the others only if no retry succeeded. `logged` has the exceptions of functions
    that have no calls of their own, such as filters and kopf's subhandlers.
    """
    ended = [call for call in calls if call.outcome in ("success", "failure", "throttled")]
    raised = [call.error for call in ended if call.error is not None and not _returned_failure(call)]
    last = {(call.controller, call.handler, call.uid): call for call in ended}.values()
    lasting = list(_parts([call.error for call in last if call.error is not None and not _returned_failure(call)]))
    bugs = map(problem_of, _bugs(raised, lasting, logged))
    missing = (problem_of(error) for error in lasting if _status(error) == 404)
    return next(bugs, None), _decline_reason(last, lasting), next(missing, None)


def _returned_failure(call: Call) -> bool:
    return call.result is not None and not call.result.ok


def _decline_reason(last: Iterable[Call], lasting: Sequence[BaseException]) -> str:
    reasons = [call.result.message for call in last if call.result is not None and not call.result.ok]
    reasons += [describe(error) for error in lasting if _is_deliberate(error)]
    return next(iter(reasons), "")


def _bugs(
    raised: Sequence[BaseException], lasting: Sequence[BaseException], logged: Sequence[BaseException]
) -> list[BaseException]:
    """Return the crashes, and then the rejected requests."""
    crashes = [error for error in _parts([*raised, *logged]) if not _is_deliberate(error) and not _status(error)]
    rejections = [error for error in lasting if _status(error) not in (0, 404)]
    rejections += [error for error in _parts(logged) if _status(error) in (400, 422)]
    return crashes + rejections


def problem_of(error: BaseException) -> Problem:
    """Describe an exception as a crash or a rejected request, with the innermost line of the operator's code."""
    frames = traceback.walk_tb((error.__cause__ or error).__traceback__)
    lines = [location(file, line) for frame, line in frames if is_user_code(file := frame.f_code.co_filename)]
    text = describe(error)
    with contextlib.suppress(AttributeError, KeyError, TypeError, ValueError):  # the `kubernetes` client's errors
        text = f"{text} {json.loads(error.body)['message']}"  # type: ignore[attr-defined]
    shown = shortened(re.sub("x{20,}", "xxx...", UID.sub("<UID>", text)), 400) + (f" ({lines[-1]})" if lines else "")
    if _status(error):
        return Problem("rejected", shown, re.sub(r'"[^"]*"|[-\d\[]', "", text)[:100])
    return Problem("crash", shown, (type(error).__name__, *lines[-1:]))


def _parts(errors: Sequence[BaseException]) -> Iterator[BaseException]:
    for error in errors:
        yield from _parts(error.exceptions) if isinstance(error, BaseExceptionGroup) else [error]


def _is_deliberate(error: BaseException) -> bool:
    return is_temporary(error) or is_permanent(error) or isinstance(error, InvalidObject)


def _status(error: BaseException) -> int:
    """Return the HTTP status of a client library's exception, or 0 for any other exception."""
    library = type(error).__module__.partition(".")[0]
    if (library, type(error).__name__) in (("pykube", "ObjectDoesNotExist"), ("kr8s", "NotFoundError")):
        return 404
    response = getattr(error, "response", None)
    codes = (getattr(error, "status", None), getattr(error, "code", None), getattr(response, "status_code", None))
    return next((code for code in codes if isinstance(code, int) and 400 <= code < 600), 0)
