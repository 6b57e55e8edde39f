"""Check invariant 8 of the specification: a team's objects end the same with and without a careless neighbor."""

import asyncio
import contextlib
import itertools
import logging
import random

import pydantic
import pytest

import opkit
from tests.support.sizes import seeds

SEEDS = seeds(16)

BUCKETS, CONFIGS = "buckets.v1.example.com", "configs.v1.example.com"
TEAM, NEIGHBOR, PLATFORM = "team", "neighbor", "platform"
NAMES = ["red", "blue"]  # for all kinds, in all namespaces
ROUNDS = 8

FAULTS = [
    {"secret": None},
    {"secret": None},
    {"secret": 5},
    {"secret": f"../{TEAM}/red"},
    {"size": "large"},
    {"config": {"namespace": TEAM}},
    *({"fault": fault} for fault in ("raise", "permanent", "throttle", "hang", "invalid child", "cleanup")),
]


class Spec(pydantic.BaseModel):
    secret: str
    config: str = "none"
    size: int = 1
    fault: str = ""


def operator(resources):
    """Return handlers with references, a chain, a selector, children, and an external resource in `resources`."""
    registry = opkit.Registry()
    numbers = itertools.count()

    @opkit.references("secrets", of=BUCKETS, protect=True, registry=registry)
    def login(spec: Spec):
        return spec.secret

    @opkit.references(CONFIGS, of=BUCKETS, protect=True, registry=registry)
    def configs(spec):
        return [(PLATFORM, "red"), spec["config"]]

    opkit.references("secrets", of=CONFIGS, protect=True, registry=registry)(lambda spec: spec["secret"])
    opkit.references("configmaps", of=BUCKETS, registry=registry)(lambda: opkit.select({"role": "connection"}))

    async def find(token):
        return next((key for key, (_, _, used) in resources.items() if used == token), None)

    @opkit.reconcile(
        BUCKETS, owns=["configmaps"], timeout=3, throttle_key=lambda body: body.namespace, registry=registry
    )
    async def reconcile(name, namespace, spec: Spec, secondary, external, cluster, patch):
        async def create(token):
            key = f"id-{next(numbers)}"
            resources[key] = (namespace, name, token)
            return key

        await external.create_once("id", create, find=find)
        errors = {"raise": KeyError("x"), "permanent": opkit.PermanentError("no"), "throttle": opkit.Throttled(600)}
        if spec.fault in errors:
            raise errors[spec.fault]
        await asyncio.sleep(1e6 if spec.fault == "hang" else 0)
        secret = secondary("secrets", spec.secret)
        data = {"in valid" if spec.fault == "invalid child" else "login": secret.namespace if secret else ""}
        metas = [{"name": f"{name}-{number}", "labels": {"role": "connection"}} for number in range(spec.size)]
        await cluster.sync(
            [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data} for meta in metas]
        )
        patch.status["peers"] = [f"{peer.namespace}/{peer.name}" for peer in secondary("configmaps")]

    @opkit.finalizer(BUCKETS, name="example.com/bucket", registry=registry)
    async def delete(spec, external):
        if spec.get("fault") == "cleanup":
            raise ConnectionError
        resources.pop(await external.lookup("id", find=find), None)

    # With a cleanup of its own, a Config also depends on the check whether it is in use.
    opkit.reconcile(CONFIGS, registry=registry)(lambda: None)
    opkit.finalizer(CONFIGS, name="example.com/config", registry=registry)(lambda: None)
    return registry


def act(op, namespace, choices, faults):
    """Create, change or delete a random object. The choices do not depend on the cluster's state."""
    kind = choices.choice(["buckets", "buckets", "configs", "secrets"])
    ref = (kind, choices.choice(NAMES), namespace)
    spec = {"secret": choices.choice(NAMES), "config": choices.choice(NAMES), "size": choices.randint(0, 2)}
    spec |= {"fault": ""} | choices.choice(faults)
    propagation = choices.choice([None, None, None, "background", "foreground", "orphan"])
    if not op.exists(*ref):
        with contextlib.suppress(opkit.Forbidden):  # the namespace is terminating
            op.add(*ref, **({} if kind == "secrets" else {"spec": spec}))
    elif propagation or kind == "secrets":
        op.delete(ref, propagation=propagation or "background")
    else:
        op.modify(ref, {"spec": spec})


def state_of_the_team(op, resources):
    """Return the team's objects and external resources, without the values that servers assign."""
    state = {"resources": sorted(name for namespace, name, _ in resources.values() if namespace == TEAM)}
    for kind in ("buckets", "configs", "secrets", "configmaps"):
        for body in op.list(kind, TEAM):
            state[kind, body.name] = {
                "is_terminating": "deletionTimestamp" in body.metadata,
                "finalizers": sorted(body.metadata.get("finalizers", ())),
                "owners": [owner["name"] for owner in body.metadata.get("ownerReferences", ())],
                "data": body.get("data"),
                "peers": body.status.get("peers"),
                "resource": resources.get(body.status.get("id"), ())[:2],
            }
    return state


def play(event_injector, seed, *, has_neighbor):
    """Return the team's state after each round, and after the deletion of its namespace."""
    resources = {}
    team = random.Random(seed)
    neighbor = random.Random(f"neighbor {seed}")
    op = event_injector(operator(resources))
    op.add("secrets", "red", PLATFORM)
    op.add("configs", "red", PLATFORM, spec={"secret": "red"})
    for _ in range(6):
        act(op, TEAM, team, [{}])
    states = []
    for _ in range(ROUNDS):
        for _ in range(3 * has_neighbor):
            act(op, NEIGHBOR, neighbor, [{}] * 4 + FAULTS)
        if has_neighbor and neighbor.random() < 0.05:
            op.delete(("namespaces", NEIGHBOR))
        act(op, TEAM, team, [{}])
        if team.random() < 0.25:
            op.restart(kill=True)
        op.advance(30)
        states.append(state_of_the_team(op, resources))
        for child in op.list("configmaps", TEAM):
            assert child["data"]["login"] in (TEAM, "")
    op.delete(("namespaces", TEAM))
    op.advance(30)
    assert not op.exists("namespaces", TEAM)
    states.append(state_of_the_team(op, resources))
    op.close()
    return states


@pytest.mark.rule("13.5", "13.33")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.full(keep=2)
def test_a_neighbor_changes_nothing_for_a_team(event_injector, seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # failed runs are expected
    alone = play(event_injector, seed, has_neighbor=False)
    assert play(event_injector, seed, has_neighbor=True) == alone
