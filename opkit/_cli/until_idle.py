"""Stop `opkit run --until-idle` when everything is reconciled or no more progress is possible, and summarize it."""

import collections
from collections.abc import Collection, Iterator

from opkit._cli.output import echo
from opkit._core.reconcile.report import Call, Outcome
from opkit._core.reconcile.triggers import Trigger
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.status.formatting import one_line, table
from opkit._redaction.text import redact
from opkit._runtime.observers.observer import Observer
from opkit._runtime.operator import Operator, Pending

# Retries due within this many seconds are awaited; later ones count as failures.
_WAIT_FOR_RETRIES = 5.0

# After this many consecutive failures, an object is no longer awaited.
_ATTEMPTS = 3

# Seconds without due work before the operator counts as idle. Events of the last writes may still be in flight.
_QUIET = 0.3
_POLL_INTERVAL = 0.05

# Seconds for a newly applied CRD to be established and discovered.
_CRD_TIMEOUT = 5.0

# Seconds to wait for API discovery.
_DISCOVERY = 30.0

# Give up on a watch whose initial list has failed this many times.
_MAX_LIST_FAILURES = 3

_NOT_DUE = frozenset({Trigger.RESYNC, Trigger.REQUEUE})

# The maximum number of pending items named in a message.
_NAMED = 5


class Summary(Observer):
    """Collect handler calls, and format them as a table."""

    def __init__(self) -> None:
        self._calls: dict[tuple[str, str, str, str], list[Call]] = {}
        self.bugs = 0

    def on_call(self, call: Call) -> None:
        where = f"{call.namespace}/{call.name}" if call.namespace else str(call.name)
        self._calls.setdefault((call.controller, call.kind, where, call.handler), []).append(call)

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
        kind_counts = collections.Counter(controller for controller, _ in {key[:2] for key in self._calls})
        for (controller, kind, name, handler), calls in sorted(self._calls.items()):
            where = f"{kind} {name}" if kind_counts[controller] > 1 else name
            last = calls[-1]
            message = redact(str(last.error or ""), last.error) or (
                last.result.message if last.result is not None else ""
            )
            if last.outcome is Outcome.SUCCESS and last.result is not None and last.result.requeue_after is not None:
                message = f"requeue in {last.result.requeue_after:g} s"
            yield controller, where, handler, str(len(calls)), str(last.outcome or "running"), one_line(message)


