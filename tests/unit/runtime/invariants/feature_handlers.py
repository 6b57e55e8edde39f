"""
Define an operator that uses `external`, `Throttled`, `protect=True` and `cross_namespace=True`.

Each widget has a resource in a service, refers to a gadget that refers to a Secret, and has only cross-namespace
children.
"""

import asyncio
import dataclasses
import functools
import itertools

import opkit
from tests.unit.runtime.invariants.handlers import CRD, TIMEOUT, WIDGETS

GADGETS = ("example.com", "v1", "gadgets")
FINALIZER = "example.com/cleanup"
GRACE = 5
PARTS = {"east": "east", "once": "east", "west": "west", "spare": "west", "role": None}
"""The namespace of each child that a widget can list."""


def namespaced_crd(kind):
    names = {"plural": f"{kind.lower()}s", "kind": kind}
    spec = {**CRD["spec"], "scope": "Namespaced", "names": names}
    return {**CRD, "metadata": {"name": f"{names['plural']}.example.com"}, "spec": spec}


def manifest(kind, namespace, name, **content):
    groups = {"Widget": "example.com/", "Gadget": "example.com/", "ClusterRole": "rbac.authorization.k8s.io/"}
    meta = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": f"{groups.get(kind, '')}v1", "kind": kind, "metadata": meta, **content}


def child(widget, part, revision=0):
    if part == "role":
        return manifest("ClusterRole", None, f"{widget}-{part}")
    return manifest("ConfigMap", PARTS[part], f"{widget}-{part}", data={"revision": str(revision)})


def children_of(body):
    for part in body["spec"]["parts"]:
        one = child(body["metadata"]["name"], part, body["spec"]["revision"])
        yield opkit.create_only(one) if part == "once" else one


@dataclasses.dataclass
class Resource:
    uid: str
    token: str
    visible_at: float


class Service:
    """Stand in for a service that ignores repeated tokens, and whose search shows new resources late."""

    def __init__(self, world):
        self.world = world
        self.live = {}  # by ID
        self.faults = []  # of the next requests that they apply to
        self._numbers = itertools.count(1)

    def ids_of(self, uid):
        return [key for key, one in self.live.items() if one.uid == uid]

    def _has(self, fault):
        if is_due := self.faults[:1] == [fault]:
            self.world.oracle.log(f"the service has the fault '{self.faults.pop(0)}'")
        return is_due

    async def _receive(self, pod, what):
        self.world.reach(what)
        await asyncio.sleep(0.1)
        if not pod.is_alive:
            raise asyncio.CancelledError
        if self._has("throttle"):
            raise opkit.Throttled(self.world.random.choice([0.5, 3]))
        if self._has("fail before"):
            raise ConnectionError

    async def create(self, pod, body, token):
        await self._receive(pod, "create")
        if self._has("reject"):
            raise opkit.NotCreated("injected")
        key, lag = f"id{next(self._numbers)}", self.world.random.choice([0, 1, GRACE - 0.5])
        self.live[key] = Resource(body["metadata"]["uid"], token, self.world.now + lag)
        self.world.oracle.created(pod, body, key)
        self.world.reach("create done")
        await asyncio.sleep(TIMEOUT + 1 if self._has("hang") else 0.1)
        if self._has("fail after"):
            raise ConnectionError
        return key

    async def find(self, pod, token):
        await self._receive(pod, "find")
        visible = (key for key, one in self.live.items() if one.token == token and one.visible_at <= self.world.now)
        return next(visible, None)

    async def delete(self, pod, key):
        await self._receive(pod, "destroy")
        self.world.oracle.log(f"{pod.name} deletes the resource {key}")
        self.live.pop(key, None)


def registry_of(pod):
    """Return the handlers of one process."""
    oracle, service, registry = pod.world.oracle, pod.world.service, opkit.Registry()

    def send(request, *arguments):
        sending = request(pod, *arguments)
        return pod.process.wait(sending) if pod.world.is_plain else sending

    def search(body):
        return {"find": functools.partial(send, service.find) if body["spec"]["find"] else None, "grace": GRACE}

    def use_references(body, secondary):
        if gadget := body["spec"].get("uses") and secondary(GADGETS, body["spec"]["uses"]):
            oracle.used(body, gadget)
            if secret := gadget["spec"].get("uses") and secondary("secrets", gadget["spec"]["uses"], "vault"):
                oracle.used(gadget, secret)
        pod.world.reach("handler")

    def is_lost(status):
        return "id" in status and status["id"] not in service.live

    async def reconcile(body, status, external, cluster, secondary):
        with oracle.run(pod, "reconcile", body):
            use_references(body, secondary)
            if is_lost(status):
                await external.forget("id")
            await external.create_once("id", functools.partial(send, service.create, body), **search(body))
            await cluster.sync(list(children_of(body)))

    def reconcile_plain(body, status, external, cluster, secondary):
        with oracle.run(pod, "reconcile", body):
            use_references(body, secondary)
            if is_lost(status):
                external.forget("id")
            external.create_once("id", functools.partial(send, service.create, body), **search(body))
            cluster.sync(list(children_of(body)))

    async def finalize(body, external):
        with oracle.run(pod, "finalize", body):
            await send(service.delete, await external.lookup("id", **search(body)))

    def finalize_plain(body, external):
        with oracle.run(pod, "finalize", body):
            send(service.delete, external.lookup("id", **search(body)))

    opkit.reconcile(
        *WIDGETS,
        owns=pod.world.owns("configmaps", "clusterroles"),
        cross_namespace=True,
        throttle_key=lambda body: body["spec"]["account"],
        timeout=TIMEOUT,
        registry=registry,
    )(reconcile_plain if pod.world.is_plain else reconcile)
    opkit.finalizer(*WIDGETS, name=FINALIZER, registry=registry)(finalize_plain if pod.world.is_plain else finalize)

    @opkit.references(*GADGETS, of=WIDGETS, protect=True, registry=registry)
    def gadget_of(spec):
        return spec.get("uses")

    @opkit.references("secrets", of=GADGETS, protect=True, registry=registry)
    def secret_of(spec):
        return spec.get("uses") and ("vault", spec["uses"])

    return registry
