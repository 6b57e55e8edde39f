"""
Start the API server that all peers use, and generate the load.

It is kube-apiserver if `KUBEBUILDER_ASSETS` is set, and otherwise the embedded server. Benchmarks share the objects in
one namespace and only add to them. One that needs unmodified objects creates its own namespace.
"""

import asyncio
import contextlib
import json
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import aiohttp

from opkit.testing._crds.install import permissive_crd
from opkit.testing._servers.embedded import EmbeddedCluster
from opkit.testing._servers.kube import KubeServer, assets_from_environment

# Concurrent writes: enough to keep the server busy on two cores.
_CONCURRENT = 16

_DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

_APIS = {"widgets": "/apis/example.com/v1", "deployments": "/apis/apps/v1"}


def widget(name: str) -> dict[str, Any]:
    """Return an object that has 0.7 KB once it is stored."""
    return {
        "apiVersion": "example.com/v1",
        "kind": "Widget",
        "metadata": {"name": name, "labels": {"app": "shop", "tier": "web"}, "annotations": {"team": "storefront"}},
        "spec": {
            "n": 0,
            "image": "nginx:stable",
            "replicas": 2,
            "env": [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}],
            "text": "y" * 40,
        },
    }


class Server:
    """Write and watch the benchmark's objects in one namespace."""

    def __init__(
        self,
        kubeconfig: Path,
        url: str,
        session: aiohttp.ClientSession,
        kind: str,
        pids: tuple[int, ...],
        namespace: str = "default",
    ) -> None:
        self.kubeconfig = kubeconfig
        self.kind = kind
        self.pids = pids
        """The processes of kube-apiserver and etcd. The embedded server has none."""
        self.namespace = namespace
        self._path = self._path_of("widgets")
        self._url = url
        self._session = session
        self.count = 0
        """The number of numbered objects."""
        self.sent = 0
        """The number of requests that this client has sent, except watches and requests for metrics."""
        self._extra: set[str] = set()
        self._touched = 0
        self._passes = 0

    def _path_of(self, plural: str) -> str:
        return f"{_APIS.get(plural, '/api/v1')}/namespaces/{self.namespace}/{plural}"

    async def _send(self, method: str, path: str, body: Any = None, media_type: str = "application/json") -> Any:
        self.sent += 1
        async with self._session.request(
            method, self._url + path, json=body, headers={"Content-Type": media_type}
        ) as response:
            answer = await response.json()
            if response.status >= 400:
                raise RuntimeError(f"{method} {path}: {response.status} {answer.get('message')}")
            return answer

    async def define(self) -> None:
        """Create the CRD, and wait until it is served."""
        await self._send("POST", _DEFINITIONS, permissive_crd("widgets", "Widget", "example.com"))
        async with asyncio.timeout(30):
            while True:
                with contextlib.suppress(RuntimeError, aiohttp.ContentTypeError):
                    await self._send("GET", f"{self._path}?limit=1")
                    return
                await asyncio.sleep(0.1)

    async def apart(self) -> Server:
        """Return a client for a new, empty namespace."""
        body = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "benchmark-"}}
        made = await self._send("POST", "/api/v1/namespaces", body)
        return Server(self.kubeconfig, self._url, self._session, self.kind, self.pids, made["metadata"]["name"])

    async def grow(self, count: int) -> None:
        """Create the objects `w0`, `w1` and so on, until there are `count`."""
        names = [f"w{number}" for number in range(self.count, count)]
        await _all(names, self.create)
        self.count = max(self.count, count)

    async def create(self, name: str) -> None:
        await self._send("POST", self._path, widget(name))

    async def ensure(self, name: str) -> None:
        """Create an additional named object, unless it exists."""
        if name not in self._extra:
            await self.create(name)
            self._extra.add(name)

    @property
    def total(self) -> int:
        """Return the number of objects."""
        return self.count + len(self._extra)

    async def relabel(self, number: int) -> None:
        """Change a label of the next object in turn, which keeps its generation."""
        patch = {"metadata": {"labels": {"round": str(number)}}}
        await self._patch(f"w{number % self.count}", patch)

    async def respecify(self, number: int) -> None:
        """Change the spec of the next object in turn."""
        await self._patch(f"w{number % self.count}", {"spec": {"n": number}})

    async def roll_out(self, number: int) -> None:
        """Change the status of the next object's Deployment in turn."""
        condition = {
            "type": "Progressing",
            "status": "True",
            "reason": "ReplicaSetUpdated",
            "message": f"Step {number}",
        }
        status = {"observedGeneration": 1, "replicas": 2, "updatedReplicas": 2, "conditions": [condition]}
        path = f"{self._path_of('deployments')}/w{number % self.count}/status"
        await self._send("PATCH", path, {"status": status}, "application/merge-patch+json")

    async def delete(self, plural: str, name: str) -> None:
        await self._send("DELETE", f"{self._path_of(plural)}/{name}")

    async def touch(self, name: str) -> None:
        """Change one object's spec."""
        self._touched += 1
        await self._patch(name, {"spec": {"n": self._touched}})

    async def _patch(self, name: str, patch: dict[str, Any]) -> None:
        await self._send("PATCH", f"{self._path}/{name}", patch, "application/merge-patch+json")

    async def watch(self) -> AsyncGenerator[dict[str, Any]]:
        """Yield all objects, and then each change."""
        parameters = {"watch": "true", "resourceVersion": "0"}
        forever = aiohttp.ClientTimeout(total=None)
        while True:  # the server may end a watch at any time; the next one starts with all objects
            async with self._session.get(self._url + self._path, params=parameters, timeout=forever) as response:
                response.raise_for_status()
                async for line in response.content:
                    event = json.loads(line)
                    if event["type"] == "ERROR":
                        break
                    yield event["object"]
            await asyncio.sleep(0.1)

    async def objects(self, plural: str) -> dict[str, dict[str, Any]]:
        """Return all objects of a resource, by name."""
        answer = await self._send("GET", self._path_of(plural))
        return {item["metadata"]["name"]: item for item in answer["items"]}

    async def metrics(self) -> str:
        """Return kube-apiserver's metrics in the Prometheus text format."""
        async with self._session.get(f"{self._url}/metrics", raise_for_status=True) as response:
            return await response.text()

    async def apply_secrets(
        self, values: Mapping[str, str], labels: Mapping[str, Mapping[str, str]] | None = None
    ) -> None:
        """Create or update Secrets, each with one base64-encoded value and optional labels, by name."""

        async def apply(name: str) -> None:
            meta = {"name": name, "labels": labels[name]} if labels else {"name": name}
            body = {"apiVersion": "v1", "kind": "Secret", "metadata": meta, "data": {"key": values[name]}}
            path = f"/api/v1/namespaces/{self.namespace}/secrets/{name}?fieldManager=benchmark"
            await self._send("PATCH", path, body, "application/apply-patch+yaml")

        await _all(list(values), apply)

    async def change(self, numbers: Iterable[int], write: Callable[[int], Awaitable[None]]) -> None:
        """Write the changes as fast as the server accepts them."""
        await _all(list(numbers), write)

    async def change_each(self, write: Callable[[int], Awaitable[None]]) -> None:
        """Change each numbered object once, to a value that it has not had."""
        self._passes += 1
        await self.change(range(self._passes * self.count, (self._passes + 1) * self.count), write)

    @property
    def situations(self) -> dict[str, Callable[[int], Awaitable[None]]]:
        """Return the writes that change a converged object, by the name of the situation."""
        return {"status": self.roll_out, "spec": self.respecify}


