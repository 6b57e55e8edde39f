"""Summarize the handler calls of `opkit run --until-idle`."""

from collections.abc import Iterator

from opkit._core.reconcile.report import Call, Outcome
from opkit._endpoints.status.formatting import one_line, table
from opkit._redaction.text import redact
from opkit._runtime.observers.observer import Observer


class Summary(Observer):
    """Collect handler calls, and format them as a table."""

    def __init__(self) -> None:
        self._calls: dict[tuple[str, str, str], list[Call]] = {}
        self.bugs = 0

    def on_call(self, call: Call) -> None:
        where = f"{call.namespace}/{call.name}" if call.namespace else str(call.name)
        self._calls.setdefault((call.controller, where, call.handler), []).append(call)

    def on_bug(self, error: BaseException) -> None:
        self.bugs += 1

    @property
    def failed(self) -> bool:
        """Return whether any handler's last call failed, or opkit hit an internal error."""
        return bool(self.bugs) or any(calls[-1].outcome is Outcome.FAILURE for calls in self._calls.values())

    def repeatedly_failing(self, attempts: int) -> set[str]:
        """Return the UIDs of the objects for which a handler's last `attempts` calls all failed."""
        return {
            calls[-1].uid
            for calls in self._calls.values()
            if len(calls) >= attempts and all(call.outcome is Outcome.FAILURE for call in calls[-attempts:])
        }

    def __str__(self) -> str:
        rows = [("CONTROLLER", "OBJECT", "HANDLER", "RUNS", "LAST", "MESSAGE"), *self._rows()]
        if len(rows) == 1:
            return "No handler was called: there are no matching objects."
        return table(rows)

    def _rows(self) -> Iterator[tuple[str, str, str, str, str, str]]:
        for (controller, where, handler), calls in sorted(self._calls.items()):
            last = calls[-1]
            message = redact(str(last.error or ""), last.error) or (
                last.result.message if last.result is not None else ""
            )
            if last.outcome is Outcome.SUCCESS and last.result is not None and last.result.requeue_after is not None:
                message = f"requeue in {last.result.requeue_after:g} s"
            yield controller, where, handler, str(len(calls)), str(last.outcome or "running"), one_line(message)
