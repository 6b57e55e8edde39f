"""Read request bodies within the size limit and decode them by media type. Errors are 400, 413 or 415."""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

import yaml
from aiohttp import web

from opkit._apiserver import errors
from opkit._apiserver.http import json_text
from opkit._apiserver.http.json_text import NotJson
from opkit._apiserver.http.notices import YAML_ERRORS
from opkit._apiserver.http.protobuf import decoding
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.writes import payloads
from opkit._files import json_yaml, limits
from opkit.errors import ApiError

JSON, YAML, PROTOBUF = "application/json", "application/yaml", "application/vnd.kubernetes.protobuf"
PATCH_TYPES = {
    "application/json-patch+json": "json",
    "application/merge-patch+json": "merge",
    "application/strategic-merge-patch+json": "strategic",
    "application/apply-patch+yaml": "apply",
}

_OPERATION = frozenset({"op", "path", "from", "value"})

_NO_TYPE = "couldn't get version/kind; json parse error: "
_TYPE = 'struct { APIVersion string "json:\\"apiVersion,omitempty\\""; Kind string "json:\\"kind,omitempty\\"" }'
_SHOWN = 30


class RequestBody(NamedTuple):
    value: Any
    warnings: tuple[str, ...] = ()


def media_type(request: web.BaseRequest) -> str:
    """Return the body's media type, without parameters."""
    return request.headers.get("Content-Type", "").partition(";")[0].strip().lower()


async def read(request: web.BaseRequest) -> bytes:
    """Return the raw request body. Raises 413 as soon as it exceeds the size limit."""
    payloads.check_size(request.content_length or 0)
    if request.headers.get("Expect", "").lower() == "100-continue" and request.transport is not None:
        request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
    chunks: list[bytes] = []
    size = 0
    try:
        async for chunk in request.content.iter_any():
            size += len(chunk)
            payloads.check_size(size)
            chunks.append(chunk)
    except web.RequestPayloadError as error:
        raise errors.bad_request(f"the body can't be read: {error}") from None
    return b"".join(chunks)


async def read_object(request: web.BaseRequest, endpoint: Endpoint, subresource: str = "") -> RequestBody:
    # Scale is a built-in kind, even for a custom resource.
    is_builtin = endpoint.kind.is_builtin or subresource == "scale"
    name = "Scale" if subresource == "scale" else endpoint.kind.kind
    type = media_type(request) or JSON
    accepted = (JSON, YAML, PROTOBUF) if is_builtin else (JSON, YAML)
    if type not in accepted:
        raise _unknown_format(accepted)
    data = await read(request)
    try:
        with _depth_limit():
            body = RequestBody(*json_text.load(data, is_typed=is_builtin)) if type == JSON else _READERS[type](data)
            _check_depth(body.value)
    except NotJson as error:
        raise _unrecognized(name, f"{_NO_TYPE}{error}", data) from None
    except (decoding.UnknownKind, json_text.OutOfRange) as error:
        raise errors.decode_failed(endpoint, str(error)) from None
    except ValueError as error:
        raise _unrecognized(name, str(error), data) from None
    if problem := _type_problem(body.value, is_builtin, data):
        raise _unrecognized(name, problem, data)
    if not endpoint.kind.is_builtin or subresource == "scale":
        return body
    # Fill in a missing apiVersion and kind from the URL.
    value = body.value or {}
    named = {"apiVersion": value.get("apiVersion") or endpoint.api_version, "kind": value.get("kind") or name}
    return RequestBody({**value, **named}, body.warnings)


@contextlib.contextmanager
def _depth_limit() -> Iterator[None]:
    """Reject a body that is nested too deeply with 400."""
    try:
        yield
    except limits.LimitError, RecursionError:
        raise errors.bad_request(f"the request body is {limits.too_deep()}") from None


def _check_depth(body: Any) -> None:
    """
    Raise `LimitError` if an object is nested too deeply.

    `managedFields` may be three levels deeper than the limit, because it mirrors the object's structure.
    """
    meta = body.get("metadata") if isinstance(body, dict) else None
    if isinstance(meta, dict) and "managedFields" in meta:
        limits.check_depth(meta["managedFields"], below=-3)
        body = {**body, "metadata": {**meta, "managedFields": None}}
    limits.check_depth(body)


def _check_json_patch_depth(patch: list[Any]) -> None:
    """Raise `LimitError` if the depth of any value plus that of its path is too great."""
    for operation in patch:
        if isinstance(operation, dict) and isinstance(path := operation.get("path"), str):
            limits.check_depth({**operation, "value": None})
            limits.check_depth(operation.get("value"), below=path.count("/"))
        else:
            limits.check_depth(operation)