async def _all(items: list[Any], write: Callable[[Any], Awaitable[None]]) -> None:
    """Write the items in order, with limited concurrency."""
    waiting = iter(items)

    async def work() -> None:
        for item in waiting:
            await write(item)

    await asyncio.gather(*(work() for _ in range(_CONCURRENT)))


@contextlib.contextmanager
def _started() -> Iterator[tuple[Path, str, str, ssl.SSLContext | None, str, tuple[int, ...]]]:
    assets = assets_from_environment()
    if assets is not None:
        with KubeServer(assets) as kube:
            context = ssl.create_default_context(cafile=kube.certificate)
            pids = tuple(process._popen.pid for process in (kube._apiserver, kube._etcd) if process is not None)
            yield kube.kubeconfig, kube.url, kube.token, context, "kube-apiserver", pids
    else:
        with EmbeddedCluster() as embedded:
            yield embedded.kubeconfig, embedded.url, embedded.token, None, "opkit's embedded API server", ()


@contextlib.asynccontextmanager
async def serving() -> AsyncIterator[Server]:
    """Start a server with the CRD and no objects."""
    with _started() as (kubeconfig, url, token, context, kind, pids):
        connector = aiohttp.TCPConnector(ssl=context if context is not None else True, limit=_CONCURRENT)
        headers = {"Authorization": f"Bearer {token}"}
        async with aiohttp.ClientSession(connector=connector, headers=headers) as session:
            server = Server(kubeconfig, url, session, kind, pids)
            await server.define()
            yield server
