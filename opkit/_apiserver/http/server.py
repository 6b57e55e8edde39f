"""
Listen for HTTP requests, authenticate them and dispatch them. The default address is loopback.

Failures are returned as Status objects. An internal error is logged and returns 500, and the server keeps running.
"""

import hmac
import os
import secrets
import socket
import stat
from pathlib import Path

import yaml
from aiohttp import web

from opkit._apiserver import errors
from opkit._apiserver.faults import FaultPlan
from opkit._apiserver.http import notices, urls, views, watches
from opkit._apiserver.http.documents import discovery, openapi
from opkit._apiserver.http.handlers import ResourceHandlers
from opkit._apiserver.http.protobuf import swagger
from opkit._apiserver.http.urls import NoSuchPath
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._logging import get_logger
from opkit.errors import ApiError

logger = get_logger("opkit.apiserver.server")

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


def kubeconfig_for(url: str, token: str) -> Raw:
    context = {"cluster": "opkit", "user": "opkit", "namespace": "default"}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "opkit",
        "contexts": [{"name": "opkit", "context": context}],
        "clusters": [{"name": "opkit", "cluster": {"server": f"{url}/{token}"}}],
        "users": [{"name": "opkit", "user": {"token": token}}],
    }


def write_kubeconfig(path: str | os.PathLike[str], url: str, token: str) -> Path:
    """Write a kubeconfig that only its owner can read. It replaces any file, so `path` must not be the user's."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    with open(os.open(path, flags, stat.S_IRUSR | stat.S_IWUSR), "w") as file:
        os.fchmod(file.fileno(), stat.S_IRUSR | stat.S_IWUSR)  # the file may already exist
        file.write(yaml.safe_dump(kubeconfig_for(url, token), sort_keys=False))
    return Path(path)


class ApiServer:
    """
    Serve an in-memory Kubernetes API over HTTP.

    Use it with `async with`, inside which `url` is valid. Port 0 selects a free port, and `sock` is a bound socket to
    use instead. Without `token`, a random one is generated.

    The token is read from the Authorization header or the first path segment. kubectl sends no credentials over plain
    HTTP, so the kubeconfig puts the token in the server URL.
    """

    def __init__(
        self,
        store: ClusterStore,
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
        self._requests = ResourceHandlers(store, self.faults)
        self._runner: web.ServerRunner | None = None

    @property
    def url(self) -> str:
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"http://{host}:{self._port}"

    async def __aenter__(self) -> ApiServer:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def start(self) -> None:
        """Start listening. Raises `OSError` if the port is in use."""
        # Cancel a handler when its client disconnects, so that a watch does not linger until its next event.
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
        """End the watches, finish active requests and close the listener. Calling it again is safe."""
        self._requests.stop_streams()
        if self._runner is not None:
            await self._runner.cleanup()
            self._runner = None

    def kubeconfig(self, path: str | os.PathLike[str]) -> Path:
        return write_kubeconfig(path, self.url, self.token)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        notices.begin()
        response = await self._response_or_error(request)
        if response.prepared:
            return response
        response = views.in_accepted_format(request, response)
        notices.add_headers(response)
        return response

    async def _response_or_error(self, request: web.BaseRequest) -> web.StreamResponse:
        try:
            return await self._dispatch(request)
        except NoSuchPath:
            return web.Response(text="404 page not found\n", status=404)
        except ApiError as error:
            return _error_response(error)
        except RecursionError:
            return _error_response(errors.bad_request("the object provided is nested too deeply"))
        except Exception:
            # The path may contain the token.
            path = request.path.replace(self.token, "...")
            logger.exception("%s %s failed in the embedded API server", request.method, path)
            return _error_response(ApiError.of(500, "InternalError", "the embedded API server has failed: see its log"))

    async def _dispatch(self, request: web.BaseRequest) -> web.StreamResponse:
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
        return await self._requests.respond(request, urls.resolve(self.store, parts))

    def _authenticate(self, request: web.BaseRequest, parts: list[str]) -> str:
        """
        Check the token, or raise 401. A token in the path is removed from `parts` and returned as the URL prefix.

        The health and version endpoints need no token, but still reject a wrong one.
        """
        prefix = ""
        while parts and self._is_token(parts[0]):  # a client may add the prefix to a path that already has it
            prefix = f"/{parts.pop(0)}"
        given = request.headers.get("Authorization")
        if given is None and (named := watches.websocket_token(request)) is not None:
            given = f"Bearer {named}"
        if given is None and (prefix or (parts and (parts[0] in _HEALTH or parts[0] == "version"))):
            return prefix
        scheme, _, token = (given or "").partition(" ")
        if scheme.lower() != "bearer" or not self._is_token(token.strip()):
            raise ApiError.of(401, "Unauthorized", "Unauthorized")
        return prefix

    def _is_token(self, text: str) -> bool:
        return hmac.compare_digest(text.encode("utf-8", "replace"), self.token.encode())

    def _document(self, parts: list[str], prefix: str) -> Raw | None:
        """Return a discovery or OpenAPI document, or `None` for a resource path. Raises `NoSuchPath`."""
        store = self.store
        match parts:
            case ["api"]:
                return discovery.core_versions()
            case ["api", version]:
                # An unknown version gets a Status in the core group, and plain text in other groups.
                if (core := discovery.resources(store, "", version)) is None:
                    raise errors.no_such_resource()
                return core
            case ["apis"]:
                return discovery.groups(store)
            case ["apis", group]:
                return _found(discovery.group(store, group))
            case ["apis", group, version]:
                return _found(discovery.resources(store, group, version))
            case ["openapi", "v2"]:
                return openapi.swagger(store)
            case ["openapi", "v3"]:
                return openapi.index(store, prefix)
            case ["openapi", "v3", "api", version]:
                return _found(openapi.document(store, "", version))
            case ["openapi", "v3", "apis", group, version]:
                return _found(openapi.document(store, group, version))
            case ["openapi", *_]:
                raise NoSuchPath
        return None


def _found(document: Raw | None) -> Raw:
    if document is None:
        raise NoSuchPath
    return document


def _error_response(error: ApiError) -> web.Response:
    response = views.document(errors.status_of(error), error.status)
    if error.retry_after is not None:
        response.headers["Retry-After"] = str(int(error.retry_after))
    return response
