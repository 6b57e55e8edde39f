"""Describe a webhook handler's exception for the log, without the contents of the objects that it was called for."""

from __future__ import annotations

import re
import traceback
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._core.api.body import Raw, metadata

_REDACTED = "<redacted>"

# Shorter values would match parts of ordinary words.
_MIN_LENGTH = 4
_MAX_MESSAGE = 1000

# Quoted text and printed containers: the forms in which libraries repeat a value, often shortened or escaped.
_QUOTED = re.compile(r"""(?<!\w)b?(['"]).*?(?<!\\)\1(?!\w)|\{.*\}|(?<=input_value=).*(?=, input_type=)""")


def redacted_message(error: BaseException, objects: Iterable[Raw | None]) -> str:
    """Return an exception's type and message, without the values of `objects` other than their identity."""
    values = {text for raw in objects if raw is not None for text in _values(raw)}

    def unless_identifier(found: re.Match[str]) -> str:
        # Keep the names of keys and attributes, as in `KeyError: 'image'`.
        inner = found[0][1:-1]
        is_name = found[1] and inner.replace("_", "").isalpha() and not any(inner in value for value in values)
        return found[0] if is_name else _REDACTED

    text = "".join(traceback.format_exception_only(error)).rstrip()
    for value in sorted((one for one in values if len(one) >= _MIN_LENGTH and one in text), key=len, reverse=True):
        text = text.replace(value, _REDACTED)
    return _QUOTED.sub(unless_identifier, text[: 10 * _MAX_MESSAGE])[:_MAX_MESSAGE]


def redacted_traceback(error: BaseException, objects: Iterable[Raw | None]) -> str:
    """Return an exception's traceback from the first frame outside opkit, with a redacted message."""
    frames = list(traceback.walk_tb(error.__traceback__))
    ours = [number for number, (frame, _) in enumerate(frames) if frame.f_globals.get("__name__", "").endswith(_CALLER)]
    lines = traceback.StackSummary.extract(iter(frames[ours[-1] + 1 :] if ours else frames)).format()
    return f"Traceback (most recent call last):\n{''.join(lines)}{redacted_message(error, objects)}"


_CALLER = "opkit._runtime.handlers.invoker"


def _values(raw: Raw) -> Iterator[str]:
    meta = metadata(raw)
    yield from _leaves([meta.get("labels"), meta.get("annotations")])
    yield from _leaves([value for key, value in raw.items() if key not in ("apiVersion", "kind", "metadata")])


def _leaves(root: Any) -> Iterator[str]:
    pending = [root]
    while pending:
        node = pending.pop()
        if isinstance(node, dict | list):
            pending += node.values() if isinstance(node, dict) else node
        elif node is not None and not isinstance(node, bool):
            yield str(node)
