"""Recognize kubeconfigs and private keys by their content, and the harmless files that have similar names."""

import base64
import contextlib
import enum
import re
from pathlib import Path

from opkit._files import reader

_MAX_BYTES = 2**20

# An operator or its build fails without these, and they may quote a key as an example.
_SOURCE_SUFFIXES = (".py", ".pyi", ".md", ".rst")

# The line break may be escaped, as in a cloud provider's JSON file.
_PRIVATE_KEY = re.compile(r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----(\s|\\[rn])+[\w+/]|^PuTTY-User-Key-File-")
# The start of a PEM file in base64, as in a Secret.
_ENCODED_PEM = re.compile(r"LS0tLS1CRUdJTi[A-Za-z0-9+/]{50}")
_PUBLIC_PEM = re.compile(r"-----BEGIN (CERTIFICATE|[A-Z ]*PUBLIC KEY(?: BLOCK)?)-----[^-]*-----END \1-----")

_CLUSTERS = re.compile(r"""\bclusters["']?\s*:|\bkind["']?\s*:\s*["']?Config\b""")
_PLACEHOLDER = re.compile(r"""(server|token|-data|password)["']?: *["']?(https://)?[{$%<]""")
_LITERAL_CREDENTIAL = re.compile(r"""(token|key-data|password|secret)["']?: *["']?[\w|>]""")


class Content(enum.Enum):
    """Describe what a file's content shows."""

    CREDENTIAL = enum.auto()
    HARMLESS = enum.auto()
    UNKNOWN = enum.auto()


def classify(file: Path) -> Content:
    """Return what a file contains. A large, binary or unreadable file is unknown."""
    if file.suffix in _SOURCE_SUFFIXES:
        return Content.HARMLESS
    with contextlib.suppress(OSError, reader.FileError):
        # An image gets a symbolic link, and not its target.
        if file.is_file() and not file.is_symlink() and file.stat().st_size <= _MAX_BYTES:
            return _classify_text_file(file)
    return Content.UNKNOWN


def _classify_text_file(file: Path) -> Content:
    text = reader.read_text(file)
    decoded = [base64.b64decode(start).decode("latin-1") for start in _ENCODED_PEM.findall(text)]
    if any(map(_PRIVATE_KEY.search, (text, *decoded))):
        return Content.CREDENTIAL
    if _CLUSTERS.search(text):
        if _PLACEHOLDER.search(text) and not _LITERAL_CREDENTIAL.search(text):
            return Content.HARMLESS
        if any(map(_is_kubeconfig, reader.read_documents(file, allow_duplicate_keys=True))):
            return Content.CREDENTIAL
    rest, blocks = _PUBLIC_PEM.subn("", text)
    return Content.HARMLESS if blocks and not rest.strip() else Content.UNKNOWN


def _is_kubeconfig(document: object) -> bool:
    if not isinstance(document, dict):
        return False
    is_declared = document.get("kind") == "Config" and document.get("apiVersion", "v1") == "v1"
    sections = document.keys() & {"clusters", "contexts", "users"}
    return bool(sections) if is_declared else len(sections) == 3
