"""Test the default timeouts of injected clients over HTTP, with a server that never responds."""

import asyncio

import kopf
import kubernetes
import kubernetes_asyncio
import pytest
import urllib3

import opkit
from opkit._apiserver.embedded.server import embedded_server
from tests.support.client import eventually


async def forward(reader, writer):
    """Copy a stream, but drop each request for the Secret `lost`."""
    try:
        while data := await reader.read(65536):
            if b"/secrets/lost" not in data:
                writer.write(data)
    except ConnectionError:
        pass
    finally:
        writer.close()


def delete(api: kubernetes.client.ApiClient):
    kubernetes.client.CoreV1Api(api).delete_namespaced_secret("lost", "default")


def read(api: kubernetes.client.ApiClient):
    kubernetes.client.CoreV1Api(api).read_namespaced_secret("lost", "default")  # a retry would end in MaxRetryError


async def delete_async(api: kubernetes_asyncio.client.ApiClient):
    await kubernetes_asyncio.client.CoreV1Api(api).delete_namespaced_secret("lost", "default")


@pytest.mark.rule("6.11")
@pytest.mark.parametrize(
    ("handler", "error"), [(delete, "ReadTimeoutError"), (read, "ReadTimeoutError"), (delete_async, "TimeoutError")]
)
def test_a_request_without_a_response_fails_the_run(handler, error):
    registry = opkit.Registry()
    options = {"field_selector": "metadata.name=default", "retry": opkit.Retry(attempts=1)}
    opkit.reconcile("namespaces", registry=registry, **options)(handler)
    settings = opkit.Settings()
    settings.kopf.networking.request_timeout = 2

    async def main():
        async with embedded_server() as running, asyncio.timeout(60), asyncio.TaskGroup() as tasks:

            async def connect(reader, writer):
                address = urllib3.util.parse_url(running.server.url)
                server_reader, server_writer = await asyncio.open_connection(address.host, address.port)
                await asyncio.gather(forward(reader, server_writer), forward(server_reader, writer))

            proxy = await asyncio.start_server(connect, "127.0.0.1", 0)
            url = f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
            opkit.login(registry=registry)(lambda **_: kopf.ConnectionInfo(server=url, token=running.server.token))
            operator = opkit.Operator(registry=registry, settings=settings)
            tasks.create_task(operator.run())
            failing = await asyncio.to_thread(eventually, lambda: operator.in_loop(operator.statistics).failing, 30)
            operator.stop()
            proxy.close()
            return failing

    assert asyncio.run(main())["default"].startswith(error)
