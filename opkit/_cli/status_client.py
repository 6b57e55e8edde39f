"""Query the status API of a running operator, by URL or through its Unix socket, using only the standard library."""

import functools
import http.client
import json
import socket
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

from opkit._cli.output import Failure, NotFoundFailure, UsageFailure
from opkit._core.safe_text import without_credentials
from opkit._endpoints.status import sockets
from opkit._files import reader

# The request timeout in seconds. A slower response indicates a blocked event loop.
_TIMEOUT = 10.0

_NONE = (
    "no operator is running on this machine as this user; run this command in its pod with `kubectl "
    "exec`, or start it with --ui ADDRESS and pass --url"
)


class StatusClient:
    """Send requests to the status API of a running operator."""

    def __init__(self, what: str, connect: Callable[[], http.client.HTTPConnection], prefix: str, token: str) -> None:
        self._what = what
        self._connect = connect
        self._prefix = prefix
        self._headers = {"Authorization": f"Bearer {token}".encode()} if token else {}

    def get(self, *path: str, **query: object) -> Any:
        """Return the JSON response to a GET request. Raises `Failure` and `NotFoundFailure`."""
        with self._request(path, query) as response:
            try:
                return json.load(response)
            except (OSError, ValueError, http.client.HTTPException) as error:
                raise Failure(f"{self._what} returned an invalid response: {error}") from error

    def follow(self, *path: str, **query: object) -> Iterator[Any]:
        """Yield server-sent events until the response ends."""
        with self._request(path, query) as response:
            try:
                for line in response:
                    if line.startswith(b"data: "):
                        yield json.loads(line.removeprefix(b"data: "))
            except TimeoutError as error:
                raise Failure(f"{self._what} stopped responding") from error
            except OSError, http.client.HTTPException:
                return  # the operator has exited

    def _request(self, path: tuple[str, ...], query: dict[str, object]) -> http.client.HTTPResponse:
        words = "/".join(urllib.parse.quote(one, safe="") for one in path)
        url = f"{self._prefix}/api/v1/{words}?{urllib.parse.urlencode(query)}".rstrip("?")
        try:
            connection = self._connect()
            connection.request("GET", url, headers=self._headers)
            response = connection.getresponse()
        except TimeoutError as error:
            raise Failure(f"{self._what} is not responding; its event loop may be blocked") from error
        except (OSError, ValueError, http.client.HTTPException) as error:  # ValueError: an invalid host name
            raise Failure(f"cannot connect to {self._what}: {getattr(error, 'strerror', None) or error}") from error
        if response.status == 200:
            return response
        with response:
            message = _message(response.read())
        if response.status == 404 and message:
            raise NotFoundFailure(message)
        hint = "; pass the bearer token with --token-file" if response.status == 401 else ""
        raise Failure(
            f"{self._what} returned HTTP {response.status}: "
            f"{message or 'check the URL and the log of the operator'}{hint}"
        )


def _message(body: bytes) -> str:
    try:
        return str(json.loads(body)["message"])
    except ValueError, KeyError, TypeError:
        return ""


def status_client_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--url`, `--token-file` and `--pid`. The command receives a `StatusClient` for that operator as `client`."""

    @click.option(
        "--url",
        metavar="URL",
        envvar="OPKIT_URL",
        help="The URL at which the operator serves its web UI (`opkit run --ui`).  [env: OPKIT_URL]",
    )
    @click.option("--token-file", metavar="FILE", help="A file with the bearer token for --url.")
    @click.option("--pid", type=int, metavar="PID", help="The operator's process ID, if several run on this machine.")
    @functools.wraps(function)
    def wrapper(url: str | None, token_file: str | None, pid: int | None, **options: Any) -> Any:
        if url is not None and pid is not None:
            raise click.UsageError("either --url or --pid can be used, not both")
        client = at_url(url, token_file) if url is not None else _local_client(pid)
        try:
            return function(client=client, **options)
        except KeyError as error:
            raise Failure(
                f"the operator's response lacks {error}; run this command with the operator's version of opkit"
            ) from error

    return wrapper


def at_url(url: str, token_file: str | None) -> StatusClient:
    shown = without_credentials(url)
    try:
        parts = urllib.parse.urlsplit(url if "://" in url else f"http://{url}")
        host, port = parts.hostname or "127.0.0.1", parts.port
        if parts.scheme not in ("http", "https"):
            raise ValueError(parts.scheme)
    except ValueError:
        raise click.UsageError(f"--url needs a URL like http://127.0.0.1:8080, not {shown!r}") from None
    try:
        token = reader.read_token(token_file) if token_file is not None else ""
    except OSError as error:
        raise click.UsageError(f"cannot read the token from {token_file}: {error.strerror}") from error
    except reader.FileError as error:
        raise click.UsageError(str(error)) from None
    kind = http.client.HTTPSConnection if parts.scheme == "https" else http.client.HTTPConnection
    connect = functools.partial(kind, host, port, timeout=_TIMEOUT)
    return StatusClient(f"the operator at {shown}", connect, parts.path.rstrip("/"), token)


def _local_client(pid: int | None) -> StatusClient:
    """Return a status API client for an operator that the current OS user runs on this machine."""
    found = sockets.live_sockets() if hasattr(socket, "AF_UNIX") else []
    if pid is not None:
        found = [path for path in found if sockets.pid_of(path) == pid]
    if not found:
        raise Failure(_NONE if pid is None else f"process {pid} is not an opkit operator run by the current user")
    if len(found) > 1:
        raise UsageFailure(
            f"several operators are running on this machine; choose one with --pid: "
            f"{', '.join(map(_describe_operator, found))}"
        )
    return _socket_client(found[0])


def _describe_operator(path: Path) -> str:
    """Describe a local operator by its process ID and handler files."""
    try:
        files = " ".join(_socket_client(path).get("overview")["operator"]["files"])
    except Failure:
        files = "not responding"
    return f"{sockets.pid_of(path)} ({files})"


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path) -> None:
        super().__init__("localhost", timeout=_TIMEOUT)
        self._path = path

    def connect(self) -> None:
        self.sock = sockets.connect(self._path)
        self.sock.settimeout(_TIMEOUT)


def _socket_client(path: Path) -> StatusClient:
    return StatusClient(f"process {sockets.pid_of(path)}", functools.partial(_UnixConnection, path), "", "")
