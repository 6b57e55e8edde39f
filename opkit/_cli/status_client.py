"""
Asking: how `opkit status` and `opkit explain` reach a running operator.

Takes a URL, or finds the operator of the same user on this machine; gives the answers of its API. Needs nothing but the
standard library.
"""

from __future__ import annotations

import functools
import http.client
import json
import socket
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

from opkit._cli.failure import Failure, UsageFailure
from opkit._core.files import reader
from opkit._core.safe_text import without_credentials
from opkit._endpoints.status import sockets

# Seconds for an answer. A loop that needs longer is blocked, and that is worth to be told.
_PATIENCE = 10.0

_NONE = (
    "no operator of this user is running here; ask in its pod with `kubectl exec`, or start it with --page ADDRESS and "
    "name its URL with --url"
)


class Unknown(click.ClickException):
    """The operator was reached, and knows nothing of what was asked for."""

    exit_code = 3


class Running:
    """A running operator."""

    def __init__(self, what: str, connect: Callable[[], http.client.HTTPConnection], prefix: str, token: str) -> None:
        self._what = what
        self._connect = connect
        self._prefix = prefix
        self._headers = {"Authorization": f"Bearer {token}".encode()} if token else {}

    def get(self, *path: str, **query: object) -> Any:
        """The answer to a question. Raises `Failure`, and `Unknown`."""
        with self._asked(path, query) as response:
            try:
                return json.load(response)
            except (OSError, ValueError, http.client.HTTPException) as error:
                raise Failure(f"{self._what} gives no readable answer: {error}") from error

    def follow(self, *path: str, **query: object) -> Iterator[Any]:
        """The events of a stream, until it ends."""
        with self._asked(path, query) as response:
            try:
                for line in response:
                    if line.startswith(b"data: "):
                        yield json.loads(line.removeprefix(b"data: "))
            except TimeoutError as error:
                raise Failure(f"{self._what} does not answer any more") from error
            except (OSError, http.client.HTTPException):
                return  # the operator has ended

    def _asked(self, path: tuple[str, ...], query: dict[str, object]) -> http.client.HTTPResponse:
        words = "/".join(urllib.parse.quote(one, safe="") for one in path)
        url = f"{self._prefix}/api/v1/{words}?{urllib.parse.urlencode(query)}".rstrip("?")
        try:
            connection = self._connect()
            connection.request("GET", url, headers=self._headers)
            response = connection.getresponse()
        except TimeoutError as error:
            raise Failure(f"{self._what} does not answer: something may block its event loop") from error
        except (OSError, ValueError, http.client.HTTPException) as error:  # a name can be none that any host has
            raise Failure(f"{self._what} can't be reached: {getattr(error, 'strerror', None) or error}") from error
        if response.status == 200:
            return response
        with response:
            message = _message(response.read())
        if response.status == 404 and message:
            raise Unknown(message)
        hint = "; give it with --token-file" if response.status == 401 else ""
        raise Failure(f"{self._what} refuses: {message or f'status {response.status}, so it may be no opkit'}{hint}")


def _message(body: bytes) -> str:
    try:
        return str(json.loads(body)["message"])
    except (ValueError, KeyError, TypeError):
        return ""


def asking(function: Callable[..., Any]) -> Callable[..., Any]:
    """The options that choose an operator, which is given to the command as `running`."""

    @click.option(
        "--url", metavar="URL", envvar="OPKIT_URL", help="Where the operator serves --page.  [env: OPKIT_URL]"
    )
    @click.option("--token-file", metavar="FILE", help="A file with the token of its --page-token.")
    @click.option("--pid", type=int, metavar="PID", help="Which one to ask, if several are running here.")
    @functools.wraps(function)
    def wrapper(url: str | None, token_file: str | None, pid: int | None, **options: Any) -> Any:
        if url is not None and pid is not None:
            raise click.UsageError("either --url or --pid can be used, not both")
        return function(running=at_url(url, token_file) if url is not None else _here(pid), **options)

    return wrapper


def at_url(url: str, token_file: str | None) -> Running:
    """The operator that serves its state at this URL."""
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
        raise click.UsageError(f"the token can't be read from {token_file}: {error.strerror}") from error
    except reader.FileError as error:
        raise click.UsageError(str(error)) from None
    kind = http.client.HTTPSConnection if parts.scheme == "https" else http.client.HTTPConnection
    connect = functools.partial(kind, host, port, timeout=_PATIENCE)
    return Running(f"the operator at {shown}", connect, parts.path.rstrip("/"), token)


def _here(pid: int | None) -> Running:
    """The operator that runs on this machine, for this user."""
    found = sockets.living() if hasattr(socket, "AF_UNIX") else []
    if pid is not None:
        found = [path for path in found if sockets.pid_of(path) == pid]
    if not found:
        raise Failure(_NONE if pid is None else f"no operator of this user is running here as process {pid}")
    if len(found) > 1:
        raise UsageFailure(
            f"several operators are running here, choose one with --pid: {', '.join(map(_named, found))}"
        )
    return _behind(found[0])


def _named(path: Path) -> str:
    """An operator as a person knows it: its process, and its files."""
    try:
        files = " ".join(_behind(path).get("overview")["operator"]["files"])
    except Failure:
        files = "does not answer"
    return f"{sockets.pid_of(path)} ({files})"


class _UnixConnection(http.client.HTTPConnection):
    """HTTP over a Unix socket."""

    def __init__(self, path: Path) -> None:
        super().__init__("localhost", timeout=_PATIENCE)
        self._path = path

    def connect(self) -> None:
        self.sock = sockets.connect(self._path)
        self.sock.settimeout(_PATIENCE)


def _behind(path: Path) -> Running:
    return Running(f"process {sockets.pid_of(path)}", functools.partial(_UnixConnection, path), "", "")
