"""Implement `opkit lease`, which shows the leader or the shard assignment recorded in an operator's Leases."""

import asyncio
import datetime
import json
import os
from collections.abc import Iterator, Sequence
from typing import Any

import click

from opkit._cli.connection_options import chosen_cluster, one_namespace
from opkit._cli.output import Failure, NotFoundFailure, echo, output_option, report_errors
from opkit._client.remote import RemoteCluster
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import ResourceSelector
from opkit._core.sharding import InvalidShardMap
from opkit._core.timing.clock import time_of_day
from opkit._endpoints.status.formatting import duration, format_time, one_line, table
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.overview import overview, owner
from opkit.errors import NotFound
lazy from opkit._leaderelection.election_loop import LEASES

_HEAD = ("REPLICA", "SHARDS", "RENEWED", "")


def overview_lines(found: dict[str, Any]) -> Iterator[str]:
    """Yield the output lines of `opkit lease`: the leader, or the replicas with their shards."""
    where = f"{found['namespace']}/{found['lease']}"
    yield from _leader_lines(where, found) if found["mode"] == "single" else _shard_lines(where, found)


def _leader_lines(where: str, found: dict[str, Any]) -> Iterator[str]:
    if found["holder"] is None:
        yield f"The Lease {where} has no holder: no replica is the leader."
    else:
        since = f" since {format_time(datetime.datetime.fromisoformat(found['since']))}" if found["since"] else ""
        yield f"{one_line(found['holder'])} holds the Lease {where}{since}."
    if found["silent"]:
        yield (
            f"The Lease has expired (last renewed {duration(found['age'])} ago, duration "
            f"{duration(found['duration'])}): no replica is running, or none can reach the API server."
        )
    elif found["age"] is not None:
        yield f"Renewed {duration(found['age'])} ago; leader transitions: {found['transitions']}."


def _shard_lines(where: str, found: dict[str, Any]) -> Iterator[str]:
    if found["problem"] is not None:
        yield (
            f"The shard assignment in the Lease {where} is invalid: {found['problem']}. The replicas will "
            "write a new one."
        )
    elif found["epoch"] is None:
        yield f"The Lease {where} does not assign shards to replicas yet."
    else:
        yield (
            f"The Lease {where} divides the objects into {found['slots']} shards by {found['by']} "
            f"(version {found['epoch']} of the shard assignment)."
        )
    if found["members"]:
        yield table([_HEAD, *map(_replica_row, found["members"])])
    for one in found["handovers"]:
        yield (
            f"Shards {one['slots']} will move from {one['from']} to {one['to']} when their active reconciles finish."
        )


def _replica_row(one: dict[str, Any]) -> tuple[str, ...]:
    states = {
        "has no Lease": one["renewed"] is None,
        "its Lease has expired, so its shards will be reassigned": one["silent"],
        "joining": one["joins"],
        "leaving": one["leaves"],
        "has not applied the latest shard assignment yet": not one["joins"] and not one["up_to_date"],
    }
    age = f"{duration(one['age'])} ago" if one["age"] is not None else "-"
    return one_line(one["pod"]), str(one["count"]), age, "; ".join(state for state, is_so in states.items() if is_so)


def owner_lines(found: dict[str, Any]) -> Iterator[str]:
    """Yield the output lines of `opkit lease --owner`, which name the replica that reconciles an object."""
    what = f"{found['resource']} {found['object']}"
    if found["owner"] is None:
        yield f"{what} is not assigned to any replica."
        return
    yield f"{what} is assigned to {one_line(found['owner'])}" + (
        f" (shard {found['slot']})." if found["slot"] is not None else "."
    )
    if found["waits_for"] is not None:
        yield (
            f"That replica is waiting for the previous owner, {one_line(found['waits_for'])}, to finish its "
            "reconciles in this shard."
        )


@click.command()
@click.option("--lease", "name", metavar="NAME", required=True, help="The name of the operator's Lease.")
@click.option(
    "--lease-namespace", "home", metavar="NS", help="The Lease's namespace.  [default: the pod's, or the kubeconfig's]"
)
@click.option("--owner", "wanted", nargs=2, metavar="RESOURCE NAME", help="Show which replica reconciles this object.")
@click.option("-n", "--namespace", callback=one_namespace, metavar="NS", help="The namespace of the --owner object.")
@click.option("--kubeconfig", metavar="FILE", help="The kubeconfig to use instead of KUBECONFIG.")
@click.option("--context", metavar="NAME", help="The kubeconfig context to use instead of the current one.")
@output_option
def lease(
    name: str,
    home: str | None,
    wanted: tuple[str, str] | None,
    namespace: str | None,
    kubeconfig: str | None,
    context: str | None,
    output: str,
) -> None:
    """
    Show an operator's leader or, if its objects are sharded among replicas, the shards of each replica.

    The Leases are read from the API server. The exit status is 1 if the server is unreachable, and 3 if the Lease or
    the --owner object does not exist.

    Example: opkit lease --lease shop --lease-namespace shop-system
    """

    async def query() -> dict[str, Any]:
        cluster = RemoteCluster(kubeconfig=kubeconfig, context=context)
        try:
            await cluster.open()
            default = cluster.credentials().current().default_namespace
            leases = await _read_leases(cluster, name, home or os.environ.get("POD_NAMESPACE") or default)
            if wanted is None:
                return overview(*leases, time_of_day())
            return await _find_owner(cluster, *leases, *wanted, namespace or default or "default")
        finally:
            await cluster.close()

    with report_errors(), chosen_cluster(kubeconfig, context):
        found = asyncio.run(query())
    if output == "json":
        echo(json.dumps(found, indent=2))
    else:
        echo("\n".join(owner_lines(found) if wanted else overview_lines(found)))


async def _read_leases(cluster: RemoteCluster, name: str, namespace: str | None) -> tuple[Raw, Sequence[Raw]]:
    """Return the named Lease and, with sharding, the Lease of each replica."""
    if not namespace:
        raise Failure("the kubeconfig has no default namespace; pass --lease-namespace")
    try:
        found = await cluster.get(LEASES, name, namespace)
    except NotFound as error:
        if not error.is_about_an_object:
            raise Failure("the API server does not serve Leases (coordination.k8s.io/v1)") from None
        raise NotFoundFailure(
            f"Lease {namespace}/{name} not found: check --lease and --lease-namespace, which is usually the "
            "operator's namespace, or wait for a replica to become the leader"
        ) from None
    replica_leases = await cluster.list(LEASES, namespace, label_selector=lease_metadata.selector(name))
    return found, [body for body in replica_leases if body["metadata"]["name"] != name]


async def _find_owner(
    cluster: RemoteCluster, lease: Raw, members: Sequence[Raw], resource: str, name: str, namespace: str
) -> dict[str, Any]:
    """Look up the replica that an object is assigned to."""
    try:
        kind = await cluster.resolve(ResourceSelector.parse(resource))
        body = await cluster.get(kind, name, namespace)
        found = owner(lease, members, kind.kind_name, body)
    except TypeError as error:
        raise click.UsageError(str(error)) from None
    except NotFound as error:
        raise NotFoundFailure(str(error)) from None
    except InvalidShardMap as error:
        raise Failure(
            "cannot determine which replica reconciles the object, because the Lease's shard assignment is "
            f"invalid: {error}"
        ) from None
    return {"resource": kind.kind_name, "object": reference(body), **found}
