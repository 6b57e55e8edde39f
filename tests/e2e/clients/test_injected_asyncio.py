"""Test the injected clients of `kubernetes.aio` and `kubernetes_asyncio`."""

import asyncio
import contextlib
import functools
import json
import threading

import aiohttp.web
import kopf
import pytest

import opkit
from opkit._apiserver.embedded.server import embedded_server
from opkit._apiserver.faults import FaultPlan
from opkit._client.injected.clients import close_clients, make_client
from opkit.errors import ApiError
from tests.integration.client.scripted import ScriptedServer, event, json_answer, pause, pod_list, status_answer, stream
from tests.integration.client.test_fence import BODY, Lead, scripted
from tests.integration.client.test_like_kubectl import LOOPBACK, PATH, certificate, kubeconfig, trusting

CHILD = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "c-", "labels": {"v": "1"}}}

lib = None


@pytest.fixture(autouse=True, params=["kubernetes.aio", "kubernetes_asyncio"])
def library(request, monkeypatch):
    """Make `lib` each library's package in turn."""
    monkeypatch.setitem(globals(), "lib", pytest.importorskip(request.param))


def streaming(method):
    """Return an API method that leaves its response unread."""
    variant = getattr(method.__self__, f"{method.__name__}_without_preload_content", None)
    return variant or functools.partial(method, _preload_content=False)


def run(coroutine):
    return asyncio.run(asyncio.wait_for(coroutine, 30))


@contextlib.asynccontextmanager
async def injected(cluster, fence=None):
    client = make_client(lib.__name__, cluster.credentials(), fence)
    try:
        yield lib.client.CoreV1Api(client)
    finally:
        await close_clients({lib.__name__: client})


def tokens(server):
    return [one.headers["Authorization"] for one in server.asked]


def in_operator(*steps):
    """Await each step in a run of its own, while the watch of ConfigMaps delivers nothing. Return their results."""
    registry, faults, results = opkit.Registry(), FaultPlan(), []
    opkit.secondary("configmaps", of=("v1", "namespaces"), registry=registry)(lambda: "default")

    async def main():
        @opkit.reconcile("v1", "namespaces", field_selector="metadata.name=default", registry=registry)
        async def reconcile(secondary, client: lib.client.ApiClient):
            while not faults.watch("configmaps").hold():  # noqa: ASYNC110
                await asyncio.sleep(0.01)

            def labels():
                return sorted(one.labels["v"] for one in secondary("configmaps"))

            try:
                results.append(await steps[len(results)](lib.client.CoreV1Api(client), labels, faults))
            except Exception as error:
                results.append(error)
            if len(results) < len(steps):
                return opkit.success(requeue_after=0)
            operator.stop()

        async with embedded_server(faults=faults) as running:
            settings = opkit.Settings(name="opkit")
            operator = opkit.Operator(
                registry=registry, settings=settings, namespaces=["default"], kubeconfig=running.kubeconfig
            )
            await operator.run()

    run(main())
    return results


async def read_labels(core, labels, faults):
    return labels()


async def create(core, **options):
    return (await core.create_namespaced_config_map("default", CHILD, **options)).metadata.name


@pytest.mark.rule("13.8")
def test_writes_are_seen_at_once():
    async def step(core, labels, faults):
        first, second = await create(core), await create(core)
        await create(core, dry_run="All")
        seen = [labels()]
        await core.patch_namespaced_config_map(first, "default", {"metadata": {"labels": {"v": "2"}}})
        seen.append(labels())
        await core.delete_namespaced_config_map(second, "default")
        faults.fail("delete", "configmaps").once(403)
        with pytest.raises(lib.client.ApiException):
            await core.delete_namespaced_config_map(first, "default")
        return [*seen, labels()]

    assert in_operator(step) == [[["1", "1"], ["1", "2"], ["2"]]]


@pytest.mark.rule("7.14")
@pytest.mark.parametrize(("verb", "left"), [("delete", []), ("update", ["2"])])
def test_a_write_is_not_repeated_after_a_lost_response(verb, left):
    async def step(core, labels, faults):
        name = await create(core)
        faults.fail(verb, "configmaps").reply_lost()
        with pytest.raises(aiohttp.ClientConnectionError):
            if verb == "delete":
                await core.delete_namespaced_config_map(name, "default")
            else:
                await core.replace_namespaced_config_map(
                    name, "default", {"metadata": {"name": name, "labels": {"v": "2"}}}
                )
        return labels()

    error, labels = in_operator(step, read_labels)
    assert isinstance(error, opkit.NotSynced) and labels == left


