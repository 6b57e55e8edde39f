"""Test that each call of `cluster` has the same outcome in the event injector as over HTTP."""

import asyncio
import inspect

import kopf
import pytest

import opkit
from opkit._client.remote import RemoteCluster

from . import definitions
from .cluster_calls import GADGETS, calls, manifest

pytestmark = pytest.mark.kube_version("==1.37")

FINALIZERS = {"metadata": {"finalizers": ["example.com/kept"]}}


def comparable(result):
    """Return a result without what differs between two servers, such as UIDs and times."""
    if isinstance(result, list):
        return [comparable(item) for item in result]
    if not isinstance(result, dict):
        return result
    meta = result["metadata"]
    content = () if result["kind"] == "Pod" else ("spec", "data", "status")
    return {
        **{key: result[key] for key in ("kind", *content) if key in result},
        **{key: meta[key] for key in ("name", "namespace", "labels", "finalizers") if key in meta},
        "appliers": [entry["manager"] for entry in meta.get("managedFields", ()) if entry["operation"] == "Apply"],
    }


class Trial:
    """Make the variations of a call in a handler, and record each outcome with the objects that it leaves."""

    def __init__(self, call, namespace, is_blocking=False):
        self.call = call
        self.namespace = namespace
        self.outcomes = {}
        self.done = asyncio.Event()
        self.registry = opkit.Registry()
        self._cases = call.cases()
        self._initial = None
        register = opkit.reconcile(GADGETS, owns=["configmaps"], controller="trial", registry=self.registry)
        register(self._reconcile_blocking if is_blocking else self._reconcile)

    def _reconcile_blocking(self, cluster):
        with pytest.raises(StopIteration) as end:
            self._reconcile(cluster).send(None)
        return end.value.value

    async def _reconcile(self, cluster):
        async def send(method, /, *args, **kwargs):
            result = getattr(cluster, method)(*args, **kwargs)
            return comparable(await result if inspect.isawaitable(result) else result)

        if self._initial is None:
            await self._reset(send, [])
            self._initial = await self._stored(send)
        for label, arguments in self._cases:
            try:
                outcome = await send(self.call.method, **arguments)
            except opkit.ApiError as error:
                outcome = (type(error).__name__, error.status) if self.call.compares_errors else ("ApiError",)
            except Exception as error:
                outcome = (type(error).__name__, None)
            stored = await self._stored(send)
            self.outcomes[label] = (outcome, "unchanged" if stored == self._initial else stored)
            if stored != self._initial:
                await self._reset(send, stored)
            if self.call.method == "sync":  # a run can sync a group only once
                return opkit.success(0.001)
        self.done.set()
        return None

    async def _stored(self, send):
        if "namespace" in manifest(self.call.resource, self.namespace)["metadata"]:
            return await send("list", self.call.resource, self.namespace)
        return await send("list", self.call.resource, label_selector=f"test={self.namespace}")

    async def _reset(self, send, stored):
        if self.call.resource == GADGETS:
            await send("patch", GADGETS, "web", None, FINALIZERS)
            return
        for body in stored:
            await send("delete", self.call.resource, body["name"])
        await send("create", manifest(self.call.resource, self.namespace))


def in_injector(event_injector, trial):
    op = event_injector(trial.registry)
    for definition in definitions.ALL:
        op.add(definition)
    op.add(manifest(GADGETS, trial.namespace))
    op.advance(600)
    assert trial.done.is_set()
    return trial.outcomes


async def over_http(api, trial):
    credentials = kopf.ConnectionInfo(server=api.url, token=api.token, ca_path=api.certificate)
    client = RemoteCluster(logins=[lambda: credentials], retries=())
    await client.open()
    operator = opkit.Operator(registry=trial.registry, namespaces=[trial.namespace], cluster=client)
    running = asyncio.create_task(operator.run())
    try:
        await asyncio.wait_for(trial.done.wait(), 120)
    finally:
        operator.stop()
        await running
        await client.close()
    return trial.outcomes


@pytest.mark.parametrize("title", calls("any"))
@pytest.mark.full(keep=1)
def test_the_injector_agrees_with_http(api, namespace, gadgets, event_injector, title):
    call = calls(namespace)[title]
    api.post(gadgets.path, manifest(GADGETS, namespace)).ok(201)
    served = asyncio.run(over_http(api, Trial(call, namespace)))
    for is_blocking in (False, True):
        simulated = in_injector(event_injector, Trial(call, namespace, is_blocking))
        differences = [
            f"{label}: {simulated[label]!a:.300} in the injector, but {outcome!a:.300} over HTTP"
            for label, outcome in served.items()
            if simulated[label] != outcome
        ]
        assert not differences, "\n".join(differences)
    for label, (result, stored) in served.items():
        if label.endswith("=ordinary"):
            assert not isinstance(result, tuple), label
        if label in ("name=''", "name=None") and "finalizer" not in title:
            assert (result, stored) == (("ValueError", None), "unchanged")


@pytest.mark.parametrize("facade", [opkit.Cluster, opkit.BlockingCluster])
def test_each_argument_of_each_method_is_compared(facade):
    varied = {(call.method, path) for call in calls("any").values() for path in call.paths.split() or call.arguments}
    for name, method in inspect.getmembers(facade, inspect.isfunction):
        if not name.startswith("_"):
            _, *parameters = inspect.signature(method).parameters
            assert parameters and {(name, parameter) for parameter in parameters} <= varied
