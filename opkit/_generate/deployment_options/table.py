"""
List the deployment options, in the order of the help and of the container's arguments.

A record with `setting`, `is_argument` and `helm` takes a value from the flag, `[tool.opkit]` or the chart to the
operator's settings, without any other code.
"""

import ipaddress
import re

import click

from opkit._core.api import namespace_patterns
from opkit._core.config.operator_name import lease_name
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate.deployment_options.record import BOOLEAN, COUNT, LABEL, SUBDOMAIN, HelmValue, Option, matching

REVIEWED = "kubernetes"
"""The value of `--metrics-token` and `--ui-token` that selects TokenReview. `./kubernetes` is a file of that name."""

SELF_SIGNED = "auto"
"""The value of `opkit run --metrics-tls` that makes the operator generate a certificate."""

_MODES = [mode.word for mode in LeaderElectionMode if mode is not LeaderElectionMode.CUSTOM]
_ISSUERS = ["auto", "cert-manager"]
_GLOB = r"[-a-z0-9*?!\[\]]"
# `a,b` would count as one name.
_WATCHED = rf"{LABEL}|{_GLOB}*[*?!\[]{_GLOB}*|({_GLOB}+,)*!{_GLOB}+(,{_GLOB}+)*"
_ROLE_MODES = ["none", "auto", "always"]
_SOURCE = rf"{LABEL}|[0-9a-fA-F:.]+/[0-9]{{1,3}}"
_SOURCES = {"type": "array", "items": matching(_SOURCE)}
_TOKEN_SOURCE = rf"{REVIEWED}|(/\.?[-\w][-.\w]*){{2,}}"
# A Secret that is mounted at one of these directories would hide files that the operator needs.
_IN_USED_DIRECTORY = r"/(app|bin|lib|opt|tmp|usr(/local)?|var|(var/)?run(/secrets)?|etc(/(metrics|webhook)-tls)?)/[^/]+"


