"""Produce what operators store in a cluster: finalizers, applied children and Leases."""

import asyncio
import functools
import json
from unittest import mock

import opkit
from opkit.testing import FakeEventInjector, ReplicaGroup
from opkit.testing._replicas import group

WIDGETS = ("example.com", "v1", "widgets")

# With the default seed, the objects that a test adds would get the UIDs of the recorded ones.
RECORDING_SEED = 1_000_003


def dump(cluster, *resources):
    return {name: json.loads(json.dumps(cluster.list(name), default=dict)) for name in resources}


def without_annotations(objects):
    """Return dumped objects without their annotations, and without the metadata that writing one changes."""
    ignored = dict.fromkeys(("annotations", "managedFields", "resourceVersion"))
    return [{**body, "metadata": body["metadata"] | ignored} for body in objects]


def restore(cluster, stored):
    """Load dumped objects with their UIDs, resource versions and managed fields."""
    for plural, bodies in stored.items():
        for body in bodies:
            version = int(body["metadata"]["resourceVersion"])
            fields = {key: value for key, value in body.items() if key not in ("apiVersion", "kind")}
            cluster.store.restore((body["apiVersion"].rpartition("/")[0], plural), fields, version)
            cluster.store.version = max(cluster.store.version, version)
    cluster.store.resume(cluster.store.version)


def parent_operator():
    """Return an operator whose controllers and finalizers have both default and explicit names."""

    def child(name, spec):
        return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": spec["data"]}

    with opkit.Registry().as_default() as registry:

        @opkit.reconcile(*WIDGETS, owns=["configmaps"])
        async def make_child(body, name, spec, cluster, conditions):
            await cluster.apply(child(name, spec), owner=body)
            conditions.set("Ready", True, "Applied")

        @opkit.reconcile(*WIDGETS, controller="mirror")
        async def make_copy(name, spec, cluster):
            await cluster.apply(child(f"{name}-copy", spec))

        @opkit.finalizer(*WIDGETS)
        async def drop_records(): ...

        @opkit.finalizer(*WIDGETS, name="example.com/backup")
        async def back_up(): ...

    return registry


def record_children():
    with FakeEventInjector(parent_operator()) as op:
        op.add("widgets", "shop", spec={"data": {"kept": "1", "dropped": "1"}})
        op.settle()
        return dump(op, "widgets", "configmaps")


def by_name(namespace, name, uid):
    """Return the shard key. This function's module and name are stored in the Leases."""
    return name


SHARDS = {"uid": "uid", "namespace": "namespace", "function": by_name}


class Replicas:
    """Run replicas with a single leader, or sharded by a key of `SHARDS`, and record who reconciles each widget."""

    def __init__(self, mode):
        self.owners, self.fencing_tokens = {}, []
        registry, settings = opkit.Registry(), opkit.Settings()
        settings.parallel.limit = 16
        settings.leader_election.lease_name = "shop"
        settings.leader_election.mode = "sharded" if mode in SHARDS else "single"
        if mode in SHARDS:
            settings.leader_election.sharding = opkit.Shards(by=SHARDS[mode])

        @opkit.reconcile(*WIDGETS, registry=registry)
        async def reconcile(name, spec, fencing_token):
            self.owners[name] = next(one.name for one in self.group if one.loop is asyncio.get_running_loop())
            self.fencing_tokens.append(fencing_token)
            await asyncio.sleep(spec.get("seconds", 0))

        self.group = ReplicaGroup(registry, n=0, settings=settings)

    def join(self):
        # Simulated replicas have no trigger address, but it is a part of the format.
        with mock.patch.object(group, "PodIdentity", functools.partial(group.PodIdentity, address="192.0.2.1:8090")):
            self.group.join()
            self.group.drain()

    def stop_while_busy(self):
        """Stop pod-0 during its runs, and return the annotations of its Lease at that time."""
        for widget in self.group.list("widgets"):
            self.group.modify(("widgets", widget.name, widget.namespace), {"spec": {"seconds": 10}})
        self.group.advance(1)
        self.group[0].stop()
        self.group.advance(3)
        return dict(self.group.get("leases", "shop-pod-0").metadata["annotations"])


def record_leases(mode):
    replicas = Replicas(mode)
    with replicas.group as group:
        for number in range(12 if mode in SHARDS else 1):
            group.add("widgets", f"widget-{number}", f"team-{number}", spec={})
        replicas.join()
        replicas.join()
        group.settle()
        if mode == "single":
            group[0].stop()
        group.advance(30)
        record = {"objects": dump(group, "leases", "widgets"), "owners": dict(replicas.owners)}
        if mode == "single":
            return record | {"term": max(replicas.fencing_tokens)}
        return record | {"leaving": replicas.stop_while_busy()}
