"""
Start, pause and stop the controllers when leadership is gained, can't be renewed, or is lost.

These changes come from leader election, or from the application that embeds the operator. Watches and caches keep
running throughout.
"""

import asyncio
import contextlib
import logging
import re
from collections.abc import Callable, Sequence

from opkit._core.api.body import Raw, reference
from opkit._core.config.settings import LeaderElectionMode, OnStuck
from opkit._leaderelection.leader_state import LeaderPhase, LeaderState
from opkit._leaderelection.leadership import Leadership
from opkit._leaderelection.state import ElectionState
from opkit._logging import get_logger
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.manager import takeover
from opkit._runtime.manager.served_resource import ServedResource
from opkit._runtime.manager.watches import Watches
from opkit.errors import LeadershipLost
lazy from opkit._core.sharding import ShardMember
lazy from opkit._leaderelection.elector import ElectionStatus
lazy from opkit._runtime.manager.handover import ShardHandover
lazy from opkit._runtime.manager.tasks import LeaderTask

logger = get_logger("opkit.lease")

# The format of `PodIdentity.identity`.
_OURS = re.compile(r".+_[0-9a-f]{10}")

GiveUp = Callable[[Sequence[str]], None]
"""
A callback that exits the process at once, so that its reconciles can't overlap with those of the next leader.

It is called from another thread, with the names of the active reconciles.
"""


