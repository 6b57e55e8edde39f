"""Generate a chart's values.yaml and values.schema.json."""

from __future__ import annotations

import contextlib
import dataclasses
import importlib.resources
import json
import string
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from opkit._cli.manifests.installation import Certificates, Installation
from opkit._cli.manifests.serialization import as_yaml
from opkit._cli.manifests.workload import deployment
from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode

_LABEL = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
_SUBDOMAIN = r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?"
_DIGEST = r"[a-z0-9]+:[a-fA-F0-9]+"
_GLOB = r"[-a-z0-9*?!\[\]]"

# The chart sets these itself, and a selector may depend on them.
_OWN_LABELS = [*(f"app.kubernetes.io/{one}" for one in ("name", "instance", "managed-by")), "helm.sh/chart"]


def from_options(installation: Installation, *, monitored: bool) -> Raw:
    """Return the values that follow from the options of `opkit generate`, by their dotted paths."""
    repository, tag, digest = installation.image_parts
    return {
        "replicaCount": installation.replicas,
        "image.repository": repository,
        # Not in image.digest, which would keep the old image when a user sets another tag.
        "image.tag": f"{tag}@{digest}" if digest else tag,
        "watchNamespaces": list(installation.served),
        "leaderElection.mode": installation.election.word,
        "leaderElection.leaseName": installation.lease or "",
        "leaderElection.leaseNamespace": installation.lease_namespace or "",
        "podDisruptionBudget.enabled": installation.disruption_budget is not False,
        "webhooks.certificates": (installation.webhook_certs or Certificates.AUTO).value,
        "monitoring.enabled": monitored,
        "monitoring.tls": installation.metrics_tls is not None,
    }


def values_file(installation: Installation, *, monitored: bool) -> str:
    """Return the text of values.yaml, with which the chart renders the installation's manifests."""
    pod = deployment(installation)["spec"]["template"]["spec"]
    values = from_options(installation, monitored=monitored) | {
        "podSecurityContext": pod["securityContext"],
        "terminationGracePeriodSeconds": pod["terminationGracePeriodSeconds"],
        **{key: pod["containers"][0][key] for key in ("securityContext", "resources")},
    }
    texts = {
        path.replace(".", "_"): f"\n{textwrap.indent(as_yaml([value]), '  ').rstrip()}"
        if isinstance(value, dict)
        else json.dumps(value)
        for path, value in values.items()
    }
    template = importlib.resources.files(__package__).joinpath("values.yaml").read_text(encoding="utf-8")
    return string.Template(template).substitute(texts).replace(" \n", "\n")


def applied_to(installation: Installation, values: Raw) -> Installation:
    """Return an installation with the image, the namespaces and the leader election mode of a chart's values."""
    with contextlib.suppress(KeyError, TypeError, ValueError):  # Helm reports invalid values
        served = tuple(map(str, values.get("watchNamespaces") or ()))
        election = LeaderElectionMode(values["leaderElection"]["mode"])
        image = f"{values['image']['repository']}:{values['image']['tag']}".replace(":@", "@").removesuffix(":")
        return dataclasses.replace(installation, image=image, served=served, election=election)
    return installation


def ignored_options(installation: Installation, values: Raw, *, monitored: bool) -> Iterator[str]:
    """Yield `path: value` for each value that an option asks for, but that the user's `values` don't have."""
    name = installation.name
    plain = Installation(name=name, namespace="", image=f"{name}:latest", handlers=())
    default_replicas = dataclasses.replace(installation, replica_count=None).replicas
    defaults = from_options(plain, monitored=False) | {"replicaCount": default_replicas}
    for path, wanted in from_options(installation, monitored=monitored).items():
        found: Any = values
        for key in path.split("."):
            found = found.get(key) if isinstance(found, dict) else None
        if wanted not in (defaults[path], found):
            yield f"{path}: {json.dumps(wanted)}"


def schema(modes: Iterable[str], *, needs_election: bool) -> Raw:
    """Return the JSON schema of the values, which accepts no unknown key."""
    found = _object(
        ["replicaCount", "image", "leaderElection", "crds", "webhooks", "monitoring", "serviceAccount"],
        replicaCount=_count(),
        image=_object(
            ["repository"],
            repository=_text(r"([^\s@]*/)?[^\s@/:]+"),  # without a tag or a digest
            tag=_text(rf"(\w[-.\w]{{0,127}})?(@{_DIGEST})?"),
            digest=_text(f"({_DIGEST})?"),
            pullPolicy={"enum": ["", "Always", "IfNotPresent", "Never"]},
        ),
        imagePullSecrets=_named(),
        nameOverride=_text(f"({_LABEL})?"),
        fullnameOverride=_text(f"({_LABEL})?"),
        commonAnnotations=_strings(),
        watchNamespaces={
            "type": "array",
            "uniqueItems": True,
            # `a,b` would count as one name.
            "items": _text(rf"{_LABEL}|{_GLOB}*[*?!\[]{_GLOB}*|({_GLOB}+,)*!{_GLOB}+(,{_GLOB}+)*"),
        },
        leaderElection=_object(
            ["mode"],
            mode={"enum": (modes := list(modes))},
            leaseName=_text(f"({_SUBDOMAIN})?"),
            leaseNamespace=_text(f"({_LABEL})?"),
        ),
        podDisruptionBudget=_object(enabled={"type": "boolean"}),
        crds=_object(["enabled"], enabled={"type": "boolean"}),
        webhooks=_object(["certificates"], certificates={"enum": list(Certificates)}),
        monitoring=_object(enabled={"type": "boolean"}, labels=_labels(), tls={"type": "boolean"}),
        serviceAccount=_object(
            ["create"], create={"type": "boolean"}, name=_text(f"({_SUBDOMAIN})?"), annotations=_strings()
        ),
        podAnnotations=_strings(),
        podLabels=_labels(),
        podSecurityContext={"type": "object"},
        securityContext={"type": "object"},
        resources=_object(requests={"type": "object"}, limits={"type": "object"}, claims=_named()),
        terminationGracePeriodSeconds=_count(),
        extraEnv=_array(_object(["name"], name={"type": "string"}, value={"type": "string"}, valueFrom={})),
        volumes=_named(),
        volumeMounts=_named(),
        nodeSelector=_strings(),
        affinity={"type": "object"},
        tolerations=_array({"type": "object"}),
        topologySpreadConstraints=_array({"type": "object"}),
        priorityClassName={"type": "string"},
        # A parent chart passes these two to its dependencies.
        **{"global": {}, "enabled": {}},
    )
    found["required"].append("terminationGracePeriodSeconds")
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


def _object(required: Iterable[str] = (), **properties: Raw) -> Raw:
    return {"type": "object", "additionalProperties": False, "required": list(required), "properties": properties}


def _array(item: Raw) -> Raw:
    return {"type": "array", "items": item}


def _named() -> Raw:
    return _array({"type": "object", "required": ["name"]})


def _count() -> Raw:
    return {"type": "integer", "minimum": 0}


def _text(pattern: str) -> Raw:
    return {"type": "string", "pattern": f"^({pattern})$"}


def _strings() -> Raw:
    return {"type": "object", "additionalProperties": {"type": "string"}}


def _labels() -> Raw:
    return {**_strings(), "propertyNames": {"not": {"enum": _OWN_LABELS}}}
