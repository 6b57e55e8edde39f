"""Test that the work for an apply, including the simulated server's, is linear in the length of its lists."""

import cProfile
from typing import Annotated

import pytest
from pydantic import BaseModel, Field

import opkit
from opkit._apiserver.writes.options import Options
from tests.support.drift_cases import OWNS, deployment, manifest, service

APP = ("apps", "a")
INVALID = {"replicas": -1}


class Route(BaseModel):
    name: str
    weight: Annotated[int, Field(ge=0)] = 1
    mode: str = "fast"


class RouterSpec(BaseModel):
    replicas: Annotated[int, Field(ge=0)] = 1
    routes: Annotated[list[Route], opkit.schema.list_map("name")] = []
    hosts: Annotated[list[str], Field(json_schema_extra={"x-kubernetes-list-type": "set"})] = []


def named(size, prefix="a", **fields):
    return [{"name": f"{prefix}{number}", **fields} for number in range(size)]


def ports(size, key="containerPort", **fields):
    return [{"name": f"p{number}", key: number + 1, **fields} for number in range(size)]


def mounts(size, prefix):
    return [{**item, "mountPath": "/" + item["name"], "readOnly": True} for item in named(size, prefix)]


def mounted(size, spec=None, prefix="a"):
    return deployment(
        spec, {"volumes": named(size, prefix, emptyDir={}, secret=None)}, volumeMounts=mounts(size, prefix)
    )


def router(size, spec=None, **fields):
    lists = {"routes": named(size, **fields), "hosts": [f"h{number}" for number in range(size)]}
    return manifest("example.com/v1", "Router", spec=lists | (spec or {}))


# Each gives the first manifest, a rejected one, and optionally what another client applies in between.
CASES = {
    "variables": lambda size: (deployment(env=named(size)), deployment(INVALID, env=named(size))),
    "new variables": lambda size: (deployment(env=named(size)), deployment(INVALID, env=named(size, "b"))),
    "duplicate keys": lambda size: (deployment(env=named(size)), deployment(env=named(size) * 2)),
    "missing keys": lambda size: (deployment(env=named(size)), deployment(env=[{"value": "x"}] * size)),
    "ports": lambda size: (deployment(ports=ports(size)), deployment(INVALID, ports=ports(size))),
    "invalid ports": lambda size: (deployment(ports=ports(size)), deployment(ports=ports(size, hostPort=-1))),
    "duplicate names": lambda size: (service(*ports(size, "port")), service(*ports(size, "port", name="a"))),
    "custom lists": lambda size: (router(size), router(size, INVALID)),
    "invalid custom items": lambda size: (router(size), router(size, weight=-1)),
    "foreign items": lambda size: (deployment(), mounted(size, INVALID), mounted(size, prefix="b")),
    "new custom items": lambda size: (router(size), router(size, prefix="b", weight=-1)),
    "new volumes": lambda size: (mounted(size), mounted(size, INVALID, "b")),
    "missing volumes": lambda size: (mounted(size), deployment(volumeMounts=mounts(size, "a"))),
    "volumes with None": lambda size: (mounted(size), mounted(size, INVALID)),
}


def count_calls(event_injector, valid, invalid, foreign=None):
    """Return the number of function calls in a run whose apply is rejected."""
    registry = opkit.Registry()
    children = [valid]

    @opkit.resource("example.com", "v1", "routers", registry=registry)
    class Router(opkit.Object):
        spec: RouterSpec

    @opkit.reconcile("apps.v1.example.com", owns=[*OWNS, Router], registry=registry)
    async def reconcile(cluster):
        await cluster.sync(children)

    op = event_injector(registry)
    op.add(*APP)
    op.drain()
    if foreign:
        op.store.apply(op.store.endpoint_of(foreign), "web", "default", foreign, Options("other"))
        op.drain()
    assert op.calls()[-1].error is None
    children[0] = invalid
    with cProfile.Profile() as profile:
        op.trigger(APP)
        op.drain()
    assert isinstance(op.calls()[-1].error, opkit.Invalid)
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.rule("7.33")
@pytest.mark.full(keep=2)
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_a_rejected_apply_takes_linear_work(event_injector, case):
    count_calls(event_injector, *case(2))  # imports and caches would inflate the first count
    assert count_calls(event_injector, *case(160)) < 4.2 * count_calls(event_injector, *case(40))
