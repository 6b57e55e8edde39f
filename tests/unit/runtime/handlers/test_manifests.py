"""Test how `cluster` checks and serializes manifests, and how it sends Evictions."""

import datetime
import enum
import json

import pytest

import opkit
from opkit._core.api.body import serialize

CONFIGMAP = {"apiVersion": "v1", "kind": "ConfigMap"}
EVICTION = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "web"}}
POD = {"containers": [{"name": "main", "image": "app:1"}]}
RUNNING = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


@pytest.fixture
def run(webapps):
    """Return a function that calls `function(cluster)` in a handler, and returns the injector and the error."""

    def run(function, prepare=lambda op: None):
        def reconcile(cluster):
            function(cluster)

        op = webapps(reconcile)
        prepare(op)
        op.add("webapps", "shop")
        op.drain()
        return op, op.calls("reconcile")[0].error

    return run


@pytest.mark.parametrize("verb", ["apply", "replace"])
@pytest.mark.parametrize(
    "rest", [{}, {"metadata": None}, {"metadata": {"name": ""}}, {"metadata": {"generateName": "a"}}]
)
@pytest.mark.full(keep=2)
def test_a_manifest_without_a_name_is_reported(run, verb, rest):
    _, error = run(lambda cluster: getattr(cluster, verb)({**CONFIGMAP, **rest}))
    assert isinstance(error, ValueError)
    assert f"cluster.{verb}(): the ConfigMap has no name; set metadata.name" in str(error)


@pytest.mark.parametrize("verb", ["create", "apply", "replace"])
@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"kind": "ConfigMap"}, "set apiVersion to a string"),
        ({"apiVersion": 1, "kind": None}, "set apiVersion and kind to a string"),
        ([CONFIGMAP], "takes one manifest as a dict, not a list"),
        ({**CONFIGMAP, "metadata": "a"}, "metadata must be a dict"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_malformed_manifest_is_reported(run, verb, body, message):
    _, error = run(lambda cluster: getattr(cluster, verb)(body))
    assert isinstance(error, TypeError) and message in str(error)


def test_an_owner_without_a_uid_is_reported(run):
    body = {**CONFIGMAP, "metadata": {"name": "a"}}
    _, error = run(lambda cluster: cluster.apply(body, owner=body))
    assert "the owner has no metadata.uid" in str(error)


def webapp(value, name):
    return {"apiVersion": "example.com/v1", "kind": "WebApp", "metadata": {"name": name}, "spec": {"value": value}}


WRITES = {
    "create": lambda cluster, value: cluster.create(webapp(value, f"other-{len(cluster.list('webapps'))}")),
    "apply": lambda cluster, value: cluster.apply(webapp(value, "shop")),
    "replace": lambda cluster, value: cluster.replace({**cluster.get("webapps", "shop"), "spec": {"value": value}}),
    "merge": lambda cluster, value: cluster.patch("webapps", "shop", None, {"spec": {"value": value}}),
    "json": lambda cluster, value: cluster.patch(
        "webapps", "shop", None, ({"op": "add", "path": "/spec", "value": {"value": value}},), "json"
    ),
}


@pytest.mark.parametrize("verb", WRITES)
@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (opkit.schema.Quantity("1Gi"), "1Gi"),
        (enum.StrEnum("Tier", "gold").gold, "gold"),
        (enum.IntEnum("Level", "low").low, 1),
        ((1, (2,)), [1, [2]]),
        ({1: "a", None: "b", 2.5: "c"}, {"1": "a", "null": "b", "2.5": "c"}),
        ("\N{ROCKET} \\ud800", "\N{ROCKET} \\ud800"),
        (datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), "2030-01-01T00:00:00Z"),
        (datetime.datetime(2030, 1, 1), TypeError),
        ({1}, TypeError),
        ({(1,): 2}, TypeError),
        (float("nan"), opkit.Invalid),
    ],
    ids=lambda value: type(value).__name__,
)
@pytest.mark.full(keep=2)
def test_bodies_are_serialized_as_for_a_real_server(webapps, verb, value, expected):
    results = []

    def reconcile(name, cluster):
        try:
            if name == "shop":
                results.append(WRITES[verb](cluster, value).spec["value"])
        except (TypeError, opkit.Invalid) as error:
            results.append(TypeError if isinstance(error, TypeError) else opkit.Invalid)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert results == [expected]


