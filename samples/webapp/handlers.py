"""
Manage a Deployment, a Service, a ConfigMap and an external DNS record for each WebApp.

Start reading at `reconcile`. It may be called again at any time, so it is idempotent.
"""

import logging
from typing import Any

import children
from nameserver import canonical, create_dns, drop_dns, find_hosts

import opkit
from opkit import Body

opkit.use_defaults("0.4")

WEBAPPS = "webapps.v1.example.com"
REQUEUE_DELAY = 5
HOST_RETRY_DELAY = 30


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
    logger: logging.LoggerAdapter[logging.Logger],
) -> opkit.Result:
    # Creates or updates each child, and reverts manual edits. The children are deleted with the WebApp.
    *_, deployment = cluster.sync([children.config_map(webapp), children.service(webapp), children.deployment(webapp)])

    # A record belongs to the WebApp that it points to. That address includes the namespace, and survives a restore.
    host = canonical(spec.get("host", ""))
    drop_hosts(webapp, keep=host)
    has_record = bool(host) and create_dns(host, children.address(webapp))

    ready, wanted = deployment.status.get("readyReplicas", 0), children.replicas(webapp)
    patch.status.update(host=host if has_record else None, replicas=wanted, readyReplicas=ready)
    if host and not has_record:
        conditions.set("Ready", False, "HostTaken", f"{host} is already in use; choose another spec.host")
        return opkit.success(requeue_after=HOST_RETRY_DELAY)  # nothing triggers a run when the host becomes free
    was_ready, message = conditions.is_true("Ready"), f"{ready} of {wanted} replicas are ready"
    if not opkit.is_ready(deployment):
        conditions.set("Ready", False, "ReplicasMissing" if ready < wanted else "RollingOut", message)
        logger.info("%s of %s replicas are ready.", ready, wanted)
        return opkit.success(requeue_after=REQUEUE_DELAY if ready < wanted else None)
    conditions.set("Ready", True, "AllReplicasReady", message)
    if not was_ready:
        event("Ready", f"All {wanted} replicas are ready.")
    return opkit.success()


@opkit.finalizer(WEBAPPS)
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


@opkit.delete(WEBAPPS)
def say_goodbye(name: str, reason: opkit.DeleteReason, logger: logging.LoggerAdapter[logging.Logger]) -> None:
    """Log the deletion. This is skipped if the operator is down, so don't use it for cleanup."""
    logger.info("%s was deleted (%s).", name, reason)
