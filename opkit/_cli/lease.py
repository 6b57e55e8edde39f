"""`opkit lease`: which replica works, as the API server has it."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Sequence
from typing import Any

import click

from opkit._cli.connection_options import chosen_cluster
from opkit._cli.failure import Failure, told_plainly
from opkit._cli.namespaces import one_namespace
from opkit._cli.output import echo
from opkit._cli.replicas import shown, shown_owner
from opkit._cli.status_client import Unknown
from opkit._client.remote import RemoteCluster
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import ResourceSelector
from opkit._core.sharding import UnusableMap
from opkit._core.timing.clock import time_of_day
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.fence_check import LEASES
from opkit._leaderelection.overview import overview, owner
from opkit.errors import NotFound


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
    except UnusableMap as error:
        raise Failure(f"nobody can tell from the map of the ring: {error}") from None
    return {"resource": kind.kind_name, "object": reference(body), **found}
