"""Record the last attempt of each kopf handler for each object, for the status API and the metrics."""

import contextlib
import dataclasses
import datetime
from collections.abc import Collection, Iterator, Mapping
from typing import Any

import kopf

from opkit._client.transport.kopf_adapter import Attempt, SubhandlersUnfinished
from opkit._core.api.body import Raw, identity, is_deleting
from opkit._core.api.resource import Resource
from opkit._core.counters import ControllerCounters
from opkit._core.reconcile.report import Outcome, Report
from opkit._core.timing.clock import Clock
from opkit._redaction.text import MORE_LINES
from opkit._registry.plan.parts import KopfHandler
from opkit._runtime.kopf.calls import CHANGING
from opkit.errors import describe, shortened

_KEPT_METADATA = (
    *("uid", "namespace", "name", "generation"),
    *("creationTimestamp", "deletionTimestamp", "finalizers", "ownerReferences"),
)

# Seconds after which an overdue retry counts as dropped. kopf does not say so if a handler's filters stop matching.
_OVERDUE = 60.0


@dataclasses.dataclass(slots=True)
class Run:
    """Describe one attempt of a handler. Times are monotonic seconds."""

    handler: str
    cause: str
    """`create`, `update`, `delete`, `resume`, `event`, `index`, `timer` or `daemon`."""
    attempt: int
    started: float | None
    """The start, or `None` if the attempt was read from the progress that is stored in the object."""
    is_retry: bool = False
    ended: float | None = None
    error: str | None = None
    due: float | None = None
    """The time of the retry, if there will be one."""
    change: object = None
    """The state of the object for which a create, update, delete or resume handler failed."""


@dataclasses.dataclass(eq=False, slots=True)
class KopfObject:
    """Describe an object for which a kopf handler was called."""

    resource: Resource
    body: Raw
    """A part of the object's metadata."""
    running: dict[str, Run] = dataclasses.field(default_factory=dict)
    finished: dict[str, Run] = dataclasses.field(default_factory=dict)

    def calls(self) -> list[Run]:
        """Return the running attempts except daemons, which are not meant to end."""
        return [run for run in self.running.values() if run.cause != "daemon"]

    def failures(self) -> list[Run]:
        """Return the attempts that failed. A daemon that has been started again no longer counts."""
        return [
            run
            for run in self.finished.values()
            if run.error is not None and not (run.cause == "daemon" and run.handler in self.running)
        ]

    def retries(self) -> list[Run]:
        """Return the failed attempts whose handlers wait for a retry."""
        return [run for run in self.failures() if run.due is not None and run.handler not in self.running]


