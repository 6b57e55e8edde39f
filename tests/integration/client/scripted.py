"""
Provide a scripted API server on loopback that sends prepared responses and records requests.

    async with ScriptedServer() as server:
        server.on("GET", "/api/v1/pods", json_answer({"items": []}))
        server.on("GET", "/api/v1/pods?watch", stream(event("ADDED"), pause(1), cut()))
        cluster = await server.cluster()

An `Answer` is a function from a request to a response, such as one from `json_answer`, `text_answer` or `stream`. The
answers for one path are used in order, and the last one repeats.
"""

import asyncio
import contextlib
import dataclasses
import json
import ssl
from collections.abc import Awaitable, Callable

import aiohttp.web
import kopf

from opkit._client.remote import RemoteCluster

Answer = Callable[[aiohttp.web.Request], Awaitable[aiohttp.web.StreamResponse]]


@dataclasses.dataclass
class Asked:
    """Hold a received request."""

    method: str
    path: str
    query: dict
    headers: dict
    body: bytes

    def json(self):
        return json.loads(self.body)


class ScriptedServer:
    """Serve scripted responses within `async with`. Paths without a script return a plain-text 404."""

    def __init__(self, certificate=None):
        """Serve TLS if `certificate` is a directory with `tls.crt` and `tls.key`."""
        self._certificate = certificate
        self.asked = []
        self._answers = {}
        self._session = None
        self._clusters = contextlib.AsyncExitStack()

    async def __aenter__(self):
        app = aiohttp.web.Application(client_max_size=2**26)
        app.router.add_route("*", "/{path:.*}", self._serve)
        self._runner = aiohttp.web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await self._runner.setup()
        context = None
        if self._certificate is not None:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(self._certificate / "tls.crt", self._certificate / "tls.key")
        await aiohttp.web.TCPSite(self._runner, "127.0.0.1", 0, ssl_context=context).start()
        self.port = self._runner.addresses[0][1]
        self.url = f"{'http' if context is None else 'https'}://127.0.0.1:{self.port}"
        return self

    async def __aexit__(self, *exc):
        await self._clusters.aclose()
        await self._runner.cleanup()

    def on(self, method, path, *answers: Answer):
        """Add responses for a path. A `?watch` suffix matches only watches."""
        self._answers.setdefault((method, path), []).extend(answers)

    def requests(self, path, method="GET"):
        """Return the requests received for a path."""
        return [one for one in self.asked if (one.method, one.path) == (method, path)]

    async def _serve(self, request):
        body = await request.read()
        self.asked.append(Asked(request.method, request.path, dict(request.query), dict(request.headers), body))
        path = request.path + ("?watch" if "watch" in request.query else "")
        answers = self._answers.get((request.method, path))
        if not answers:
            return aiohttp.web.Response(status=404, text="404 page not found")
        return await (answers.pop(0) if len(answers) > 1 else answers[0])(request)

    async def login_with_a_session(self, **_):
        """Log in with a session owned by the login handler, the same one on every call."""
        if self._session is None:
            self._session = aiohttp.ClientSession(headers={"Authorization": "Bearer token-1"})
        return kopf.AiohttpSession(server=self.url, aiohttp_session=self._session)

    async def cluster(self, logins=None, **options):
        """Return a cluster that is logged in to this server and closes with it."""

        def login(**_):
            return kopf.ConnectionInfo(server=self.url, token="token-1")

        cluster = RemoteCluster(logins=logins or [login], **options)
        await cluster.open()
        self._clusters.push_async_callback(cluster.close)
        return cluster


def json_answer(body, status=200, **headers) -> Answer:
    # Without spaces, as API servers write it.
    text = json.dumps(body, separators=(",", ":"))
    return text_answer(text, status, content_type="application/json", **headers)


def text_answer(text, status=200, content_type="text/plain", **headers) -> Answer:
    async def answer(request):
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return aiohttp.web.Response(status=status, text=text, content_type=content_type, headers=named)

    return answer


def status_answer(status, reason="", message="", **headers) -> Answer:
    """Respond with a Kubernetes error Status."""
    body = {
        "kind": "Status",
        "apiVersion": "v1",
        "status": "Failure",
        "code": status,
        "reason": reason,
        "message": message,
    }
    return json_answer(body, status, **headers)


def stream(*steps, status=200) -> Answer:
    """Stream a response: send each bytes step as one chunk, and call other steps with the request and response."""

    async def answer(request):
        response = aiohttp.web.StreamResponse(status=status, headers={"Content-Type": "application/json"})
        await response.prepare(request)
        for step in steps:
            if isinstance(step, bytes):
                await response.write(step)
                await asyncio.sleep(0)
            elif await step(request, response):
                return response
        await response.write_eof()
        return response

    return answer


def pause(seconds):
    """Return a step that sends nothing for `seconds`."""

    async def step(request, response):
        await asyncio.sleep(seconds)

    return step


def cut():
    """Return a step that closes the connection mid-response."""

    async def step(request, response):
        request.transport.close()
        return True

    return step


def event(type_, name="a", version="1", **fields):
    """Return one watch event as a line."""
    body = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "resourceVersion": version}, **fields}
    return (json.dumps({"type": type_, "object": body}, ensure_ascii=False) + "\n").encode()


def error(code, message="scripted failure"):
    """Return an ERROR event with a Status, which has no code if `code` is `None`."""
    status = {"kind": "Status", "message": message, **({} if code is None else {"code": code})}
    return (json.dumps({"type": "ERROR", "object": status}) + "\n").encode()


def pieces(data, size):
    """Split `data` into chunks of `size` bytes."""
    return [data[start : start + size] for start in range(0, len(data), size)]


def pod_list(*names, version="100", token="", **fields):
    """Respond with one page of a Pod list."""
    items = [{"metadata": {"name": name, "resourceVersion": "7"}} for name in names]
    meta = {"resourceVersion": version, "continue": token}
    return json_answer({"kind": "PodList", "apiVersion": "v1", "metadata": meta, "items": items, **fields})
