"""Check that ordinary handlers and their tests need no cast, and that common mistakes are type errors."""

import dataclasses
import datetime
import logging
from collections.abc import Callable
from typing import Any, TypedDict, assert_type

from pydantic import BaseModel

import opkit
from opkit.testing import FakeEventInjector


class Spec(BaseModel):
    replicas: int = 1
    secret: str | None = None


class Status(BaseModel):
    phase: str = "Pending"


@dataclasses.dataclass
class DataclassStatus:
    phase: str = "Pending"


class DictStatus(TypedDict):
    phase: str


@opkit.resource("databases.v1.example.com")
class Database(opkit.Object):
    spec: Spec
    status: Status | None = None


def child(kind: str, name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}


def stored_names(body: opkit.Body, meta: opkit.Meta, db: Database) -> None:
    assert_type([body.name, body.uid, body.metadata.name, body.meta.uid], list[str])
    assert_type([meta.name, meta.uid, meta.creation_timestamp], list[str])
    assert_type([db.name, db.uid, db.metadata.name, db.body.uid], list[str])
    assert_type(body.namespace, str | None)
    assert_type(meta.deletion_timestamp, str | None)


def valid_patches(patch: opkit.Patch, body: opkit.Body) -> None:
    patch.status = Status()
    patch.status["phase"] = "Ready"
    patch.status = DataclassStatus()
    patch.status = DictStatus(phase="Ready")
    patch.status["other"] = 1
    patch.status = {"replicas": 1}
    patch.status["phase"] = "Ready"
    patch.status |= {"replicas": 2}
    patch.spec = Spec()
    patch.edit_status(Status).phase = "Ready"
    patch.metadata.labels = body.labels
    patch.metadata.labels["obsolete"] = None
    patch.metadata.annotations |= body.annotations


def fields_are_not_attributes(patch: opkit.Patch, body: opkit.Body) -> None:
    patch.status.phase = "Ready"  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]
    body.status.phase = "Ready"  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]
    patch.status = Status()
    patch.status.phase = "Ready"  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]
    patch.status = DataclassStatus()
    patch.status.phase = "Ready"  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]
    patch.spec = Spec()
    patch.spec.replicas = 2  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]


def other_mistakes(patch: opkit.Patch) -> None:
    patch.status = "Ready"  # type: ignore[assignment]  # pyright: ignore[reportAttributeAccessIssue]
    patch.status = None  # type: ignore[assignment]  # pyright: ignore[reportAttributeAccessIssue]
    patch.edit_status(Status).phse = "Ready"  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]
    opkit.retian({})  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue, reportUnknownMemberType]


@opkit.filter.update(Database)
def is_resized(new: opkit.Body, old: opkit.Body) -> bool:
    return new.spec.get("replicas") != old.spec.get("replicas")


@opkit.references("secrets", of=Database)
def secret_of(db: Database) -> str | None:
    return db.spec.secret


@opkit.secondary(opkit.watch("pods", label_selector={"app": "db"}), of=Database, generic=lambda pod: "-" in pod.name)
def database_of(pod: opkit.Body) -> str:
    return pod.name.rpartition("-")[0]


OWNED = ("services", "secrets", opkit.watch("configmaps", metadata_only=True))


@opkit.reconcile(Database, owns=OWNED, resync=datetime.timedelta(minutes=5), throttle_key=lambda body: body.namespace)
async def reconcile(
    db: Database,
    cluster: opkit.Cluster,
    secondary: opkit.Secondary,
    conditions: opkit.Conditions,
    event: opkit.Event,
    requeue: opkit.Requeue,
    logger: logging.Logger,
) -> opkit.Result | None:
    optional = child("ConfigMap", db.name) if db.spec.replicas > 1 else None
    password = opkit.retain(opkit.create_only(child("Secret", db.name)))
    service, config, _ = await cluster.sync([child("Service", db.name), optional, password])
    if config is not None:
        logger.info("%s", config.name.upper())
    service.spec.type = "NodePort"  # type: ignore[union-attr]  # pyright: ignore[reportAttributeAccessIssue]
    children = [child("Service", db.name), password]
    await cluster.sync(children, group="other")
    await cluster.sync(child("Service", db.name))  # type: ignore[arg-type]  # pyright: ignore[reportCallIssue, reportArgumentType]
    pods = sorted(secondary("pods"), key=lambda pod: pod.metadata.creation_timestamp)
    for pod in pods[db.spec.replicas :]:
        await cluster.delete("pods", pod.name, pod.namespace, uid=pod.uid)
        event("Deleted", pod.name, related=pod)
    for peer in await cluster.list(Database, db.namespace):
        requeue(name=peer.name, after=5)
    if conditions.set("Ready", opkit.is_ready(service) and all(map(opkit.is_ready, pods)), "Checked"):
        return opkit.success(requeue_after=datetime.timedelta(seconds=30))
    return None


@opkit.finalizer(Database, when=lambda body: "keep" not in body.labels)
def release(name: str, cluster: opkit.BlockingCluster, external: opkit.BlockingExternal, memo: opkit.Memo) -> None:
    children = [child("Service", name), opkit.create_only(child("Secret", name))]
    service, _ = cluster.sync(children)
    memo.volumes.delete(external.lookup("volume", find=lambda key: key.upper()), service.uid)
    external.forget("volume")


async def create_volume(key: str) -> str:
    return key


@opkit.reconcile("volumes.v1.example.com")
async def volume(external: opkit.External, patch: opkit.Patch) -> None:
    patch.status["url"] = await external.create_once("id", create_volume, find=lambda key: None)


@opkit.validate(Database, operations=["update"])
def no_shrinking(db: Database, old: Database | None, user: opkit.UserInfo, warn: Callable[[str], None]) -> None:
    if old is not None and db.spec.replicas < old.spec.replicas:
        raise opkit.Denied(f"{user.username} may not shrink {db.name}")
    warn(db.name)


@opkit.mutate("pods")
def label_pod(pod: opkit.Body, patch: opkit.Patch) -> None:
    patch.metadata.labels["app"] = pod.name or pod.metadata["generateName"]


def injector(op: FakeEventInjector) -> None:
    db = op.add(Database, "first", spec={"replicas": 2})
    op.drain()
    assert_type(op.get(db), opkit.Body)
    assert_type(op.get("services", "first").uid, str)
    op.modify(db, {"spec": {"replicas": 3}})
    op.make_ready(("services", db.name))
    op.fail("apply", "services").once(status=500)
    op.settle()
    assert [call.attempt for call in op.calls("reconcile", db)] == [1]
    assert op.exists("services", "first") and op.writes(db)
