"""
Encode the OpenAPI v2 document as protobuf, the only format that older versions of kubectl accept.

Only the parts that they read are encoded: schemas and patch parameters.
"""

import json
from collections.abc import Iterable, Iterator
from typing import Any

from opkit._apiserver.http.protobuf.wire import field
from opkit._core.api.body import Raw

MEDIA_TYPE = "application/com.github.proto-openapi.spec.v2"
"""The prefix of the media type of OpenAPI v2 in protobuf. Clients spell the version suffix in different ways."""


def encode(document: Raw) -> bytes:
    info = field(1, document["info"]["title"]) + field(2, document["info"]["version"])
    paths = _all(2, _named(document["paths"], _path))
    definitions = _all(1, _named(document["definitions"], _schema))
    return field(1, document["swagger"]) + field(2, info) + field(8, paths) + field(9, definitions)


def _all(number: int, values: Iterable[bytes | str]) -> bytes:
    return b"".join(field(number, value) for value in values)


def _named(values: Raw, encode: Any) -> Iterator[bytes]:
    return (field(1, name) + field(2, encode(value)) for name, value in values.items())


def _any(value: Any) -> bytes:
    """Encode a JSON value as OpenAPI's protobuf `Any` message, which holds YAML text. JSON is valid YAML."""
    return field(2, json.dumps(value))


def _extensions(number: int, values: Raw) -> bytes:
    return _all(number, _named({key: value for key, value in values.items() if key.startswith("x-")}, _any))


def _schema(schema: Raw) -> bytes:
    made = [
        field(number, schema[key]) for key, number in (("$ref", 1), ("format", 2), ("description", 4)) if key in schema
    ]
    if "default" in schema:
        made.append(field(5, _any(schema["default"])))
    made.append(_all(19, schema.get("required", ())))
    made.append(_all(20, map(_any, schema.get("enum", ()))))
    if "additionalProperties" in schema:
        made.append(field(21, field(1, _schema(schema["additionalProperties"]))))
    if "type" in schema:
        made.append(field(22, field(1, schema["type"])))
    if "items" in schema:
        made.append(field(23, field(1, _schema(schema["items"]))))
    if "properties" in schema:
        made.append(field(25, _all(1, _named(schema["properties"], _schema))))
    return b"".join(made) + _extensions(31, schema)


def _path(item: Raw) -> bytes:
    return b"".join(field({"get": 2, "patch": 8}[method], _operation(value)) for method, value in item.items())


def _operation(operation: Raw) -> bytes:
    parameters = _all(8, map(_parameter, operation.get("parameters", ())))
    return _all(7, operation.get("consumes", ())) + parameters + field(9, b"") + _extensions(13, operation)


def _parameter(parameter: Raw) -> bytes:
    query = field(2, parameter["in"]) + field(4, parameter["name"]) + field(6, parameter["type"])
    # A query parameter is nested in three oneof wrappers.
    return field(1, field(2, field(3, query)))
