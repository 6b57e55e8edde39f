"""Build a chart's templates from the operator's manifests under each combination of its values."""

import dataclasses
import importlib.resources
import itertools
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.installation import Certificates, Installation
from opkit._generate.deployment_options.record import Option
from opkit._generate.helm import merging
from opkit._generate.helm.connections import CHART, EACH_WATCHED, PLAIN_ARGUMENTS, WATCHED, field, with_values
from opkit._generate.helm.merging import Block, Case, variable
from opkit._generate.kinds import Kinds
from opkit._generate.manifests.manifests import (
    DEFINITIONS,
    DISRUPTION_BUDGET,
    MONITORING,
    NETWORK_POLICY,
    RBAC,
    USER_ROLES,
    Manifests,
    Part,
)
from opkit._generate.manifests.monitoring import reader_role
from opkit._generate.manifests.roles import account, policy_rules, roles
from opkit._generate.rbac.rules import RoleScope, Rule
from opkit._registry.plan.plan import Plan

RulesOf = Callable[[Installation], dict[RoleScope, list[Rule]]]

_VARIED = {option: option.helm for option in table.OPTIONS if option.helm and option.helm.variable}

# Every variant has these options. `with_values` and `_switchable` make their results depend on the values.
_FIXED: dict[Option, Any] = {
    **dict.fromkeys([*PLAIN_ARGUMENTS, table.AGGREGATE_ROLES, table.NETWORK_POLICY], True),
    table.USER_ROLES: "always",
    table.METRICS_FROM: (),
    table.WEBHOOK_FROM: (),
    # `helm uninstall` would delete it with its contents. `helm install --create-namespace` creates it.
    table.NO_CREATE_NAMESPACE: True,
}

_TOKEN = f'{table.METRICS_TOKEN.expression} | default ""'

# The option's value for each result of $tokenSource.
_TOKEN_SOURCES = {"": None, table.REVIEWED: table.REVIEWED, "file": f"{variable('tokenDir')}/{variable('tokenFile')}"}

_VARIABLES = {
    "userRoles": f'{table.USER_ROLES.expression} | default ""',
    "name": f'include "{CHART}.fullname" $',
    "namespace": "$.Release.Namespace",
    "roleName": f'include "{CHART}.roleName" $',
    "webhookName": f'include "{CHART}.webhookName" $',
    "account": f'include "{CHART}.serviceAccountName" $',
    "lease": f'include "{CHART}.leaseName" $',
    **{str(value.variable): f"$.Values.{value.path}" for value in _VARIED.values()},
    "watchScope": f'include "{CHART}.watchScope" $',
    "metricsService": f'include "{CHART}.metricsServiceName" $',
    "tokenSource": f'regexReplaceAll "^/.*" ({_TOKEN}) "file"',
    "tokenDir": f"{_TOKEN} | dir",
    "tokenFile": f"{_TOKEN} | base",
    "extraEnv": f'include "{CHART}.extraEnvNames" $ | fromJson',
}


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class _Release(Installation):
    """Describe an installation whose names are template variables. `_helpers.tpl` computes them."""

    watch_scope: str = "all"
    has_system_namespace: bool = False

    @property
    def is_in_kube_system(self) -> bool:
        return self.has_system_namespace

    @property
    def metrics_service(self) -> str:
        return variable("metricsService")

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
    modes = [LeaderElectionMode.NONE, LeaderElectionMode.SINGLE, LeaderElectionMode.SHARDED]
    needs_one_leader = plan.kopf_handlers or plan.tasks or plan.has_wildcards
    return modes[:1] if installation.has_only_webhooks else modes[:2] if needs_one_leader else modes


def templates(chart: str, plan: Plan, installation: Installation, kinds: Kinds, rules_of: RulesOf) -> dict[str, str]:
    """Return the text of each template of the chart with this name, by its path below `templates`."""
    releases = dict(_releases(plan, installation))
    files: dict[str, dict[Case, list[Raw | Block]]] = {}
    for case, release in releases.items():
        for name, objects in Manifests(plan, release, {}, kinds).objects(Part.ALL, monitored=True).items():
            files.setdefault(name, {})[case] = [_document(manifest) for manifest in objects]
    found = {name: _switchable(name, merging.documents(variants)) for name, variants in files.items()}
    found[RBAC] = _rbac(next(iter(releases.values())))
    found = {name: _with_variables(text) for name, text in found.items()}
    found[RBAC] = _permissions(releases, rules_of) + found[RBAC]
    helpers = importlib.resources.files(__package__).joinpath("_helpers.tpl").read_text(encoding="utf-8")
    found["_helpers.tpl"] = helpers.replace("CHART", CHART)
    return {name: text.replace(CHART, chart) for name, text in found.items()}


