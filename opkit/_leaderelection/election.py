"""
Take part in a Lease-based election, from startup until the Lease is released.

The election has its own connection and, in production, its own thread, so a handler that briefly blocks the operator's
event loop does not lose the Lease. Renewals stop if that loop stalls for longer than `leader_election.max_loop_block`.
"""

import asyncio
import contextlib
import dataclasses
import functools
import random
from collections.abc import Callable, Collection
from typing import Protocol

from opkit._core.api.protocol import ClusterApi
from opkit._core.config.settings import LeaderElectionSettings
from opkit._core.counters import LeaseCounters
from opkit._core.timing.clock import Clock
from opkit._leaderelection.election_loop import (
    NEEDED,
    NEEDED_FOR_SHARDING,
    ElectionLoop,
    LeaseClient,
    StatusCallback,
    review_permissions,
)
from opkit._leaderelection.elector import ElectionTimings, LeaseElector, LeaseRequest
from opkit._leaderelection.lease_lock import LeaseLock
from opkit._leaderelection.lease_metadata import selector
from opkit._leaderelection.loops import ElectionHost
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._leaderelection.shard_elector import ShardElector
from opkit._leaderelection.shard_ownership import Shards
from opkit._logging import get_logger
from opkit.errors import ApiError, StartupError

logger = get_logger("opkit.lease")

# Seconds to release the Lease: three attempts of one second each, and one read.
_RELEASE = 4.0

Action = Callable[[LeaseElector, float], None]
"""A function that calls a method of the elector. It receives the elector and the current time."""

Connect = Callable[[], contextlib.AbstractAsyncContextManager[tuple[ClusterApi, str | None]]]
"""A function that opens the election's API connection, and yields the client and its default namespace."""


@dataclasses.dataclass(frozen=True, slots=True)
class Candidate:
    """Bundle the settings and callbacks that this replica needs to take part in a leader election."""

    settings: LeaderElectionSettings
    lease: str
    pod_identity: PodIdentity
    random: random.Random
    shards: Shards | None
    """The sharding settings, or `None` for a single leader."""
    announce: StatusCallback
    on_stop_deadline: Callable[[], None]
    stats: LeaseCounters
    is_ready: Callable[[], bool]
    """A thread-safe function that returns whether this replica could do all the work of a leader."""


class Election(Protocol):
    """Define how the operator controls its leader election, whether Lease-based or user-supplied."""

    @property
    def running(self) -> asyncio.Future[None]:
        """Return a future that ends with the election. It raises `StartupError` if the operator can't take part."""

    def serve(self, kinds: Collection[str]) -> None:
        """Report that the caches of these kinds are synced, so that this replica can be assigned shards."""

    def acknowledge_map(self, map: str | None, draining: Collection[int]) -> None:
        """
        Acknowledge version `map` of the shard map, which assigns shards to replicas.

        `draining` are the shards that moved to another replica but whose objects are still being reconciled here.
        """

    def leave(self) -> None:
        """Begin shutdown: keep renewing the Lease if this replica has it, but don't acquire it."""

    async def end(self, *, is_at_rest: bool) -> None:
        """End the election. Release the Lease if no reconcile is running (`is_at_rest`); otherwise let it expire."""


