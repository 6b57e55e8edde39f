"""Generate the NetworkPolicy that limits who can connect to the operator's pods."""

from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.record import Option
from opkit._generate.deployment_options.table import METRICS_FROM, MONITORING, NETWORK_POLICY, WEBHOOK_FROM
from opkit._generate.manifests.workload import HEALTH_PORT, METRICS_PORT, WEBHOOK_PORT
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.webhook_manifests import NAMESPACE_LABEL

_SOURCES = {METRICS_PORT: METRICS_FROM, WEBHOOK_PORT: WEBHOOK_FROM}


def policy(installation: Installation) -> Raw:
    """Return the NetworkPolicy. It does not restrict egress."""

    def peers(option: Option) -> list[Raw]:
        sources = installation.value(option) or ()
        return [address_peer(source) if "/" in source else namespace_peer(source) for source in sources]

    ingress = [
        # Replicas forward triggers to each other, on a port that the user chooses.
        {"from": [{"podSelector": {"matchLabels": installation.selector}}]},
        # No selector matches the kubelet or the API server, so their ports are open by default.
        _rule(HEALTH_PORT, []),
        _rule(METRICS_PORT, [{"podSelector": {}}, *peers(METRICS_FROM)]),
    ]
    if installation.webhook_certs is not None:
        ingress.append(_rule(WEBHOOK_PORT, peers(WEBHOOK_FROM)))
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        # A policy that the user has written is likely to have the operator's name.
        "metadata": {**installation.metadata(installation.namespace), "name": f"{installation.name}-ports"},
        "spec": {"podSelector": {"matchLabels": installation.selector}, "policyTypes": ["Ingress"], "ingress": ingress},
    }


def _rule(port: int, peers: list[Raw]) -> Raw:
    return {"ports": [{"port": port, "protocol": "TCP"}], **({"from": peers} if peers else {})}


def address_peer(cidr: str) -> Raw:
    return {"ipBlock": {"cidr": cidr}}


def namespace_peer(name: str) -> Raw:
    return {"namespaceSelector": {"matchLabels": {NAMESPACE_LABEL: name}}}


def configurable_rules(manifest: Raw) -> Iterator[tuple[Option, Raw]]:
    """Yield each option that names sources, with its rule in a generated policy."""
    for rule in manifest["spec"]["ingress"]:
        yield from ((_SOURCES[port["port"]], rule) for port in rule.get("ports", ()) if port["port"] in _SOURCES)


def sources_of(rule: Raw) -> list[str]:
    """Return the CIDRs and namespaces that a generated rule names."""
    return [
        peer["ipBlock"]["cidr"] if "ipBlock" in peer else peer["namespaceSelector"]["matchLabels"][NAMESPACE_LABEL]
        for peer in rule.get("from", ())
        if "podSelector" not in peer
    ]


def notes(plan: Plan, installation: Installation) -> Iterator[str]:
    """Yield a line for each port that the policy leaves open or closes against the user's likely expectation."""
    if not installation.value(NETWORK_POLICY):
        return
    if installation.value(MONITORING) and not installation.value(METRICS_FROM):
        yield (
            "the NetworkPolicy admits only the operator's namespace to the metrics; if Prometheus runs in another "
            "one, name it with --metrics-from"
        )
    if plan.has_webhooks and not installation.value(WEBHOOK_FROM):
        yield (
            "the NetworkPolicy leaves the webhook port open to all; to restrict it, name the API server's addresses "
            "with --webhook-from"
        )
    if any(handler.kind in ("validate", "mutate") for handler in plan.kopf_handlers):
        yield "the NetworkPolicy has no rule for kopf's webhook server; open its port with a second policy"