def test_emoji_are_not_escaped_because_an_apply_is_yaml():
    data = serialize(["\N{ROCKET}", "\x7f\x85é"])
    assert data.decode() == '["\N{ROCKET}","\\u007f\\u0085\\u00e9"]'
    assert json.loads(data) == ["\N{ROCKET}", "\x7f\x85é"]


def test_an_eviction_deletes_the_pod(run):
    op, error = run(lambda cluster: cluster.create(EVICTION), lambda op: op.add("pods", "web", spec=POD))
    assert error is None and not op.exists("pods", "web")
    assert [(one.verb, one.resource.plural, one.subresource) for one in op.writes()] == [("create", "pods", "eviction")]


def test_the_eviction_of_a_missing_pod_is_not_found(run):
    _, error = run(lambda cluster: cluster.create(EVICTION))
    assert isinstance(error, opkit.NotFound) and error.details["name"] == "web"


def test_a_disruption_budget_blocks_an_eviction(run):
    def prepare(op):
        op.add("pods", "web", spec=POD, status=RUNNING)
        op.add("poddisruptionbudgets", "all", spec={"minAvailable": 1, "selector": {}})

    op, error = run(lambda cluster: cluster.create(EVICTION), prepare)
    assert error.status == 429 and op.exists("pods", "web")


def test_an_eviction_falls_back_to_the_beta_version(run):
    def prepare(op):
        op.add("pods", "web", spec=POD)
        message = 'no kind "Eviction" is registered for version "policy/v1"'
        op.fail("create", "pods", "eviction").once(status=400, message=message)

    op, error = run(lambda cluster: cluster.create(EVICTION), prepare)
    assert error is None and not op.exists("pods", "web")


def test_the_eviction_of_the_handled_pod_spares_a_recreated_one(webapps):
    def reconcile(labels, cluster):
        if labels:
            cluster.create(EVICTION)

    op = webapps(reconcile, resource=("v1", "pods"))
    with op.pause("reconcile"):
        old = op.add("pods", "web", labels={"evict": "yes"}, spec=POD)
        op.drain()
        op.delete(old)
        new = op.add("pods", "web", spec=POD)
    op.drain()
    assert op.exists(new)


def test_an_evicted_child_leaves_the_secondary_cache(webapps):
    seen = []

    async def reconcile(body, cluster, secondary):
        seen.append(len(secondary("pods")))
        if len(seen) == 1:
            await cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": POD}, body)
            await cluster.create(EVICTION)
            assert all(pod.name == "web" for pod in secondary("pods"))

    op = webapps(reconcile, owns=["pods"])
    op.add("webapps", "shop")
    op.settle()
    assert (seen, [call.error for call in op.calls()]) == ([0, 0], [None, None])


@pytest.mark.parametrize(
    ("verb", "api_version", "kind"),
    [
        ("apply", "policy/v1", "Eviction"),
        ("create", "v1", "Eviction"),
        ("create", "v1", "Binding"),
        ("create", "authentication.k8s.io/v1", "TokenRequest"),
        ("replace", "autoscaling/v1", "Scale"),
    ],
)
def test_unsupported_subresource_bodies_do_not_look_like_missing_objects(run, verb, api_version, kind):
    _, error = run(lambda cluster: getattr(cluster, verb)({**EVICTION, "apiVersion": api_version, "kind": kind}))
    assert kind in str(error) and not isinstance(error, opkit.NotFound)
