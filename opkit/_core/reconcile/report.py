"""
Reports: what a run amounts to, as values. Made by reconcile, read by results, shown by `explain` and tests.
"""

from __future__ import annotations

import dataclasses
import enum
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.conditions import Conditions
from opkit._core.api.resource import Resource
from opkit._core.reconcile.results import Result
from opkit._core.reconcile.triggers import Trigger


class Outcome(enum.StrEnum):
    """How a call, or a whole run, ended."""

    SUCCESS = "success"
    FAILURE = "failure"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"
    """No function of the author was called: there was nothing to do."""


@dataclasses.dataclass(slots=True)
class Call:
    """One call of one function of the author. Times are the clock's monotonic seconds."""

    handler: str
    name: str | None
    namespace: str | None
    uid: str
    attempt: int
    trigger: frozenset[Trigger]
    at: float
    duration: float = 0.0
    outcome: Outcome | None = None
    """`None` while it runs."""
    result: Result | None = None
    error: BaseException | None = None
    controller: str = ""


@dataclasses.dataclass(eq=False, slots=True)
class Subject:
    """What a function was called for: the object as it was shown to it, and the version of the kind that showed it."""

    body: Raw
    resource: Resource
    controller: str
    run: int = 0
    """The number of the run; 0 where it is about none."""
    attempt: int = 0

    def log_fields(self) -> dict[str, Any]:
        """What a log line about it carries beside its text."""
        fields: dict[str, Any] = {"k8s_ref": object_reference(self.body), "controller": self.controller}
        if self.run:
            fields |= {"run": run_id(self.run), "attempt": self.attempt}
            if (generation := metadata(self.body).get("generation")) is not None:
                fields["generation"] = generation
        return fields


def run_id(number: int) -> str:
    """A run's number as logs and `explain` show it: 12 hexadecimal digits."""
    return f"{number:012x}"


def object_reference(raw: Raw) -> dict[str, Any]:
    """The object as logs name it: the keys are kopf's."""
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
    """What a run amounts to."""

    outcome: Outcome
    why: str = ""
    """For a run that was skipped or failed: one sentence."""
    result: Result | None = None
    error: BaseException | None = None
    subject: Subject | None = None
    """Whom it is about, if a function of the author was called."""
    patch: dict[str, Any] | None = None
    """What the function wants to be written to the object. It is taken out when it is sent."""
    conditions: Conditions | None = None
    """The conditions that the function has changed, to be sent with the patch."""
    finalizing: bool = False
    by_runtime: bool = False
    """A failure of a request that opkit itself made, not of the author's function."""
    is_invalid: bool = False
    """The object does not fit the types of its handler, which was not called. Trying again would change nothing."""
    timed_out: bool = False
    """A failure after the time limit of the run."""
    refused_by: str = ""
    """The condition on the object (`when=`) that refused the run."""
    call: Call | None = None
    """What observers see of it: a patch that the server refuses makes a failed call of it."""
    handler: str = ""
    duration: float = 0.0

    @property
    def requeue_after(self) -> float | None:
        """Return the seconds after which the handler wants to be called again."""
        return self.result.requeue_after if self.result is not None else None

    def log_fields(self) -> dict[str, Any]:
        """What a log line about it carries beside its text."""
        return self.subject.log_fields() if self.subject is not None else {}

    def fail(self, why: str, error: BaseException) -> None:
        """Make a failure of what had succeeded: its patch was not taken."""
        self.outcome, self.why, self.error = Outcome.FAILURE, why, error
        if self.call is not None:
            self.call.outcome, self.call.error = Outcome.FAILURE, error


def skipped(why: str) -> Report:
    return Report(Outcome.SKIPPED, why=why)
