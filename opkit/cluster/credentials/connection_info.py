"""
Connection info: all that it takes to reach a server and to be somebody there.

The fields and methods are those of `kopf.ConnectionInfo`, which authors' login handlers return: either can stand for
the other. Unlike kopf's, this one keeps secrets out of its repr.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import datetime
import os
import ssl
import tempfile
from pathlib import Path


@dataclasses.dataclass(frozen=True, kw_only=True, repr=False)
class ConnectionInfo:
    """One server with one identity. Of each certificate and key there is a path or the data, as PEM or base64 of it."""

    server: str
    ca_path: str | None = None
    ca_data: str | bytes | None = None
    insecure: bool | None = None
    username: str | None = None
    password: str | None = None
    scheme: str | None = None
    token: str | None = None
    certificate_path: str | None = None
    certificate_data: str | bytes | None = None
    private_key_path: str | None = None
    private_key_data: str | bytes | None = None
    default_namespace: str | None = None
    proxy_url: str | None = None
    trust_env: bool = False
    priority: int = 0
    expiration: datetime.datetime | None = None

    def as_http_headers(self) -> dict[str, str]:
        """Who is asking, unless it is the certificate that says so."""
        if self.username and self.password:
            pair = base64.b64encode(f"{self.username}:{self.password}".encode()).decode()
            return {"Authorization": f"Basic {pair}"}
        if self.token:
            return {"Authorization": f"{self.scheme or 'Bearer'} {self.token}"}
        return {}

    def as_ssl_context(self) -> ssl.SSLContext:
        """Raises `OSError` and `ValueError` for certificates that can't be used."""
        authority = None if self.ca_data is None else _pem(self.ca_data)
        if self.insecure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        else:
            context = ssl.create_default_context(cafile=self.ca_path, cadata=authority)
        with contextlib.ExitStack() as stack:
            certificate = self.certificate_path or _file(self.certificate_data, stack)
            key = self.private_key_path or _file(self.private_key_data, stack)
            if certificate and key:
                context.load_cert_chain(certificate, key)
        return context


Infos = tuple[ConnectionInfo, ...]
"""All that a login gave, the preferred ones first. Those of login handlers are kopf's, which are the same."""


def _pem(data: str | bytes) -> str:
    text = data if isinstance(data, str) else data.decode("ascii")
    return text if text.startswith("-----BEGIN ") else base64.b64decode(text).decode("ascii")


def _file(data: str | bytes | None, stack: contextlib.ExitStack) -> str | None:
    """A file that holds this for a moment, readable by this user only: OpenSSL takes no other."""
    if not data:
        return None
    handle, name = tempfile.mkstemp(prefix="opkit-", suffix=".pem")
    stack.callback(Path(name).unlink)
    with os.fdopen(handle, "w", encoding="ascii") as file:
        file.write(_pem(data))
    return name
