"""
Replace objects that Python can't decode with stubs, so that the rest of a list or watch stays readable.

The API server accepts 10,000 levels of nesting, and Python's decoder far fewer. Aggregated API servers may also send
invalid UTF-8 or huge integers. A stub has only the object's kind and metadata, and the reason.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw

UNDECODABLE = "opkit:undecodable"
"""
The metadata key that holds the reason why an undecodable object was replaced with a metadata-only stub.

No real object has this key, because API servers drop unknown metadata fields.
"""

# An unterminated string matches to the end, which keeps the scan linear.
_TOKEN = re.compile(rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"?|[{}\[\]]', re.DOTALL)

# Reaches `metadata.ownerReferences[*].uid`, which sharding reads.
_STUB_DEPTH = 4

# The recursion limit includes the caller's frames, so an object at the limit must not pass the check.
_MARGIN = 50


def with_stubs(text: bytes, depth: int) -> bytes:
    """
    Return JSON text in which each object that Python can't decode is replaced with a metadata-only stub.

    Only objects nested inside exactly `depth` levels of brackets are checked.
    """
    parts, position = [], 0
    for start, end in container_spans(text, depth):
        if (reason := _undecodable_reason(text[start:end])) is not None:
            parts += [text[position:start], _stub(text[start:end], reason)]
            position = end
    return b"".join((*parts, text[position:]))


def reason_of(raw: Raw) -> str | None:
    """Return why an object could not be decoded, if `raw` is the stub that replaced it."""
    meta = raw.get("metadata") if isinstance(raw, dict) else None
    return meta.get(UNDECODABLE) if isinstance(meta, dict) else None


def container_spans(text: bytes, depth: int) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each complete JSON object or array inside `depth` levels of brackets."""
    level = start = 0
    for token in _TOKEN.finditer(text):
        if (character := text[token.start()]) in b"{[":
            start = token.start() if level == depth else start
            level += 1
        elif character in b"}]":
            level -= 1
            if level == depth:
                yield start, token.end()


def _undecodable_reason(text: bytes) -> str | None:
    """Return why Python can't decode an object's JSON, or `None` if it can or if the JSON has a syntax error."""
    try:
        json.loads("[" * _MARGIN + text.decode() + "]" * _MARGIN)
    except RecursionError:
        return "its JSON is nested too deeply"
    except UnicodeDecodeError:
        return "its JSON is not valid UTF-8"
    except json.JSONDecodeError:
        return None
    except ValueError:
        return "its JSON contains an integer with too many digits"
    return None


def _stub(text: bytes, reason: str) -> bytes:
    """
    Return JSON with only an undecodable object's apiVersion, kind and metadata, and the `reason`.

    Raises `ValueError` if the text is not JSON.
    """
    parts, position = [], 0
    for start, end in container_spans(text, _STUB_DEPTH):
        parts += [text[position:start], b"null"]
        position = end
    shallow: Any = json.loads(b"".join((*parts, text[position:])).decode(errors="replace"), parse_int=float)
    if not isinstance(shallow, dict) or not isinstance(shallow.get("metadata"), dict):
        raise ValueError("an undecodable object in the response has no metadata")
    stub = {key: shallow[key] for key in ("apiVersion", "kind") if key in shallow}
    return json.dumps({**stub, "metadata": {**shallow["metadata"], UNDECODABLE: reason}}).encode()
