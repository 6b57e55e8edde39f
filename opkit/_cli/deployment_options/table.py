"""
List the deployment options, in the order of the help and of the container's arguments.

A record with `setting`, `is_argument` and `helm` takes a value from the flag, `[tool.opkit]` or the chart to the
operator's settings, without any other code.
"""

from __future__ import annotations

import re

import click

from opkit._cli.deployment_options.record import BOOLEAN, COUNT, LABEL, SUBDOMAIN, HelmValue, Option, matching
from opkit._cli.namespaces import namespace_list
from opkit._core.config.operator_name import lease_name
from opkit._core.config.settings import LeaderElectionMode

_MODES = [mode.word for mode in LeaderElectionMode if mode is not LeaderElectionMode.CUSTOM]
_ISSUERS = ["auto", "cert-manager"]
_GLOB = r"[-a-z0-9*?!\[\]]"
# `a,b` would count as one name.
_WATCHED = rf"{LABEL}|{_GLOB}*[*?!\[]{_GLOB}*|({_GLOB}+,)*!{_GLOB}+(,{_GLOB}+)*"


def _label_problem(name: str) -> str | None:
    is_valid = not name or re.fullmatch(LABEL, name)  # an empty name selects the default
    return None if is_valid else "is not a valid name: use up to 63 lower-case letters, digits and '-'"


def _lease_problem(name: str) -> str | None:
    return None if lease_name(name) == name else "is not a valid name: use lowercase letters, digits, - and ."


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
LEADER_ELECTION = Option(
    "leader-election",
    str,
    "The leader election mode: none, single (one leader) or sharded (the objects are divided among replicas).",
    parameter="mode",
    click_arguments={"type": click.Choice(_MODES)},
    field="election",
    affects_rbac=True,
    setting="leader_election.mode",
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
    "The number of Pods. The default is two with leader election or only webhooks, and otherwise one.",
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
    field="metrics_tls",
    helm=HelmValue(
        "monitoring.tls",
        BOOLEAN,
        False,
        "Serve metrics over HTTPS. Create the Secret <Deployment's name>-metrics-tls with tls.crt, tls.key and ca.crt.",
    ),
)
NO_CREATE_NAMESPACE = Option("no-create-namespace", bool, "Omit the Namespace, because it already exists.")

OPTIONS = [record for record in list(globals().values()) if isinstance(record, Option)]