class LeaseElection:
    """Run a Lease-based election. Create it in the operator's event loop."""

    def __init__(
        self, candidate: Candidate, host: ElectionHost, connect: Connect, make_clock: Callable[[], Clock]
    ) -> None:
        self._candidate = candidate
        self._host = host
        self._connect = connect
        self._make_clock = make_clock
        self._election_loop: ElectionLoop | None = None
        self._actions: list[Action] = []
        """The calls to the elector that were submitted before it was created, and are replayed afterwards."""
        self.running = host.submit(self._run())

    # These methods run in the election's event loop.

    async def _run(self) -> None:
        settings, clock = self._candidate.settings, self._make_clock()
        async with self._connect() as (cluster, home):
            namespace = settings.lease_namespace or self._candidate.pod_identity.namespace or home
            if namespace is None:
                raise StartupError(
                    "the leader election needs a namespace for its Lease: set settings.leader_election.lease_namespace"
                )
            await self._check_permissions(cluster, namespace, clock)
            self._election_loop = ElectionLoop(
                self._elector(namespace),
                self._lease_client(cluster, namespace),
                times=self._times,
                clock=clock,
                random=self._candidate.random,
                announce=self._candidate.announce,
                on_stop_deadline=self._candidate.on_stop_deadline,
                count=self._count,
                is_alive=lambda: self._host.is_responsive(settings.max_loop_block),
            )
            for action in self._actions:
                self._election_loop.act(action)
            await self._election_loop.run()

    def _lease_client(self, cluster: ClusterApi, namespace: str) -> LeaseClient:
        if self._candidate.shards is not None:
            return LeaseClient(cluster, namespace, label_selector=selector(self._candidate.lease))
        return LeaseClient(cluster, namespace, field_selector=f"metadata.name={self._candidate.lease}")

    def _count(self, request: LeaseRequest, seconds: float) -> None:
        if request.verb == "get":
            self._candidate.stats.get_requests += 1
        else:
            self._candidate.stats.renewals.observe(seconds)

    @property
    def _times(self) -> ElectionTimings:
        settings = self._candidate.settings
        return ElectionTimings(settings.lease_duration, settings.renew_deadline, settings.retry_period)

    def _elector(self, namespace: str) -> LeaseElector:
        candidate = self._candidate
        lease, container_id, name = candidate.lease, candidate.pod_identity.container_id, candidate.settings.identity
        identify = functools.partial(candidate.pod_identity.identity, candidate.random, name)
        if candidate.shards is None:
            return LeaseLock(
                lease,
                namespace,
                identify(),
                times=self._times,
                random=candidate.random,
                container_id=container_id,
                is_ready=candidate.is_ready,
            )
        return ShardElector(
            lease,
            namespace,
            name or candidate.pod_identity.pod,
            identify,
            times=self._times,
            random=candidate.random,
            layout=candidate.shards.layout,
            container_id=container_id,
            address=candidate.pod_identity.address,
        )

    async def _check_permissions(self, cluster: ClusterApi, namespace: str, clock: Clock) -> None:
        """Check the RBAC permissions on Leases, retrying until the API server responds."""
        while True:
            try:
                if self._candidate.shards is not None:
                    return await review_permissions(cluster, None, namespace, NEEDED_FOR_SHARDING)
                return await review_permissions(cluster, self._candidate.lease, namespace, NEEDED)
            except ApiError as error:
                logger.debug("Failed to check the RBAC permissions on Leases; will retry: %s", error)
                await clock.sleep(self._times.retry_delay(self._candidate.random))

    # These methods are called from the operator's event loop.

    def serve(self, kinds: Collection[str]) -> None:
        self._submit(lambda elector, now: elector.serve(kinds, now))

    def acknowledge_map(self, map: str | None, draining: Collection[int]) -> None:
        self._submit(lambda elector, now: elector.acknowledge_map(map, draining, now))

    def leave(self) -> None:
        self._submit(lambda elector, now: elector.leave())

    async def end(self, *, is_at_rest: bool) -> None:
        if is_at_rest and self._election_loop is not None:
            self._submit(lambda elector, now: elector.release())
            await asyncio.wait({self.running}, timeout=_RELEASE)
        self.running.cancel()
        with contextlib.suppress(asyncio.CancelledError, Exception):  # the manager has already reported it
            await self.running
        self._host.close()

    def _submit(self, action: Action) -> None:
        self._host.call(self._act, action)

    def _act(self, action: Action) -> None:
        if self._election_loop is None:
            self._actions.append(action)
        else:
            self._election_loop.act(action)
