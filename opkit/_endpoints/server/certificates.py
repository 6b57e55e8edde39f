"""
Load and reload a TLS certificate from a directory with `tls.crt` and `tls.key`, such as a mounted Secret.

New connections use the latest valid pair. An invalid pair is logged once, counted and ignored.
"""

import asyncio
import contextlib
import dataclasses
import ssl
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

from opkit._files import reader
from opkit._logging import get_logger

logger = get_logger("opkit.http")

_INTERVAL = 10.0


@dataclasses.dataclass(slots=True)
class Reads:
    """Count the certificate reads of all listeners in this process."""

    total: int = 0
    errors: int = 0


reads = Reads()


class SwitchingContext:
    """Let a listener change its certificate. It keeps its initial `context`, so each handshake switches to `newest`."""

    def __init__(self, first: ssl.SSLContext) -> None:
        self.newest = self.context = first
        self.context.sni_callback = self._choose

    def _choose(self, connection: ssl.SSLObject, name: str | None, context: ssl.SSLContext) -> None:
        connection.context = self.newest


class Certificates(SwitchingContext):
    """Keep a server's TLS context up to date with the `tls.crt` and `tls.key` files in a directory."""

    def __init__(self, folder: Path) -> None:
        """Load the certificate. Raises `OSError` if the files are unreadable or invalid."""
        self._folder = folder
        self._read: tuple[bytes, bytes] | None = None
        self._is_broken = False
        super().__init__(self._load())

    def _load(self) -> ssl.SSLContext:
        """Return a TLS context for the current contents of the certificate and key files."""
        reads.total += 1
        try:
            certificate, key = self._folder / "tls.crt", self._folder / "tls.key"
            held = reader.read_bytes(certificate), reader.read_bytes(key)
            if held == self._read:
                return self.newest
            context = _context(certificate, key)
        except reader.FileError as error:
            reads.errors += 1
            raise OSError(str(error)) from None
        except OSError:
            reads.errors += 1
            raise
        self._read = held
        return context

    def reload(self) -> None:
        """Reload the certificate, keeping the previous one if the files are invalid."""
        try:
            self.newest = self._load()
        except OSError as error:
            if not self._is_broken:
                logger.warning("Cannot reload the certificate in %s; keeping the previous one: %s", self._folder, error)
            self._is_broken = True
        else:
            self._is_broken = False

    @contextlib.asynccontextmanager
    async def reloading(self) -> AsyncIterator[None]:
        """Reload the certificate every 10 seconds until the block ends."""
        task = asyncio.create_task(self._reload_periodically(), name=f"certificates in {self._folder}")
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait({task})

    async def _reload_periodically(self) -> None:
        while True:
            await asyncio.sleep(_INTERVAL)
            self.reload()


def server_context() -> ssl.SSLContext:
    """Return a TLS server context without a certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    return context


def _context(certificate: Path, key: Path) -> ssl.SSLContext:
    """Return a TLS server context for a PEM certificate and key, which may be encoded as UTF-8 or UTF-16."""
    context = server_context()
    try:
        # The empty password keeps OpenSSL from prompting for one.
        context.load_cert_chain(certificate, key, password="")
    except ssl.SSLError:
        texts = {path.name: reader.read_text(path).encode() for path in (certificate, key)}
        if all(texts[path.name] == reader.read_bytes(path) for path in (certificate, key)):
            raise
        # OpenSSL reads only files, and no UTF-16. Copies are a fallback: a pod may have no writable directory.
        with tempfile.TemporaryDirectory(prefix="opkit-") as folder:
            for name, text in texts.items():
                Path(folder, name).write_bytes(text)
            context.load_cert_chain(Path(folder, certificate.name), Path(folder, key.name), password="")
    return context
