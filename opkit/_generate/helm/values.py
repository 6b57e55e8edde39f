"""Generate a chart's values.yaml and values.schema.json."""

import contextlib
import copy
import dataclasses
import json
import textwrap
from collections.abc import Container, Iterator, Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.deployment_options.record import BOOLEAN, HelmValue
from opkit._generate.deployment_options.table import OPTIONS
from opkit._generate.helm.layout import RECREATE, closed_object, paragraphs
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
    return "\n".join(_paragraph(entries, values) for entries in paragraphs(omitted))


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
    found = closed_object(_REQUIRED)
    properties = found["properties"]
    for entry in (entry for entries in paragraphs(omitted) for entry in entries):
        section, _, key = entry.path.rpartition(".")
        parent = properties.setdefault(section, closed_object(_REQUIRED.get(section, ()))) if section else found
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
