"""Generate the role and the credentials with which Prometheus reads metrics that need a token."""

from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.manifests.roles import RBAC_API, binding


def reader_role(installation: Installation) -> Raw:
    """Return the ClusterRole that allows reading the metrics. A Role can't grant a non-resource URL."""
    metadata = {**installation.metadata(None), "name": f"{installation.role_name}:metrics-reader"}
    rule = {"nonResourceURLs": ["/metrics"], "verbs": ["get"]}
    return {"apiVersion": RBAC_API, "kind": "ClusterRole", "metadata": metadata, "rules": [rule]}


def reader_account(installation: Installation) -> Iterator[Raw]:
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


def notes(installation: Installation) -> Iterator[str]:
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
