"""Describe the outcome of a reconcile, for the retry policy, observers, `opkit explain` and tests."""

import dataclasses
import enum
from collections.abc import Collection
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import Resource
from opkit._core.reconcile.results import Result
from opkit._core.reconcile.triggers import Trigger
from opkit.errors import OpkitError, describe, describe_for_users


class Outcome(enum.StrEnum):
    """
    Name how a handler call or a whole reconcile ended.

    ```python
    def on_call(call):
        if call.outcome == "failure":
            print(call.handler, call.error)
    ```
    """

    SUCCESS = "success"
    FAILURE = "failure"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"
    """No handler was called, because there was nothing to do, or a finalizer waits for the garbage collector."""
    THROTTLED = "throttled"
    """The handler raised `opkit.Throttled`, or was not called because another call had."""


@dataclasses.dataclass(slots=True)
class Call:
    """
    Record one handler call. Times are monotonic seconds from the operator's clock.

    ```python
    def describe(call):
        return f"{call.handler}({call.name}): {call.outcome} after {call.duration:.1f} s"
    ```
    """

    handler: str
    name: str | None
    namespace: str | None
    uid: str
    attempt: int
    trigger: frozenset[Trigger]
    at: float
    duration: float = 0.0
    outcome: Outcome | None = None
    """The outcome, or `None` while the call is running."""
    result: Result | None = None
    error: BaseException | None = None
    controller: str = ""
    kind: str = ""
    """The object's kind. It is empty for a hosted kopf handler."""


@dataclasses.dataclass(eq=False, slots=True)
class Subject:
    """
    Describe the object that a handler was called for, as the handler saw it, with its resource and controller.

    ```python
    def describe(subject: opkit.observer.Subject):
        return f"{subject.resource.kind} {subject.body['metadata']['name']} ({subject.controller})"
    ```
    """

    body: Raw
    resource: Resource
    controller: str
    run: int = 0
    """The number that identifies the reconcile in logs, or 0 outside a reconcile."""
    attempt: int = 0

    def log_fields(self) -> dict[str, Any]:
        """Return the structured log fields for this object."""
        fields: dict[str, Any] = {"k8s_ref": object_reference(self.body), "controller": self.controller}
        if self.run:
            fields |= {"run": run_id(self.run), "attempt": self.attempt}
            if (generation := metadata(self.body).get("generation")) is not None:
                fields["generation"] = generation
        return fields


def run_id(number: int) -> str:
    """Format a reconcile's number as an ID of 12 hexadecimal digits, for logs and `opkit explain`."""
    return f"{number:012x}"


def object_reference(raw: Raw) -> dict[str, Any]:
    """Return the object reference for logs, with the same keys as in kopf."""
    meta = metadata(raw)
    return {
        "apiVersion": raw.get("apiVersion"),
        "kind": raw.get("kind"),
        "name": meta.get("name"),
        "uid": meta.get("uid"),
        "namespace": meta.get("namespace"),
    }


@dataclasses.dataclass(slots=True)
class Report:
    """
    Represent the outcome of one reconcile of one object.

    ```python
    def log_failure(report: opkit.observer.Report):
        if report.outcome == "failure":
            print(report.handler, report.why)
    ```
    """

    outcome: Outcome
    why: str = ""
    """The reason why the reconcile was skipped or failed, in one sentence. It may quote any exception's text."""
    result: Result | None = None
    error: BaseException | None = None
    subject: Subject | None = None
    """The reconciled object, if a handler was called."""
    patch: dict[str, Any] | None = None
    """The handler's patch for the object. It is cleared when it is sent."""
    conditions: Conditions | None = None
    """The handler's condition changes, which are sent with the patch."""
    finalizing: bool = False
    by_runtime: bool = False
    """Whether the reconcile failed in one of opkit's own API requests rather than in the handler."""
    is_invalid: bool = False
    """Whether the object failed validation, so that the handler was not called and a retry is pointless."""
    timed_out: bool = False
    """Whether the reconcile exceeded its timeout."""
    filtered_by: str = ""
    """The `when=` condition that was false for the object, if that is why the reconcile was skipped."""
    call: Call | None = None
    """
    The record of the handler call, for observers. It is marked as failed if the server rejects the handler's patch.
    """
    handler: str = ""
    duration: float = 0.0
    validation_error: str = ""
    """Why the object failed validation, if the `on_invalid` handler was called for that reason."""
    saw_conditions: bool = False
    """Whether the conditions that the handler set may depend on the stored ones."""
    is_unsaved: bool = False
    """Whether the handler failed, and its patch or the error condition met a conflict or an unavailable server."""
    throttled_for: float = 0.0
    """The seconds until a throttled handler may be called."""
    finalizer: str = ""
    """The name of the finalizer at which the reconcile ended, if any."""
    _public_why: str = ""

    @property
    def public_why(self) -> str:
        """Return `why` as Events and conditions show it: without the text of an unexpected exception."""
        return self._public_why or self.why

    @property
    def is_skipped(self) -> bool:
        """Return whether the reconcile ended without a result, because it had nothing to do or must wait."""
        return self.outcome is Outcome.SKIPPED or (self.outcome is Outcome.THROTTLED and self.subject is None)

    @property
    def requeue_after(self) -> float | None:
        """Return the seconds after which the handler wants to be called again."""
        return self.result.requeue_after if self.result is not None else None

    def log_fields(self) -> dict[str, Any]:
        """Return the structured log fields for this reconcile."""
        return self.subject.log_fields() if self.subject is not None else {}

    def fail(self, why: str, error: BaseException, public_why: str = "") -> None:
        """Mark a reconcile as failed. Pass `public_why` if `why` may quote an unexpected exception."""
        self.outcome, self.why, self.error, self._public_why = Outcome.FAILURE, why, error, public_why or why
        if (cause := error.__cause__) is not None:  # opkit's errors only name what a user's function has raised
            self.why = why.replace(describe_for_users(cause), describe(cause))
        if self.call is not None:
            self.call.outcome, self.call.error = Outcome.FAILURE, error


def skipped(why: str) -> Report:
    return Report(Outcome.SKIPPED, why=why)


def failed_request(what: str, error: BaseException, *, finalizing: bool = False) -> Report:
    """Return the report of a run that failed in one of opkit's own API requests, which `what` describes."""
    return Report(
        Outcome.FAILURE, why=f"{what}: {error}", error=error, by_runtime=True, handler=what, finalizing=finalizing
    )


class FieldsDropped(OpkitError):
    """Report that the schema of a kind lacks fields that a handler has set."""

    @classmethod
    def of(cls, resource: Resource, fields: Collection[str]) -> FieldsDropped:
        return cls(
            f"the API server drops {', '.join(sorted(fields))} from {resource.kind_name}, whose schema has no such "
            "field. Correct the handler, or add the field to each version of the CRD"
        )


def counts_as_success(report: Report) -> bool:
    """
    Return whether a run is scheduled as a successful one.

    A retry would lose the same fields again, and a handler that misses its ID would create another resource each time.
    """
    return report.outcome is Outcome.SUCCESS or isinstance(report.error, FieldsDropped)
