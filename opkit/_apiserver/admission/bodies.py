"""
A whole body on its way in, whatever its kind is.

Takes what a client sent for an endpoint, and what a write made of it; checks it, completes it, or gives causes. Never
stores it, and never finds another object.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import builtin_rules, metadata
from opkit._apiserver.errors import Cause, Unreadable, bad_value
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.schemas.checks import same
from opkit._apiserver.schemas.schema import Schema
from opkit._core.api.body import Raw


def check_type(endpoint: Endpoint, body: Any) -> None:
    """Raises 400 or 422 unless the body says the version and the kind that the URL says."""
    kind = endpoint.kind
    if not isinstance(body, dict):
        raise errors.bad_request(f"the object provided is unrecognized (must be of type {kind.kind})")
    version, name = body.get("apiVersion"), body.get("kind")
    # A real server knows from the URL what a built-in object must be; custom resources have to say it.
    if kind.is_builtin and not version and not name:
        return
    if not isinstance(name, str) or not name:
        raise errors.bad_request(f"Object 'Kind' is missing in the body for {kind.kind}")
    if not isinstance(version, str) or not version:
        raise errors.bad_request(f"Object 'apiVersion' is missing in the body for {kind.kind}")
    if version != endpoint.api_version:
        raise errors.bad_request(
            f"the API version in the data ({version}) does not match the expected API version ({endpoint.api_version})"
        )
    if name != kind.kind and kind.is_builtin:
        raise errors.bad_request(f'{name} in version "{version}" cannot be handled as a {kind.kind}')
    if name != kind.kind and name not in kind.aliases:
        meta = body.get("metadata")
        named = str(meta.get("name") or "") if isinstance(meta, dict) else ""
        # A real server names the object as the body does.
        called = dataclasses.replace(kind, kind=name)
        raise errors.invalid(called, named, [bad_value("kind", name, f"must be {kind.kind}")])


def rest(stored: Raw) -> Raw:
    """All of an object but its metadata."""
    return {key: value for key, value in stored.items() if key != "metadata"}


def complete(endpoint: Endpoint, new: Raw, old: Raw | None, unknown: list[str]) -> Raw:
    """
    Prune, and fill in defaults. The paths of unknown fields are added to `unknown`.

    Raises `Unreadable` for values of types that can't stand where they do.
    """
    if endpoint.version.schema is not None:
        return _complete_custom(endpoint.version.schema, new, unknown)
    return builtin_rules.complete(endpoint, new, old, unknown)


def _complete_custom(schema: Schema, new: Raw, unknown: list[str]) -> Raw:
    pruned: list[str] = []
    completed = schema.complete(new, pruned)
    unknown += sorted(pruned)
    for place in schema.embedded(completed):
        for field in ("apiVersion", "kind"):
            if not isinstance(place.value.get(field, ""), str):
                shown = errors.show(place.value[field])
                raise Unreadable(f"{place.path}.{field}: Invalid value: {shown}: must be a string")
        if "metadata" in place.value:
            place.value["metadata"] = metadata.clean_embedded(place.value, place.path, unknown)
    return completed


def with_applied_nulls(endpoint: Endpoint, merged: Raw, completed: Raw) -> Raw:
    """
    Return the body that is validated after an apply.

    Other writes drop the nulls of a custom resource when they decode it. An apply does not, so they fail validation
    unless the field is nullable or has a default.
    """
    if endpoint.version.schema is None:
        return completed
    checked: Raw = _with_nulls(merged, completed)
    return checked


def _with_nulls(given: Any, completed: Any) -> Any:
    if isinstance(given, list) and isinstance(completed, list):
        return [_with_nulls(*pair) for pair in zip(given, completed, strict=True)]
    if not (isinstance(given, dict) and isinstance(completed, dict)):
        return completed
    nulls = {key: None for key, value in given.items() if value is None and key != "metadata"}
    below = {key: one if key == "metadata" else _with_nulls(given.get(key), one) for key, one in completed.items()}
    return {**nulls, **below}


def causes(endpoint: Endpoint, new: Raw, old: Raw | None, subresource: str = "") -> list[Cause]:
    """All that is wrong. What a write does not touch is not looked at again."""
    # So an object that was stored before its definition grew stricter can still be marked, and lose its finalizers.
    found: list[Cause] = []
    if old is None or old["metadata"] != new["metadata"]:
        found += metadata.causes(endpoint.kind, new["metadata"])
    # What was stored by the schema of now is without fault, if nothing has changed in it.
    if old is None or endpoint.kind.revised or not same(rest(old), rest(new)):
        if endpoint.version.schema is not None:
            found += _custom_causes(endpoint, endpoint.version.schema, new, old, subresource)
        else:
            found += builtin_rules.causes(endpoint, new, old)
    return found


def _custom_causes(endpoint: Endpoint, schema: Schema, new: Raw, old: Raw | None, subresource: str) -> list[Cause]:
    # Schemas may speak of the two words that are not stored, as every object has them.
    identity = {"apiVersion": endpoint.api_version, "kind": endpoint.kind.kind}
    body, before = {**identity, **new}, None if old is None else {**identity, **old}
    if subresource == "status" and before is not None:
        return schema.status_causes(body, before)
    scale = _scale_causes(endpoint, body)
    return [*schema.causes(body, before), *scale, *metadata.embedded_causes(schema.embedded(body))]


def _scale_causes(endpoint: Endpoint, body: Raw) -> Iterator[Cause]:
    """The numbers that the scale subresource shows have to be numbers of replicas."""
    scale = endpoint.version.scale or {}
    for path in (scale.get("specReplicasPath"), scale.get("statusReplicasPath")):
        value: Any = body if path else None
        for name in (path or "").split(".")[1:]:
            value = value.get(name) if isinstance(value, dict) else None
        if path and type(value) is int and not 0 <= value < 2**31:
            bound = "a non-negative integer" if value < 0 else f"less than or equal to {2**31 - 1}"
            yield bad_value(path, value, f"should be {bound}")


def refuse(endpoint: Endpoint, meta: Raw, found: list[Cause]) -> None:
    """Raises 422 if there is any cause to."""
    if found:
        raise errors.invalid(endpoint.kind, meta.get("name") or "", found)
