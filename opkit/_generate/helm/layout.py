"""List the values of a chart: those of the deployment options, and those that only a chart has."""

from collections.abc import Container, Iterable

from opkit._core.api.body import Raw
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.record import BOOLEAN, COUNT, LABEL, SUBDOMAIN, HelmValue, matching

_DIGEST = r"[a-z0-9]+:[a-fA-F0-9]+"

# The chart sets these itself, and a selector may depend on them.
_OWN_LABELS = [*(f"app.kubernetes.io/{key}" for key in ("name", "instance", "managed-by")), "helm.sh/chart"]


def closed_object(required: Iterable[str] = (), **properties: Raw) -> Raw:
    """Return the JSON schema of an object that has no other properties."""
    return {"type": "object", "additionalProperties": False, "required": list(required), "properties": properties}


_STRING = {"type": "string"}
_OBJECT = {"type": "object"}
_OBJECTS = {"type": "array", "items": _OBJECT}
_NAMED = {"type": "array", "items": {**_OBJECT, "required": ["name"]}}
_STRINGS = {**_OBJECT, "additionalProperties": _STRING}
_LABELS = {**_STRINGS, "propertyNames": {"not": {"enum": _OWN_LABELS}}}

RECREATE = HelmValue(
    "leaderElection.recreate",
    BOOLEAN,
    False,
    "With one replica, stop the old pod before the new one starts, in case it has no leader election.",
)

_PARAGRAPHS: list[list[HelmValue | None]] = [
    [table.REPLICAS.helm],
    [
        table.IMAGE.helm,
        HelmValue(
            "image.tag",
            matching(rf"(\w[-.\w]{{0,127}})?(@{_DIGEST})?"),
            "",
            "Empty for the chart's appVersion. To pin a tag, add its digest, as in v1@sha256:...",
        ),
        HelmValue(
            "image.digest", matching(f"({_DIGEST})?"), "", "Such as sha256:...; it takes precedence over any tag."
        ),
        HelmValue(
            "image.pullPolicy",
            {"enum": ["", "Always", "IfNotPresent", "Never"]},
            "",
            "Always, IfNotPresent or Never. Empty for the default of Kubernetes, which depends on the tag.",
        ),
    ],
    [
        HelmValue("imagePullSecrets", _NAMED, []),
        HelmValue("nameOverride", matching(f"({LABEL})?"), ""),
        HelmValue("fullnameOverride", matching(f"({LABEL})?"), ""),
        HelmValue(
            "commonAnnotations",
            _STRINGS,
            {},
            "Annotations for every object of the chart. Those of the pods are podAnnotations.",
        ),
    ],
    [table.WATCH_NAMESPACE.helm],
    [table.LEADER_ELECTION.helm, RECREATE],
    [table.DISRUPTION_BUDGET.helm],
    [
        HelmValue(
            "crds.enabled",
            BOOLEAN,
            True,
            "Install and upgrade the CRDs. Only one release in a cluster can do so. Helm never deletes them.",
        )
    ],
    [table.WEBHOOK_CERTS.helm],
    [
        table.MONITORING.helm,
        HelmValue("monitoring.labels", _LABELS, {}, "Labels by which your Prometheus selects the last two."),
    ],
    [
        HelmValue("serviceAccount.create", BOOLEAN, True),
        HelmValue(
            "serviceAccount.name",
            matching(f"({SUBDOMAIN})?"),
            "",
            "Empty for the Deployment's name. The operator's roles are bound to it, even if it is not created.",
        ),
        HelmValue("serviceAccount.annotations", _STRINGS, {}),
    ],
    [HelmValue("podAnnotations", _STRINGS, {}), HelmValue("podLabels", _LABELS, {})],
    [
        HelmValue("podSecurityContext", _OBJECT, {}, "The defaults meet the `restricted` Pod Security level."),
        HelmValue("securityContext", _OBJECT, {}),
    ],
    [HelmValue("resources", closed_object(requests=_OBJECT, limits=_OBJECT, claims=_NAMED), {})],
    [HelmValue("terminationGracePeriodSeconds", COUNT, 0, "Keep it 15 seconds above settings.shutdown.grace.")],
    [
        HelmValue(
            "extraEnv",
            {"type": "array", "items": closed_object(["name"], name=_STRING, value=_STRING, valueFrom={})},
            [],
            'Such as [{name: OPKIT_RUN_PARALLEL, value: "20"}]. Each option of `opkit run` has a variable.\n'
            "These override the chart's own variables and options, except for the options that other values set.",
        ),
        HelmValue(
            "volumes",
            _NAMED,
            [],
            "In addition to those of the chart, which are called tmp, metrics-tls, metrics-token and webhook-tls.",
        ),
        HelmValue("volumeMounts", _NAMED, []),
    ],
    [
        HelmValue("nodeSelector", _STRINGS, {}),
        HelmValue(
            "affinity",
            _OBJECT,
            {},
            "With leader election or only webhooks, the pods prefer different nodes, unless this has a "
            "podAntiAffinity.",
        ),
        HelmValue("tolerations", _OBJECTS, []),
        HelmValue("topologySpreadConstraints", _OBJECTS, []),
        HelmValue("priorityClassName", _STRING, ""),
    ],
]


def paragraphs(omitted: Container[str]) -> list[list[HelmValue]]:
    """Return the paragraphs of values.yaml. An option that is not placed above joins its section, or comes last."""
    placed = [list(filter(None, paragraph)) for paragraph in _PARAGRAPHS]
    by_section = {paragraph[0].section: paragraph for paragraph in placed}
    for value in (option.helm for option in table.OPTIONS if option.helm):
        if value not in by_section.setdefault(value.section, []):
            by_section[value.section].append(value)
    return [paragraph for section, paragraph in by_section.items() if section not in omitted]