def _releases(plan: Plan, installation: Installation) -> Iterator[tuple[Case, _Release]]:
    """Yield an installation for each combination of the values that change the structure of the manifests."""
    choices: dict[str, list[Any]] = {
        "$watchScope": ["all", "names", "patterns"],
        "$.Values.leaderElection.mode": [mode.word for mode in election_modes(plan, installation)],
        **{f"${value.variable}": [False, True] for value in _VARIED.values()},
        "$.Values.webhooks.certificates": list(Certificates) if plan.has_webhooks else [None],
        "$.Values.monitoring.tls": [False, True],
        "$tokenSource": list(_TOKEN_SOURCES),
        '(eq $namespace "kube-system")': [False, True] if plan.webhooks else [False],
    }
    for values in itertools.product(*choices.values()):
        scope, election, *are_set, certificates, has_tls, token_source, has_system_namespace = values
        options = {**installation.options, **_FIXED}
        for (option, value), is_set in zip(_VARIED.items(), are_set, strict=True):
            options[option] = variable(str(value.variable)) if is_set else None
        release = _Release(
            name=variable("name"),
            namespace=variable("namespace"),
            image=installation.image,
            handlers=installation.handlers,
            served=() if scope == "all" else (WATCHED,),
            watch_scope=scope,
            has_system_namespace=has_system_namespace,
            election=LeaderElectionMode(election),
            lease=variable("lease"),
            metrics_tls=(installation.metrics_tls or "/etc/metrics-tls") if has_tls else None,
            metrics_token=_TOKEN_SOURCES[token_source],
            options=options,
            webhook_certs=certificates,
            has_only_webhooks=installation.has_only_webhooks,
        )
        yield tuple(zip(choices, values, strict=True)), release


def _document(manifest: Raw) -> Raw | Block:
    connected = with_values(manifest)
    return Block(f'if include "{CHART}.hasLease" $', [connected]) if manifest["kind"] == "Lease" else connected


def _switchable(name: str, text: str) -> str:
    conditions = {
        DEFINITIONS: "$.Values.crds.enabled",
        MONITORING: "$.Values.monitoring.enabled",
        DISRUPTION_BUDGET: f'include "{CHART}.hasDisruptionBudget" $',
        NETWORK_POLICY: table.NETWORK_POLICY.expression,
        USER_ROLES: 'or (eq $userRoles "always") (and (eq $userRoles "auto") (ne $watchScope "names")) '
        f'(and (ne $userRoles "none") {table.AGGREGATE_ROLES.expression})',
    }
    condition = conditions.get(name.partition("/")[0])
    return f"{{{{- if {condition} }}}}\n{text}{{{{- end }}}}\n" if condition else text


def _with_variables(text: str) -> str:
    used = {name: value for name, value in _VARIABLES.items() if re.search(rf'\{{\{{(?! ")[^{{}}]*\${name}\b', text)}
    return "".join(f"{{{{- ${name} := {value} }}}}\n" for name, value in used.items()) + text


def _permissions(releases: Mapping[Case, _Release], rules_of: RulesOf) -> str:
    """Return the named template that lists the RBAC rules with their namespaces."""

    def listed(release: _Release) -> Iterator[Raw | Block]:
        for scope, rules in rules_of(release).items():
            found = [{"namespace": scope, **one} if scope else one for one in policy_rules(rules)]
            yield from [Block(EACH_WATCHED, found)] if scope == WATCHED else found

    text = merging.sequence({case: list(listed(release)) for case, release in releases.items()})
    return (
        "{{- /* The operator's RBAC rules. Those without a namespace are for its ClusterRole. */}}\n"
        f'{{{{- define "{CHART}.permissions" }}}}\n{_with_variables(text)}{{{{- end }}}}\n\n'
    )


def _rbac(release: _Release) -> str:
    """Return the template of the ServiceAccount, each namespace's role and binding, and the metrics reader role."""
    variants: dict[Case, list[Raw]] = {}
    for scope in (None, variable("scope")):
        role, binding = map(with_values, roles(release, {scope: []}))
        variants[(("$scope", scope is not None),)] = [role | {"rules": field("rules", "$rules")}, binding]
    reader = Block(f'if eq $tokenSource "{table.REVIEWED}"', [with_values(reader_role(release))])
    return (
        "{{- if $.Values.serviceAccount.create }}\n"
        f"{merging.documents({(): [with_values(account(release))]})}"
        "{{- end }}\n"
        f'{{{{- range $scope, $rules := include "{CHART}.rulesByNamespace" $ | fromJson }}}}\n'
        f"{merging.documents(variants)}"
        "{{- end }}\n"
        f"{merging.documents({(): [reader]})}"
    )
