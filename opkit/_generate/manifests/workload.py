"""
Generate the operator's Namespace, Lease, Deployment and PodDisruptionBudget.

The pods meet the `restricted` Pod Security level.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.namespace_patterns import matches
from opkit._core.config.settings import ShutdownSettings
from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.deployment_options.table import LEASE, METRICS_TLS, NO_CREATE_NAMESPACE, OPTIONS, SELF_SIGNED
from opkit._registry.plan.webhook_manifests import NAMESPACE_LABEL

HEALTH_PORT, METRICS_PORT, WEBHOOK_PORT = 8081, 8080, 9443

POD_SECURITY_LABEL = "pod-security.kubernetes.io/enforce"

_WEBHOOK_TLS = "/etc/webhook-tls"

# Not declared as a container port: the web UI listens on loopback, for `kubectl port-forward`.
UI_PORT = 8091

_SYSTEM_NAMESPACE = re.compile(r"default|kube-(system|public|node-lease)|openshift(-operators)?")

# Seconds added to the handlers' grace period, for cleanup and interpreter shutdown.
_EXIT_TIME = 15


def namespace(installation: Installation) -> Raw | None:
    """
    Return the Namespace manifest, or `None` if the namespace is expected to exist.

    A Pod Security level is enforced only in a namespace dedicated to the operator, because other pods may not meet it.
    """
    name = installation.namespace
    if installation.value(NO_CREATE_NAMESPACE) or name in installation.served or _SYSTEM_NAMESPACE.fullmatch(name):
        return None
    metadata: Raw = {"name": name}
    is_watched = any(matches(name, pattern) for pattern in installation.served)
    if installation.has_default_namespace and not installation.is_namespace_named and not is_watched:
        labels = installation.metadata(None)["labels"]
        metadata["labels"] = {**labels, POD_SECURITY_LABEL: "restricted"}
    if installation.webhook_certs is not None:
        # The webhooks exclude this namespace by a label that Kubernetes 1.20 does not set itself.
        metadata["labels"] = {**metadata.get("labels", {}), NAMESPACE_LABEL: name}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}


def lease(installation: Installation) -> Raw | None:
    """
    Return an empty Lease for leader election, so that the first replica can start to work immediately.

    A replica that finds no Lease waits before creating it, in case it was deleted while its holder is still working.
    """
    if not installation.is_elected:
        return None
    metadata = {
        **installation.metadata(installation.effective_lease_namespace),
        "name": installation.lease or installation.name,
    }
    return {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}


def disruption_budget(installation: Installation) -> Raw | None:
    """Return a PodDisruptionBudget that allows one eviction at a time, or `None` if there is only one replica."""
    if installation.replicas == 1 or installation.disruption_budget is False:
        return None
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": installation.metadata(installation.namespace),
        "spec": {
            # If no node can run the last ready pod's replacement, a drain needs --disable-eviction.
            "maxUnavailable": 1,
            # Otherwise, pods that all fail would block a drain forever. This field needs Kubernetes 1.27.
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
            "selector": {"matchLabels": installation.selector},
        },
    }


def missing_budget_notes(installation: Installation, file: Path | None = None) -> Iterator[str]:
    """Yield a line if the PodDisruptionBudget is left out by default. `file` has it, if it was written."""
    if installation.replicas > 1 and installation.disruption_budget is None:
        separately = f"run `kubectl apply -f {file}`, or " if file else ""
        yield (
            "without a PodDisruptionBudget, a node drain can evict all replicas at once; on Kubernetes 1.27 or newer, "
            f"{separately}include it with --disruption-budget; otherwise pass --no-disruption-budget"
        )


def deployment(installation: Installation) -> Raw:
    # If the old pod may have no leader election, it must stop first, or both would reconcile every object.
    strategy: Raw = {"type": "Recreate"}
    if installation.allows_several_pods:
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": installation.metadata(installation.namespace),
        "spec": {
            "replicas": installation.replicas,
            "revisionHistoryLimit": 3,
            "strategy": strategy,
            "selector": {"matchLabels": installation.selector},
            "template": {"metadata": {"labels": installation.selector}, "spec": _pod(installation)},
        },
    }


def _pod(installation: Installation) -> Raw:
    volumes: list[Raw] = [{"name": "tmp", "emptyDir": {}}]
    if installation.metrics_tls is not None:
        volumes.append({"name": "metrics-tls", "secret": {"secretName": installation.metrics_secret}})
    if installation.metrics_token_file:
        _, file = installation.metrics_token_file
        secret = {"secretName": installation.metrics_token_secret, "items": [{"key": "token", "path": file}]}
        volumes.append({"name": "metrics-token", "secret": secret})
    if installation.webhook_certs is Certificates.CERT_MANAGER:
        volumes.append({"name": "webhook-tls", "secret": {"secretName": installation.webhook_tls_secret}})
    # Also with the default election, whose number of replicas a chart's values can raise.
    is_spread = installation.is_elected or installation.has_only_webhooks
    return {
        "serviceAccountName": installation.account_name,
        "terminationGracePeriodSeconds": int(ShutdownSettings.grace) + _EXIT_TIME,
        # No user or group ID: OpenShift admits only those of the namespace's range, and the image has its own.
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [_container(installation)],
        "volumes": volumes,
        **({"affinity": _on_different_nodes(installation)} if is_spread else {}),
    }


def _on_different_nodes(installation: Installation) -> Raw:
    # Only preferred, so that a drain or a rollout can finish when no other node is left.
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": installation.selector}}
    preference = {"weight": 100, "podAffinityTerm": term}
    return {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preference]}}


def _container(installation: Installation) -> Raw:
    mounts: list[Raw] = [{"name": "tmp", "mountPath": "/tmp"}]
    if installation.metrics_tls is not None:
        mounts.append({"name": "metrics-tls", "mountPath": installation.metrics_tls, "readOnly": True})
    if installation.metrics_token_file:
        # The whole directory, because the kubelet never updates a `subPath`.
        folder, _ = installation.metrics_token_file
        mounts.append({"name": "metrics-token", "mountPath": folder, "readOnly": True})
    if installation.webhook_certs is Certificates.CERT_MANAGER:
        mounts.append({"name": "webhook-tls", "mountPath": _WEBHOOK_TLS, "readOnly": True})
    has_webhooks = installation.webhook_certs is not None
    return {
        "name": "operator",
        "image": installation.image,
        "args": list(_arguments(installation)),
        "env": list(_environment(installation)),
        "ports": [
            {"name": "health", "containerPort": HEALTH_PORT},
            {"name": "metrics", "containerPort": METRICS_PORT},
            *([{"name": "webhook", "containerPort": WEBHOOK_PORT}] if has_webhooks else []),
        ],
        "startupProbe": _probe("/healthz", periodSeconds=2, failureThreshold=60),
        "livenessProbe": _probe("/healthz", periodSeconds=20, timeoutSeconds=5),
        # Webhook requests fail until a probe has found a pod ready.
        "readinessProbe": _probe("/readyz", periodSeconds=2 if has_webhooks else 10, timeoutSeconds=5),
        # No CPU limit: an operator needs much CPU at startup and little afterwards.
        "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "512Mi"}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
        "volumeMounts": mounts,
    }


def _probe(path: str, **times: int) -> Raw:
    return {"httpGet": {"path": path, "port": "health"}, **times}


def _arguments(installation: Installation) -> Iterator[str]:
    """Yield the `opkit run` command line of the operator's container."""
    yield "run"
    yield from installation.handlers
    if not installation.served:
        yield "--all-namespaces"
    with_lease = installation.with_options({LEASE: installation.lease or installation.name})
    for option in OPTIONS:
        if option.is_argument and (installation.is_elected or not option.needs_election):
            yield from option.arguments(with_lease.value(option))
    yield "--log-format=json"
    # Probes and scrapes use the pod's address, which may be IPv4 or IPv6.
    yield f"--liveness=http://*:{HEALTH_PORT}/healthz"
    yield f"--metrics=*:{METRICS_PORT}"
    yield from METRICS_TLS.arguments(installation.metrics_tls or (SELF_SIGNED if installation.metrics_token else None))
    yield f"--ui=127.0.0.1:{UI_PORT}"
    if installation.webhook_certs is not None:
        yield f"--webhook=*:{WEBHOOK_PORT}"
    if installation.webhook_certs is Certificates.CERT_MANAGER:
        yield f"--webhook-certs={_WEBHOOK_TLS}"
    elif installation.webhook_certs is Certificates.AUTO:
        yield "--webhook-certs=auto"
        yield f"--webhook-service={installation.namespace}/{installation.webhook_name}"


def _environment(installation: Installation) -> Iterator[dict[str, Any]]:
    fields = {"POD_NAME": "metadata.name", "POD_NAMESPACE": "metadata.namespace"}
    if installation.is_elected:
        fields["POD_UID"] = "metadata.uid"
    for name, path in fields.items():
        yield {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}
    # Not `settings.name`, which would change the field managers of an existing installation.
    yield {"name": "OPKIT_INSTALLATION", "value": f"{installation.name}.{installation.namespace}"}
    if installation.is_elected:
        # Together with the pod's UID, this lets a restarted container reacquire its Lease immediately.
        yield {"name": "CONTAINER_NAME", "value": "operator"}