class KopfObjects:
    """Keep the state of the objects that one reactor handles."""

    def __init__(
        self,
        handlers: Collection[KopfHandler],
        settings: kopf.OperatorSettings,
        stats: ControllerCounters,
        clock: Clock,
    ) -> None:
        self.all: dict[str, KopfObject] = {}
        self.terminating: set[str] = set()
        self._active: dict[str, KopfObject] = {}
        self._names = {one.name for one in handlers}
        self._changing = [one for one in handlers if one.kind in CHANGING]
        self._resources: dict[kopf.Resource, Resource] = {}
        self._settings = settings
        self._stats = stats
        self._clock = clock

    def active(self) -> list[KopfObject]:
        """Return the objects with a running or failed handler, without visiting the others."""
        overdue = self._clock.now() - _OVERDUE
        for one in list(self._active.values()):
            for run in one.retries():
                if run.due is not None and run.due < overdue and not one.calls():
                    del one.finished[run.handler]
            self._update(one)
        return list(self._active.values())

    def on_event(self, resource: kopf.Resource, event: Mapping[str, Any]) -> None:
        """Note an object's new metadata. For a listed object, read the failures from before the last restart."""
        body = event["object"]
        if (known := self.all.get(identity(body))) is not None:
            known.body = _reduced(body)
            self._note_deletion(known)
        elif event["type"] is None:
            # Another operator may have stored the progress of a handler with the same ID.
            names = {one.name for one in self._changing if one.source.handler.selector.check(resource)}
            with contextlib.suppress(ValueError, TypeError):  # kopf reports invalid progress itself
                for run in self._stored_failures(kopf.Body(body), sorted(names)):
                    (known := self._add(resource, body)).finished[run.handler] = run
                    self._update(known)

    def _stored_failures(self, body: kopf.Body, handlers: Collection[str], *, is_top: bool = True) -> Iterator[Run]:
        for name in handlers:
            record = self._settings.persistence.progress_storage.fetch(key=kopf.HandlerId(name), body=body) or {}
            if subhandlers := record.get("subrefs"):
                yield from self._stored_failures(body, subhandlers if is_top else (), is_top=False)
            elif (message := record.get("message")) is not None:
                run = Run(name, record.get("purpose") or "update", record.get("retries") or 1, None)
                first, _, rest = str(message).strip().partition("\n")
                run.error = shortened(first + MORE_LINES if rest else first)
                if not record.get("failure"):
                    delayed = datetime.datetime.fromisoformat(record.get("delayed") or self._clock.wall().isoformat())
                    delay = delayed.replace(tzinfo=delayed.tzinfo or datetime.UTC) - self._clock.wall()
                    run.due = self._clock.now() + max(delay.total_seconds(), 0.0)
                yield run

    def remove(self, body: Raw) -> None:
        self.all.pop(identity(body), None)
        self._active.pop(identity(body), None)
        self.terminating.discard(identity(body))

    @contextlib.contextmanager
    def recording(self, attempt: Attempt) -> Iterator[None]:
        """Record an attempt of a handler, whose outcome the block fills in."""
        one, name = self._add(attempt.resource, attempt.body), attempt.handler
        if attempt.change is not None and name in self._names:
            _drop_superseded(one, attempt)
        started = self._clock.now()
        is_retry = name in one.finished and one.finished[name].due is not None
        one.running[name] = run = Run(name, attempt.cause, attempt.number, started, is_retry)
        self._update(one)
        try:
            yield
            run.ended = self._clock.now()
            self._finish(one, run, attempt, run.ended - started)
        finally:
            one.running.pop(name, None)
            self._update(one)

    def _finish(self, one: KopfObject, run: Run, attempt: Attempt, seconds: float) -> None:
        one.finished.pop(run.handler, None)
        if isinstance(attempt.error, SubhandlersUnfinished):
            return  # each subhandler has its own record
        if attempt.error is not None:
            run.error, run.change = describe(attempt.error, MORE_LINES), attempt.change
            run.due = None if attempt.delay is None else self._clock.now() + attempt.delay
        elif run.cause == "index":
            return  # it runs for every event of objects that the operator only reads
        # The IDs of subhandlers often come from the object, so their number has no limit.
        if run.error is not None or run.handler in self._names:
            one.finished[run.handler] = run
        self._count(run, 0.0 if run.cause == "daemon" else seconds)

    def _count(self, run: Run, seconds: float) -> None:
        outcome = Outcome.SUCCESS if run.error is None else Outcome.FAILURE
        self._stats.count_run(Report(outcome), 0.0, seconds, gave_up=run.due is None)
        self._stats.retries += run.due is not None
        name = run.handler
        while name not in self._names and "/" in name:
            name = name.rpartition("/")[0]
        calls = self._stats.calls[name, outcome]
        calls[0] += 1
        calls[1] += seconds

    def _add(self, resource: kopf.Resource, body: Any) -> KopfObject:
        if (known := self.all.get(identity(body))) is None:
            if resource not in self._resources:
                self._resources[resource] = own_resource(resource)
            known = self.all[identity(body)] = KopfObject(self._resources[resource], _reduced(body))
            self._note_deletion(known)
        return known

    def _note_deletion(self, one: KopfObject) -> None:
        if is_deleting(one.body):
            self.terminating.add(identity(one.body))

    def _update(self, one: KopfObject) -> None:
        if self.all.get(uid := identity(one.body)) is not one:
            return  # a daemon has outlived its object
        if one.calls() or one.failures():
            self._active[uid] = one
        elif one.running or one.finished:
            self._active.pop(uid, None)
        else:
            self.remove(one.body)


def _drop_superseded(one: KopfObject, attempt: Attempt) -> None:
    """Drop the failures that belong to an earlier change of the object, which kopf will not return to."""
    for run in one.failures():
        is_over = run.due is None and run.change not in (None, attempt.change) and run.handler != attempt.handler
        if run.cause in CHANGING and (is_over or run.cause not in (attempt.cause, "resume")):
            del one.finished[run.handler]


def _reduced(body: Mapping[str, Any]) -> Raw:
    meta = body.get("metadata") or {}
    return {"kind": body.get("kind"), "metadata": {key: meta[key] for key in _KEPT_METADATA if key in meta}}


def own_resource(resource: kopf.Resource) -> Resource:
    """Return opkit's description of one of kopf's resources."""
    names = (resource.group, resource.version, resource.plural, resource.kind or "", resource.singular or "")
    return Resource(*names, shortcuts=resource.shortcuts, namespaced=bool(resource.namespaced))
