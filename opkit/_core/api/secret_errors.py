"""
Remove the data of Secrets from API error messages, keeping the field name and the cause.

The server can quote stored data that the request did not contain, so quoted data is recognized by its syntax. Admission
webhooks write free text, so every Secret value in the request is removed from the message as well.
"""

import base64
import contextlib
import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from opkit._core.api.yaml_dumps import dump_plainly
from opkit.errors import ApiError

_REDACTED = "<redacted>"
_DATA_FIELDS = ("data", "stringData")

# Shorter values would match the server's own words and numbers.
_MIN_LENGTH = 4
# Shorter values are replaced only as whole words.
_DISTINCTIVE_LENGTH = 8

_PATH = re.compile(r"/api/v1/(?:namespaces/[^/]+/)?secrets(?:[/?]|$)")

_QUOTATIONS = re.compile(
    "|".join(
        [
            # The patched object as a Go string, which may be truncated.
            r'(?<=Invalid value: )"(?:[{[]|map\[)(?:(?:[^"\\]|\\.)*+"(?=: |$)|.*\.\.\.(?=: )|.*)',
            # The input around a decoding error, on older servers.
            r"(?<= byte of )\.\.\.\|.*",
            # A value of the wrong type in a server-side apply, up to the next error in the list.
            r"(?<=, got )&.*?(?=\n  \.\S+: expected |\Z)",
            # A Go map, but not a type such as map[string]string.
            r"map\[(?!string\]|interface )(?:.*\](?= does not contain )|.*)",
            # JSON, and literals in Go syntax. Their end is uncertain, because values can contain any character.
            r'\{\s*\\*".*|\[\](?:byte|uint8)\{.*',
            # Single characters and numbers of a value.
            r"(?<=, but found ).(?=, error found)|(?<=invalid character )'.+?'",
            r"(?:(?<=unmarshal number )|(?<=overflow: ))-?\d[\d.e+-]*",
        ]
    ),
    re.DOTALL,
)


class SecretText(str):
    """Mark a string as the value of a pydantic secret, so that it is redacted from API errors for any resource."""

    __slots__ = ()

    def __new__(cls, text: str) -> SecretText:
        dump_plainly(cls)
        return super().__new__(cls, text)


def redact_marked(error: ApiError, payload: Any) -> None:
    """Remove every `SecretText` value in a request's payload from the error that the request caused."""
    if marked := list(_marked(payload)):
        redact_error(error, {"data": marked})


def _marked(node: Any) -> Iterator[str]:
    if isinstance(node, Mapping | list | tuple):
        for one in node.values() if isinstance(node, Mapping) else node:
            yield from _marked(one)
    elif isinstance(node, SecretText):
        yield node


def is_secret_path(path: str) -> bool:
    """Return whether a request's path or URL addresses Secrets."""
    return _PATH.search(path) is not None


def redact_error(error: ApiError, payload: Any) -> None:
    """Redact the error of a request for a Secret. It is changed in place, so that no exception chain keeps the data."""
    if not error.status:
        return  # there was no response
    status = _redacted_status({"message": error.message, "details": error.details}, payload)
    error.message, error.details = status["message"], status["details"]
    error.args = (error.message,)
    error.__cause__ = error.__context__ = None


def redacted_response(body: str | bytes, payload: Any) -> str:
    """Return the redacted body of an error response. `payload` is the request's body, decoded or not."""
    if isinstance(payload, str | bytes):
        with contextlib.suppress(ValueError):
            payload = json.loads(payload)
    text = body if isinstance(body, str) else body.decode(errors="replace")
    with contextlib.suppress(ValueError):
        status = json.loads(text)
        if isinstance(status, dict) and status.get("kind") == "Status":
            return json.dumps(_redacted_status(status, payload))
    return str(_redacted_status({"message": text}, payload)["message"])


def _redacted_status(status: dict[str, Any], payload: Any) -> dict[str, Any]:
    values = {form for value in _values(_data(payload)) for form in _encodings(value) if len(form) >= _MIN_LENGTH}
    # Longest first, because one value can contain another.
    hidden = sorted(values.difference(_names(payload)), key=lambda one: (-len(one), one))

    def redact(node: Any) -> Any:
        if isinstance(node, dict):
            return {key: redact(one) if key in ("message", "details", "causes") else one for key, one in node.items()}
        if isinstance(node, list):
            return [redact(one) for one in node]
        return _redacted_text(node, hidden) if isinstance(node, str) else node

    return dict(redact(status))


def _redacted_text(text: str, values: list[str]) -> str:
    text = _QUOTATIONS.sub(_REDACTED, text)
    for value in values:
        if len(value) >= _DISTINCTIVE_LENGTH:
            text = text.replace(value, _REDACTED)
        elif value in text:
            text = re.sub(rf"(?<!\w){re.escape(value)}(?!\w)", _REDACTED, text)
    return text


def _data(payload: Any) -> list[Any]:
    """Return the values for a Secret's `data` and `stringData` in an object, a merge patch or a JSON patch."""
    if isinstance(payload, Mapping):
        return [payload.get(field) for field in _DATA_FIELDS]
    found: list[Any] = []
    for operation in payload if isinstance(payload, list | tuple) else ():
        if isinstance(operation, Mapping):
            field = str(operation.get("path")).removeprefix("/").partition("/")[0]
            found += [operation.get("value")] if field in _DATA_FIELDS else _data(operation.get("value"))
    return found


def _names(payload: Any) -> Iterator[str]:
    """Yield the name and namespace of a Secret, which are not redacted even if a secret value equals one of them."""
    if isinstance(payload, Mapping) and isinstance(meta := payload.get("metadata"), Mapping):
        yield from _values([meta.get("name"), meta.get("namespace")])


def _values(node: Any) -> Iterator[str]:
    if isinstance(node, Mapping | list | tuple):
        for one in node.values() if isinstance(node, Mapping) else node:
            yield from _values(one)
    elif node is not None:
        yield str(node)


def _encodings(value: str) -> Iterator[str]:
    """Yield the encodings in which an error message may quote a secret value: plain, base64 and JSON-escaped."""
    forms = [value, base64.b64encode(value.encode(errors="replace")).decode()]
    with contextlib.suppress(ValueError):
        forms.append(base64.b64decode(value, validate=True).decode())
    for form in map(str.strip, forms):
        yield from (form, json.dumps(form)[1:-1], json.dumps(form, ensure_ascii=False)[1:-1])
