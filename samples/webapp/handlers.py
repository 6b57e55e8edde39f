"""
Manage a Deployment, a Service, a ConfigMap and an external DNS record for each WebApp.

Start reading at `reconcile`. It may be called again at any time, so it is idempotent.
"""

import logging
from typing import Any

import children
from nameserver import create_dns, drop_dns

import opkit
from opkit import Body

opkit.use_defaults("0.4")

WEBAPPS = "webapps.v1.example.com"
REQUEUE_DELAY = 5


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
    status: dict[str, Any],
    patch: opkit.Patch,
    conditions: opkit.Conditions,
    cluster: opkit.BlockingCluster,
    event: opkit.Event,
    logger: logging.LoggerAdapter[logging.Logger],
) -> opkit.Result:
    # Creates or updates each child, and reverts manual edits. The children are deleted with the WebApp.
    *_, deployment = cluster.sync([children.config_map(webapp), children.service(webapp), children.deployment(webapp)])

    # The DNS record has no owner reference, so the status records which one to clean up.
    host, former_host = spec.get("host"), status.get("host")
    if former_host and former_host != host:
        drop_dns(former_host)
    if host:
        create_dns(host, children.address(webapp))

    ready, wanted = deployment.status.get("readyReplicas", 0), children.replicas(webapp)
    patch.status.update(host=host, replicas=wanted, readyReplicas=ready)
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
def drop_dns_records(spec: dict[str, Any], status: dict[str, Any]) -> None:
    """Delete the DNS records. The WebApp stays until this succeeds, because it is the only reference to them."""
    for host in {spec.get("host"), status.get("host")}:
        if host is not None:
            drop_dns(host)


@opkit.delete(WEBAPPS)
def say_goodbye(name: str, reason: opkit.DeleteReason, logger: logging.LoggerAdapter[logging.Logger]) -> None:
    """Log the deletion. This is skipped if the operator is down, so don't use it for cleanup."""
    logger.info("%s was deleted (%s).", name, reason)
