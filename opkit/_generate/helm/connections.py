"""Connect the fields of an operator's manifests to the values of its chart."""

from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.record import Option
from opkit._generate.helm.merging import Block, Code, variable
from opkit._generate.manifests import network_policy
from opkit._generate.manifests.user_roles import AGGREGATE_TO

KEEP = {"helm.sh/resource-policy": "keep"}

CHART = variable("chart")
"""A placeholder for the chart's name in template code. Named templates are global, so they need a prefix."""

WATCHED = variable("watched")
EACH_WATCHED = "range $watched := $.Values.watchNamespaces"

_COMMON_ANNOTATIONS = "($.Values.commonAnnotations | default dict)"

# The options of `opkit run` that the roles or other objects must agree with, and the values that set them all.
_SET_BY_VALUES = {option.key: option.helm.path for option in table.OPTIONS if option.helm and option.affects_rbac}
_SET_BY_VALUES["webhook-service"] = _SET_BY_VALUES[table.WEBHOOK_CERTS.key]

PLAIN_ARGUMENTS = [
    option
    for option in table.OPTIONS
    if option.is_argument and option.helm and not (option.field or option.helm.variable)
]
"""The options that only become an argument, and so need no variant of the manifests."""


def with_values(manifest: Raw) -> Raw:
    """Return a manifest with Helm's labels, and with template code for the fields that the chart's values set."""
    kind = manifest["kind"]
    metadata = dict(manifest["metadata"])
    aggregation = {key: value for key, value in metadata.get("labels", {}).items() if key.startswith(AGGREGATE_TO)}
    if "labels" in metadata:
        metadata["labels"] = {"": Code(f'{{{{- include "{CHART}.labels" $ | nindent @ }}}}')}
    if kind in ("ServiceMonitor", "PrometheusRule"):
        metadata["labels"]["more"] = _more("$.Values.monitoring.labels")
    elif aggregation:
        metadata["labels"]["more"] = Block(f"if {table.AGGREGATE_ROLES.expression}", aggregation)
    elif kind == "NetworkPolicy":
        _connect_sources(manifest)
    elif kind == "Deployment":
        _connect_deployment(manifest["spec"])
    for webhook in manifest.get("webhooks", ()):
        for requirement in webhook.get("namespaceSelector", {}).get("matchExpressions", ()):
            _connect_namespaces(requirement)
    return {**manifest, "metadata": metadata | _annotations(kind, metadata)}


def _annotations(kind: str, metadata: Raw) -> Raw:
    """Return the `annotations` field of an object, in which its own ones take precedence over the common ones."""
    own = metadata.get("annotations", {})
    # Only the operator's account, because these annotations often grant a cloud identity.
    if kind == "ServiceAccount" and metadata["name"] == variable("account"):
        specific = "($.Values.serviceAccount.annotations | default dict)"
        return _optional("annotations", f"mergeOverwrite (deepCopy {_COMMON_ANNOTATIONS}) {specific}")
    if kind == "CustomResourceDefinition":
        own = {**KEEP, **own}
    if not own:
        return _optional("annotations", "$.Values.commonAnnotations")
    keys = " ".join(f'"{key}"' for key in own)
    return {"annotations": {**own, "": _more(f"omit {_COMMON_ANNOTATIONS} {keys}")}}


def _connect_sources(policy: Raw) -> None:
    peer = [
        Block('if contains "/" $source', [network_policy.address_peer(variable("source"))]),
        Block('if not (contains "/" $source)', [network_policy.namespace_peer(variable("source"))]),
    ]
    for option, rule in network_policy.configurable_rules(policy):
        peers = [*rule.get("from", ()), Block(f"range $source := {option.expression}", peer)]
        rule["from"] = peers if "from" in rule else Block(f"if {option.expression}", {"from": peers})


def _connect_deployment(spec: Raw) -> None:
    spec["replicas"] = Code("replicas: {{ int $.Values.replicaCount }}")
    if spec["strategy"]["type"] != "Recreate":
        # `helm template` can't look up the installed pods, so the default election relies on a value.
        is_requested = "(and $.Values.leaderElection.recreate (le (int $.Values.replicaCount) 1))"
        must_recreate = f'(or {is_requested} (include "{CHART}.changesElection" $))'
        spec["strategy"] = {
            "recreate": Block(f"if {must_recreate}", {"type": "Recreate"}),
            "roll": Block(f"if not {must_recreate}", spec["strategy"]),
        }
    metadata = spec["template"]["metadata"]
    metadata["labels"] = {
        **metadata["labels"],
        "instance": Code("app.kubernetes.io/instance: {{ quote $.Release.Name }}"),
        "more": _more("$.Values.podLabels"),
    }
    metadata |= _optional("annotations", "$.Values.podAnnotations")
    _connect_pod(spec["template"]["spec"])