def test_a_streamed_response_can_still_be_read():
    async def step(core, labels, faults):
        first, second = [await streaming(core.create_namespaced_config_map)("default", CHILD) for _ in range(2)]
        return (await first.json())["kind"], json.loads(await second.content.read())["kind"], labels()

    assert in_operator(step) == [("ConfigMap", "ConfigMap", ["1", "1"])]


def test_the_dynamic_client_works_and_a_handler_cannot_close_the_shared_client(tmp_path):
    async def step(core, labels, faults):
        async with core.api_client as client:
            found = await lib.dynamic.DynamicClient(client, cache_file=tmp_path / "cache")
            await (await found.resources.get(api_version="v1", kind="ConfigMap")).create(CHILD, namespace="default")
        await create(core)
        return labels()

    assert in_operator(step) == [["1", "1"]]


@pytest.mark.rule("21.1")
def test_errors_for_secrets_are_redacted():
    async def step(core, labels, faults):
        await core.create_namespaced_secret("default", {"metadata": {"name": "db"}, "data": {"a": "c3dvcmRmaXNo"}})
        await core.patch_namespaced_secret("db", "default", {"metadata": {"annotations": {"a": 1}}})

    (error,) = in_operator(step)
    assert error.status == 422 and "<redacted>" in str(error) and "c3dvcmRmaXNo" not in str(vars(error))


def test_a_rejected_write_is_sent_again_after_an_async_login():
    async def main():
        async with ScriptedServer() as server:
            remaining = ["one", "two"]

            async def login(**_):
                await asyncio.sleep(0)
                return kopf.ConnectionInfo(server=server.url, token=remaining.pop(0))

            server.on("POST", "/api/v1/namespaces/n/configmaps", status_answer(401), json_answer(BODY))
            async with injected(await server.cluster(logins=[login])) as core:
                await core.create_namespaced_config_map("n", BODY)
            assert [one.json() for one in server.asked] == [BODY, BODY]
            return tokens(server)

    assert run(main()) == ["Bearer one", "Bearer two"]


def test_a_401_is_raised_if_there_are_no_new_credentials():
    async def main():
        async with ScriptedServer() as server:
            server.on("GET", PATH, status_answer(401, message="who?"))
            async with injected(await server.cluster()) as core:
                with pytest.raises(lib.client.ApiException, match="who"):
                    await core.list_namespaced_pod("default")
            return tokens(server)

    assert run(main()) == ["Bearer token-1"]


def test_the_loop_runs_while_credentials_are_reloaded(tmp_path, monkeypatch):
    async def main():
        async with ScriptedServer() as server:
            server.on("GET", PATH, pod_list())
            (tmp_path / "token").write_text("one")
            config = kubeconfig(tmp_path / "config", {"server": server.url}, {"tokenFile": "token"})
            cluster, loop = await server.cluster(kubeconfig=config), asyncio.get_running_loop()
            async with injected(cluster) as core:
                read = cluster.credentials()._cache._read

                def slow_plugin():
                    has_run = threading.Event()
                    loop.call_soon_threadsafe(has_run.set)
                    assert has_run.wait(10)
                    return read()

                monkeypatch.setattr(cluster.credentials()._cache, "_read", slow_plugin)
                (tmp_path / "token").write_text("second")
                await core.list_namespaced_pod("default")
            return tokens(server)

    assert run(main()) == ["Bearer second"]


