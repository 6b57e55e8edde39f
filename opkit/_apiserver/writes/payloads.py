"""Decode and check a request body as the API server does."""

import json
import re
from typing import Any, NoReturn

from opkit._apiserver import errors
from opkit._files import limits

_PATCH_SHAPES: dict[str, tuple[type, str]] = {
    "json": (list, "error decoding patch: "),
    "merge": (dict, "error decoding patch: "),
    "strategic": (dict, ""),
    "apply": (dict, "error decoding patch: error unmarshaling JSON: while decoding JSON: "),
}
"""The JSON type that each kind of patch must have, and the prefix of the error message if it has another type."""

# An escaped backslash is matched too, so that the text after it is not taken for an escape.
_ESCAPE = re.compile(rb"\\\\|\\u(d[89a-f])")


def decode(data: bytes, *, is_apply: bool = False) -> Any:
    """Parse the JSON that `SimulatedCluster` has serialized. Raises 400 where kube-apiserver would reject it."""
    if is_apply:
        check_escapes(data)
    return json.loads(data, parse_constant=_reject)


def check_escapes(data: bytes) -> None:
    """Raise 400 if the JSON of an apply has an escaped surrogate, which the server's YAML parser rejects."""
    if any(_ESCAPE.findall(data)):
        raise errors.bad_request(
            "error decoding patch: error converting YAML to JSON: yaml: found invalid Unicode character escape code"
        )


def _reject(constant: str) -> NoReturn:
    raise errors.bad_request(f"the body is not valid JSON: it contains the number {constant}")


def check_size(size: int) -> None:
    if size > limits.BODY_BYTES:
        raise errors.too_large(f"Request entity too large: limit is {limits.BODY_BYTES}")


def checked_patch(name: str, patch: Any, is_builtin: bool) -> Any:
    """Return a decoded patch. Raises 415 for a type that the kind lacks, and 400 for a wrong shape."""
    if name == "strategic" and not is_builtin:
        raise errors.unsupported_media("strategic patches are not supported for custom resources")
    type, where = _PATCH_SHAPES[name]
    if isinstance(patch, type):
        if isinstance(patch, list):
            _check_operations(patch)
        return patch
    if patch is None and name in ("json", "strategic"):
        return type()  # an empty patch
    if patch is None:
        raise errors.bad_request("Invalid JSON Patch" if name == "merge" else "invalid object type: /, Kind=")
    go_type = "[]handlers.jsonPatchOp" if type is list else "map[string]interface {}"
    raise errors.bad_request(f"{where}json: cannot unmarshal {go_kind(patch)} into Go value of type {go_type}")


def _check_operations(operations: list[Any]) -> None:
    """Raise 400 for a value of the wrong type in the operations of a JSON patch."""
    prefix = "error decoding patch: json: cannot unmarshal"
    for operation in operations:
        if not isinstance(operation, dict | None):
            raise errors.bad_request(f"{prefix} {go_kind(operation)} into Go value of type handlers.jsonPatchOp")
        for key, value in (operation or {}).items():
            if key in ("op", "path", "from") and not isinstance(value, str | None):
                field = f"Go struct field jsonPatchOp.{key}"
                raise errors.bad_request(f"{prefix} {go_kind(value)} into {field} of type string")


def go_kind(value: Any) -> str:
    names = {bool: "bool", int: "number", float: "number", str: "string", list: "array", dict: "object"}
    return names[type(value)]