class IdleWatch:
    """Stop an operator once it is idle, cannot make progress or reaches `--timeout`, and report the result."""

    def __init__(self, operator: Operator, summary: Summary, timeout: float | None) -> None:
        self._operator = operator
        self._summary = summary
        self._timeout = timeout
        self._failing: set[str] = set()
        self._incomplete_since: float | None = None
        self.problems: list[str] = []
        """The problems other than failed handler calls, one line each."""
        self.created = self.hint = ""
        """The table of created objects, and the tip on how to keep the operator running. Set only with `--embedded`."""

    async def run(self) -> None:
        """Wait until the operator has no outstanding work or the timeout expires, and then stop the operator."""
        # The clock binds to the running loop, so create it here.
        clock = LoopClock()
        began, quiet_since = clock.now(), None
        while quiet_since is None or clock.now() - quiet_since < _QUIET:
            await clock.sleep(_POLL_INTERVAL)
            now = clock.now()
            waiting = self._waiting_for(now)
            if self._timeout is not None and now - began >= self._timeout:
                self.problems.append(
                    f"not idle within {self._timeout:g} s: "
                    f"{_join_truncated(waiting) or 'reconciles or events kept occurring'}"
                )
                break
            if waiting:
                # Restart the quiet period, since new work may cause more events.
                quiet_since = None
            elif quiet_since is None:
                quiet_since = now
        self._collect_problems()
        self._operator.stop()

    def report(self) -> int:
        """Print the table of handler calls and any problems, and return the exit status of `opkit run --until-idle`."""
        echo(str(self._summary))
        if self.created:
            echo(f"\n{self.created}")
        for problem in self.problems:
            echo(f"Failed: {problem}")
        if self.hint:
            echo(f"\n{self.hint}")
        return 1 if self._summary.failed or self.problems else 0

    def _waiting_for(self, now: float) -> list[str]:
        """Describe what keeps the operator from being idle: API discovery, unsynced caches or pending reconciles."""
        unserved = self._operator.unserved()
        if unserved is None:
            return self._wait_within_timeout(
                now, "the operator has not connected yet", self._operator.is_connected, _DISCOVERY
            )
        if unserved:
            # Keep waiting for the other resources even if one CRD is missing.
            return (
                self._wait_within_timeout(
                    now, f"the API server does not serve {', '.join(unserved)}", True, _CRD_TIMEOUT
                )
                or self._due()
            )
        if waiting := [f"the cache of {one} is not synced" for one in self._unsynced_watches(has_failed=False)]:
            return waiting
        if (kopf := self._operator._internals.kopf) is not None and (waiting := kopf.unsynced(ever=True)):
            waiting = self._wait_within_timeout(now, f"waiting for {_join_truncated(waiting)}", True, _DISCOVERY)
            return waiting or self._due()
        self._incomplete_since = None
        return self._due()

    def _wait_within_timeout(self, now: float, what: str, counts: bool, timeout: float) -> list[str]:
        if self._incomplete_since is None or not counts:
            self._incomplete_since = now
        return [what] if now - self._incomplete_since < timeout else []

    def _unsynced_watches(self, *, has_failed: bool) -> list[str]:
        """Return the watches without an initial list: with `has_failed` those that failed too often, else the rest."""
        streams = [stream for stream in self._operator.statistics().watches if not stream.listed]
        return [str(stream.scope) for stream in streams if (stream.failures >= _MAX_LIST_FAILURES) is has_failed]

    def _due(self) -> list[str]:
        pending = self._operator.pending()
        # An object that keeps failing would keep the command running forever.
        self._failing = self._repeatedly_failing(pending)
        due = [_describe_pending(one) for one in pending if one.key not in self._failing and _is_awaited(one)]
        kopf = self._operator._internals.kopf
        for one in kopf.pending() if kopf is not None else ():
            # kopf does not say when a retry is due, so wait for as long as one of opkit's would be awaited.
            if one.uid not in self._failing and (one.waiting_for or 0) <= _WAIT_FOR_RETRIES + _QUIET:
                due.append(str(one))
        return due

    def _repeatedly_failing(self, pending: Collection[Pending]) -> set[str]:
        """Return the UIDs of the objects whose reconciles failed too often to wait for, also during a retry."""
        running = {one.key for one in pending if one.running}
        by_attempt = {one.key for one in pending if one.attempt > _ATTEMPTS}
        return by_attempt | self._summary.repeatedly_failing(_ATTEMPTS) | (self._failing & running)

    def _collect_problems(self) -> None:
        for resource in self._operator.unserved() or ():
            self.problems.append(f"the API server does not serve {resource}: apply its CustomResourceDefinition")
        if self._operator.unserved() is None and not self.problems:
            self.problems.append("API discovery failed: see the log")
        for scope in self._unsynced_watches(has_failed=True):
            self.problems.append(f"cannot list {scope}: see the log for the server's response")
        if (kopf := self._operator._internals.kopf) is not None and not self.problems:
            self.problems += [f"{one} has failed: see the log" for one in kopf.unsynced(ever=True)]
            self.problems += [f"{one}: see the log" for one in kopf.pending() if one.waiting_for is not None]
        for task in self._operator._internals.tasks:
            if task.state == "failing":
                self.problems.append(f"the task {task.name} is failing: {task.error}")
        for name, why in self._operator.statistics().failing.items():
            self.problems.append(f"{name} is failing: {why}" if why else f"{name} is failing")


def _is_awaited(one: Pending) -> bool:
    """Return whether to wait for a reconcile: it is running, or due soon for a reason other than resync or requeue."""
    return one.running or (not one.triggers <= _NOT_DUE and one.due_in <= _WAIT_FOR_RETRIES)


def _describe_pending(one: Pending) -> str:
    return f"{one.queue} of {one.name} {'is running' if one.running else f'is due in {one.due_in:.1f} s'}"


def _join_truncated(names: list[str]) -> str:
    more = f" and {len(names) - _NAMED} more" if len(names) > _NAMED else ""
    return ", ".join(names[:_NAMED]) + more
