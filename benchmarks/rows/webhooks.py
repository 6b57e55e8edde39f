"""
Measure the CPU time and the latency of admission requests, with opkit's webhook server and with kopf's.

The benchmark sends the same review of an update to both, over TLS with keep-alive, and checks every response. For CPU
time, it sends one request after another. For latency, it sends them at a fixed rate without waiting, so that a stall
counts for every request that it delays: first to an idle operator, and then to one that is reconciling new objects.
"""

import asyncio
import base64
import contextlib
import datetime
import itertools
import json
import ssl
import sys
import tempfile
import time
from collections.abc import Awaitable
from pathlib import Path
from typing import Any

import aiohttp
from cryptography.hazmat.primitives.serialization import Encoding

from benchmarks.measures import Goal, Row, percentile
from benchmarks.options import Options
from benchmarks.process import PeerFailed, running
from benchmarks.rows.work import finished
from benchmarks.server import Server
from opkit._endpoints.webhooks import pki
from opkit.testing._servers.ports import free_port

_STYLES = ("async", "sync")
_WEBHOOKS = tuple(itertools.product(("validate", "mutate"), _STYLES))

_GOALS = tuple(Goal(f"cpu, {verb}, {style}", 1.0, "kopf") for verb, style in _WEBHOOKS)

_PEERS = Path(__file__).parents[1] / "peers"

# Seconds between the requests that measure latency.
_INTERVAL = 0.01

# The connections stay open, so that a stall does not lead to a burst of TLS handshakes, which would prolong it.
_CONNECTIONS = 16

_WARM = 50
_PARALLEL = 10

_PATCHES = {"validate": [], "mutate": [{"op": "add", "path": "/spec/workers", "value": 4}]}


async def measure(options: Options) -> Row:
    objects, requests = options.size(200, 1_000, options.objects), options.size(300, 1_000, options.changes)
    row = Row("webhooks", f"admission requests, idle and while {objects:,} objects are reconciled", _GOALS)
    row.notes.append(f"{requests:,} requests to each webhook for CPU time; {1 / _INTERVAL:g} per second for latency")
    server = await options.target.apart()
    await server.create("sample")
    stored, peers = (await server.objects("widgets"))["sample"], options.chosen("kopf")
    with tempfile.TemporaryDirectory(prefix="opkit-benchmarks-") as folder:
        context = _write_certificate(Path(folder))
        for number in range(options.size(2, 3, options.rounds)):
            for peer in reversed(peers) if number % 2 else peers:
                async with aiohttp.ClientSession(
                    connector=aiohttp.TCPConnector(ssl=context, limit=_CONNECTIONS, keepalive_timeout=600)
                ) as session:
                    await _measure_one(options, row, _Client(peer, session, stored), folder, objects, requests)
    return row


def _write_certificate(folder: Path) -> ssl.SSLContext:
    """Write a serving certificate for loopback, and return a client context that trusts it."""
    now = datetime.datetime.now(datetime.UTC)
    ca = pki.new_ca(now)
    leaf = pki.new_leaf(ca, ["127.0.0.1"], now)
    (folder / "tls.crt").write_bytes(leaf.certificate.public_bytes(Encoding.PEM))
    (folder / "tls.key").write_bytes(leaf.key_pem())
    return ssl.create_default_context(cadata=ca.certificate.public_bytes(Encoding.DER))


def _review(old: dict[str, Any], **changes: Any) -> bytes:
    """Return the review that kube-apiserver sends for a change to a stored object's spec."""
    kind = {"group": "example.com", "version": "v1", "kind": "Widget"}
    resource = {"group": "example.com", "version": "v1", "resource": "widgets"}
    request = {
        "uid": old["metadata"]["uid"],
        "kind": kind,
        "resource": resource,
        "requestKind": kind,
        "requestResource": resource,
        "name": old["metadata"]["name"],
        "namespace": old["metadata"]["namespace"],
        "operation": "UPDATE",
        "userInfo": {"username": "benchmark", "groups": ["system:authenticated"]},
        "object": {**old, "spec": {**old["spec"], **changes}},
        "oldObject": old,
        "dryRun": False,
        "options": {"apiVersion": "meta.k8s.io/v1", "kind": "UpdateOptions"},
    }
    return json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request}).encode()


