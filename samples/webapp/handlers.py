"""
Manage a Deployment, a Service, a ConfigMap and an external DNS record for each WebApp.

Start reading at `reconcile`. It may be called again at any time, so it is idempotent.
"""

from typing import Any

import children
from nameserver import canonical, create_dns, drop_dns, find_hosts

import opkit
from opkit import Body

WEBAPPS = "webapps.v1.example.com"
HOST_RETRY_DELAY = 30


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "webapp.example.com"  # never change it after you deploy


@opkit.filter.generic
def is_paused(body: Body) -> bool:
    return bool(body.spec.get("paused"))


@opkit.reconcile(
    WEBAPPS,
    # Changing or deleting a child triggers its owner, which repairs it.
    owns=["deployments.apps", "services", "configmaps"],
    # Checked before every run, whatever triggered it. A paused WebApp can still be deleted.
    when=~is_paused,
    retry=opkit.Retry(maximum=60),
    # Helm and Flux wait for the condition Ready. A failed run, as when the name server is down, shows there.
    health=True,
)
def reconcile(
    webapp: Body,
    spec: dict[str, Any],
    patch: opkit.Patch,
    conditions: opkit.Conditions,
    cluster: opkit.BlockingCluster,
    event: opkit.Event,
) -> opkit.Result:
    # Creates or updates each child, and reverts manual edits. The children are deleted with the WebApp.
    *_, deployment = cluster.sync([children.config_map(webapp), children.service(webapp), children.deployment(webapp)])

    # A record belongs to the WebApp that it points to. That address includes the namespace, and survives a restore.
    host = canonical(spec.get("host", ""))
    drop_hosts(webapp, keep=host)
    has_record = bool(host) and create_dns(host, children.address(webapp))

    ready = deployment.status.get("readyReplicas", 0)
    wanted = children.replicas(webapp)
    patch.status.update(host=host if has_record else None, replicas=wanted, readyReplicas=ready)
    if host and not has_record:
        conditions.set("Ready", False, "HostTaken", f"{host} is already in use; choose another spec.host")
        return opkit.success(requeue_after=HOST_RETRY_DELAY)  # nothing triggers a run when the host becomes free
    message = f"{ready} of {wanted} replicas are ready"
    if not opkit.is_ready(deployment):
        conditions.set("Ready", False, "ReplicasMissing" if ready < wanted else "RollingOut", message)
        return opkit.success()  # a change of the Deployment's status triggers the next run
    if not conditions.is_true("Ready"):
        event("Ready", f"All {wanted} replicas are ready.")
    conditions.set("Ready", True, "AllReplicasReady", message)
    return opkit.success()


@opkit.finalizer(WEBAPPS, name="example.com/drop-dns-records")
def drop_dns_records(webapp: Body) -> None:
    """Delete the DNS records. The WebApp stays until this succeeds, because nothing else would delete them."""
    drop_hosts(webapp)


def drop_hosts(webapp: Body, keep: str = "") -> None:
    """Delete a WebApp's own DNS records, except that of the host `keep`."""
    address = children.address(webapp)
    # The status can miss a record after a crash, and a provider's search can miss a new one.
    hosts = {canonical(webapp.status.get("host", "")), *find_hosts(address)}
    for host in sorted(hosts - {"", keep}):
        drop_dns(host, address)