def _connect_pod(pod: Raw) -> None:
    grace = "terminationGracePeriodSeconds"
    pod[grace] = Code(f"{grace}: {{{{ int $.Values.{grace} }}}}")
    pod |= _optional("securityContext", "$.Values.podSecurityContext")
    pod["volumes"].append(_more("$.Values.volumes"))
    if "affinity" in pod:
        default = Block('if not (hasKey ($.Values.affinity | default dict) "podAntiAffinity")', pod["affinity"])
        pod["affinity"] = {"default": default, "more": _more("$.Values.affinity")}
    else:
        pod |= _optional("affinity", "$.Values.affinity")
    for key in ("imagePullSecrets", "nodeSelector", "tolerations", "topologySpreadConstraints", "priorityClassName"):
        pod |= _optional(key, f"$.Values.{key}")
    (container,) = pod["containers"]
    container["image"] = Code(f'image: {{{{ include "{CHART}.image" $ | quote }}}}')
    container["args"] = [item for argument in container["args"] for item in _connect_argument(argument)]
    container["env"] = [Block(f"if not {_is_in_extra_env([item['name']])}", [item]) for item in container["env"]]
    container["env"].append(_more("$.Values.extraEnv"))
    container["volumeMounts"].append(_more("$.Values.volumeMounts"))
    for key in ("resources", "securityContext"):
        container |= _optional(key, f"$.Values.{key}")
    container |= _optional("imagePullPolicy", "$.Values.image.pullPolicy")


def _connect_argument(argument: str) -> Iterator[str | Block]:
    """Yield the template of an argument of `opkit run`, which must not hide its variable in `extraEnv`."""
    if not argument.startswith("--"):
        yield argument
        return
    option = argument.removeprefix("--").partition("=")[0]
    name = _variable_of(option)
    item = next((_plain_argument(record) for record in PLAIN_ARGUMENTS if record.key == option), argument)
    if value := _SET_BY_VALUES.get(option):
        message = f"extraEnv cannot set {name}, because other objects depend on that option; set {value} instead"
        yield Block(f"if {_is_in_extra_env([name])}", [Code(f'{{{{- fail "{message}" }}}}')])
        yield Block(EACH_WATCHED, [argument]) if WATCHED in argument else item
    else:
        overridden_by = [_variable_of("watch-namespace")] if option == "all-namespaces" else []
        yield Block(f"if not {_is_in_extra_env([name, *overridden_by])}", [item])


def _plain_argument(option: Option) -> Block:
    """Return the template of an argument that is omitted if its value is empty. The number 0 is not."""
    value = option.expression
    if option.value_type is bool:
        return Block(f"if {value}", option.arguments(True))
    if option.value_type is int:
        return Block(f'if not (kindIs "invalid" {value})', [Code(f"- --{option.key}={{{{ int64 {value} }}}}")])
    action = "range" if option.value_type is list else "with"
    return Block(f"{action} {value}", [Code(f'- {{{{ print "--{option.key}=" . | quote }}}}')])


def _variable_of(option: str) -> str:
    """Return the environment variable of an option of `opkit run`."""
    return f"OPKIT_RUN_{option.upper().replace('-', '_')}"


def _is_in_extra_env(names: list[str]) -> str:
    quoted = " ".join(f'"{name}"' for name in names)
    return f"(pick $extraEnv {quoted})"


def _connect_namespaces(requirement: Raw) -> None:
    """Make a requirement of a namespace selector list the release's namespaces, sorted and without duplicates."""
    names = requirement.get("values", ())
    own = variable("namespace")
    if WATCHED in names:
        requirement["values"] = field("values", "(sortAlpha $.Values.watchNamespaces)")
    elif own in names:
        listed = " ".join("$namespace" if name == own else f'"{name}"' for name in names)
        requirement["values"] = field("values", f"(list {listed} | uniq | sortAlpha)")


def field(key: str, expression: str) -> Code:
    """Return the code of a field whose value is a template expression."""
    return Code(f"{key}:\n  {{{{- toYaml {expression} | nindent @ }}}}")


def _optional(key: str, expression: str) -> Raw:
    """Return a field that is rendered from an expression, unless that is empty."""
    return {key: Code(f"{{{{- with {expression} }}}}\n{field(key, '.').text}\n{{{{- end }}}}")}


def _more(expression: str) -> Code:
    """Return the code that adds an expression's items to a list or a map."""
    return Code(f"{{{{- with {expression} }}}}\n{{{{- toYaml . | nindent @ }}}}\n{{{{- end }}}}")
