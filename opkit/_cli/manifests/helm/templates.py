"""Build a chart's templates from the operator's manifests, and connect them to the chart's values."""

from __future__ import annotations

import dataclasses
import importlib.resources
import itertools
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from opkit._cli.manifests.helm import merging
from opkit._cli.manifests.helm.merging import Case, Code, Repeated, variable
from opkit._cli.manifests.installation import Certificates, Installation
from opkit._cli.manifests.kinds import Kinds
from opkit._cli.manifests.manifests import DEFINITIONS, MONITORING, RBAC, Manifests, Part
from opkit._cli.manifests.roles import account, policy_rules, roles
from opkit._cli.manifests.rules import RoleScope, Rule
from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._registry.plan.plan import Plan

RulesOf = Callable[[Installation], dict[RoleScope, list[Rule]]]

KEEP = {"helm.sh/resource-policy": "keep"}

# Stands for the chart's name in template code. Named templates are global, so they need a prefix.
_CHART = variable("chart")

_VARIABLES = {
    "name": f'include "{_CHART}.fullname" $',
    "namespace": "$.Release.Namespace",
    "roleName": f'include "{_CHART}.roleName" $',
    "webhookName": f'include "{_CHART}.webhookName" $',
    "account": f'include "{_CHART}.serviceAccountName" $',
    "lease": f'$.Values.leaderElection.leaseName | default (include "{_CHART}.fullname" $)',
    "leaseNamespace": "$.Values.leaderElection.leaseNamespace",
    "watchScope": f'include "{_CHART}.watchScope" $',
}

_WATCHED = variable("watched")
_EACH_WATCHED = "$watched := $.Values.watchNamespaces"


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _Release(Installation):
    """Describe an installation whose names are template variables. `_helpers.tpl` computes them."""

    watch_scope: str = "all"

    @property
    def role_name(self) -> str:
        return variable("roleName")

    @property
    def webhook_name(self) -> str:
        return variable("webhookName")

    @property
    def account_name(self) -> str:
        return variable("account")

    @property
    def has_patterns(self) -> bool:
        return self.watch_scope == "patterns"


def election_modes(plan: Plan, installation: Installation) -> list[LeaderElectionMode]:
    """Return the leader election modes with which an operator can run."""
    modes = [LeaderElectionMode.NONE, LeaderElectionMode.SINGLE, LeaderElectionMode.SHARDED]
    return modes[:1] if installation.has_only_webhooks else modes[:2] if plan.kopf_handlers else modes


def templates(chart: str, plan: Plan, installation: Installation, kinds: Kinds, rules_of: RulesOf) -> dict[str, str]:
    """Return the text of each template of the chart with this name, by its path below `templates`."""
    releases = dict(_releases(plan, installation))
    files: dict[str, dict[Case, list[Raw]]] = {}
    for case, release in releases.items():
        for name, objects in Manifests(plan, release, {}, kinds).objects(Part.ALL, monitored=True).items():
            files.setdefault(name, {})[case] = [_with_values(one) for one in objects]
    found = {name: _switchable(name, merging.documents(variants)) for name, variants in files.items()}
    found[RBAC] = _rbac(next(iter(releases.values())))
    found = {name: _with_variables(text) for name, text in found.items()}
    found[RBAC] = _permissions(releases, rules_of) + found[RBAC]
    helpers = importlib.resources.files(__package__).joinpath("_helpers.tpl").read_text(encoding="utf-8")
    found["_helpers.tpl"] = helpers.replace("CHART", _CHART)
    return {name: text.replace(_CHART, chart) for name, text in found.items()}


def _releases(plan: Plan, installation: Installation) -> Iterator[tuple[Case, _Release]]:
    """Yield an installation for each combination of the values that change the structure of the manifests."""
    choices: dict[str, list[Any]] = {
        "$watchScope": ["all", "names", "patterns"],
        "$.Values.leaderElection.mode": [mode.word for mode in election_modes(plan, installation)],
        "$leaseNamespace": [False, True],
        "$.Values.webhooks.certificates": list(Certificates) if plan.has_webhooks else [None],
        "$.Values.monitoring.tls": [False, True],
    }
    for values in itertools.product(*choices.values()):
        scope, election, has_lease_namespace, certificates, has_tls = values
        release = _Release(
            name=variable("name"),
            namespace=variable("namespace"),
            image=installation.image,
            handlers=installation.handlers,
            served=() if scope == "all" else (_WATCHED,),
            watch_scope=scope,
            election=LeaderElectionMode(election),
            lease=variable("lease"),
            lease_namespace=variable("leaseNamespace") if has_lease_namespace else None,
            metrics_tls=(installation.metrics_tls or "/etc/metrics-tls") if has_tls else None,
            # `helm uninstall` would delete it with its contents. `helm install --create-namespace` creates it.
            create_namespace=False,
            webhook_certs=certificates,
            has_only_webhooks=installation.has_only_webhooks,
            has_legacy_image=installation.has_legacy_image,
        )
        yield tuple(zip(choices, values, strict=True)), release


def _switchable(name: str, text: str) -> str:
    switch = "crds" if name.startswith(f"{DEFINITIONS}/") else "monitoring" if name == MONITORING else None
    return f"{{{{- if $.Values.{switch}.enabled }}}}\n{text}{{{{- end }}}}\n" if switch else text


