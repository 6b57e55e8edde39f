"""
Generate the manifests that connect the API server to an operator's webhooks.

None of them has a `caBundle`. The operator or cert-manager writes it, and a later `kubectl apply` leaves it alone.
"""

from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.api.selector import Requirement
from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.kinds import Kinds, RbacKind
from opkit._registry.plan import webhook_manifests
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.webhook_manifests import installed_in
from opkit.errors import Problem, RegistrationError

_SERVICE_PORT = 443

_CERT_MANAGER = "cert-manager.io/v1"

# The groups of the custom resources among the operator's own manifests.
_INSTALLED_GROUPS = ("cert-manager.io", "monitoring.coreos.com")


def service_and_certificates(installation: Installation) -> Iterator[Raw]:
    """Yield the webhooks' Service, and the objects that make cert-manager issue its certificate if it is used."""
    if installation.webhook_certs is None:
        return
    name = installation.webhook_name

    def manifest(api_version: str, kind: str, suffix: str, **spec: object) -> Raw:
        metadata = {**installation.metadata(installation.namespace), "name": name + suffix}
        return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}

    # On Kubernetes 1.20, server-side apply needs the protocol.
    port = {"name": "webhook", "port": _SERVICE_PORT, "protocol": "TCP", "targetPort": "webhook"}
    yield manifest("v1", "Service", "", selector=installation.selector, ports=[port])
    if installation.webhook_certs is not Certificates.CERT_MANAGER:
        return
    # A self-signed serving certificate would change the caBundle at each renewal, before the pods get the new files.
    yield manifest(_CERT_MANAGER, "Issuer", "-selfsigned", selfSigned={})
    yield manifest(
        _CERT_MANAGER,
        "Certificate",
        "-ca",
        isCA=True,
        commonName=name,
        secretName=f"{name}-ca",
        duration="87600h0m0s",
        # With the same key, a renewed CA still verifies the certificates that the pods are serving.
        privateKey={"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Never"},
        issuerRef={"kind": "Issuer", "name": f"{name}-selfsigned"},
    )
    yield manifest(_CERT_MANAGER, "Issuer", "-ca", ca={"secretName": f"{name}-ca"})
    host = f"{name}.{installation.namespace}.svc"
    yield manifest(
        _CERT_MANAGER,
        "Certificate",
        "",
        dnsNames=[host, f"{host}.cluster.local"],
        secretName=installation.webhook_tls_secret,
        duration="2160h0m0s",
        privateKey={"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
        issuerRef={"kind": "Issuer", "name": f"{name}-ca"},
    )


def configurations(plan: Plan, installation: Installation, kinds: Kinds) -> list[Raw]:
    """Return the webhook configurations. Raises `RegistrationError` for resources that can't be determined."""
    resources, problems = {}, []
    for one in plan.webhooks:
        try:
            resources[one] = _resource(one, kinds)
        except ValueError as error:
            problems.append(Problem(one.handler.file, one.handler.line, str(error)))
    if problems:
        raise RegistrationError(problems)
    found = webhook_manifests.configurations(
        plan,
        installation.webhook_name,
        resources.__getitem__,
        _client_config(installation),
        lambda webhook: namespaces_for(kinds.find(webhook.resource), installation),
    )
    for configuration in found:
        configuration["metadata"] = {
            **installation.metadata(None),
            **configuration["metadata"],
            **_ca_injection(installation),
        }
        for rule in (rule for webhook in configuration["webhooks"] for rule in webhook["rules"]):
            # With a wrong guess of the scope, the API server would never call the webhook.
            if not kinds.named(rule["apiGroups"][0], rule["resources"][0].partition("/")[0]).is_known:
                rule["scope"] = "*"
    return found


def namespaces_for(kind: RbacKind, installation: Installation) -> Requirement | None:
    """
    Return the requirement that selects the namespaces in which webhooks check a kind, or `None` for all.

    The operator's own namespace is skipped only for kinds that it may need in order to start.
    """
    if installation.listed_namespaces or kind.is_builtin or kind.group in _INSTALLED_GROUPS:
        return installed_in(installation.listed_namespaces, installation.namespace)
    return None if installation.is_in_kube_system else installed_in()


def crd_patch(webhook: ConversionWebhook, installation: Installation) -> Raw:
    spec = {"conversion": webhook_manifests.conversion(webhook, _client_config(installation))}
    metadata = _ca_injection(installation)
    return {"metadata": metadata, "spec": spec} if metadata else {"spec": spec}


def definitions(plan: Plan, installation: Installation) -> list[Raw]:
    """Return the CRDs of the typed resources, with their conversion settings."""
    patches = {one.name: crd_patch(one, installation) for one in plan.conversions}
    return [
        crd | {key: crd[key] | value for key, value in patches.get(crd["metadata"]["name"], {}).items()}
        for crd in plan.definitions
    ]


def _resource(webhook: AdmissionWebhook, kinds: Kinds) -> Resource:
    kind = kinds.find(webhook.resource)
    version = webhook.resource.version or next(iter(kind.versions), None)
    if version is None:
        raise ValueError(f'the API version of {kind} is unknown; specify it, as in "{kind.plural}.v1.{kind.group}"')
    if kind.definition is not None and not kind.is_external and version not in kind.versions:
        raise ValueError(
            f"{kind} is not served as {version}, so the webhook would never be called; use {' or '.join(kind.versions)}"
        )
    return Resource(kind.group, version, kind.plural, namespaced=kind.namespaced)


def _client_config(installation: Installation) -> webhook_manifests.ClientConfig:
    service = {"namespace": installation.namespace, "name": installation.webhook_name, "port": _SERVICE_PORT}
    return lambda path: {"service": {**service, "path": path}}


def _ca_injection(installation: Installation) -> Raw:
    """Return the metadata that makes cert-manager write an object's `caBundle`, if it is used."""
    if installation.webhook_certs is not Certificates.CERT_MANAGER:
        return {}
    return {"annotations": {"cert-manager.io/inject-ca-from": f"{installation.namespace}/{installation.webhook_name}"}}
