"""
Describe how to connect and authenticate to an API server.

`ConnectionInfo` is interchangeable with `kopf.ConnectionInfo`, which login handlers return, but keeps secrets out of
its repr.
"""

import base64
import contextlib
import dataclasses
import datetime
import os
import re
import ssl
import tempfile
import urllib.parse
from pathlib import Path

from opkit._files.reader import read_bytes

_PEM_BLOCK = re.compile(rb"-----BEGIN [A-Z0-9 ]+-----[A-Za-z0-9+/=\s]+-----END [A-Z0-9 ]+-----")


@dataclasses.dataclass(frozen=True, kw_only=True, repr=False)
class ConnectionInfo:
    """Store a server URL and its credentials. Certificates and keys are paths, PEM data or base64-encoded PEM."""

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
    # `kopf.ConnectionInfo` lacks these two fields, so read them with `tls_server_name` and `impersonation_headers`.
    tls_server_name: str | None = None
    impersonation: tuple[tuple[str, str], ...] = ()

    def as_http_headers(self) -> dict[str, str]:
        """Return the `Authorization` header, if the credentials have a token or password."""
        if self.username and self.password:
            pair = base64.b64encode(f"{self.username}:{self.password}".encode()).decode()
            return {"Authorization": f"Basic {pair}"}
        if self.token:
            return {"Authorization": f"{self.scheme or 'Bearer'} {self.token}"}
        return {}

    def as_ssl_context(self) -> ssl.SSLContext:
        """Return a TLS context. Raises `OSError` or `ValueError` for unusable certificates."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self.insecure:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif self.ca_path or self.ca_data:
            load_authorities(context, self.ca_path, self.ca_data)
        else:
            context = ssl.create_default_context()
        with contextlib.ExitStack() as stack:
            certificate = self.certificate_path or _temporary_pem_file(self.certificate_data, stack)
            key = self.private_key_path or _temporary_pem_file(self.private_key_data, stack)
            if certificate and key:
                context.load_cert_chain(certificate, key)
        return context


Infos = tuple[ConnectionInfo, ...]
"""
The sets of credentials that one login produced, highest priority first. Those from login handlers are
`kopf.ConnectionInfo` objects.
"""


def tls_context(info: ConnectionInfo) -> ssl.SSLContext:
    """Return a TLS context that verifies certificates as kubectl does. Raises `OSError` and `ValueError`."""
    if info.ca_data and not isinstance(info, ConnectionInfo):
        info = dataclasses.replace(info, ca_data=b"\n".join(_pem_blocks(info.ca_data)))  # kopf rejects comments
    context = info.as_ssl_context()
    # The default context requires key identifiers, which the CAs of older clusters lack.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # Go trusts each given certificate, even if it is not a root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def tls_server_name(info: ConnectionInfo) -> str | None:
    """Return the name to send as SNI and to expect in the server's certificate, if it is not the URL's host."""
    return info.tls_server_name if isinstance(info, ConnectionInfo) and info.server.startswith("https:") else None


def impersonation_headers(info: ConnectionInfo) -> tuple[tuple[str, str], ...]:
    """Return the `Impersonate-*` headers as (name, value) pairs, in which a name can repeat."""
    return info.impersonation if isinstance(info, ConnectionInfo) else ()


def identity_headers(info: ConnectionInfo) -> list[tuple[str, str]]:
    return [*info.as_http_headers().items(), *impersonation_headers(info)]


def load_authorities(context: ssl.SSLContext, path: str | None, data: str | bytes | None) -> None:
    """
    Make a TLS context trust the certificates in a PEM bundle, skipping other content as Go does.

    Raises `OSError` if the bundle has no usable certificate.
    """
    blocks = _pem_blocks(data or read_bytes(path or ""))
    for block in blocks:
        with contextlib.suppress(ssl.SSLError):
            context.load_verify_locations(cadata=block.decode())
    if not context.cert_store_stats()["x509"]:
        raise ssl.SSLError("no usable certificate")


def _pem_blocks(data: str | bytes) -> list[bytes]:
    """Return the `BEGIN`/`END` blocks of PEM data, without the text between them. The data may be base64-encoded."""
    raw = data.encode() if isinstance(data, str) else data
    return _PEM_BLOCK.findall(raw if b"-----BEGIN " in raw else base64.b64decode(raw))


def _temporary_pem_file(data: str | bytes | None, stack: contextlib.ExitStack) -> str | None:
    """Write PEM data to a private temporary file, because `load_cert_chain` accepts only paths."""
    if not data:
        return None
    handle, name = tempfile.mkstemp(prefix="opkit-", suffix=".pem")
    stack.callback(Path(name).unlink)
    with os.fdopen(handle, "wb") as file:
        file.write(b"\n".join(_pem_blocks(data)))
    return name


def without_userinfo(url: str) -> str:
    """Return a URL without its user name, password and trailing slash, because HTTP libraries quote URLs in errors."""
    parts = urllib.parse.urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}"


def basic_auth(url: str) -> str | None:
    """Return a Basic `Authorization` value for the user name and password in a URL, encoded in UTF-8 as Go does."""
    parts = urllib.parse.urlsplit(url)
    if parts.username is None:
        return None
    pair = urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
    return f"Basic {base64.b64encode(pair).decode()}"