class _Client:
    """Send admission reviews to one peer, as the API server does."""

    def __init__(self, peer: str, session: aiohttp.ClientSession, stored: dict[str, Any]) -> None:
        self.peer = peer
        self.port = free_port()
        self._session = session
        self._valid, self._invalid = _review(stored, n=1), _review(stored, image="nginx:latest")

    async def _post(self, verb: str, style: str, review: bytes) -> Any:
        url = f"https://127.0.0.1:{self.port}/{verb}/{style}.example.com?timeout=5s"
        headers = {"Content-Type": "application/json"}
        async with self._session.post(url, data=review, headers=headers, raise_for_status=True) as response:
            return (await response.json())["response"]

    async def wait_until_served(self) -> None:
        """Wait for the webhook server, and check that its validating handlers are called. Raises `PeerFailed`."""
        while True:
            with contextlib.suppress(aiohttp.ClientConnectorError):
                responses = [await self._post("validate", style, self._invalid) for style in _STYLES]
                break
            await asyncio.sleep(0.1)
        if any(one.get("status", {}).get("code") != 403 for one in responses):
            raise PeerFailed(f"{self.peer} did not deny an invalid object: {responses}")

    async def admit(self, verb: str, style: str) -> float:
        """Send a valid review, and return the seconds until its response. Raises `PeerFailed` if that is wrong."""
        began = time.monotonic()
        response = await self._post(verb, style, self._valid)
        ended = time.monotonic()
        if not response["allowed"] or json.loads(base64.b64decode(response.get("patch", "")) or "[]") != _PATCHES[verb]:
            raise PeerFailed(f"{self.peer} returned a wrong response from its {style} {verb} handler: {response}")
        return ended - began

    async def latencies(self, until: Awaitable[Any]) -> dict[str, list[float]]:
        """Call all webhooks in turn until an event, and return the latencies by the style of the handler."""
        end, began = asyncio.ensure_future(until), time.monotonic()
        calls: dict[str, list[asyncio.Task[float]]] = {style: [] for style in _STYLES}
        async with asyncio.TaskGroup() as group:
            for number, (verb, style) in enumerate(itertools.cycle(_WEBHOOKS), 1):
                calls[style].append(group.create_task(self.admit(verb, style)))
                await asyncio.sleep(began + number * _INTERVAL - time.monotonic())
                if end.done() and number >= len(_WEBHOOKS):
                    break
        await end
        return {style: [task.result() for task in tasks] for style, tasks in calls.items()}


def _command(client: _Client, server: Server, certificates: str) -> tuple[str, ...]:
    options = ("--webhook", f"127.0.0.1:{client.port}", "--webhook-certs", certificates)
    own = options if client.peer == "opkit" else ("--standalone",)
    handlers = str(_PEERS / f"{client.peer}_webhooks.py")
    return (sys.executable, "-m", client.peer, "run", "-q", *own, handlers, "-n", server.namespace)


async def _measure_one(options: Options, row: Row, client: _Client, folder: str, objects: int, requests: int) -> None:
    peer, server = client.peer, await options.target.apart()
    variables = {"PARALLEL": str(_PARALLEL), "PORT": str(client.port), "CERTIFICATES": folder}
    async with running(
        peer,
        server.kubeconfig,
        "",
        profile=options.profile_of(row.name, peer),
        command=_command(client, server, folder),
        variables={f"BENCHMARK_{name}": value for name, value in variables.items()},
    ) as process:
        await process.until(client.wait_until_served())
        await asyncio.gather(*itertools.starmap(client.admit, _WEBHOOKS * _WARM))
        await process.at_rest()
        for verb, style in _WEBHOOKS:
            before = process.cpu()
            for _ in range(requests):
                await client.admit(verb, style)
            row.add(peer, f"cpu, {verb}, {style}", "µs", (process.cpu() - before) / requests * 1e6)
        _add_latencies(row, peer, "idle", await client.latencies(asyncio.sleep(requests / 2 * _INTERVAL)))

        # The objects are created beforehand, so that the benchmark's own writes don't delay its requests.
        done = asyncio.create_task(finished(server.watch(), objects, generation=1))
        with process.stopped():
            await server.grow(objects)
        _add_latencies(row, peer, "reconciling", await client.latencies(process.until(done)))


def _add_latencies(row: Row, peer: str, situation: str, found: dict[str, list[float]]) -> None:
    for style, seconds in found.items():
        row.add(peer, f"p50, {situation}, {style}", "ms", percentile(seconds, 50) * 1000)
        row.add(peer, f"p99, {situation}, {style}", "ms", percentile(seconds, 99) * 1000)
