"""Test exec through the injected `kubernetes` client, and the size limit of logs."""

import asyncio
import base64
import json

import aiohttp.web
from kubernetes.client import CoreV1Api
from kubernetes.stream import stream

from opkit._client.injected.clients import make_client
from opkit._core.api.protocol import LogOptions
from tests.integration.client import scripted
from tests.integration.client.scripted import ScriptedServer, pod_list
from tests.integration.client.test_like_kubectl import (
    LOOPBACK,
    PATH,
    PODS,
    certificate,
    closing_connections,
    kubeconfig,
)


def execute(api, name, namespace, command):
    """Run a command as the guide shows, and return its exit code and output."""
    connect = CoreV1Api(api).connect_get_namespaced_pod_exec
    process = stream(connect, name, namespace, command=command, stdout=True, stderr=True, _preload_content=False)
    try:
        process.run_forever(timeout=60)
        if process.is_open():
            raise TimeoutError(f"{command} did not finish in 60 s")
        return process.returncode, process.read_stdout(timeout=0)
    finally:
        process.sock.shutdown()


def test_exec_uses_the_operator_credentials_and_does_not_disturb_other_handlers(tmp_path):
    authority = certificate("ca")
    serving = certificate("server", authority, LOOPBACK)
    (tmp_path / "tls.crt").write_bytes(serving.pem)
    (tmp_path / "tls.key").write_bytes(serving.key_pem)

    async def main():
        connecting, listed = asyncio.Semaphore(0), asyncio.Event()

        async def shell(request):
            connecting.release()
            await listed.wait()
            socket = aiohttp.web.WebSocketResponse(protocols=["v4.channel.k8s.io"])
            await socket.prepare(request)
            await socket.send_bytes(b"\x01" + " ".join(request.query.getall("command")).encode())
            await socket.send_bytes(b"\x03" + json.dumps({"status": "Success"}).encode())
            await socket.close()
            return socket

        async with asyncio.timeout(30), ScriptedServer(tmp_path) as server:
            server.on("GET", f"{PATH}/web/exec", shell)
            server.on("GET", PATH, pod_list("web"))
            entry = {"server": server.url, "certificate-authority-data": base64.b64encode(authority.pem).decode()}
            cluster = await server.cluster(kubeconfig=kubeconfig(tmp_path / "config", entry))
            api = make_client("kubernetes", cluster.credentials())
            with closing_connections(api):
                commands = asyncio.gather(
                    *(asyncio.to_thread(execute, api, "web", "default", ["echo", word]) for word in "ab")
                )
                try:
                    await connecting.acquire()
                    await connecting.acquire()
                    during = await asyncio.to_thread(CoreV1Api(api).list_namespaced_pod, "default")
                finally:
                    listed.set()
                assert await commands == [(0, "echo a"), (0, "echo b")]
                after = await asyncio.to_thread(CoreV1Api(api).list_namespaced_pod, "default")
            assert [pods.items[0].metadata.name for pods in (during, after)] == ["web", "web"]
            for one in server.requests(f"{PATH}/web/exec"):
                assert {key.lower(): value for key, value in one.headers.items()}["authorization"] == "Bearer secret"

    asyncio.run(main())


def test_a_log_is_cut_off_even_if_the_server_ignores_the_limit():
    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:
            server.on("GET", f"{PATH}/web/log", scripted.stream(b"x" * 100, scripted.pause(60)))
            cluster = await server.cluster()
            options = LogOptions("main", 0, 5, previous=True, timestamps=True, limit_bytes=10)
            return await cluster.logs(PODS, "web", "default", options), server.asked[-1].query

    assert asyncio.run(main()) == (
        b"x" * 10,
        {
            "container": "main",
            "tailLines": "0",
            "sinceSeconds": "5",
            "previous": "true",
            "timestamps": "true",
            "limitBytes": "10",
        },
    )
