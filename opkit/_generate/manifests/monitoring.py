"""
Generate the Service, ServiceMonitor and PrometheusRule for the Prometheus Operator.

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
from opkit._generate.manifests.metrics_access import reader_account
from opkit._generate.manifests.workload import METRICS_PORT

_API = "monitoring.coreos.com/v1"

# Matches a metric name and its label matchers in a PromQL expression.
_METRIC = re.compile(r"\b((?:opkit|controller_runtime|workqueue|leader_election)_\w+)(?:\{([^}]*)\})?")


def monitoring(installation: Installation) -> Iterator[Raw]:
    """Yield the Service, the ServiceMonitor with its credentials, and the PrometheusRule."""
    if installation.reviews_metrics_tokens:
        yield from reader_account(installation)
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
