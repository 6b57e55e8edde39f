"""Define the operator under test. Its handlers follow the guides, and report what they receive and do to the oracle."""

import asyncio
import copy
import dataclasses

import opkit

WIDGETS = ("example.com", "v1", "widgets")
TIMEOUT = 4

CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Cluster",  # so that a widget can own any kind
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}

PLANS = ("example.com", "v1", "plans")
PLAN_CRD = copy.deepcopy(CRD)
PLAN_CRD["metadata"]["name"] = "plans.example.com"
PLAN_CRD["spec"]["names"] = {"plural": "plans", "kind": "Plan"}
PLAN = {"apiVersion": "example.com/v1", "kind": "Plan", "metadata": {"name": "basic"}}
"""The object that every widget refers to. It is never deleted."""

_VOLUME = {"accessModes": ["ReadWriteOnce"]}
KINDS = {
    "configmaps": {"kind": "ConfigMap"},
    "secrets": {"kind": "Secret"},
    "persistentvolumeclaims": {
        "kind": "PersistentVolumeClaim",
        "spec": {**_VOLUME, "resources": {"requests": {"storage": "1Gi"}}},
    },
    "persistentvolumes": {
        "kind": "PersistentVolume",
        "spec": {**_VOLUME, "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/data"}},
    },
}


@dataclasses.dataclass
class Status:
    """Hold the ID of each operator's external resource, and a number that a user may make invalid."""

    first: str = ""
    second: str = ""
    size: int = 0


def namespace_of(plural):
    return None if plural in ("widgets", "persistentvolumes") else "default"


def manifest(plural, name, **annotations):
    place = {"namespace": "default"} if namespace_of(plural) else {}
    meta = {"name": name, "annotations": annotations, **place}
    return {"apiVersion": "v1", "metadata": meta, **copy.deepcopy(KINDS[plural])}


def parts_of(body):
    """Return the children that a widget wants. Its spec, labels, annotations and status can each ask for one."""
    meta = body["metadata"]
    places = {"label": meta.get("labels"), "annotation": meta.get("annotations"), "status": body.get("status")}
    return [*body["spec"]["parts"], *(part for part, fields in places.items() if "extra" in (fields or ()))]


def registry_of(pod):
    """Return the handlers of one process."""
    world, oracle, operator, registry = pod.world, pod.world.oracle, pod.operator, opkit.Registry()

    def children_of(run, stored):
        for part in parts_of(run.body):
            plural, name = world.plurals[part], f"{run.name}-{operator}-{part}"
            run.listed.append(name)
            child = manifest(plural, name, revision=str(run.body["spec"]["revision"]))
            if part == "plain":
                child["data"] = {"password": (stored or {}).get("data", {}).get("password") or run.note}
            if part == "other":  # each revision needs a replacement
                child = opkit.recreate({**child, "immutable": True, "data": child["metadata"]["annotations"]})
            yield opkit.create_only(child) if plural == "secrets" else child

    def call_service(run, seconds):
        with oracle.thread(run):
            pod.process.wait(asyncio.sleep(seconds))

    async def work(run):
        world.reach("handler")
        seconds = world.work.pop((operator, run.name), 0)
        if not seconds:
            await asyncio.sleep(0.2)
        elif world.random.random() < 0.5:
            await asyncio.to_thread(call_service, run, seconds)
        else:
            await asyncio.get_running_loop().run_in_executor(None, call_service, run, seconds)

    owns = world.owns(*sorted(set(world.plurals.values())))

    @opkit.references(*PLANS, of=WIDGETS, registry=registry)
    def plan():
        return "basic"

    @opkit.reconcile(*WIDGETS, owns=owns, timeout=TIMEOUT, registry=registry)
    async def reconcile(body, status: Status, patch, cluster, secondary):
        with oracle.run(pod, "reconcile", body) as run:
            oracle.check(secondary(PLANS, "basic"), "2 (absent)", f"{run.note} finds no plan, although it exists")
            stored = secondary("configmaps", f"{run.name}-{operator}-plain", "default")
            if not getattr(status, operator, None):
                patch.status[operator] = oracle.create_external(run)
            noting = body["spec"]["noting"] if operator == "first" else None
            if noting == "patch":
                patch.status["note"] = run.note
            await work(run)
            if noting == "request":
                await cluster.patch_status(WIDGETS, run.name, None, {"note": run.note})
            await cluster.sync(list(children_of(run, stored)), adopt=body["spec"].get("adopt"))

    @opkit.finalizer(*WIDGETS, name=f"example.com/{operator}", registry=registry)
    async def finalize(body, cluster):
        with oracle.run(pod, "finalize", body) as run:
            await work(run)
            name = f"{run.name}-{operator}-plain"
            match body["spec"]["cleanup"]:
                case "apply":
                    await cluster.apply(manifest("configmaps", name), owner=body, force=True)
                case "sync":
                    stored = await cluster.get("configmaps", name, "default", missing_ok=True)
                    await cluster.sync(list(children_of(run, stored)), group="reconcile")
                case "prune":
                    await cluster.sync([])

    @opkit.delete(*WIDGETS, controller="reconcile", registry=registry)
    async def deleted(body):
        oracle.delete_handler(pod, body)

    if world.has_audit:
        # The selector gives this controller a watch of its own, which can lag behind the other.
        @opkit.reconcile(*WIDGETS, label_selector="app", registry=registry)
        async def audit(body):
            with oracle.run(pod, "audit", body):
                await asyncio.sleep(0.1)

    return registry
