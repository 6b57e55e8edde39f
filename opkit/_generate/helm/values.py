"""Generate values.yaml and values.schema.json, from the deployment options and the values that only a chart has."""

import contextlib
import copy
import dataclasses
import json
import textwrap
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate.deployment_options import table
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.record import BOOLEAN, COUNT, LABEL, SUBDOMAIN, HelmValue, matching
from opkit._generate.deployment_options.table import OPTIONS
from opkit._generate.manifests.serialization import as_yaml
from opkit._generate.manifests.workload import deployment

# The required sections, with their required keys. Add none: the values that users have kept would lack it.
_REQUIRED = {
    "replicaCount": [],
    "image": ["repository"],
    "leaderElection": ["mode"],
    "crds": ["enabled"],
    "webhooks": ["certificates"],
    "monitoring": [],
    "serviceAccount": ["create"],
    "terminationGracePeriodSeconds": [],
}


_DIGEST = r"[a-z0-9]+:[a-fA-F0-9]+"

# The chart sets these itself, and a selector may depend on them.
_OWN_LABELS = [*(f"app.kubernetes.io/{key}" for key in ("name", "instance", "managed-by")), "helm.sh/chart"]


def _closed_object(required: Iterable[str] = (), **properties: Raw) -> Raw:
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
    [HelmValue("resources", _closed_object(requests=_OBJECT, limits=_OBJECT, claims=_NAMED), {})],
    [HelmValue("terminationGracePeriodSeconds", COUNT, 0, "Keep it 15 seconds above settings.shutdown.grace.")],
    [
        HelmValue(
            "extraEnv",
            {"type": "array", "items": _closed_object(["name"], name=_STRING, value=_STRING, valueFrom={})},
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


def _paragraphs(omitted: Container[str]) -> list[list[HelmValue]]:
    """Return the paragraphs of values.yaml. An option that is not placed above joins its section, or comes last."""
    placed = [list(filter(None, paragraph)) for paragraph in _PARAGRAPHS]
    by_section = {paragraph[0].section: paragraph for paragraph in placed}
    for value in (option.helm for option in table.OPTIONS if option.helm):
        if value not in by_section.setdefault(value.section, []):
            by_section[value.section].append(value)
    return [paragraph for section, paragraph in by_section.items() if section not in omitted]


def from_options(installation: Installation) -> Raw:
    """Return the values that follow from the options of `opkit generate`, by their dotted paths."""
    repository, tag, digest = installation.image_parts
    values: Raw = {
        "replicaCount": installation.replicas,
        "image.repository": repository,
        # Not in image.digest, which would keep the old image when a user sets another tag.
        "image.tag": f"{tag}@{digest}" if digest else tag,
        RECREATE.path: installation.is_election_default,
    }
    for option in OPTIONS:
        if option.helm is not None:
            value = installation.value(option)
            as_json = bool if option.helm.schema == BOOLEAN else option.value_type
            values.setdefault(option.helm.path, option.helm.default if value is None else as_json(value))
    return values


def values_file(installation: Installation, omitted: Container[str]) -> str:
    """Return the text of values.yaml for an installation, without the `omitted` sections."""
    pod = deployment(installation)["spec"]["template"]["spec"]
    values = from_options(installation) | {
        "podSecurityContext": pod["securityContext"],
        "terminationGracePeriodSeconds": pod["terminationGracePeriodSeconds"],
        **{key: pod["containers"][0][key] for key in ("securityContext", "resources")},
    }
    return "\n".join(_paragraph(entries, values) for entries in _paragraphs(omitted))


def _paragraph(entries: list[HelmValue], values: Raw) -> str:
    text = ""
    for entry in entries:
        key = entry.path.rpartition(".")[2]
        value = values.get(entry.path, entry.default)
        text += "".join(f"# {line}\n" for line in entry.comment.splitlines())
        text += as_yaml([{key: value}]) if value and isinstance(value, dict) else f"{key}: {json.dumps(value)}\n"
    return f"{entries[0].section}:\n{textwrap.indent(text, '  ')}" if "." in entries[0].path else text


def applied_to(installation: Installation, values: Raw) -> Installation:
    """Return an installation with those of a chart's values that the notes depend on."""
    with contextlib.suppress(KeyError, TypeError, ValueError):  # Helm reports invalid values
        served = tuple(map(str, values.get("watchNamespaces") or ()))
        election = LeaderElectionMode(values["leaderElection"]["mode"])
        image = f"{values['image']['repository']}:{values['image']['tag']}".replace(":@", "@").removesuffix(":")
        others = {option: _at(values, option.helm.path) for option in OPTIONS if option.helm and option.when_dropped}
        return dataclasses.replace(
            installation.with_options(others),
            image=image,
            served=served,
            election=election,
            is_election_default=bool(_at(values, RECREATE.path)),
        )
    return installation


def ignored_options(installation: Installation, values: Raw) -> Iterator[str]:
    """Yield `path: value` for each value that an option asks for, but that the user's `values` don't have."""
    name = installation.name
    plain = Installation(name=name, namespace="", image=f"{name}:latest", handlers=())
    default_replicas = dataclasses.replace(installation, replica_count=None).replicas
    defaults = from_options(plain) | {"replicaCount": default_replicas}
    # Any election in the user's values satisfies the default one.
    if installation.is_election_default and _at(values, "leaderElection.mode") != LeaderElectionMode.NONE:
        installation = dataclasses.replace(installation, election=LeaderElectionMode.NONE, is_election_default=False)
    for path, wanted in from_options(installation).items():
        if wanted not in (defaults[path], _at(values, path)):
            yield f"{path}: {json.dumps(wanted)}"


def _at(values: Any, path: str) -> Any:
    for key in path.split("."):
        values = values.get(key) if isinstance(values, dict) else None
    return values


def schema(modes: list[str], omitted: Container[str], *, needs_election: bool) -> Raw:
    """Return the JSON schema of the values, which accepts no unknown key."""
    found = _closed_object(_REQUIRED)
    properties = found["properties"]
    for entry in (entry for entries in _paragraphs(omitted) for entry in entries):
        section, _, key = entry.path.rpartition(".")
        parent = properties.setdefault(section, _closed_object(_REQUIRED.get(section, ()))) if section else found
        own = copy.deepcopy(entry.schema)  # `allow` changes it
        parent["properties"][key] = {"anyOf": [own, {"type": "null"}]} if entry.default is None else own
    properties["leaderElection"]["properties"]["mode"]["enum"] = modes
    # A parent chart passes these two to its dependencies.
    properties |= {"global": {}, "enabled": {}}
    if needs_election:
        elected = {"properties": {"mode": {"enum": modes[1:]}}}
        found["anyOf"] = [{"properties": {"replicaCount": {"maximum": 1}}}, {"properties": {"leaderElection": elected}}]
    return {"$schema": "http://json-schema.org/draft-07/schema#", **found}


def allow(found: Raw, own: Any) -> list[str]:
    """Add the keys of the user's values to a schema, and return the dotted paths of those that it lacked."""
    added = []
    for key, value in own.items() if "properties" in found and isinstance(own, Mapping) else ():
        if (known := found["properties"].get(str(key))) is None:
            found["properties"][str(key)] = {}
            added.append(str(key))
        else:
            added += [f"{key}.{path}" for path in allow(known, value)]
    return added
