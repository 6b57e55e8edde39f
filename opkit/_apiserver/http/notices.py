"""
Warnings for the client, told while a request is carried out, and sent as headers of its answer.

Takes texts in the words of a real server; gives `Warning: 299 - "..."`, each text once, and short ones if there are
too many.
"""

from __future__ import annotations

from contextvars import ContextVar

from aiohttp import web

# Each connection has a task of its own, which carries out one request after another.
_told: ContextVar[dict[str, None]] = ContextVar("told")
# The most characters of all texts together. If there are more, each text is cut.
_MOST, _MOST_OF_ONE = 4096, 256

YAML_ERRORS = "yaml: unmarshal errors:"
"""The first line of the doubts about a YAML text, each of which has a line of its own below it."""


def begin() -> None:
    """Start another request: forget the warnings of the one before."""
    _told.set({})


def warn(text: str) -> None:
    """Add a warning to the answer of the current request."""
    lines = text.partition(YAML_ERRORS)[2].splitlines() or [text]
    _told.get().update(dict.fromkeys(line.strip() for line in lines))


def add_headers(response: web.StreamResponse) -> None:
    """Add the warnings to an answer that is not sent yet."""
    texts = [text for text in _told.get() if text and text.isprintable()]
    if sum(map(len, texts)) > _MOST:
        texts = [text[:_MOST_OF_ONE] for text in texts]
    size = 0
    for text in texts:
        if size >= _MOST:
            break
        size += len(text)
        quoted = text.replace("\\", "\\\\").replace('"', '\\"')
        response.headers.add("Warning", f'299 - "{quoted}"')