def test_rotated_credentials_are_used_and_leave_a_watch_open(tmp_path):
    authority = certificate("kubernetes")
    serving = certificate("api", authority, LOOPBACK)
    (tmp_path / "tls.crt").write_bytes(serving.pem)
    (tmp_path / "tls.key").write_bytes(serving.key_pem)

    async def main():
        rotated = asyncio.Event()

        async def wait(request, response):
            await rotated.wait()

        async with ScriptedServer(tmp_path) as server:

            def write(pem, token):
                (tmp_path / "token").write_text(token)
                return kubeconfig(tmp_path / "config", {"server": server.url, **trusting(pem)}, {"tokenFile": "token"})

            server.on("GET", PATH, pod_list())
            large = event("ADDED", "b", text="x" * 1_400_000)
            server.on("GET", f"{PATH}?watch", stream(event("ADDED"), wait, large, pause(60)))
            cluster = await server.cluster(kubeconfig=write(certificate("other").pem, "zero"))
            async with injected(cluster) as core, lib.watch.Watch() as watching:
                with pytest.raises(aiohttp.ClientError, match="certificate verify failed"):
                    await core.list_namespaced_pod("default")
                write(authority.pem, "one")
                events = watching.stream(core.list_namespaced_pod, "default")
                assert (await anext(events))["object"].metadata.name == "a"
                write(authority.pem, "second")
                await core.list_namespaced_pod("default")
                await core.list_namespaced_pod("default")
                rotated.set()
                assert (await anext(events))["object"].metadata.name == "b"
                # `WsApiClient` makes its own connection from the configuration.
                write(authority.pem, "the third")
                settings = await core.api_client.configuration.auth_settings()
            return *tokens(server), settings["BearerToken"]["value"]

    assert run(main()) == ("Bearer one", "Bearer second", "Bearer second", "Bearer the third")


def test_exec_works_with_the_clients_configuration():
    async def execute(request):
        socket = aiohttp.web.WebSocketResponse(protocols=["v4.channel.lib.client.io"])
        await socket.prepare(request)
        await socket.send_bytes(b"\x01output")
        await socket.close()
        return socket

    async def main():
        async with ScriptedServer() as server:
            server.on("GET", f"{PATH}/a/exec", execute)
            async with (
                injected(await server.cluster()) as core,
                lib.stream.WsApiClient(core.api_client.configuration) as client,
            ):
                output = await lib.client.CoreV1Api(client).connect_get_namespaced_pod_exec(
                    "a", "default", command=["ls"]
                )
            return output, {name.lower(): value for name, value in server.asked[0].headers.items()}["authorization"]

    assert run(main()) == ("output", "Bearer token-1")


def test_closing_ends_watches_and_rejects_later_requests():
    async def main():
        async with ScriptedServer() as server:
            server.on("GET", f"{PATH}?watch", stream(event("ADDED"), pause(60)))
            async with injected(await server.cluster()) as core:
                response = await streaming(core.list_namespaced_pod)("default", watch=True)
                await response.content.readline()
            for request in (response.content.readline(), core.list_namespaced_pod("default")):
                with pytest.raises(aiohttp.ClientConnectionError, match="closed"):
                    await request

    run(main())


def test_the_request_timeout_applies():
    async def main():
        async with ScriptedServer() as server:
            server.on("GET", PATH, stream(pause(60)))
            async with injected(await server.cluster()) as core:
                with pytest.raises(TimeoutError):
                    await core.list_namespaced_pod("default", _request_timeout=0.05)

    run(main())


def test_writes_need_leadership():
    async def main():
        lead = Lead()
        async with scripted() as server, injected(await server.cluster(), lead.check) as core:
            await core.create_namespaced_config_map("n", BODY)
            lead.is_held = False
            await core.read_namespaced_config_map("a", "n")
            for write in (
                core.create_namespaced_config_map("n", BODY),
                core.replace_namespaced_config_map("a", "n", BODY),
                core.patch_namespaced_config_map("a", "n", BODY),
                core.delete_namespaced_config_map("a", "n"),
            ):
                with pytest.raises(ApiError, match="no longer the leader"):
                    await write
            return [one.method for one in server.asked]

    assert run(main()) == ["POST", "GET"]


def test_the_injector_passes_a_substitute(event_injector, mocker):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(client: lib.client.ApiClient):
        seen.append(client)

    injector = event_injector(registry, clients={lib.__name__: mocker.sentinel.client})
    injector.add("configmaps", "a")
    injector.settle()
    assert seen == [mocker.sentinel.client]


def test_models_of_the_library_work_as_bodies(event_injector):
    V1ConfigMap, V1ObjectMeta = lib.client.V1ConfigMap, lib.client.V1ObjectMeta
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(webapp, cluster):
        await cluster.apply(V1ConfigMap(metadata=V1ObjectMeta(name="a"), binary_data={"b": "Yw=="}), owner=webapp)

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.drain()
    assert op.get("configmaps", "a")["binaryData"] == {"b": "Yw=="}