class LeadershipManager:
    """Apply election results to the operator.

    Only `is_ready`, `on_status`, `active_runs` and `handle_stuck_runs` are thread-safe.
    """

    def __init__(self, leader_state: LeaderState, give_up: GiveUp | None = None) -> None:
        self.leader_state = leader_state
        self._give_up = give_up
        self._status: ElectionStatus | None = None
        self._since = 0.0
        self._loop = asyncio.get_running_loop()
        self.failure: asyncio.Future[None] = self._loop.create_future()
        """Fails with `LeadershipLost` if a reconcile is still active when another replica may take over."""
        self._latest_status: ElectionStatus | None = None
        self.shard_handover: ShardHandover | None = None
        """The component that moves shards of objects to and from other replicas, or `None` without sharding."""
        self.tasks: Sequence[LeaderTask] = ()
        self._runtime: Runtime | None = None
        self._watches: Watches | None = None

    def serve(self, runtime: Runtime, watches: Watches) -> None:
        """Set the runtime and the watches whose controllers are started and stopped as leadership changes."""
        self._runtime, self._watches = runtime, watches

    def is_ready(self) -> bool:
        """Return whether this replica could do a leader's work: its watches work, and so does its shared queue."""
        if self._runtime is None or self._watches is None:
            return False
        queue_client = self._runtime.queue_client
        return self._watches.is_ready and not (queue_client is not None and queue_client.error)

    def on_status(self, status: ElectionStatus) -> None:
        """
        Receive the leader election's current status, from any thread.

        The new expiry time of the Lease applies immediately. Any other change is processed in the operator's event
        loop.
        """
        self.leader_state.extend(status.epoch, status.valid_until)
        before, self._latest_status = self._latest_status, status
        if before is None or _significant_fields(before) != _significant_fields(status):
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._follow, status)

    def _follow(self, status: ElectionStatus) -> None:
        """Start, pause or stop work according to an election status."""
        is_ours = status.state in (ElectionState.LEADING, ElectionState.SUSPECT)
        before, self._status = self._status, status
        if before is None or before.state is not status.state:
            self._since = self.leader_state.now()
        if self.leader_state.phase is LeaderPhase.RETIRED:
            return
        if self.leader_state.is_open and not (is_ours and before is not None and status.epoch == before.epoch):
            self._log(logging.WARNING, "Lost leadership; cancelling all reconciles.")
            self.lose()
        if status.state is ElectionState.LEADING:
            self._on_leading(status)
        elif status.state is ElectionState.SUSPECT and self.leader_state.phase is LeaderPhase.LEADING:
            self._on_suspect(status)
        elif status.state is ElectionState.STANDBY and status.holder:
            if self.shard_handover is None:
                self._log(logging.INFO, "Waiting for leader lease, held by %s.", status.holder)
            self._check_holder(status)
        if self.shard_handover is not None:
            self.shard_handover.follow(status, self._watches)
            if status.shard_map is not None and status.map is not None and status.map.isdigit():
                self.leader_state.fencing_token = int(status.map)  # increases with every reassignment of shards

    def _on_leading(self, status: ElectionStatus) -> None:
        """Start work, or resume it after a late renewal."""
        if self.leader_state.phase is LeaderPhase.STANDBY:
            if not status.identity:
                self._log(logging.INFO, "Acquired leadership from the custom elector.")
            elif self.shard_handover is None:
                self._log(logging.INFO, "Acquired leader lease as %s.", status.identity)
            else:
                self._log(logging.INFO, "Joined the sharded replicas as %s.", status.identity)
            self.gain(status.epoch, status.fencing_token)
        elif self.leader_state.phase is LeaderPhase.OVERDUE:
            self._log(logging.INFO, "Renewed the Lease; resuming work.")
            self.leader_state.note_renewed()
            self.unpause()

    def _on_suspect(self, status: ElectionStatus) -> None:
        """Pause work, because the Lease was not renewed in time."""
        cause = (
            f"This replica is not ready, so it leaves the Lease to {status.successor}"
            if status.successor
            else "Failed to renew the Lease"
        )
        self._log(logging.WARNING, "%s; pausing reconciles and writes until it is renewed.", cause)
        self.leader_state.note_overdue()
        self.pause()

    def _check_holder(self, status: ElectionStatus) -> None:
        """Warn if the Lease stays with a holder that is not an opkit replica, or that has this replica's name."""
        name, holder = status.identity.rpartition("_")[0], status.holder
        if self._runtime is None or (_OURS.fullmatch(holder) and holder.rpartition("_")[0] != name):
            return
        why = (
            f"that holder has the same name as this replica, {name}; give each replica a unique identity"
            if _OURS.fullmatch(holder)
            else "that holder is not an opkit replica; if it is an unrelated application, set another lease_name"
        )

        def warn_if_still_held() -> None:
            if (
                self._latest_status is not None
                and self._latest_status.state is ElectionState.STANDBY
                and self._latest_status.holder == holder
            ):
                self._log(logging.WARNING, "%s still holds the Lease, and %s.", holder, why)

        clock, duration = self._runtime.clock, self._runtime.settings.leader_election.lease_duration
        clock.call_at(clock.now() + 2 * duration, warn_if_still_held)

    def _log(self, level: int, message: str, *args: object) -> None:
        if not self.leader_state.is_leaving:  # losing leadership is expected during shutdown
            logger.log(level, message, *args)

    def leadership(self, mode: LeaderElectionMode) -> Leadership:
        found = Leadership.of(mode, self._latest_status, self.leader_state.now(), self._since)
        if self.shard_handover is not None and found.fencing_token is not None:
            found.fencing_token = self.leader_state.fencing_token  # that of the shard assignment, which handlers get
        return found

    def owner(self, kind: str, raw: Raw) -> ShardMember | None:
        """Return the replica that owns an object, or `None` if that is unknown."""
        status = self._latest_status
        if status is None:
            return None
        if self.shard_handover is None:
            return ShardMember(status.holder) if status.holder else None
        if status.shard_map is None:
            return None
        name = status.shard_map.owner(self.shard_handover.shares.shard_of(raw), kind)
        return status.shard_map.members[name] if name is not None else None

    async def find_owner(self, served: ServedResource, name: str, namespace: str | None) -> ShardMember | None:
        """
        Return the replica that owns an object, reading the object if it is not cached.

        Raises `ApiError`, or `NotFound` if there is no such object.
        """
        raw = served.find(name, namespace)
        if raw is None and self._runtime is not None:
            raw = await self._runtime.cluster.get(served.resource, name, namespace)
        return self.owner(served.resource.kind_name, raw) if raw is not None else None

    def active_runs(self) -> Sequence[str]:
        """Name each active run and task. Any thread may call this, even if the loop is blocked."""
        kopf = self._runtime.kopf if self._runtime is not None else None
        while True:
            try:
                tasks = [f"the task {task.name}" for task in self.tasks if task.is_active]
                return [*tasks, *(kopf.active() if kopf is not None else ())] + [
                    f"{handler} on {served.name_of(uid)}"
                    for served in self._watches or ()
                    for handler, uid in served.coordinator.running()
                ]
            except RuntimeError:  # a reconcile started or ended during the iteration
                continue

    def handle_stuck_runs(self) -> None:
        """
        Log an error or stop the operator if reconciles are still active when another replica is about to take over.

        `settings.leader_election.on_stuck` decides which. This is thread-safe.
        """
        self._report_stuck(self.active_runs())

    def _report_stuck(self, names: Sequence[str]) -> None:
        runtime = self._runtime
        if runtime is None or not names:
            return
        if runtime.settings.leader_election.on_stuck is OnStuck.LOG:
            logger.error("Another replica may take over, but this one is still running %s.", ", ".join(names))
        elif self._give_up is not None:
            self._give_up(names)
        else:
            self._loop.call_soon_threadsafe(self._fail, names)

    def _fail(self, names: Sequence[str]) -> None:
        if not self.failure.done():
            self.failure.set_exception(
                LeadershipLost(f"another replica may take over, but this one is still running {', '.join(names)}")
            )

    def lose(self) -> None:
        """
        Stop all queueing, reconciles, polls, tasks and writes after losing leadership. Watches and caches continue.

        Writes are blocked first, so that a handler that is being cancelled can't send one.
        """
        self.leader_state.lose()
        self._stop_work()
        for served in self._watches or ():
            takeover.suspend(served)

    def gain(self, epoch: int = 0, fencing_token: int | None = None) -> None:
        """Start working as the leader, and reconcile every cached object."""
        self.leader_state.gain(epoch, fencing_token)
        if self._watches is None:
            return
        for served in self._watches:
            if self.leader_state.shares is None or self.leader_state.shares.count(served.resource.kind_name):
                self._watches.relist(served)
            takeover.resume(served)

    def regain(self) -> None:
        """Start working as the leader at the application's request. The expiry of a Lease still applies."""
        status = self._status
        if status is not None and status.state is ElectionState.LEADING:
            self.gain(status.epoch, self.leader_state.fencing_token)
        else:
            self.gain()

    def pause(self) -> None:
        """Block writes, and cancel and requeue the active reconciles. None starts until `unpause` is called."""
        self.leader_state.interrupt()
        self._stop_work()
        for served in self._watches or ():
            served.coordinator.interrupt()

    def unpause(self) -> None:
        """Undo `pause`. The caller must ensure that no other replica was the leader in between."""
        self.leader_state.resume()
        for served in self._watches or ():
            served.coordinator.wake()

    def requeue_all(self) -> None:
        """Queue a reconcile of every cached object, because the shared queue may have lost entries."""
        if self.leader_state.is_open:
            for served in self._watches or ():
                takeover.reconcile_all(served)

    def cancel(self, resource: str, uid: str, grace: float) -> None:
        """
        Cancel an object's reconcile and block its writes, because its claim in the shared queue is lost.

        If it has not ended after `grace` seconds, it is stuck, as after the loss of leadership.
        """
        runtime, period = self._runtime, self.leader_state.claims.get(uid)
        versions = [served for served in self._watches or () if served.resource.kind_name == resource]
        if runtime is None or period is None or period.is_lost or not versions:
            return
        period.is_lost = True
        runtime.writer.abandon(period)
        coordinator, raw = versions[0].coordinator, next(filter(None, (one.body(uid) for one in versions)), None)
        if (handler := next((handler for handler, key in coordinator.running() if key == uid), None)) is None:
            return
        name = f"{handler} on {reference(raw) if raw else uid}"
        logger.warning("Lost the claim of %s in the shared queue; cancelling it and rejecting its writes.", name)
        coordinator.cancel_runs([uid])

        def report_if_active() -> None:
            if self.leader_state.claims.get(uid) is period:
                self._report_stuck([name])

        runtime.clock.call_at(runtime.clock.now() + grace, report_if_active)

    def _stop_work(self) -> None:
        for task in self.tasks:
            task.interrupt()
        if self._runtime is not None:
            self._runtime.writer.abandon()
            self._runtime.invoker.stop_runs()
            if self._runtime.kopf is not None:
                self._runtime.kopf.interrupt()


def _significant_fields(status: ElectionStatus) -> tuple[object, ...]:
    """Return the fields of a status whose change needs a reaction, which a routine renewal does not."""
    return status.state, status.epoch, status.holder, status.map, status.shares