def _type_problem(value: Any, is_builtin: bool, data: bytes) -> str:
    """Return the error for a missing or malformed apiVersion or kind. Built-in kinds may omit both."""
    if value is not None and not isinstance(value, dict):
        return f"{_NO_TYPE}json: cannot unmarshal {payloads.go_kind(value)} into Go value of type {_TYPE}"
    for key in ("apiVersion", "kind"):
        name = (value or {}).get(key)
        if name is not None and not isinstance(name, str):
            return (
                f"{_NO_TYPE}json: cannot unmarshal {payloads.go_kind(name)} into Go struct field .{key} of type string"
            )
    if not is_builtin and not (value or {}).get("kind"):
        return f"Object 'Kind' is missing in '{data.decode('utf-8', 'replace')}'"
    return ""


async def read_patch(request: web.BaseRequest, is_builtin: bool) -> tuple[str, RequestBody]:
    # Strategic merges rely on Go types, which custom resources don't have.
    accepted = [type for type in PATCH_TYPES if is_builtin or "strategic" not in type]
    type = media_type(request)
    if type not in accepted:
        raise errors.unsupported_media("415: Unsupported Media Type") if is_builtin else _unknown_format(accepted)
    data = await read(request)
    name = PATCH_TYPES[type]
    if name == "apply" and data.startswith(b'{"'):
        payloads.check_escapes(data)
    try:
        with _depth_limit():
            if name == "apply":
                value, warnings = _from_yaml(data, "error converting YAML to JSON: ")
            else:
                value, warnings = json_text.load(data)
            if name == "json" and isinstance(value, list):
                _check_json_patch_depth(value)
            else:
                _check_depth(value)
    except json_text.OutOfRange as error:
        raise errors.bad_request(f"error decoding patch: {error}") from None
    except ValueError as error:
        raise errors.bad_request(
            f"error decoding patch: {error}" if name == "apply" else "invalid JSON patch"
        ) from None
    return name, RequestBody(
        payloads.checked_patch(name, value, is_builtin),
        warnings if name != "json" else (*_json_patch_warnings(value, warnings),),
    )


def _json_patch_warnings(patch: Any, warnings: tuple[str, ...]) -> Iterator[str]:
    """Yield the warnings for duplicate and unknown fields in the operations of a JSON patch."""
    for index, operation in enumerate(patch if isinstance(patch, list) else ()):
        yield from (
            f"json patch {warning}" for warning in warnings if warning.startswith(f'duplicate field "[{index}]')
        )
        for key in operation if isinstance(operation, dict) else ():
            if key not in _OPERATION:
                yield f"json patch unknown field {errors.show(f'[{index}].{key}')}"


async def read_options(request: web.BaseRequest) -> Any:
    data = await read(request)
    if not data:
        return None
    type = media_type(request) or JSON
    if type not in _READERS:
        raise _unknown_format(_READERS)
    try:
        with _depth_limit():
            options = _READERS[type](data).value
            limits.check_depth(options)
        return options
    except ValueError as error:
        raise _unrecognized("DeleteOptions", str(error), data) from None


def _from_yaml(data: bytes, where: str = "") -> RequestBody:
    # Most YAML that clients send is JSON, which is read many times faster.
    if data.lstrip().startswith(b"{"):
        with contextlib.suppress(NotJson):
            value, warnings = json_text.load(data)
            if not warnings:
                return RequestBody(value)
    try:
        value, duplicates = json_yaml.load(data)
    except limits.LimitError:
        raise
    except yaml.MarkedYAMLError as error:
        raise ValueError(f"{where}yaml: {_line_prefix(error)}{error.problem}") from None
    except (yaml.YAMLError, ValueError) as error:
        raise ValueError(f"{where}yaml: {getattr(error, 'reason', None) or ' '.join(str(error).split())}") from None
    lines = "".join(f"\n  {line}" for line in duplicates)
    return RequestBody(value, (f"{where}{YAML_ERRORS}{lines}",) if lines else ())


def _line_prefix(error: yaml.MarkedYAMLError) -> str:
    """Format a YAML error's line number as kube-apiserver does, which omits it for the first line."""
    lines = [mark.line for mark in (error.problem_mark, error.context_mark) if mark is not None and mark.line]
    return f"line {lines[0] + isinstance(error, yaml.scanner.ScannerError)}: " if lines else ""


_READERS: dict[str, Callable[[bytes], RequestBody]] = {
    JSON: lambda data: RequestBody(*json_text.load(data)),
    YAML: _from_yaml,
    PROTOBUF: lambda data: RequestBody(decoding.decode(data)),
}


def _unknown_format(accepted: Iterable[str]) -> ApiError:
    return errors.unsupported_media(
        f"the body of the request was in an unknown format - accepted media types include: {', '.join(accepted)}"
    )


def _unrecognized(kind: str, problem: str, data: bytes) -> ApiError:
    """Return the 400 error for a request body that is not an object of this kind. It quotes the start of the body."""
    shown = data[:_SHOWN].decode("utf-8", "replace") if data.startswith(b"{") else data[:_SHOWN].hex()
    shown = f"{shown} ..." if len(data) > _SHOWN else shown or "<empty>"
    return errors.bad_request(f"the object provided is unrecognized (must be of type {kind}): {problem} ({shown})")
