"""Produce the Lease of a leader that is not ready, before and after a ready standby asks for it."""

from unittest import mock

import opkit
from opkit.testing import ReplicaGroup
from opkit.testing._replicas.network import NetworkConnection
from tests.compat.objects import WIDGETS, dump


def replica_group():
    """Return a group without replicas. Each is ready once it has listed the Secrets."""
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.leader_election.lease_name = "shop"
    settings.leader_election.mode = "single"
    opkit.reconcile(*WIDGETS, owns=["secrets"], registry=registry)(lambda: None)
    return ReplicaGroup(registry, n=0, settings=settings)


def forbidding_secrets(pod):
    watch = NetworkConnection.watch

    async def forbidding(connection, scope, **options):
        if scope.resource.plural == "secrets" and connection._pod.name == pod:
            raise opkit.ApiError.of(403, message="secrets is forbidden")
        async for batch in watch(connection, scope, **options):
            yield batch

    return mock.patch.object(NetworkConnection, "watch", forbidding)


def record_readiness():
    with forbidding_secrets("pod-0"), replica_group() as group:
        group.join()
        group.advance(60)
        unready = dump(group, "leases")
        group.join()
        group.advance(5)
        return {"unready": unready, "asked": dump(group, "leases")}
