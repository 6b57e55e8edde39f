"""Run cache servers for each Memcached, check Memcacheds before they are stored, and serve them in two API versions."""

from typing import Any

import children
from models import AlphaMemcached, Memcached

import opkit

BUDGET = "example.com/cache-megabytes"  # an annotation of the Namespace
CREATED_BY = "example.com/created-by"
WHEN_FULL = "example.com/when-full"  # keeps the field that v1alpha1 lacks


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "memcached.example.com"  # never change it after you deploy


@opkit.reconcile(Memcached, owns=["services", "deployments.apps"], health=True)
async def reconcile(cache: Memcached, cluster: opkit.Cluster, conditions: opkit.Conditions) -> None:
    """Create or repair the children of a Memcached, and report whether it is ready."""
    _, servers = await cluster.sync([children.service(cache), children.deployment(cache)])
    if opkit.is_ready(servers):
        conditions.set("Ready", True, "Running", "All servers are running")
    else:
        conditions.set("Ready", False, "Starting", "Waiting for the Pods to become ready")


@opkit.mutate(Memcached, operations=["create"])
def record_creator(user: opkit.UserInfo, patch: opkit.Patch) -> None:
    """Record who created a Memcached, which only a webhook can know."""
    patch.metadata.annotations[CREATED_BY] = user.username


@opkit.rbac("namespaces", verbs=["get"])
@opkit.validate(Memcached)
async def check_budget(cache: Memcached, old: Memcached | None, namespace: str, cluster: opkit.Cluster) -> None:
    """Reject a Memcached that grows beyond the budget of its namespace."""
    if old is not None and megabytes(cache) <= megabytes(old):
        return  # after a budget is lowered, existing Memcacheds must remain editable
    budget = (await cluster.get("namespaces", namespace)).annotations.get(BUDGET)
    if budget is not None and megabytes(cache) > int(budget):
        raise opkit.Denied(f"the Memcached needs {megabytes(cache)} MiB, but the limit in {namespace} is {budget} MiB")


def megabytes(cache: Memcached) -> int:
    return cache.spec.replicas * cache.spec.memory.megabytes


# The converters take plain bodies, because server-side apply also converts objects that have only some fields.
@opkit.convert(from_=AlphaMemcached, to=Memcached)
def to_v1(body: opkit.Body) -> opkit.Body:
    """Rename `size` to `replicas`, and group the memory settings."""
    spec = body.get("spec", {})
    memory: dict[str, Any] = {}
    move(spec, "size", spec, "replicas")
    move(spec, "megabytes", memory, "megabytes")
    move(body["metadata"].get("annotations", {}), WHEN_FULL, memory, "whenFull")
    if memory:
        body["spec"] = {**spec, "memory": memory}
    return body


@opkit.convert(from_=Memcached, to=AlphaMemcached)
def to_v1alpha1(body: opkit.Body) -> opkit.Body:
    """Undo `to_v1`, without losing `whenFull` if an old client writes the object back."""
    spec = body.get("spec", {})
    memory = spec.pop("memory", {})
    move(spec, "replicas", spec, "size")
    move(memory, "megabytes", spec, "megabytes")
    if "whenFull" in memory:
        body["metadata"].setdefault("annotations", {})[WHEN_FULL] = memory["whenFull"]
    return body


def move(source: dict[str, Any], old_key: str, target: dict[str, Any], new_key: str) -> None:
    if old_key in source:
        target[new_key] = source.pop(old_key)