def _with_variables(text: str) -> str:
    """Return a template, preceded by the declarations of the variables that it uses."""
    used = {name: value for name, value in _VARIABLES.items() if re.search(rf'\{{\{{(?! ")[^{{}}]*\${name}\b', text)}
    return "".join(f"{{{{- ${name} := {value} }}}}\n" for name, value in used.items()) + text


def _permissions(releases: Mapping[Case, _Release], rules_of: RulesOf) -> str:
    """Return the named template that lists the RBAC rules with their namespaces."""

    def listed(release: _Release) -> Iterator[Raw | Repeated]:
        for scope, rules in rules_of(release).items():
            found = [{"namespace": scope, **one} if scope else one for one in policy_rules(rules)]
            yield from [Repeated(_EACH_WATCHED, found)] if scope == _WATCHED else found

    text = merging.sequence({case: list(listed(release)) for case, release in releases.items()})
    return (
        "{{- /* The operator's RBAC rules. Those without a namespace are for its ClusterRole. */}}\n"
        f'{{{{- define "{_CHART}.permissions" }}}}\n{_with_variables(text)}{{{{- end }}}}\n\n'
    )


def _rbac(release: _Release) -> str:
    """Return the template of the ServiceAccount, and of a role and its binding for each namespace with permissions."""
    variants: dict[Case, list[Raw]] = {}
    for scope in (None, variable("scope")):
        role, binding = map(_with_values, roles(release, {scope: []}))
        variants[(("$scope", scope is not None),)] = [role | {"rules": _block("rules", "$rules")}, binding]
    return (
        "{{- if $.Values.serviceAccount.create }}\n"
        f"{merging.documents({(): [_with_values(account(release))]})}"
        "{{- end }}\n"
        f'{{{{- range $scope, $rules := include "{_CHART}.rulesByNamespace" $ | fromJson }}}}\n'
        f"{merging.documents(variants)}"
        "{{- end }}\n"
    )


def _with_values(manifest: Raw) -> Raw:
    """Return a manifest with Helm's labels, and with template code for the fields that the chart's values set."""
    kind, metadata = manifest["kind"], dict(manifest["metadata"])
    if "labels" in metadata:
        metadata["labels"] = {"": Code(f'{{{{- include "{_CHART}.labels" $ | nindent @ }}}}')}
    if kind == "CustomResourceDefinition":
        metadata["annotations"] = {**KEEP, **metadata["annotations"]}
    elif kind == "ServiceAccount":
        metadata |= _optional("annotations", "serviceAccount.annotations")
    elif kind in ("ServiceMonitor", "PrometheusRule"):
        metadata["labels"]["more"] = _more("monitoring.labels")
    elif kind == "Deployment":
        _connect_deployment(manifest["spec"])
    for webhook in manifest.get("webhooks", ()):
        for requirement in webhook.get("namespaceSelector", {}).get("matchExpressions", ()):
            _connect_namespaces(requirement)
    return {**manifest, "metadata": metadata}


def _connect_deployment(spec: Raw) -> None:
    spec["replicas"] = Code("replicas: {{ int $.Values.replicaCount }}")
    metadata, pod = spec["template"]["metadata"], spec["template"]["spec"]
    metadata["labels"] = {
        **metadata["labels"],
        "instance": Code("app.kubernetes.io/instance: {{ quote $.Release.Name }}"),
        "more": _more("podLabels"),
    }
    metadata |= _optional("annotations", "podAnnotations")
    grace = "terminationGracePeriodSeconds"
    pod[grace] = Code(f"{grace}: {{{{ int $.Values.{grace} }}}}")
    pod |= _optional("securityContext", "podSecurityContext")
    pod["volumes"].append(_more("volumes"))
    for key in ("imagePullSecrets", "nodeSelector", "affinity", "tolerations", "topologySpreadConstraints"):
        pod |= _optional(key, key)
    pod |= _optional("priorityClassName", "priorityClassName")
    (container,) = pod["containers"]
    container["image"] = Code(f'image: {{{{ include "{_CHART}.image" $ | quote }}}}')
    container["args"] = [Repeated(_EACH_WATCHED, [one]) if _WATCHED in one else one for one in container["args"]]
    container["env"].append(_more("extraEnv"))
    container["volumeMounts"].append(_more("volumeMounts"))
    container |= _optional("resources", "resources") | _optional("securityContext", "securityContext")
    container |= _optional("imagePullPolicy", "image.pullPolicy")


def _connect_namespaces(requirement: Raw) -> None:
    """Make a requirement of a namespace selector list the release's namespaces, sorted and without duplicates."""
    names, own = requirement.get("values", ()), variable("namespace")
    if _WATCHED in names:
        requirement["values"] = _block("values", "(sortAlpha $.Values.watchNamespaces)")
    elif own in names:
        listed = " ".join("$namespace" if one == own else f'"{one}"' for one in names)
        requirement["values"] = _block("values", f"(list {listed} | uniq | sortAlpha)")


def _block(key: str, expression: str) -> Code:
    return Code(f"{key}:\n  {{{{- toYaml {expression} | nindent @ }}}}")


def _optional(key: str, value: str) -> Raw:
    """Return a field that is rendered from a value, unless that is empty."""
    return {key: Code(f"{{{{- with $.Values.{value} }}}}\n{_block(key, '.').text}\n{{{{- end }}}}")}


def _more(value: str) -> Code:
    """Return the code that adds a value's items to a list or a map."""
    return Code(f"{{{{- with $.Values.{value} }}}}\n{{{{- toYaml . | nindent @ }}}}\n{{{{- end }}}}")
