"""
Generate the simulated API server's table of built-in types.

Combine a running server's OpenAPI document with the Go types, which a small Go program reads, and write
`opkit/_kubemodel/types.json`. KUBEBUILDER_ASSETS must hold version 1.37:

    python tests/e2e/prepare.py go-types
    python -m tests.e2e.kube.builtin_types.make
"""

import json
import ssl
import subprocess
import urllib.request

from opkit._apiserver.kinds.builtin_kinds import builtin_kinds
from opkit._kubemodel.types import go_name
from opkit.testing import KubeServer
from tests.e2e.requirements import cached
from tests.support import ROOT

TARGET = ROOT / "opkit" / "_kubemodel" / "types.json"

# Kinds that clients send but that are not stored resources.
OTHERS = (
    "authentication.k8s.io/v1 SelfSubjectReview",
    "authentication.k8s.io/v1 TokenRequest",
    "authentication.k8s.io/v1 TokenReview",
    "authorization.k8s.io/v1 LocalSubjectAccessReview",
    "authorization.k8s.io/v1 SelfSubjectAccessReview",
    "authorization.k8s.io/v1 SelfSubjectRulesReview",
    "authorization.k8s.io/v1 SubjectAccessReview",
    "autoscaling/v1 Scale",
    "policy/v1 Eviction",
    "v1 Binding",
    "v1 DeleteOptions",
)
# Fields behind feature gates that are off by default: the server accepts and silently drops them.
OFF = frozenset(
    {
        "batch.v1.JobSpec.scheduling",
        "coordination.v1.LeaseSpec.preferredHolder",
        "coordination.v1.LeaseSpec.strategy",
        "core.v1.ConfigMapVolumeSource.defaultUser",
        "core.v1.DownwardAPIVolumeFile.user",
        "core.v1.DownwardAPIVolumeSource.defaultUser",
        "core.v1.EmptyDirVolumeSource.mode",
        "core.v1.GRPCAction.mode",
        "core.v1.HTTPGetAction.protocol",
        "core.v1.KeyToPath.user",
        "core.v1.Lifecycle.stopSignal",
        "core.v1.PodSpec.evictionResponders",
        "core.v1.PodSpec.schedulingGroup",
        "core.v1.ProjectedVolumeSource.defaultUser",
        "core.v1.SecretVolumeSource.defaultUser",
        "core.v1.ServiceAccountTokenProjection.user",
        "core.v1.VolumeMount.bindMountOptions",
        "discovery.v1.Endpoint.deprecatedTopology",
    }
)
PACKAGES = ("io.k8s.apimachinery.pkg.apis.", "io.k8s.apiextensions-apiserver.pkg.apis.", "io.k8s.api.")


def kinds():
    """Return every kind with its API version, in the Go program's input format."""
    served = [
        f"{kind.endpoint(name).api_version} {kind.kind}" for kind in builtin_kinds() for name in kind.served_versions
    ]
    return sorted({*served, *OTHERS})


def go_types():
    """Return the kinds and the fields of their Go types."""
    return json.loads(subprocess.check_output([cached("go-types") / "types"], input="\n".join(kinds()), text=True))


def schemas(server):
    """Return all schemas of a server's OpenAPI v3 document."""
    context = ssl.create_default_context(cafile=server.certificate)

    def get(path):
        request = urllib.request.Request(server.url + path, headers={"Authorization": f"Bearer {server.token}"})
        with urllib.request.urlopen(request, context=context) as answer:
            return json.load(answer)

    found = {}
    for path, group in get("/openapi/v3")["paths"].items():
        if path.startswith("api"):
            found.update(get(group["serverRelativeURL"]).get("components", {}).get("schemas", {}))
    return found


def short(text):
    """Shorten `[]io.k8s.api.core.v1.Container` to `[]core.v1.Container`."""
    for package in PACKAGES:
        text = text.replace(package, "")
    return text


def compact(type, schemas):
    """Merge the fields of a Go type with their OpenAPI schemas, omitting default values."""
    described = schemas.get(type["model"], {})
    fields = {}
    for field in type["fields"]:
        name, schema = field["name"], described.get("properties", {}).get(field["name"], {})
        entry = {"type": short(field["type"])}
        if field["number"]:
            entry["number"] = field["number"]
        if field["go"] not in ("", go_name(entry["type"])):
            entry["go"] = field["go"]
        for flag in ("pointer", "omitempty", "omitzero"):
            if field[flag]:
                entry[flag] = True
        if f"{short(type['model'])}.{name}" in OFF:
            entry["off"] = True
        if name in described.get("required", ()):
            entry["required"] = True
        if schema.get("default") not in (None, {}, "", 0, False):
            entry["default"] = schema["default"]
        if schema.get("enum"):
            entry["enum"] = schema["enum"]
        entry |= merging(field, schema, schemas)
        fields[name or f"<{entry['type']}>"] = entry
    return fields


def merging(field, schema, schemas):
    """Return a field's rules for strategic merge patch (`patch...`) and server-side apply (`list...`, `atomic`)."""
    entry = {}
    if field["strategy"]:
        entry["patch"] = field["strategy"].split(",")
    if field["mergeKey"]:
        entry["patchKey"] = field["mergeKey"]
    if schema.get("x-kubernetes-list-type") in ("map", "set"):
        entry["list"] = schema["x-kubernetes-list-type"]
    if keys := schema.get("x-kubernetes-list-map-keys"):
        items = schemas[schema["items"].get("$ref", schema["items"].get("allOf", [{}])[0].get("$ref")).split("/")[-1]]
        # A key that an item omits takes its default value, if it has one.
        entry["keys"] = {key: items["properties"][key].get("default") for key in keys}
    below = schemas.get(field["type"].removeprefix("[]"), {})
    if "atomic" in (schema.get("x-kubernetes-map-type"), below.get("x-kubernetes-map-type")):
        entry["atomic"] = True
    return entry


def text(go, schemas):
    """Format the table as JSON with one kind or type per line, so that each line can be parsed alone."""
    entries = {kind: short(name) for kind, name in go["kinds"].items()}
    # The server describes the fields of an embedded type only in the embedding type.
    for outer, fields in go["types"].items():
        for field in fields:
            if not field["name"] and outer in schemas:
                schemas.setdefault(field["type"], schemas[outer])
    for model, fields in go["types"].items():
        entries[short(model)] = compact({"model": model, "fields": fields}, schemas)
    lines = [f"{json.dumps(name)}:{json.dumps(entries[name], separators=(',', ':'))}" for name in sorted(entries)]
    return "{\n" + ",\n".join(lines) + "\n}\n"


def make(server):
    """Generate the contents of the file."""
    return text(go_types(), schemas(server))


if __name__ == "__main__":
    with KubeServer() as newest:
        TARGET.write_text(make(newest))
