"""Record the handler calls, API writes and filtered-out watch events of operators under test, as a timeline."""

import dataclasses
import reprlib
from collections.abc import Callable, Iterator

from opkit._core.reconcile.report import Call, Outcome
from opkit._runtime.observers.observer import FilteredEvent, Observer, Write
from opkit.errors import ForgottenAwait

KOPF = "kopf"
"""The `controller` of the calls of kopf handlers."""


@dataclasses.dataclass(frozen=True, slots=True)
class TimelineEntry:
    """Represent one line of a test's timeline: the virtual time in seconds, what happened, and in which replica."""

    at: float
    kind: str
    what: object
    replica: str = ""


class Recorder(Observer):
    """Record the handler calls, writes, filtered-out events and internal errors of a test's operators, in order."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.now = now
        self.replica = ""
        """The name of the replica whose code is running, or "" in a test with a single operator."""
        self.moments: list[TimelineEntry] = []
        self.calls: list[Call] = []
        self.filtered: list[FilteredEvent] = []
        self.writes: list[Write] = []
        self.skipped: list[Write] = []
        self.bugs: list[BaseException] = []
        self._open: list[Call] = []

    def note(self, kind: str, what: object) -> None:
        self.moments.append(TimelineEntry(self.now(), kind, what, self.replica))

    def on_call(self, call: Call) -> None:
        self.calls.append(call)
        self._open.append(call)
        self.note("call", call)

    def take_forgotten_awaits(self) -> list[BaseException]:
        """Return the `ForgottenAwait` errors of the handler calls that have ended since this was last called."""
        ended = [call for call in self._open if call.outcome is not None]
        self._open = [call for call in self._open if call.outcome is None]
        return [call.error for call in ended if isinstance(call.error, ForgottenAwait)]

    def end_calls(self) -> None:
        """Show the running handler calls as cancelled, whatever becomes of them, because their process was killed."""
        ended = {id(one): dataclasses.replace(one, outcome=Outcome.CANCELLED) for one in self.calls if not one.outcome}
        self.calls[:] = [ended.get(id(one), one) for one in self.calls]
        self.moments[:] = [
            dataclasses.replace(one, what=ended[id(one.what)]) if id(one.what) in ended else one for one in self.moments
        ]

    def mark_failed(self, plural: str) -> None:
        """Show in the timeline that the last write to a resource was not stored."""
        for index, one in reversed(list(enumerate(self.moments))):
            if one.kind == "write" and isinstance(one.what, Write) and one.what.resource.plural == plural:
                self.moments[index] = dataclasses.replace(one, kind="failed write")
                return

    def on_filtered(self, event: FilteredEvent) -> None:
        self.filtered.append(event)
        self.note("filtered", event)

    def on_write(self, write: Write) -> None:
        self.writes.append(write)
        self.note("write", write)

    def on_skipped_write(self, write: Write) -> None:
        self.skipped.append(write)
        self.note("skipped write", write)

    def on_bug(self, error: BaseException) -> None:
        self.bugs.append(error)
        self.note("bug in opkit", error)

    def timeline(self, last: int | None = None) -> str:
        """Format the timeline with one line per entry, optionally only the `last` entries."""
        return self._formatted(0 if last is None else len(self.moments) - len(self.moments[-last:]), len(self.moments))

    def excerpt(self, kind: str, before: int, after: int) -> str:
        """Format the entries around the first one of a kind."""
        middle = next(index for index, moment in enumerate(self.moments) if moment.kind == kind)
        return self._formatted(max(0, middle - before), middle + after + 1)

    def _formatted(self, start: int, end: int) -> str:
        moments = self.moments[start:end]
        width = max((len(moment.replica) + 2 for moment in moments if moment.replica), default=0)
        lines = [f"{moment.at:10.3f}  {moment.replica:{width}}{line}" for moment in moments for line in _lines(moment)]
        if start:
            lines.insert(0, f"({start} earlier entries are left out)")
        if end < len(self.moments):
            lines.append(f"({len(self.moments) - end} later entries are left out)")
        return "\n".join(lines)


def is_call_of(handler: str | None, call: Call) -> bool:
    """Return whether a call is of this handler, if one is given. kopf names a field handler `function/field`."""
    return handler in (None, call.handler) or (call.controller == KOPF and handler == call.handler.partition("/")[0])


def _lines(moment: TimelineEntry) -> Iterator[str]:
    what = moment.what
    if isinstance(what, Call):
        yield describe_call(what)
    elif isinstance(what, FilteredEvent):
        meta = what.body.get("metadata") or {}
        yield (
            f"{what.type} event of {meta.get('name')} was filtered out for controller {what.controller} by {what.by}"
        )
    elif isinstance(what, Write):
        where = f"{what.namespace}/{what.name}" if what.namespace else what.name
        sub = f"/{what.subresource}" if what.subresource else ""
        body = reprlib.repr(what.body) if what.body else ""
        yield f"{moment.kind}: {what.verb} {what.resource.plural}{sub} {where} {body}".rstrip()
    else:
        yield f"{moment.kind}: {what}"


def describe_call(call: Call) -> str:
    where = f"{call.namespace}/{call.name}" if call.namespace else call.name
    triggers = ", ".join(sorted(call.trigger)) or call.controller  # calls of kopf handlers have no trigger
    line = f"call {call.handler} for {where} (attempt {call.attempt}; {triggers})"
    if call.outcome is None:
        return f"{line}: still running"
    took = f" after {call.duration:g} s" if call.duration else ""
    why = ""
    if call.error is not None:
        why = f": {type(call.error).__name__}: {' '.join(str(call.error).splitlines())}"
    elif call.result is not None and call.outcome is Outcome.FAILURE:
        why = f": {call.result.message}"
    elif call.result is not None and call.result.requeue_after is not None:
        why = f", requeue in {call.result.requeue_after:g} s"
    return f"{line}: {call.outcome}{took}{why}"
