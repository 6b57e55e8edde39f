"""Keep the credentials of a handler's client up to date: rotated tokens and certificates, and a retry after a 401."""

import atexit
import base64
import contextlib
import os
import tempfile
import threading
from collections.abc import Callable
from typing import Any, Protocol

from opkit._client.auth.connection_info import ConnectionInfo
from opkit._client.auth.credential_cache import in_daemon_thread
from opkit._client.transport.fence import Fence, is_write
from opkit._client.transport.responses import ServerWarnings


class CredentialSource(Protocol):
    """Provide the operator's current credentials to a handler's client. All methods but `cached` may block."""

    def cached(self) -> ConnectionInfo | None: ...
    def current(self) -> ConnectionInfo: ...
    def after_rejection(self, rejected: ConnectionInfo) -> ConnectionInfo | None: ...
    def mark_accepted(self) -> None: ...


class ClientCredentials:
    """Keep the credentials and certificate files of one client up to date. Thread-safe."""

    def __init__(self, source: CredentialSource, fence: Fence | None, warnings: ServerWarnings) -> None:
        self.warnings = warnings
        self.source = source
        self.fence = fence
        self._lock = threading.Lock()
        self.info = info = source.current()
        self.authority = _certificate_file(info.ca_path, info.ca_data)
        self.certificate = _certificate_file(info.certificate_path, info.certificate_data)
        self.key = _certificate_file(info.private_key_path, info.private_key_data)
        self.reconnect: Callable[[ConnectionInfo], object] = lambda info: None
        """
        A callback that replaces the client's urllib3 connection pools, so that new connections use new certificates.
        """

    def refresh(self, info: ConnectionInfo | None = None) -> ConnectionInfo:
        """Return the current credentials, updating the client's certificate files if they changed."""
        newest = info or self.source.current()
        with self._lock:
            if newest is not self.info:
                _rewrite_certificate_file(self.authority, newest.ca_path, newest.ca_data)
                _rewrite_certificate_file(self.certificate, newest.certificate_path, newest.certificate_data)
                _rewrite_certificate_file(self.key, newest.private_key_path, newest.private_key_data)
                self.info = newest
                # If the new certificates are invalid, the operator logs it and keeps its session as well.
                with contextlib.suppress(OSError, ValueError):
                    self.reconnect(newest)
        return newest

    async def refresh_async(self) -> ConnectionInfo:
        """Do the same as `refresh` without blocking the event loop, in which a login handler may have to run."""
        return self.refresh(self.source.cached() or await in_daemon_thread(self.source.current))

    def send(
        self, method: str, url: str, send: Callable[[ConnectionInfo], Any], is_rejected: Callable[[Any], bool]
    ) -> Any:
        """
        Send a request, and resend it once after a 401 if there are new credentials.

        Raises `ApiError` for a write if this operator replica may no longer be the leader.
        """

        def checked(info: ConnectionInfo) -> Any:
            if self.fence is not None and is_write(method, url):
                self.fence()
            return send(info)

        used = self.refresh()
        response = checked(used)
        if is_rejected(response) and (newer := self.source.after_rejection(used)) is not None:
            response = checked(self.refresh(newer))
            if not is_rejected(response):
                self.source.mark_accepted()
        return response


def _certificate_file(path: Any, data: str | bytes | None) -> str | None:
    """Return `path`, or else write `data` to a private temporary file and return its path."""
    if path:
        return str(path)
    if not data:
        return None
    handle, name = tempfile.mkstemp(prefix="opkit-", suffix=".pem")  # made with mode 0600
    with os.fdopen(handle, "wb") as file:
        file.write(_decode_pem(data))
    atexit.register(_remove, name)
    return name


def _rewrite_certificate_file(name: str | None, path: Any, data: str | bytes | None) -> None:
    """Atomically replace a temporary certificate file. Files that the user provided are not touched."""
    if name is None or path or not data:
        return
    handle, fresh = tempfile.mkstemp(prefix="opkit-", suffix=".pem", dir=os.path.dirname(name))
    with os.fdopen(handle, "wb") as file:
        file.write(_decode_pem(data))
    os.replace(fresh, name)


def _decode_pem(data: str | bytes) -> bytes:
    raw = data.encode() if isinstance(data, str) else data
    return raw if b"-----BEGIN" in raw else base64.b64decode(raw)


def _remove(name: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(name)
