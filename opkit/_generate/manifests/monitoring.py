"""
Generate the Service, ServiceMonitor and PrometheusRule for the Prometheus Operator, and its access to the metrics.

The alert rules come from `alerts.yaml`, and are restricted to the operator's own namespace and job.
"""

import functools
import importlib.resources
import re
from collections.abc import Iterator
from typing import Any

import yaml

from opkit._core.api.body import Raw
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.manifests.roles import RBAC_API, binding
from opkit._generate.manifests.workload import METRICS_PORT

_API = "monitoring.coreos.com/v1"

# Matches a metric name and its label matchers in a PromQL expression.
_METRIC = re.compile(r"\b((?:opkit|controller_runtime|workqueue|leader_election)_\w+)(?:\{([^}]*)\})?")


def monitoring(installation: Installation) -> Iterator[Raw]:
    """Yield the Service, the ServiceMonitor with its credentials, and the PrometheusRule."""
    if installation.reviews_metrics_tokens:
        yield from _reader_account(installation)
    metadata = installation.metadata(installation.namespace)
    service = {**metadata, "name": installation.metrics_service}
    # On Kubernetes 1.20, server-side apply needs the protocol.
    port = {"name": "metrics", "port": METRICS_PORT, "protocol": "TCP", "targetPort": "metrics"}
    spec = {"selector": installation.selector, "ports": [port]}
    yield {"apiVersion": "v1", "kind": "Service", "metadata": service, "spec": spec}
    yield {
        "apiVersion": _API,
        "kind": "ServiceMonitor",
        "metadata": metadata,
        "spec": {
            # This makes the `job` label the operator's name.
            "jobLabel": "app.kubernetes.io/name",
            "selector": {"matchLabels": installation.selector},
            "endpoints": [{"port": "metrics", **_scheme(installation), **_authorization(installation)}],
        },
    }
    yield {"apiVersion": _API, "kind": "PrometheusRule", "metadata": metadata, "spec": {"groups": alerts(installation)}}


def _authorization(installation: Installation) -> Raw:
    credentials = {"name": installation.metrics_token_secret, "key": "token"}
    return {"authorization": {"type": "Bearer", "credentials": credentials}} if installation.metrics_token else {}


def _scheme(installation: Installation) -> Raw:
    if installation.metrics_tls is None and installation.metrics_token:
        # Each pod generates its own certificate, so there is no CA to verify it with.
        return {"scheme": "https", "tlsConfig": {"insecureSkipVerify": True}}
    if installation.metrics_tls is None:
        return {"scheme": "http"}
    authority = {"secret": {"name": installation.metrics_secret, "key": "ca.crt"}}
    server = f"{installation.metrics_service}.{installation.namespace}.svc"
    return {"scheme": "https", "tlsConfig": {"ca": authority, "serverName": server}}


def alerts(installation: Installation) -> list[Raw]:
    """Return the Prometheus alert rule groups, restricted to the operator's own namespace and job."""
    ours = f'namespace="{installation.namespace}",job="{installation.name}"'

    def limited(match: re.Match[str]) -> str:
        return f"{match[1]}{{{','.join(filter(None, (match[2], ours)))}}}"

    def rule(one: dict[str, Any]) -> Raw:
        return {**one, "expr": _METRIC.sub(limited, one["expr"])}

    return [{"name": installation.name, "rules": [rule(one) for one in group["rules"]]} for group in _groups()]


@functools.cache
def _groups() -> list[Raw]:
    text = importlib.resources.files("opkit._generate.manifests").joinpath("alerts.yaml").read_text(encoding="utf-8")
    return list(yaml.safe_load(text)["groups"])


def reader_role(installation: Installation) -> Raw:
    """Return the ClusterRole that allows reading the metrics. A Role can't grant a non-resource URL."""
    metadata = {**installation.metadata(None), "name": f"{installation.role_name}:metrics-reader"}
    rule = {"nonResourceURLs": ["/metrics"], "verbs": ["get"]}
    return {"apiVersion": RBAC_API, "kind": "ClusterRole", "metadata": metadata, "rules": [rule]}


def _reader_account(installation: Installation) -> Iterator[Raw]:
    """
    Yield a ServiceAccount with only the reader role, its binding, and the Secret into which Kubernetes puts its token.

    Prometheus's own token has more permissions, and needs `bearerTokenFile`, which is deprecated and often forbidden.
    """
    name = installation.metrics_token_secret
    metadata = {**installation.metadata(installation.namespace), "name": name}
    yield {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}
    yield binding(reader_role(installation), name, installation.namespace)
    yield {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {**metadata, "annotations": {"kubernetes.io/service-account.name": name}},
        "type": "kubernetes.io/service-account-token",
    }


def token_notes(installation: Installation) -> Iterator[str]:
    """Yield a line for each thing that `--metrics-token` needs from the user, or leaves unprotected."""
    if not installation.metrics_token:
        return
    if installation.metrics_tls is None:
        yield "Prometheus can't verify the metrics' self-signed certificate; to use your own, add --metrics-tls"
    if installation.metrics_token_file:
        yield (
            f"the pods start once you have created the Secret {installation.metrics_token_secret} with the key "
            "`token`; with Helm, that name starts with the Deployment's"
        )
    elif installation.listed_namespaces:
        yield "--metrics-token kubernetes needs ClusterRoles; if you can't create them, use --metrics-token FILE"
