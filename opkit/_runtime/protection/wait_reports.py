"""Report in the log and in Events that an object waits until nothing uses it (rule 13.26), or for its dependents."""

import dataclasses
import math
from collections.abc import Callable, Sequence

from opkit._core.api.body import finalizers, is_deleting, metadata
from opkit._core.bounded_dict import BoundedDict
from opkit._logging import get_logger
from opkit._runtime.protection.usage_graph import Node, in_use_finalizers
from opkit._runtime.recorder.recorder import EventRecorder, event
from opkit._runtime.resource.undeclared_finalizers import edit_command

logger = get_logger("opkit.finalizers")

# Seconds after which waiting finalizers get a warning, because a cycle may pass through code or another operator.
_LONG_WAIT = 1800.0
_LONG_COLLECTION = 300.0

# Seconds after which an unchanged Event is posted again. By default, the API server keeps it for an hour.
_RENEWAL = 1800.0

# A worker does not see deletions, so the oldest waits are forgotten instead.
_REMEMBERED = 10_000


@dataclasses.dataclass(slots=True)
class _Wait:
    since: float
    message: str | None = None
    finalizer: str | None = None
    """The in-use finalizer that the message is about."""
    next_post: float = -math.inf
    collector_since: float | None = None
    warning: str | None = None

    def post_again(self) -> None:
        self.next_post = -math.inf


class WaitReports:
    """Report the current reason of each wait, and warn of those that may never end."""

    def __init__(
        self,
        describe_cycle: Callable[[Node], str | None],
        events: EventRecorder,
        now: Callable[[], float],
    ) -> None:
        self._describe_cycle = describe_cycle
        self._events = events
        self._now = now
        self._waits: BoundedDict[str, _Wait] = BoundedDict(_REMEMBERED)

    def report(self, node: Node, reason: str, held_by: Sequence[str] = ()) -> None:
        """Report why an object waits. `held_by` has the in-use finalizers that hold it for this reason."""
        wait = self._wait_of(node)
        finalizer = wait.finalizer if wait.finalizer in held_by else next(iter(held_by), None)
        what = f"The {'deletion' if is_deleting(node.raw) else 'cleanup'} of {node}"
        # With several in-use finalizers, the Event stays with one until that is removed.
        if wait.finalizer == finalizer or wait.finalizer not in finalizers(node.raw):
            wait.finalizer = finalizer
            self._announce(node, wait, f"{what} waits, because {reason}.")
        if cycle := self._describe_cycle(node):
            self._warn(node, "ReferenceCycle", f"{what} can't finish, because {cycle}")

    def _announce(self, node: Node, wait: _Wait, message: str) -> None:
        """Log a new reason, and keep the object's `InUse` Event up to date."""
        if message != wait.message:
            wait.message = message
            wait.post_again()
            remedy = "Delete the referrer, or remove its reference."
            if wait.finalizer is not None:
                command = edit_command(node.raw, node.resource)
                remedy += f" To give up the protection, remove the finalizer {wait.finalizer} with: {command}"
            logger.info("%s %s", message, remedy)
        if self._now() >= wait.next_post:
            wait.next_post = self._now() + _RENEWAL
            occurrence = event(node.raw, "InUse", message, action="Protect", is_ours=True, on_loss=wait.post_again)
            self._events.take(dataclasses.replace(occurrence, is_state=True))

    def report_finalizers(self, node: Node, reason: str) -> None:
        if not (is_deleting(node.raw) and in_use_finalizers(node.raw)):  # otherwise, its protector reports it
            self.report(node, reason)
        wait = self._wait_of(node)
        if wait.warning is None and self._now() - wait.since >= _LONG_WAIT:
            message = (
                f"The finalizers of {node} still wait, because {reason}. If the referrer waits for them in turn, "
                "that is a cycle: delete the referrer, or remove its reference."
            )
            self._warn(node, "StillInUse", message)

    def report_collector(self, node: Node, why: str) -> None:
        wait = self._wait_of(node)
        meta = metadata(node.raw)
        message = f"{node}: {why}."
        if "foregroundDeletion" in finalizers(node.raw):
            scope = f" -n {meta['namespace']}" if meta.get("namespace") else ""
            command = f"kubectl delete {node.resource.kind_name} {meta['name']}{scope} --cascade=background"
            message += f" If a dependent waits for this handler in turn, run: {command}"
        if wait.collector_since is None:
            wait.collector_since = self._now()
            logger.info("%s", message)
        if self._now() - wait.collector_since >= _LONG_COLLECTION:
            self._warn(node, "DependentsRemain", message)

    def _wait_of(self, node: Node) -> _Wait:
        return self._waits.setdefault(node.uid, _Wait(self._now()))

    def _warn(self, node: Node, reason: str, message: str) -> None:
        if (wait := self._wait_of(node)).warning != message:
            wait.warning = message
            self._events.post(node.raw, reason, message, "Warning", action="Protect", is_ours=True)
            logger.warning("%s", message)
