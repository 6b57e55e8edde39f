"""
The server: listens, lets in who has the token, and answers. Start reading here.

Takes a store; gives a URL. Every failure is a Status with the code of a real server; an error of our own is
logged and answered with 500, and never ends the server. Binds to loopback unless told otherwise.
"""

from __future__ import annotations

import hmac
import logging
import os
import secrets
import socket
import stat
from pathlib import Path
from types import TracebackType

import yaml
from aiohttp import web

from opkit._apiserver import errors
from opkit._apiserver.faults import FaultPlan
from opkit._apiserver.http import notices, routes, transports, views
from opkit._apiserver.http.documents import discovery, openapi
from opkit._apiserver.http.handlers import Requests
from opkit._apiserver.http.protobuf import swagger
from opkit._apiserver.http.routes import NoSuchPath
from opkit._apiserver.store import Store
from opkit._core.api.body import Raw
from opkit.errors import ApiError

logger = logging.getLogger("opkit.apiserver.server")

_VERSION = {
    "major": "1",
    "minor": "37",
    "gitVersion": "v1.37.0+opkit",
    "gitCommit": "",
    "gitTreeState": "clean",
    "buildDate": "1970-01-01T00:00:00Z",
    "goVersion": "",
    "compiler": "",
    "platform": "embedded",
}
_HEALTH = frozenset({"healthz", "livez", "readyz"})
_SHUTDOWN_SECONDS = 5.0


def write_kubeconfig(path: str | os.PathLike[str], url: str, token: str) -> Path:
    """Write a kubeconfig that only its owner can read, because it contains the token."""
    context = {"cluster": "opkit", "user": "opkit", "namespace": "default"}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "opkit",
        "contexts": [{"name": "opkit", "context": context}],
        "clusters": [{"name": "opkit", "cluster": {"server": f"{url}/{token}"}}],
        "users": [{"name": "opkit", "user": {"token": token}}],
    }
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    with open(os.open(path, flags, stat.S_IRUSR | stat.S_IWUSR), "w") as file:
        os.fchmod(file.fileno(), stat.S_IRUSR | stat.S_IWUSR)  # the file may have been there before
        file.write(yaml.safe_dump(config, sort_keys=False))
    return Path(path)


