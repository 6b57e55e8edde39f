"""Run the shared webhook cases against the embedded API server over HTTP, and test its registration of webhooks."""

import asyncio
import contextlib
import json

import pytest
import yaml

from opkit import Operator
from opkit._apiserver.embedded.server import embedded_server
from opkit._apiserver.webhooks.transport import install
from opkit._registry.plan.simulated_webhooks import registration
from opkit.testing import EmbeddedCluster
from opkit.testing._loading.sources import HandlerModules
from tests.support.client import Api
from tests.support.internals import SimulatedCluster
from tests.support.webhook_cases import CRD, HANDLERS, Cases, WatchCases, created, path_of, thing, things


@contextlib.asynccontextmanager
async def operator_of(store):
    """Run the shared handlers in the current event loop, and register their webhooks."""
    with contextlib.closing(HandlerModules.of(HANDLERS)) as code:
        operator = Operator(registry=code.registry, cluster=SimulatedCluster(store))
    install(store.webhooks, registration(operator.plan), operator._internals.webhooks.respond)
    running = asyncio.create_task(operator.run())
    try:
        await operator._internals.webhooks.wait_until_ready()
        yield operator
    finally:
        operator.stop()
        await running


@contextlib.contextmanager
def serving(cluster):
    stack = contextlib.AsyncExitStack()
    try:
        operator = cluster._wait(stack.enter_async_context(operator_of(cluster.store)))
        with contextlib.closing(Api(cluster.url, cluster.token)) as api:
            yield api, operator
    finally:
        cluster._wait(stack.aclose())


@pytest.mark.rule("23.17")
class TestEmbedded(Cases, WatchCases):
    @pytest.fixture(scope="class")
    @staticmethod
    def api():
        with EmbeddedCluster([CRD]) as cluster, serving(cluster) as (api, _):
            yield api


def test_webhooks_can_be_replaced_and_removed():
    async def unreachable(path, review, timeout):
        raise ConnectionError("the process has exited")

    with EmbeddedCluster([CRD]) as cluster, serving(cluster) as (api, operator):
        path = created(api, body := thing())
        cluster.call(lambda: install(cluster.store.webhooks, registration(operator.plan), unreachable))
        assert api.post(things(), thing("deny")).refused(500, reason="InternalError")["message"] == (
            'Internal error occurred: failed calling webhook "deny.example.com": failed to call webhook: '
            'Post "/validate/deny.example.com?timeout=5s": the process has exited'
        )
        api.post(things(), thing("slow-ignore")).ok()
        api.get(path).ok()
        assert "conversion webhook for example.com/v1" in api.get(path_of(body, "v1alpha1")).refused(500)["message"]
        cluster.call(lambda: install(cluster.store.webhooks, None, unreachable))
        api.post(things(), thing("deny", note="no")).ok()


def test_impersonated_user_reaches_the_webhook():
    with EmbeddedCluster([CRD]) as cluster, serving(cluster) as (api, _):
        headers = {**api.headers(), "Impersonate-User": "alice"}
        api.headers = lambda *_: headers
        assert api.post(things(), thing("show")).warnings[0] == "create - example.com/v1 by alice"


def test_state_file_remembers_the_version_of_each_object(tmp_path):
    data, crd = tmp_path / "state", yaml.safe_load(CRD.read_text())
    old_crd = {**crd, "spec": {**crd["spec"], "versions": [{**crd["spec"]["versions"][1], "storage": True}]}}
    old = thing(version="v1alpha1", size=3)

    async def restart(touch):
        async with embedded_server(definitions=[crd], data=data) as running, operator_of(running.server.store):
            store = running.server.store
            cluster, resource = SimulatedCluster(store), store.endpoint("example.com", "v1", "things").resource()
            if touch:
                await cluster.patch(resource, old["metadata"]["name"], "default", {})
            (found,) = await cluster.list(resource)
        assert found["spec"]["replicas"] == 3 and "annotations" not in found["metadata"]
        lines = map(json.loads, data.read_text().splitlines())
        return next(line["object"]["spec"] for line in lines if line.get("plural") == "things")

    async def run():
        async with embedded_server(definitions=[old_crd], objects=[old], data=data):
            pass
        for _ in range(2):
            assert await restart(touch=False) == {"size": 3, "legacy": False}
        assert await restart(touch=True) == {"replicas": 3, "tier": "web"}

    asyncio.run(run())
