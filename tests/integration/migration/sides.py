"""
Run the kopf and opkit versions of an example, each with its own namespace and fake external systems.

Both run from their documented source, in threads of this process, against one embedded server. Tests compare the
resulting objects and external effects.
"""

import asyncio
import contextlib
import functools
import re
import threading
import time

import kopf
import kubernetes
from kopf._cogs.structs.credentials import Vault

import opkit
from opkit import Body
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.writes.options import DeleteOptions, Options

CONFIG_MAPS, EVENTS = ("", "v1", "configmaps"), ("", "v1", "events")

# Seconds to wait for the effects of one step.
TIMEOUT = 20


class Side:
    """Hold one operator's namespace and fake external systems. `plural` names its primary resource."""

    def __init__(self, cluster, framework, title, plural="webapps"):
        self.cluster = cluster
        self.primary = ("example.com", "v1", plural)
        self.framework = framework
        self.namespace = namespace = f"{framework}-{title}"
        self.dns = set()
        self.notifications = []
        self._write({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}, None)

    def scope(self):
        """Return the globals that the documented examples assume."""
        return {
            "kopf": kopf,
            "opkit": opkit,
            "functools": functools,
            "kubernetes": kubernetes,
            "create_dns": self.dns.add,
            "drop_dns": self.dns.discard,
            "has_dns": self.dns.__contains__,
            "notify": self.notifications.append,
        }

    # Changes by other clients.

    def create(self, kind, name, *, labels=None, annotations=None, finalizers=None, **fields):
        version = {"ConfigMap": "v1", "Secret": "v1", "Deployment": "apps/v1"}.get(kind, "example.com/v1")
        meta = {"name": name, "labels": labels, "annotations": annotations, "finalizers": finalizers}
        self._write({"apiVersion": version, "kind": kind, "metadata": meta, **fields}, self.namespace)

    def _write(self, body, namespace):
        store = self.cluster.store
        self.cluster.call(lambda: store.create(store.endpoint_of(body), body, namespace))

    def modify(self, name, **patch):
        store = self.cluster.store
        self.cluster.call(lambda: store.patch(store.endpoint(*self.primary), name, self.namespace, patch))

    def modify_status(self, name, **status):
        store, options = self.cluster.store, Options(subresource="status")
        endpoint = store.endpoint(*self.primary)
        self.cluster.call(lambda: store.patch(endpoint, name, self.namespace, {"status": status}, "merge", options))

    def delete(self, name, resource=None):
        store = self.cluster.store
        self.cluster.call(
            lambda: store.delete(store.endpoint(*resource or self.primary), name, self.namespace, DeleteOptions())
        )

    # Observable state.

    def objects(self, resource):
        store = self.cluster.store

        def bodies():
            endpoint = store.endpoint(*resource)
            return [Body.of(endpoint.decode(one)) for one in store.list(endpoint, Selection(self.namespace)).records]

        return self.cluster.call(bodies)

    def seen(self):
        """Return the observable state, without either framework's own bookkeeping."""
        events = {(one["type"], one["reason"], one["message"]) for one in self.objects(EVENTS)}
        return {
            "spec": {one.name: one.spec for one in self.objects(self.primary)},
            "status": {one.name: one.status for one in self.objects(self.primary)},
            "held": {one.name for one in self.objects(self.primary) if one.metadata.get("finalizers")},
            "children": {one.name: (one["data"], _owners(one)) for one in self.objects(CONFIG_MAPS) if _owners(one)},
            "data": {one.name: one.get("data") or {} for one in self.objects(CONFIG_MAPS)},
            "replicas": {one.name: one.spec["replicas"] for one in self.objects(("apps", "v1", "deployments"))},
            "events": {one for one in events if one[1] != "ReconcileFailed"},
            "dns": set(self.dns),
            "notified": sorted(self.notifications),
        }

    def await_sight(self, **expected):
        """Wait until the observable state has these values."""
        end = time.monotonic() + TIMEOUT
        while (seen := {key: self.seen()[key] for key in expected}) != expected and time.monotonic() < end:
            time.sleep(0.02)
        assert seen == expected, f"in {self.namespace} there is {seen} instead of {expected}"


def _owners(body):
    return [(one["kind"], one["name"], one["controller"]) for one in body.metadata.get("ownerReferences", ())]


def _short(source):
    """Shorten an example's 60-second intervals to 0.2 seconds."""
    return re.sub(r"\b60\b", "0.2", source)


@contextlib.contextmanager
def run_kopf(source, side):
    """Run handlers as `kopf run --standalone -n NAMESPACE` does."""
    registry, before = kopf.OperatorRegistry(), kopf.get_default_registry()
    kopf.set_default_registry(registry)
    try:
        exec(compile(_short(source), "<kopf>", "exec"), side.scope())
        if "@kopf.on.login" not in source:
            kopf.on.login()(kopf.login_with_kubeconfig)
    finally:
        kopf.set_default_registry(before)
    stop = threading.Event()
    options = {"registry": registry, "namespaces": [side.namespace], "standalone": True, "stop_flag": stop}

    async def run():
        vault = Vault()
        try:
            await kopf.operator(vault=vault, **options)
        except TimeoutError:
            # At shutdown, kopf raises any task's exception, even the timeout of a daemon's `stopped.wait(60)`.
            if not stop.is_set():
                raise
        finally:
            # kopf closes its HTTP session before its last tasks end. A request of a timer then opens another one.
            await vault.close()

    with _thread(lambda: asyncio.run(run()), stop.set):
        yield


@contextlib.contextmanager
def run_opkit(source, side):
    """Run handlers as `opkit run -n NAMESPACE` does."""
    with opkit.Registry().as_default() as registry:
        exec(compile(_short(source), "<opkit>", "exec"), side.scope())
    operator = opkit.Operator(registry=registry, namespaces=[side.namespace], kubeconfig=side.cluster.kubeconfig)
    with _thread(lambda: asyncio.run(operator.run()), operator.stop):
        end = time.monotonic() + TIMEOUT
        while not operator.is_ready:  # delete handlers only see objects that were cached
            assert time.monotonic() < end, "the operator does not get ready"
            time.sleep(0.01)
        yield


@contextlib.contextmanager
def _thread(run, stop):
    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop()
        thread.join(TIMEOUT)
        assert not thread.is_alive()
