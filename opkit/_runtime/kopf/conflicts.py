"""Reject the settings with which hosted kopf handlers would run in several processes at once."""

from collections.abc import Collection
from typing import Any

from opkit._core.api import namespace_patterns
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit.errors import ApiError, StartupError

_IGNORE = "skip the kopf handlers with --ignore-kopf-handlers (settings.ignore_kopf_handlers)"

_CLUSTER_PEERINGS = Resource("kopf.dev", "v1", "clusterkopfpeerings", "ClusterKopfPeering", namespaced=False)
_PEERINGS = Resource("kopf.dev", "v1", "kopfpeerings", "KopfPeering")


def _mode_error(mode: str) -> StartupError:
    """Return the error for a way of distributing work, such as `--processes`, that kopf knows nothing of."""
    return StartupError(
        f"kopf handlers can't run with {mode}, because every process would call them for all objects; use one process "
        f"per replica with --leader-election single and the in-memory queue, or {_IGNORE}"
    )


def check_modes(settings: Settings) -> None:
    """Raise `StartupError` if the objects are distributed among processes."""
    if settings.leader_election.mode is LeaderElectionMode.SHARDED:
        raise _mode_error("sharding (--leader-election sharded or --processes)")
    if settings.queue.is_shared:
        raise _mode_error("a shared queue")


def finalizer_error(name: str, resource: Resource) -> StartupError:
    """Return the error for a finalizer of opkit's that has the name of kopf's."""
    return StartupError(
        f"the finalizer {name} of {resource.kind_name} has the name of kopf's, so the hosted kopf "
        "handlers would keep removing it; remove name= from @opkit.finalizer, which then takes over from "
        "kopf's, or skip the kopf handlers with --ignore-kopf-handlers"
    )


def relies_on_peering(settings: Settings) -> bool:
    """Return whether only kopf's peering, which opkit does not run, would keep replicas from working at once."""
    return settings.leader_election.mode is LeaderElectionMode.NONE and not settings.kopf.peering.standalone


def check_peering_settings(peering: Any) -> None:
    """Raise `StartupError` if a startup handler has configured kopf's peering."""
    if peering != type(peering)():
        raise _peering_error("a startup handler configures it")


async def check_default_peering(cluster: ClusterApi, namespaces: Collection[str]) -> None:
    """Raise `StartupError` if the cluster has the peering object that `kopf run` joins without any configuration."""
    resource = _PEERINGS if namespaces else _CLUSTER_PEERINGS
    for namespace in sorted(namespace_patterns.exact(namespaces)) if namespaces else [None]:
        try:
            await cluster.get(resource, "default", namespace)
        except ApiError:
            continue  # without the CRD or the permission, kopf would not have peered either
        raise _peering_error(f"the {resource.kind} {f'{namespace}/' if namespace else ''}default exists")


def _peering_error(cause: str) -> StartupError:
    return StartupError(
        f"the kopf handlers rely on peering ({cause}), which opkit replaces with a Lease; add --leader-election single "
        f"--lease NAME, or --standalone if there is only one replica, or {_IGNORE}"
    )
