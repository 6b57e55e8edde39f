"""
Connections: what an operator is connected to, and who decides whether it works.

Takes what was given to the operator for tests, or else finds it: the cluster that the credentials lead to, the real
time, the pod that this process runs in. Clients are imported when they are needed, so that what never connects never
loads them.
"""

from __future__ import annotations

import contextlib
import random
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from opkit._core.api.protocol import Cluster
from opkit._core.config.choices import LeaderElectionMode
from opkit._core.config.operator_name import lease_name
from opkit._core.config.settings import Settings
from opkit._core.counters import Meters
from opkit._core.slotted import slotted
from opkit._core.timing.clock import Clock, WakefulClock
from opkit._leaderelection.leader_state import Lead
from opkit._registry.declarations.binding import protect_bound
from opkit._registry.plan.plan import Plan
from opkit._runtime.manager.leadership import Leading

if TYPE_CHECKING:
    from opkit._client.injected.clients import OnWrite
    from opkit._client.remote import RemoteCluster
    from opkit._leaderelection.election import Election
    from opkit._leaderelection.pod_identity import Whereabouts


@slotted(frozen=True)
class Given:
    """What an operator is to use instead of what it would find."""

    cluster: Cluster | None = None
    clock: Clock | None = None
    clients: Mapping[str, Any] | None = None
    """Clients of other libraries, by their names."""
    kubeconfig: str | Path | None = None
    context: str | None = None
    whereabouts: Whereabouts | None = None


class Connections:
    """The connections of one operator."""

    def __init__(self, plan: Plan, given: Given, random: random.Random, meters: Meters, on_write: OnWrite) -> None:
        """`on_write` receives the writes of injected clients."""
        self._on_write = on_write
        self._plan = plan
        self._given = given
        self._random = random
        self._meters = meters
        self._clients = dict(given.clients or {})

    @contextlib.asynccontextmanager
    async def open(self, settings: Settings, lead: Lead) -> AsyncIterator[Cluster]:
        """The operator's own connection, which sends no write without the lead."""
        if self._given.cluster is not None:
            yield self._given.cluster
            return
        from opkit._client.injected.clients import make_client

        fence = lead.check if lead.is_elected else None
        async with self._opened(settings, on_attempt=self._meters.requests.count, fence=fence) as cluster:
            # Only what a handler asks for is imported: these clients are large.
            libraries = {library for handler in self._plan.handlers() for _, library in handler.clients}
            if libraries:
                live = cluster.credentials()
                self._clients = {
                    library: make_client(library, live, fence, self._on_write, cluster.warnings)
                    for library in libraries
                }
            yield cluster

    @contextlib.asynccontextmanager
    async def _opened(self, settings: Settings, **options: Any) -> AsyncIterator[RemoteCluster]:
        from opkit._client.remote import RemoteCluster

        cluster = RemoteCluster(
            settings=settings.touched_kopf,
            logins=[protect_bound(handler.function) for handler in self._plan.logins],
            chunk_size=settings.watch.chunk_size,
            server_timeout=settings.watch.server_timeout,
            keep_managed_fields=settings.watch.keep_managed_fields,
            kubeconfig=self._given.kubeconfig,
            context=self._given.context,
            **options,
        )
        await cluster.open()
        try:
            yield cluster
        finally:
            await cluster.close()

    def client(self, library: str) -> Any:
        """The client of another library. Raises `TypeError` where there is no server for it."""
        if library not in self._clients:
            raise TypeError(
                f"a {library} client has no server to talk to in virtual time: give the injector "
                f"clients={{{library!r}: ...}}, or test against an embedded server"
            )
        return self._clients[library]

    # The election.

    def elect(self, settings: Settings, leading: Leading) -> Election:
        """Take part in the election that the settings want. To be called in the operator's loop."""
        # Most operators take part in none.
        from opkit._leaderelection.custom import CustomElection, ScopeElector
        from opkit._leaderelection.election import Candidate, LeaseElection
        from opkit._leaderelection.loops import OwnThread, SameLoop
        from opkit._leaderelection.pod_identity import Whereabouts
        from opkit._leaderelection.shard_ownership import Shards

        election = settings.leader_election
        elector = election.elector if election.mode is LeaderElectionMode.CUSTOM else None
        if election.mode is LeaderElectionMode.SCOPED and not isinstance(election.scope, Shards | None):
            elector = ScopeElector(election.scope)
        if elector is not None:
            return CustomElection(elector, self._clock(), leading.hear, leading.call_last)
        candidate = Candidate(
            settings=election,
            lease=election.lease_name or lease_name(settings.name),
            whereabouts=self._given.whereabouts or Whereabouts.here(),
            random=self._random,
            shards=(election.scope or Shards()) if election.mode is LeaderElectionMode.SCOPED else None,
            announce=leading.hear,
            last_call=leading.call_last,
            meter=self._meters.lease,
        )
        # With a cluster of its own making comes a time of its own, which no other thread could share.
        place = OwnThread("opkit-lease") if self._given.cluster is None else SameLoop()
        return LeaseElection(candidate, place, lambda: self._open_for_leases(settings), self._clock)

    def _clock(self) -> Clock:
        return self._given.clock or WakefulClock()

    @contextlib.asynccontextmanager
    async def _open_for_leases(self, settings: Settings) -> AsyncIterator[tuple[Cluster, str | None]]:
        """A connection that shares nothing with the operator's own, and tries nothing twice: the election does."""
        if self._given.cluster is not None:
            yield self._given.cluster, "default"
            return
        async with self._opened(settings, retries=()) as cluster:
            yield cluster, cluster.default_namespace
