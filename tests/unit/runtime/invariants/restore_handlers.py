"""Define an operator whose widget has a bucket, and one child of each sort with the fields that its spec names."""

import copy
import dataclasses
from typing import Literal

import pydantic

import opkit
from tests.unit.runtime.invariants.feature_handlers import manifest
from tests.unit.runtime.invariants.handlers import KINDS, WIDGETS

FIELDS = ["color", "shape", "size", "weight"]
WRITTEN_FOR = "example.com/written-for"
"""The annotation with the namespace of the widget whose handler built the manifest."""
FINALIZER = "example.com/bucket"


@dataclasses.dataclass(frozen=True)
class Child:
    kind: str
    namespace: str | None = "home"
    is_create_only: bool = False
    is_retained: bool = False
    finalizer: Literal["copied", "spelled out"] | None = None

    def is_released_without_reference(self):
        return self.namespace == "home" and not self.is_retained


CHILDREN = {
    "config": Child("ConfigMap", finalizer="copied"),
    "token": Child("ConfigMap", is_create_only=True, finalizer="spelled out"),
    "credentials": Child("Secret"),
    "claim": Child("PersistentVolumeClaim", finalizer="spelled out"),
    "east-config": Child("ConfigMap", "east", finalizer="spelled out"),
    "east-token": Child("Secret", "east", is_create_only=True, finalizer="copied"),
    "role": Child("ClusterRole", None),
    "archive": Child("PersistentVolumeClaim", is_retained=True, finalizer="copied"),
    "password": Child("Secret", is_create_only=True, is_retained=True, finalizer="spelled out"),
    "east-archive": Child("ConfigMap", "east", is_retained=True),
}


class Spec(pydantic.BaseModel):
    state: Literal["good", "rejected", "failing", "paused"] = "good"


def is_active(body):
    return body.spec.get("state") != "paused"


def child_manifest(name, owner):
    child, spec = CHILDREN[name], owner.spec
    namespace = spec.get("namespaces", {}).get(child.namespace, child.namespace)
    body = manifest(child.kind, namespace, name)
    body["metadata"]["annotations"] = {WRITTEN_FOR: owner.namespace, **spec["fields"]}
    if child.finalizer:
        copied = copy.deepcopy(owner).meta.get("finalizers")
        body["metadata"]["finalizers"] = copied if child.finalizer == "copied" else [FINALIZER]
    if child.kind == "PersistentVolumeClaim":
        body.update(copy.deepcopy(KINDS["persistentvolumeclaims"]))
    elif child.kind != "ClusterRole":
        body["data"] = dict(spec["fields"])
    if child.is_create_only:
        body = opkit.create_only(body)
    return opkit.retain(body) if child.is_retained or name in spec.get("retained", ()) else body


def registry_of(pod):
    """Return the handlers of one process."""
    registry = opkit.Registry()
    owns = pod.world.owns("configmaps", "secrets", "persistentvolumeclaims", "clusterroles")
    oracle = pod.world.oracle
    search = {"find": oracle.find_bucket, "grace": 3}

    @opkit.reconcile(*WIDGETS, owns=owns, cross_namespace=True, when=is_active, registry=registry)
    async def reconcile(body, spec: Spec, namespace, cluster, patch, external):
        pod.world.reach("handler")
        await external.create_once("bucket", lambda token: oracle.create_bucket(namespace, token), **search)
        if spec.state == "failing":
            raise opkit.PermanentError("recreate the widget")
        children = [child_manifest(name, body) for name in body.spec["children"]]
        if spec.state == "rejected":
            children[:0] = [manifest("ConfigMap", place, "Invalid Name") for place in ("home", "east")]
        try:
            await cluster.sync(children, adopt=body.spec.get("adopt"))
        except Exception as error:
            pod.world.oracle.log(f"sync for the widget in {namespace} raises {error!r}")
            raise
        patch.status["revision"] = body.spec["revision"]

    @opkit.finalizer(*WIDGETS, name=FINALIZER, registry=registry)
    async def delete_bucket(spec, namespace, external):
        if not spec.get("retainsBucket") and (bucket := await external.lookup("bucket", **search)):
            oracle.delete_bucket(namespace, bucket)

    is_dynamic = pod.world.has_dynamic_kinds

    @opkit.references("*" if is_dynamic else "persistentvolumeclaims", of=WIDGETS, registry=registry)
    def existing_claim(spec):
        name = spec.get("existingClaim")
        return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "name": name} if is_dynamic else name

    return registry
