"""Check the types of reads that name a resource by a model class of `kubernetes`."""

from collections.abc import Sequence
from typing import assert_type

from kubernetes.client import V1ConfigMap, V1ObjectMeta, V1Pod, V1Secret, V1Service, V1StatefulSet

import opkit
from opkit.testing import FakeEventInjector

DATABASES = "databases.v1.example.com"
OWNED = [V1StatefulSet, V1Service]


@opkit.rbac(V1Secret, verbs=["get"])
@opkit.reconcile(DATABASES, owns=[V1StatefulSet, "services", opkit.watch(V1ConfigMap, metadata_only=True)])
async def reads(name: str, cluster: opkit.Cluster, is_optional: bool) -> None:
    assert_type(await cluster.get(V1Secret, name), V1Secret)
    assert_type(await cluster.get(V1Secret, name, "default", missing_ok=True), V1Secret | None)
    assert_type(await cluster.get(V1Secret, name, missing_ok=is_optional), V1Secret | None)
    assert_type(await cluster.get(V1StatefulSet, name, subresource="scale"), opkit.Body)
    assert_type(await cluster.get("secrets", name), opkit.Body)
    assert_type(await cluster.list(V1Pod, label_selector=f"app={name}"), list[V1Pod])
    assert_type((await cluster.get(V1ConfigMap, name)).data, dict[str, str] | None)


@opkit.reconcile(DATABASES, owns=OWNED, controller="writes")
async def writes(body: opkit.Body, cluster: opkit.Cluster, event: opkit.Event) -> None:
    metadata = V1ObjectMeta(name=body.name)
    stateful_set = await cluster.get(V1StatefulSet, body.name)
    assert_type(await cluster.replace(stateful_set), opkit.Body)
    assert_type(await cluster.apply(V1Service(metadata=metadata), owner=stateful_set), opkit.Body)
    assert_type(await cluster.patch(V1StatefulSet, body.name, None, {"spec": {"replicas": 0}}), opkit.Body)
    assert_type(await cluster.sync([V1Service(), opkit.retain(V1Secret())]), list[opkit.Body])
    children = [V1Service(metadata=metadata), V1ConfigMap(metadata=metadata)]
    await cluster.sync(children, group="other")
    await cluster.delete(V1Pod, body.name)
    event("Checked", "ready" if opkit.is_ready(stateful_set) else "not ready", related=stateful_set)


@opkit.finalizer(V1ConfigMap)
def blocking_reads(name: str, cluster: opkit.BlockingCluster) -> None:
    assert_type(cluster.get(V1Secret, name), V1Secret)
    assert_type(cluster.get(V1Secret, name, missing_ok=True), V1Secret | None)
    assert_type(cluster.get(V1StatefulSet, name, subresource="scale"), opkit.Body)
    assert_type(cluster.list(V1Pod), list[V1Pod])
    assert_type(cluster.create(V1Secret()), opkit.Body)


def cached_reads(name: str, secondary: opkit.Secondary) -> None:
    assert_type(secondary(V1Pod), list[V1Pod])
    assert_type(secondary(V1Pod, name), V1Pod | None)
    assert_type(secondary("pods"), list[opkit.Body])
    assert_type(all(map(opkit.is_ready, secondary(V1Pod))), bool)
    secondary(dict)  # type: ignore[type-var]  # pyright: ignore[reportArgumentType, reportCallIssue]


@opkit.secondary(V1Pod, of=V1StatefulSet)
def owner_of(labels: dict[str, str]) -> str | None:
    return labels.get("app")


@opkit.references(V1Secret, of=DATABASES)
def secret_of(name: str) -> str:
    return name


@opkit.validate(V1Pod)
@opkit.mutate(V1Pod)
@opkit.delete(V1Pod)
def is_scheduled(pod: V1Pod) -> bool:
    return pod.spec is not None and pod.spec.node_name is not None


@opkit.filter.generic(V1Pod)
def is_labeled(pod: opkit.Body) -> bool:
    return "app" in pod.labels


assert_type(is_scheduled(V1Pod()), bool)
assert_type(is_labeled(opkit.Body()), bool)


def injector(op: FakeEventInjector) -> None:
    pod = op.add(V1Pod, "first", spec={})
    op.add(V1Secret(metadata=V1ObjectMeta(name="first")))
    assert_type(op.get(V1Pod, "first"), V1Pod)
    assert_type(op.get((V1Pod, "first")), V1Pod)
    assert_type(op.get(pod), opkit.Body)
    assert_type(op.list(V1Pod), Sequence[V1Pod])
    assert_type(op.list("pods"), Sequence[opkit.Body])
    assert_type(op.exists(V1Pod, "first"), bool)
    op.make_ready((V1StatefulSet, "first"))
    op.modify((V1Pod, "first"), {"spec": {}})
    op.fail("apply", V1Service).once(status=500)
    op.delete((V1Pod, "first"))


def is_named(body: V1Pod | V1Service) -> bool:
    return body.metadata is not None


@opkit.filter.update
def spec_changed(new: V1Pod, old: V1Pod) -> bool:
    return new.spec != old.spec


assert_type(spec_changed & ~opkit.filter.generic(is_named), opkit.filter.Filter)
NAMED_PODS = opkit.watch(V1Pod, generic=is_named)


@opkit.finalizer(NAMED_PODS, name="example.com/drain", when=is_named)
@opkit.reconcile(NAMED_PODS, when=is_named, on_delete=is_named, throttle_key=is_named, terminating=True)
def drain(pod: V1Pod) -> None: ...