class ApiServer:
    """
    An API server over a store, on a port of its own.

    `port` 0 takes a free one; `token` `None` makes a random one. `url` and `token` are valid inside of the
    `async with` block, which starts it and stops it: the watches end cleanly first. `sock` is a bound socket to use
    instead of `port`.

    The token is taken from the Authorization header, or as the first part of the path: kubectl sends no
    credentials over plain HTTP, so its kubeconfig has the token in the address of the server.
    """

    def __init__(
        self,
        store: Store,
        *,
        host: str = "127.0.0.1",
        port: int = 0,
        sock: socket.socket | None = None,
        token: str | None = None,
        faults: FaultPlan | None = None,
    ) -> None:
        self.store = store
        self.faults = faults or FaultPlan()
        self.faults.expire = store.compact
        self.token = token if token is not None else secrets.token_hex(16)
        self._host = host
        self._port = port
        self._sock = sock
        self._requests = Requests(store, self.faults)
        self._runner: web.ServerRunner | None = None

    @property
    def url(self) -> str:
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"http://{host}:{self._port}"

    async def __aenter__(self) -> ApiServer:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    async def start(self) -> None:
        """Listen. Raises `OSError` if the port is taken."""
        # A client that goes away cancels its request: a watch must not stay until its next event.
        server = web.Server(self._handle, handler_cancellation=True, access_log=None)
        self._runner = web.ServerRunner(server, shutdown_timeout=_SHUTDOWN_SECONDS)
        await self._runner.setup()
        site: web.BaseSite
        if self._sock is None:
            site = web.TCPSite(self._runner, self._host, self._port, backlog=1024)
        else:
            site = web.SockSite(self._runner, self._sock, backlog=1024)
        try:
            await site.start()
        except OSError:
            await self.stop()
            raise
        self._port = self._runner.addresses[0][1]

    async def stop(self) -> None:
        """End the watches, answer what is being asked, and close. May be called again."""
        self._requests.stop_streams()
        if self._runner is not None:
            await self._runner.cleanup()
            self._runner = None

    def kubeconfig(self, path: str | os.PathLike[str]) -> Path:
        """Write a kubeconfig for this server."""
        return write_kubeconfig(path, self.url, self.token)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        notices.begin()
        response = await self._answer_or_refuse(request)
        if response.prepared:
            return response
        response = views.as_asked(request, response)
        notices.add_headers(response)
        return response

    async def _answer_or_refuse(self, request: web.BaseRequest) -> web.StreamResponse:
        try:
            return await self._answer(request)
        except NoSuchPath:
            return web.Response(text="404 page not found\n", status=404)
        except ApiError as error:
            return _refusal(error)
        except RecursionError:
            return _refusal(errors.bad_request("the object provided is nested too deeply"))
        except Exception:
            # The token may stand in the path.
            path = request.path.replace(self.token, "...")
            logger.exception("%s %s failed in the embedded API server", request.method, path)
            return _refusal(ApiError.of(500, "InternalError", "the embedded API server has failed: see its log"))

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        parts = [part for part in request.path.split("/") if part]
        prefix = self._authenticate(request, parts)
        if not parts:
            return views.document(
                {"paths": ["/api", "/apis", "/healthz", "/livez", "/openapi/v3", "/readyz", "/version"]}
            )
        if parts[0] in _HEALTH:
            return web.Response(text="ok")
        if parts[0] == "version":
            return views.document(_VERSION)
        if (document := self._document(parts, prefix)) is not None:
            if parts == ["openapi", "v2"] and swagger.MEDIA_TYPE in request.headers.get("Accept", ""):
                return web.Response(body=swagger.encode(document), content_type=f"{swagger.MEDIA_TYPE}.v1.0+protobuf")
            return views.document(document)
        return await self._requests.answer(request, routes.resolve(self.store, parts))

    def _authenticate(self, request: web.BaseRequest, parts: list[str]) -> str:
        """
        Check the token; one in the path is taken out of the parts, and given as their prefix.

        Anyone may ask for health and version, but a wrong token is wrong everywhere. Raises 401.
        """
        prefix = ""
        while parts and self._is_token(parts[0]):  # twice, if a client puts the prefix before a path that has it
            prefix = f"/{parts.pop(0)}"
        given = request.headers.get("Authorization")
        if given is None and (named := transports.token(request)) is not None:
            given = f"Bearer {named}"
        if given is None and (prefix or (parts and (parts[0] in _HEALTH or parts[0] == "version"))):
            return prefix
        scheme, _, token = (given or "").partition(" ")
        if scheme.lower() != "bearer" or not self._is_token(token.strip()):
            raise errors.unauthorized()
        return prefix

    def _is_token(self, text: str) -> bool:
        return hmac.compare_digest(text.encode("utf-8", "replace"), self.token.encode())

    def _document(self, parts: list[str], prefix: str) -> Raw | None:
        """Discovery and OpenAPI; nothing for paths of objects. Raises `NoSuchPath`."""
        store = self.store
        if parts == ["api"]:
            return discovery.core_versions()
        if parts == ["apis"]:
            return discovery.groups(store)
        if parts[0] == "api" and len(parts) == 2:
            # The core group answers an unknown version with a Status, the others with plain text.
            if (core := discovery.resources(store, "", parts[1])) is None:
                raise errors.no_such_resource()
            return core
        if parts[0] == "apis" and len(parts) == 2:
            return _found(discovery.group(store, parts[1]))
        if parts[0] == "apis" and len(parts) == 3:
            return _found(discovery.resources(store, parts[1], parts[2]))
        return self._openapi(parts, prefix) if parts[0] == "openapi" else None

    def _openapi(self, parts: list[str], prefix: str) -> Raw:
        if parts == ["openapi", "v3"]:
            return openapi.index(self.store, prefix)
        if parts[:3] == ["openapi", "v3", "api"] and len(parts) == 4:
            return _found(openapi.document(self.store, "", parts[3]))
        if parts[:3] == ["openapi", "v3", "apis"] and len(parts) == 5:
            return _found(openapi.document(self.store, parts[3], parts[4]))
        if parts == ["openapi", "v2"]:
            return openapi.swagger(self.store)
        raise NoSuchPath


def _found(document: Raw | None) -> Raw:
    if document is None:
        raise NoSuchPath
    return document


def _refusal(error: ApiError) -> web.Response:
    response = views.document(errors.status_of(error), error.status)
    if error.retry_after is not None:
        response.headers["Retry-After"] = str(int(error.retry_after))
    return response
