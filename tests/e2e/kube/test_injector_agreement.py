"""Run the same handler on a real server and in the injector, and compare the results."""

import datetime
import enum

import pytest

import opkit
from tests.support.client import eventually

from .conftest import GROUP

pytestmark = pytest.mark.smoke

THINGS = (GROUP, "v1", "things")
VALUES = [
    opkit.schema.Quantity("1Gi"),
    enum.StrEnum("Tier", "gold").gold,
    "\N{ROCKET}\x85",
    (1, (2,)),
    {1: "a", None: "b"},
    datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC),
    float("nan"),
    float("-inf"),
]


@pytest.fixture
def on_both(registry, things, running, event_injector):
    """Return a function that calls `function(cluster)` in a handler on each side, and returns both results."""

    def run(function):
        results = []

        @opkit.reconcile(*THINGS, label_selector="parent", registry=registry)
        def reconcile(cluster):
            results.append(function(cluster))

        things.create("a", labels={"parent": ""})
        with running(registry):
            eventually(lambda: results)
        op = event_injector(registry)
        op.add("things", "a", labels={"parent": ""})
        op.drain()
        return results

    return run


def outcome(function, *args):
    try:
        return function(*args).spec
    except (TypeError, opkit.ApiError) as error:
        return type(error), getattr(error, "status", None)


@pytest.mark.kube_version("==1.37")
def test_bodies_are_serialized_alike(on_both):
    def write(cluster):
        results = []
        for number, value in enumerate(VALUES):
            head = {"apiVersion": f"{GROUP}/v1", "kind": "Thing"}
            spec = {"spec": {"value": value}}
            results += [
                outcome(cluster.create, {**head, "metadata": {"name": f"created-{number}"}, **spec}),
                outcome(cluster.apply, {**head, "metadata": {"name": f"applied-{number}"}, **spec}),
                outcome(cluster.replace, {**cluster.create({**head, "metadata": {"generateName": "a"}}), **spec}),
                outcome(
                    cluster.patch,
                    "things",
                    cluster.create({**head, "metadata": {"generateName": "a"}}).name,
                    None,
                    spec,
                ),
            ]
        return results

    real, simulated = on_both(write)
    assert real == simulated


def test_an_eviction_deletes_the_pod_and_then_finds_none(on_both):
    def evict(cluster):
        cluster.apply({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}})
        spec = {"containers": [{"name": "main", "image": "app:1"}], "automountServiceAccountToken": False}
        cluster.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "web"}}
        status = cluster.create(eviction)["status"]
        return status, outcome(cluster.get, "pods", "web"), outcome(cluster.create, eviction)

    assert on_both(evict) == [("Success", (opkit.NotFound, 404), (opkit.NotFound, 404))] * 2
