"""
`opkit lease`: which replica works, as the API server has it.

Replicas as text: who works, and who has which part of the objects.

Takes what `opkit._leaderelection.overview` gives; gives lines for a terminal. Pure.
"""

from __future__ import annotations

import asyncio
import datetime
import json
import os
from collections.abc import Iterator, Sequence
from typing import Any

import click

from opkit._cli.connection_options import chosen_cluster
from opkit._cli.failure import Failure, told_plainly
from opkit._cli.namespaces import one_namespace
from opkit._cli.output import echo
from opkit._cli.status_client import Unknown
from opkit._client.remote import RemoteCluster
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import ResourceSelector
from opkit._core.sharding import InvalidShardMap
from opkit._core.timing.clock import time_of_day
from opkit._endpoints.status.formatting import duration, moment, one_line, table
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.fence_check import LEASES
from opkit._leaderelection.overview import overview, owner
from opkit.errors import NotFound

_HEAD = ("MEMBER", "SLOTS", "RENEWED", "")


def shown(found: dict[str, Any]) -> Iterator[str]:
    """Who works."""
    where = f"{found['namespace']}/{found['lease']}"
    yield from _leader(where, found) if found["mode"] == "single" else _ring(where, found)


def _leader(where: str, found: dict[str, Any]) -> Iterator[str]:
    if found["holder"] is None:
        yield f"Nobody holds the Lease {where}: no replica is ready to work."
    else:
        since = f" since {moment(datetime.datetime.fromisoformat(found['since']))}" if found["since"] else ""
        yield f"{one_line(found['holder'])} holds the Lease {where}{since}."
    if found["silent"]:
        yield (
            f"It was last renewed {duration(found['age'])} ago and is free since, as it lasts for "
            f"{duration(found['duration'])}: no replica runs, or none reaches the API server."
        )
    elif found["age"] is not None:
        yield f"It was renewed {duration(found['age'])} ago, and has changed hands {found['transitions']} times."


def _ring(where: str, found: dict[str, Any]) -> Iterator[str]:
    if found["problem"] is not None:
        yield f"The map of the ring {where} can't be used: {found['problem']}. The members write another one."
    elif found["epoch"] is None:
        yield f"The ring {where} has no map yet."
    else:
        yield f"The ring {where} has {found['slots']} slots by {found['by']}. This is its map number {found['epoch']}."
    if found["members"]:
        yield table([_HEAD, *map(_member, found["members"])])
    for one in found["handovers"]:
        yield f"The slots {one['slots']} go from {one['from']} to {one['to']}, as soon as nothing runs in them."


def _member(one: dict[str, Any]) -> tuple[str, ...]:
    states = {
        "has no Lease": one["renewed"] is None,
        "silent: others will take its slots": one["silent"],
        "joins with the next map": one["joins"],
        "leaves": one["leaves"],
        "has not acted on the map yet": not one["joins"] and not one["up_to_date"],
    }
    age = f"{duration(one['age'])} ago" if one["age"] is not None else "-"
    return one_line(one["pod"]), str(one["count"]), age, "; ".join(state for state, is_so in states.items() if is_so)


def shown_owner(found: dict[str, Any]) -> Iterator[str]:
    """Who has an object."""
    what = f"{found['resource']} {found['object']}"
    if found["owner"] is None:
        yield f"No replica has {what}."
        return
    yield f"{one_line(found['owner'])} has {what}" + (f" (slot {found['slot']})." if found["slot"] is not None else ".")
    if found["waits_for"] is not None:
        yield f"It waits until {one_line(found['waits_for'])} has finished what runs in that slot."


@click.command()
@click.option(
    "--lease", "name", metavar="NAME", required=True, help="The Lease that the replicas compete for, or share."
)
@click.option(
    "--lease-namespace", "home", metavar="NS", help="Its namespace.  [default: the pod's, or the kubeconfig's]"
)
@click.option("--owner", "wanted", nargs=2, metavar="RESOURCE NAME", help="Tell which replica has this object.")
@click.option("-n", "--namespace", callback=one_namespace, metavar="NS", help="The namespace of that object.")
@click.option("--kubeconfig", metavar="FILE", help="The kubeconfig to use instead of KUBECONFIG.")
@click.option("--context", metavar="NAME", help="The kubeconfig context to use instead of the current one.")
@click.option("-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True)
@click.option("--json", "output", flag_value="json", help="The same as --output json.")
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
    Show which replica of an operator works, or which part of the objects each of them has.

    It asks the API server. The exit status is 1 if that can't be reached, 3 if there is no such Lease or object.
    """

    async def ask() -> dict[str, Any]:
        cluster = RemoteCluster(kubeconfig=kubeconfig, context=context)
        try:
            await cluster.open()
            default = cluster.credentials().current().default_namespace
            leases = await _leases(cluster, name, home or os.environ.get("POD_NAMESPACE") or default)
            if wanted is None:
                return overview(*leases, time_of_day())
            return await _owned(cluster, *leases, *wanted, namespace or default or "default")
        finally:
            await cluster.close()

    with told_plainly(), chosen_cluster(kubeconfig, context):
        found = asyncio.run(ask())
    if output == "json":
        echo(json.dumps(found, indent=2))
    else:
        echo("\n".join(shown_owner(found) if wanted else shown(found)))


async def _leases(cluster: RemoteCluster, name: str, namespace: str | None) -> tuple[Raw, Sequence[Raw]]:
    """The Lease itself, and those of the members if it is a ring."""
    if not namespace:
        raise Failure("the kubeconfig names no namespace: name that of the Lease with --lease-namespace")
    try:
        found = await cluster.get(LEASES, name, namespace)
    except NotFound as error:
        if not error.is_about_an_object:
            raise Failure("this API server serves no Leases, which it would as coordination.k8s.io/v1") from None
        raise Unknown(f"there is no Lease {namespace}/{name}: no replica has led yet, or it has another name") from None
    ring = await cluster.list(LEASES, namespace, label_selector=lease_metadata.selector(name))
    return found, [body for body in ring if body["metadata"]["name"] != name]


async def _owned(
    cluster: RemoteCluster, lease: Raw, members: Sequence[Raw], resource: str, name: str, namespace: str
) -> dict[str, Any]:
    """Who has an object."""
    try:
        kind = await cluster.resolve(ResourceSelector.parse(resource))
        body = await cluster.get(kind, name, namespace)
        found = owner(lease, members, kind.kind_name, body)
    except TypeError as error:
        raise click.UsageError(str(error)) from None
    except NotFound as error:
        raise Unknown(str(error)) from None
    except InvalidShardMap as error:
        raise Failure(f"nobody can tell from the map of the ring: {error}") from None
    return {"resource": kind.kind_name, "object": reference(body), **found}
