"""Describe a webhook handler's exception for the log, without the contents of the objects that it was called for."""

import base64
import builtins
import contextlib
import re
import traceback
from collections.abc import Iterable, Iterator

from opkit._core.api.body import Raw, metadata
from opkit._redaction.inputs import inserted_in, phrases_in_code, schema_messages
from opkit._redaction.text import redact
from opkit._redaction.values import REDACTED, leaves, without_values
from opkit.errors import MAX_GROUP_ERRORS, errors_in

_CALLER = "opkit._runtime.handlers.invoker"
_MAX_MESSAGE = 1000

# Quoted text and printed containers: the forms in which libraries repeat a value, often shortened or escaped.
_QUOTED = re.compile(r"""(?<!\w)b?(['"])(.*?)(?:(?<!\\)\1(?!\w)|$)|\{.*\}""", re.MULTILINE)
# The parts of a URL, a connection string or a configuration file.
_PART = re.compile(r"""[^\s:/@=&?;,'"{}]+""")
_JSON_KEY = re.compile(r'"\w+":')
_TYPE_NAMES = frozenset({"NoneType", *(name for name, value in vars(builtins).items() if isinstance(value, type))})


def redacted_message(error: BaseException, objects: Iterable[Raw | None]) -> str:
    """Return an exception's type and message, without the values of `objects` other than their identity."""
    text = redact("".join(traceback.format_exception_only(error)), error).rstrip()[: 10 * _MAX_MESSAGE]
    values = {value for raw in objects if raw is not None for value in _values(raw)}
    phrases = phrases_in_code(text, [error], values)
    names = _names_in_code(error)
    # kubectl's last applied configuration would otherwise hide the name of every field.
    parts = {part for value in values for part in _PART.findall(_JSON_KEY.sub(" ", value))}
    repeated_parts = parts.intersection(_PART.findall(text) + re.findall(r"\w+", text))
    text = without_values(text, values | inserted_in(text, repeated_parts - names, phrases))
    names |= _quoted_in(phrases)
    return _QUOTED.sub(lambda found: found[0] if found[2] in names else REDACTED, text)[:_MAX_MESSAGE]


def redacted_traceback(error: BaseException, objects: Iterable[Raw | None]) -> str:
    """Return an exception's traceback from the first frame outside opkit, with a redacted message."""
    if isinstance(error, BaseExceptionGroup):
        objects = list(objects)
        return "\n".join(redacted_traceback(member, objects) for member in errors_in(error)[:MAX_GROUP_ERRORS])
    frames = list(traceback.walk_tb(error.__traceback__))
    ours = [number for number, (frame, _) in enumerate(frames) if frame.f_globals.get("__name__", "").endswith(_CALLER)]
    lines = traceback.StackSummary.extract(iter(frames[ours[-1] + 1 :] if ours else frames)).format()
    return f"Traceback (most recent call last):\n{''.join(lines)}{redacted_message(error, objects)}"


def _names_in_code(error: BaseException) -> set[str]:
    """Return the names that a message may quote, as in `KeyError: 'image'`, because they come from the program."""
    names = _quoted_in(schema_messages(error))
    if isinstance(error, AttributeError):
        names.add(type(error.obj).__name__)
    if isinstance(error, KeyError | AttributeError | NameError | TypeError | ImportError):
        for frame, _ in traceback.walk_tb(error.__traceback__):
            names.update(frame.f_code.co_names, frame.f_code.co_varnames, leaves(frame.f_code.co_consts))
    return names | _TYPE_NAMES


def _quoted_in(messages: Iterable[str]) -> set[str]:
    return {found[2] for message in messages for found in _QUOTED.finditer(message) if found[2]}


def _values(raw: Raw) -> Iterator[str]:
    """Yield an object's values, and the decoded form of those that are base64."""
    meta = metadata(raw)
    fields = [value for key, value in raw.items() if key not in ("apiVersion", "kind", "metadata")]
    for value in leaves([meta.get("labels"), meta.get("annotations"), fields]):
        yield value
        with contextlib.suppress(ValueError):
            yield base64.b64decode(value, validate=True).decode()
