"""
Compare the embedded server with a real one on thousands of built-in objects, each with one mutated field.

The fields come from the type table, so this finds validation rules that no other test covers.
"""

import copy
import re

import pytest

from opkit._kubemodel.types import kind_type, named
from tests.integration.behaviour import builtin_bodies
from tests.integration.behaviour.builtin_bodies import path_of
from tests.support.client import unique
from tests.support.sizes import exhaustive

pytestmark = pytest.mark.kube_version("==1.37")

BODIES = exhaustive(builtin_bodies.ALL, keep=slice(None, None, 3))

ODD = {
    "string": ["a", "Bad Value!", "a/b", "x" * 300],
    "bool": [True, False],
    "int32": [1, 0, -1, 70000],
    "int64": [1, 0, -1, 70000],
    "IntOrString": [1, "a", "50%", -1, 0],
    "Quantity": ["1", "-1"],
    "Time": ["2020-01-01T00:00:00Z"],
    "MicroTime": ["2020-01-01T00:00:00.000000Z"],
    "bytes": ["YQ=="],
}
MISSING = object()

# Known differences between the servers. The first ones depend on other objects or on the cluster's configuration.
KNOWN = {
    "core.v1.PodSpec.preemptionPolicy",
    "core.v1.PodSpec.priority",
    "core.v1.PodSpec.priorityClassName",
    "core.v1.PodSpec.runtimeClassName",
    "core.v1.ServiceSpec.ipFamilyPolicy",
    "core.v1.PersistentVolumeSpec.nodeAffinity",
    "core.v1.PersistentVolumeSpec.volumeAttributesClassName",
    "core.v1.PodSpec.serviceAccountName",
    "storage.v1.StorageClass.allowedTopologies",
    # These differ in whether they increment the generation.
    "discovery.v1.Endpoint.deprecatedTopology",
    "scheduling.v1.PriorityClass.description",
    "scheduling.v1.PriorityClass.globalDefault",
}

# Each server generates its own values for these.
_OWN = re.compile(r"uid|clusterIP|[nN]odePort|Timestamp|Time$|managedFields|resourceVersion|finalizers")


def structs(type, value, path):
    """Yield each struct in a body with its type and path."""
    if type.startswith("[]"):
        for index, item in enumerate(value or ()):
            yield from structs(type[2:], item, [*path, index])
    elif "." in type and not type.startswith("{}"):
        yield type, value, path
        for name, field in named(type).fields.items():
            if name in value and name not in ("metadata", "status"):
                yield from structs(field.type, value[name], [*path, name])


def odd(field):
    """Return valid and possibly invalid values for a field."""
    inner = field.type.removeprefix("[]").removeprefix("{}")
    values = [*field.enum, *ODD.get(inner, [{}])]
    if field.type.startswith("[]"):
        return [[value] for value in values] + [[values[0], values[0]]]
    if field.type.startswith("{}"):
        return [{"a": value} for value in values] + [{"Bad Key!": values[0]}]
    return values


def mutated(body):
    """Yield each field's name with a copy of the body in which that field is changed."""
    type = kind_type(body["apiVersion"], body["kind"]).name
    for struct, value, path in list(structs(type, body, [])):
        for name, field in named(struct).fields.items():
            if name in ("apiVersion", "kind", "metadata", "status"):
                continue
            values = [MISSING] if isinstance(value.get(name), (dict, list)) else [MISSING, *odd(field)]
            for item in values:
                changed = copy.deepcopy(body)
                holder = changed
                for step in path:
                    holder = holder[step]
                if item is MISSING:
                    holder.pop(name, None)
                else:
                    holder[name] = item
                yield f"{struct}.{name}", changed


def shown(value):
    """Return the parts of a response on which both servers must agree."""
    if isinstance(value, dict):
        return {key: shown(item) for key, item in value.items() if not _OWN.search(key)}
    return [shown(item) for item in value] if isinstance(value, list) else value


def difference(ours, theirs):
    """Describe how two responses differ, or return an empty string."""
    if ours.status != theirs.status:
        return f"{ours!r:.400} instead of {theirs!r:.400}"
    if ours.status < 300 and shown(ours.body) != shown(theirs.body):
        return f"{shown(ours.body)} instead of {shown(theirs.body)}"
    return ""


def compare(body, send):
    """Send the body and all its mutations, and fail with one line for each field on which the servers differ."""
    different = {}
    for name, changed in [("as it is", body), *mutated(body)]:
        if name not in KNOWN and name not in different and (found := difference(*send(changed))):
            different[name] = found
    assert not different, "\n".join(f"{name}: {found}" for name, found in different.items())


@pytest.mark.parametrize("body", BODIES, ids=lambda body: body["kind"])
def test_create_matches_the_real_server(embedded, newest, body):
    path = path_of(body)
    compare(body, lambda changed: [api.post(path, changed, dryRun="All") for api in (embedded, newest)])


@pytest.mark.parametrize("body", BODIES, ids=lambda body: body["kind"])
def test_replace_matches_the_real_server(embedded, newest, body):
    path, name = path_of(body), unique("mutated")
    body = {**body, "metadata": {"name": name}}
    versions = {api: api.post(path, body).ok(201)["metadata"]["resourceVersion"] for api in (embedded, newest)}

    def send(changed):
        for api, version in versions.items():
            yield api.put(
                f"{path}/{name}", {**changed, "metadata": {"name": name, "resourceVersion": version}}, dryRun="All"
            )

    try:
        compare(body, send)
    finally:
        for api in versions:
            api.delete(f"{path}/{name}", gracePeriodSeconds=0, propagationPolicy="Background")
