"""Collect a request's warnings and send them as `Warning` headers, deduplicated and limited in size."""

from contextvars import ContextVar

from aiohttp import web

# Each connection has its own task, which handles one request at a time.
_warnings: ContextVar[dict[str, None]] = ContextVar("warnings")
# If all warnings together exceed the first limit, each is truncated to the second.
_MAX_TOTAL_LENGTH, _TRUNCATED_LENGTH = 4096, 256

YAML_ERRORS = "yaml: unmarshal errors:"
"""The first line of a YAML decoding warning, which is followed by one line per problem."""


def begin() -> None:
    """Reset the warnings for a new request."""
    _warnings.set({})


def warn(text: str) -> None:
    lines = text.partition(YAML_ERRORS)[2].splitlines() or [text]
    _warnings.get().update(dict.fromkeys(line.strip() for line in lines))


def add_headers(response: web.StreamResponse) -> None:
    texts = [text for text in _warnings.get() if text and text.isprintable()]
    if sum(map(len, texts)) > _MAX_TOTAL_LENGTH:
        texts = [text[:_TRUNCATED_LENGTH] for text in texts]
    size = 0
    for text in texts:
        if size >= _MAX_TOTAL_LENGTH:
            break
        size += len(text)
        quoted = text.replace("\\", "\\\\").replace('"', '\\"')
        response.headers.add("Warning", f'299 - "{quoted}"')