def namespace_list(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the namespaces and patterns of a repeatable option, splitting each value at commas."""
    try:
        return namespace_patterns.split(values)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _label_problem(name: str) -> str | None:
    is_valid = not name or re.fullmatch(LABEL, name)  # an empty name selects the default
    return None if is_valid else "is not a valid name: use up to 63 lower-case letters, digits and '-'"


def _lease_problem(name: str) -> str | None:
    return None if lease_name(name) == name else "is not a valid name: use lowercase letters, digits, - and ."


def _source_problem(source: str) -> str | None:
    if not re.fullmatch(_SOURCE, source):
        return "is neither the name of a namespace nor a CIDR; write it as in monitoring or 10.0.0.1/32"
    if "/" in source:
        try:
            ipaddress.ip_network(source)
        except ValueError as error:
            return f"is not a valid CIDR ({error}); write it as in 10.0.0.0/24"
    return None


def _token_problem(source: str) -> str | None:
    if re.fullmatch(_TOKEN_SOURCE, source, re.ASCII) and not re.fullmatch(_IN_USED_DIRECTORY, source):
        return None
    return (
        "is neither `kubernetes` nor an absolute path in a directory of its own, at which a Secret can be mounted; "
        "write it as in /etc/metrics-token/token"
    )


def _certificate_problem(folder: str) -> str | None:
    return "is not a mount path; --metrics-token alone selects that certificate" if folder == SELF_SIGNED else None


def _split_at_commas(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(item.strip() for value in values for item in value.split(",")))


NAME = Option(
    "name",
    str,
    "The operator's name in the cluster.  [default: the resource name plus -operator]",
    check=_label_problem,
    field="name",
    affects_rbac=True,
)
OPERATOR_NAMESPACE = Option(
    "operator-namespace",
    str,
    "The namespace that the operator runs in.  [default: its name plus -system]",
    parameter="namespace",
    click_arguments={"metavar": "NS"},
    check=_label_problem,
    field="namespace",
    affects_rbac=True,
)
WATCH_NAMESPACE = Option(
    "watch-namespace",
    list,
    "Namespaces or patterns to watch, separated by commas. May be repeated.",
    short="-n",
    parameter="served",
    click_arguments={"metavar": "NS", "callback": namespace_list},
    field="served",
    affects_rbac=True,
    is_argument=True,
    helm=HelmValue(
        "watchNamespaces",
        {"type": "array", "uniqueItems": True, "items": matching(_WATCHED)},
        [],
        'One name in each item, or a pattern such as "team-*" or "team-*,!*-test". Empty for all namespaces.\n'
        "An exclusion belongs into the item that it narrows.\n"
        "The operator gets a Role in each named namespace, which must exist, and otherwise a ClusterRole.",
    ),
)
ALL_NAMESPACES = Option(
    "all-namespaces",
    bool,
    "Watch all namespaces (the default).",
    short="-A",
    parameter="clusterwide",
    affects_rbac=True,
)
_MODE_HELP = "The leader election mode: none, single (one leader) or sharded (the objects are divided among replicas)."
LEADER_ELECTION = Option(
    "leader-election",
    str,
    f"{_MODE_HELP}  [default: single, with one replica]",
    parameter="mode",
    click_arguments={"type": click.Choice(_MODES)},
    field="election",
    affects_rbac=True,
    setting="leader_election.mode",
    run_help=_MODE_HELP,
    is_argument=True,
    needs_election=True,
    helm=HelmValue(
        "leaderElection.mode",
        {"enum": _MODES},
        "none",
        "none, single (one leader), or sharded (the replicas shard the objects).\n"
        "With none, two pods can reconcile one object after an eviction.\n"
        "`helm upgrade` stops the old pods when this changes. With `helm template`, first upgrade to replicaCount: 0.",
    ),
)
LEASE = Option(
    "lease",
    str,
    "The name of the leader election Lease.  [default: the operator's name]",
    click_arguments={"metavar": "NAME"},
    check=_lease_problem,
    field="lease",
    affects_rbac=True,
    setting="leader_election.lease_name",
    run_help="The name of the leader election Lease.",
    is_argument=True,
    needs_election=True,
    helm=HelmValue(
        "leaderElection.leaseName", matching(f"({SUBDOMAIN})?"), "", "Empty for the Deployment's name and namespace."
    ),
)
LEASE_NAMESPACE = Option(
    "lease-namespace",
    str,
    "The Lease's namespace.  [default: that of the operator's pod]",
    click_arguments={"metavar": "NS"},
    check=_label_problem,
    affects_rbac=True,
    setting="leader_election.lease_namespace",
    is_argument=True,
    needs_election=True,
    helm=HelmValue("leaderElection.leaseNamespace", matching(f"({LABEL})?"), "", variable="leaseNamespace"),
)
WEBHOOK_CERTS = Option(
    "webhook-certs",
    str,
    "What issues the webhooks' certificate: the operator itself, or cert-manager.",
    click_arguments={"type": click.Choice(_ISSUERS), "default": "auto", "show_default": True},
    field="webhook_certs",
    affects_rbac=True,
    helm=HelmValue(
        "webhooks.certificates",
        {"enum": _ISSUERS},
        "auto",
        "What issues the certificate, if the operator has webhooks: auto (the operator itself), or cert-manager.",
    ),
)
IGNORE_KOPF_HANDLERS = Option(
    "ignore-kopf-handlers",
    bool,
    "Run only opkit's handlers, and skip those of kopf.",
    affects_rbac=True,
    setting="ignore_kopf_handlers",
)
IMAGE = Option(
    "image",
    str,
    "The operator's container image.  [default: the operator's name]",
    field="image",
    helm=HelmValue("image.repository", matching(r"([^\s@]*/)?[^\s@/:]+"), "", "Without the tag."),
)
REPLICAS = Option(
    "replicas",
    int,
    "The number of Pods. The default is two with --leader-election or only webhooks, and otherwise one.",
    click_arguments={"type": click.IntRange(min=1), "metavar": "N"},
    field="replica_count",
    helm=HelmValue(
        "replicaCount", COUNT, 1, "Pods. More than one needs leader election, unless the operator has only webhooks."
    ),
)
DISRUPTION_BUDGET = Option(
    "disruption-budget",
    bool,
    "Include the PodDisruptionBudget of several replicas, which needs Kubernetes 1.27. By default, it is in a "
    "file that the kustomization does not list, and a chart includes it where it works.",
    click_arguments={"default": None},
    field="disruption_budget",
    helm=HelmValue(
        "podDisruptionBudget.enabled",
        BOOLEAN,
        True,
        "Evict one of several replicas at a time. It needs Kubernetes 1.27, and is omitted if the pods already have a "
        "budget.",
    ),
)
MONITORING = Option(
    "monitoring",
    bool,
    "Include the ServiceMonitor and the PrometheusRule.",
    parameter="monitored",
    helm=HelmValue(
        "monitoring.enabled",
        BOOLEAN,
        False,
        "Create a Service, a ServiceMonitor and a PrometheusRule, for the Prometheus operator.",
    ),
)
METRICS_TLS = Option(
    "metrics-tls",
    str,
    "Serve metrics over HTTPS, with a certificate mounted at this path.",
    click_arguments={"metavar": "DIR"},
    check=_certificate_problem,
    field="metrics_tls",
    helm=HelmValue(
        "monitoring.tls",
        BOOLEAN,
        False,
        "Serve metrics over HTTPS. Create the Secret <Deployment's name>-metrics-tls with tls.crt, tls.key and ca.crt.",
    ),
)
METRICS_TOKEN = Option(
    "metrics-token",
    str,
    "Serve metrics over HTTPS, and require a bearer token: `kubernetes` for a cluster token, or the path at which to "
    "mount the token in the Secret NAME-metrics-token. Empty for none.",
    click_arguments={"metavar": "FILE|kubernetes"},
    check=_token_problem,
    field="metrics_token",
    affects_rbac=True,
    is_argument=True,
    helm=HelmValue(
        "monitoring.token",
        {**matching(f"({_TOKEN_SOURCE})?"), "not": matching(_IN_USED_DIRECTORY)},
        "",
        "Require a token for the metrics: kubernetes for a cluster token, which needs ClusterRoles, or a path such as\n"
        "/etc/metrics-token/token for the key `token` of your Secret <Deployment's name>-metrics-token.\n"
        "The Secret is mounted over the path's directory, which can't be one that is in use, such as /etc or /tmp.\n"
        "Both use HTTPS. Without tls, the certificate is self-signed, and Prometheus does not verify it.",
    ),
    when_dropped="serves its metrics without authentication",
)
NO_CREATE_NAMESPACE = Option("no-create-namespace", bool, "Omit the Namespace, because it already exists.")
USER_ROLES = Option(
    "user-roles",
    str,
    "Add viewer and editor ClusterRoles for the operator's own kinds. With auto, they are applied separately if "
    "--watch-namespace has only names.  [default: none]",
    click_arguments={"type": click.Choice(_ROLE_MODES)},
    helm=HelmValue(
        "userRoles.mode",
        {"enum": ["", *_ROLE_MODES]},
        "",
        "Create viewer and editor ClusterRoles for the operator's own kinds: none, always, or auto, which omits them\n"
        "if watchNamespaces has only names. Empty for none, unless they are aggregated.",
    ),
    when_dropped="has no viewer and editor roles",
)
AGGREGATE_ROLES = Option(
    "aggregate-roles",
    bool,
    "Include the user roles, and aggregate those of namespaced kinds into the built-in roles view, edit and admin.",
    helm=HelmValue(
        "userRoles.aggregate",
        BOOLEAN,
        False,
        "Create them unless the mode is none, and aggregate those of namespaced kinds into view, edit and admin.",
    ),
    when_dropped="adds nothing to the roles view, edit and admin",
)
OWN_CRD = Option(
    "own-crd",
    list,
    "A CRD that you write yourself, and whose kind gets user roles. May be repeated.",
    click_arguments={"metavar": "PLURAL.GROUP", "callback": _split_at_commas},
)
NETWORK_POLICY = Option(
    "network-policy",
    bool,
    "Include a NetworkPolicy that admits only probes, metrics requests, webhook calls and other replicas.",
    click_arguments={"default": None},
    helm=HelmValue(
        "networkPolicy.enabled",
        BOOLEAN,
        False,
        "Admit only probes, metrics requests, webhook calls and other replicas. Egress is not restricted.",
    ),
    when_dropped="has no NetworkPolicy",
)
METRICS_FROM = Option(
    "metrics-from",
    list,
    "A source that the NetworkPolicy admits to the metrics, besides the operator's namespace. May be repeated.",
    click_arguments={"metavar": "NS|CIDR", "callback": _split_at_commas},
    check=_source_problem,
    helm=HelmValue(
        "networkPolicy.metricsFrom",
        _SOURCES,
        [],
        "Namespaces and CIDRs that can read the metrics, besides the release's namespace.",
    ),
    when_dropped="has no list of sources for its metrics port",
)
WEBHOOK_FROM = Option(
    "webhook-from",
    list,
    "A source of the API server's calls, to which the NetworkPolicy limits the webhook port. May be repeated.  "
    "[default: any]",
    click_arguments={"metavar": "NS|CIDR", "callback": _split_at_commas},
    check=_source_problem,
    helm=HelmValue(
        "networkPolicy.webhookFrom",
        _SOURCES,
        [],
        "Namespaces and CIDRs from which the API server calls the webhooks. Empty leaves that port open to all.",
    ),
    when_dropped="accepts webhook calls from any source",
)

OPTIONS = [record for record in list(globals().values()) if isinstance(record, Option)]
