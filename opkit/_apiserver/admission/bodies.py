"""Prune, default and validate the body of a write, for built-in and custom kinds."""

import dataclasses
from collections.abc import Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import builtin_rules, metadata
from opkit._apiserver.errors import Cause, bad_value
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.schemas.checks import same
from opkit._apiserver.schemas.schema import Schema
from opkit._core.api.body import Raw
from opkit._kubemodel.errors import DecodeError


def check_type(endpoint: Endpoint, body: Any) -> None:
    """Raise 400 or 422 unless the body's apiVersion and kind match the URL."""
    kind = endpoint.kind
    if not isinstance(body, dict):
        raise errors.bad_request(f"the object provided is unrecognized (must be of type {kind.kind})")
    version, name = body.get("apiVersion"), body.get("kind")
    # kube-apiserver infers a built-in kind from the URL, but custom resources must state theirs.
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
        # kube-apiserver's message uses the kind from the body.
        called = dataclasses.replace(kind, kind=name)
        raise errors.invalid(called, named, [bad_value("kind", name, f"must be {kind.kind}")])


def without_metadata(stored: Raw) -> Raw:
    return {key: value for key, value in stored.items() if key != "metadata"}


def complete(endpoint: Endpoint, new: Raw, old: Raw | None, unknown: list[str]) -> Raw:
    """
    Prune unknown fields, adding their paths to `unknown`, and apply defaults.

    Raises `DecodeError` for a value of the wrong type.
    """
    if endpoint.version.schema is not None:
        return _complete_custom(endpoint.version.schema, new, unknown)
    return builtin_rules.complete(endpoint, new, old, unknown)


def decoded(endpoint: Endpoint, body: Raw, unknown: list[str]) -> Raw:
    """Return a pruned and defaulted body in its own API version, as mutating webhooks get it. Raises `DecodeError`."""
    given = {"metadata": metadata.clean(body, unknown), **without_metadata(endpoint.to_storage(body))}
    if endpoint.version.schema is not None:
        return endpoint.with_type_meta(_complete_custom(endpoint.version.schema, given, unknown))
    return as_served(endpoint, builtin_rules.decoded(endpoint, given, unknown))


def with_unknown(endpoint: Endpoint, mutated: Raw | None, completed: Raw, subresource: str = "") -> Raw:
    """
    Put back the unknown fields that a mutating webhook added to the part of a custom object that the request writes.

    kube-apiserver prunes them only as it stores the object: later webhooks see them, and they increase the generation.
    """
    if mutated is None or endpoint.version.schema is None:
        return completed
    written = {
        key: value
        for key, value in without_metadata(endpoint.to_storage(mutated)).items()
        if not endpoint.version.has_status or (key == "status") == (subresource == "status")
    }
    merged: Raw = unpruned(written, completed)
    return merged


def unpruned(given: Any, completed: Any) -> Any:
    """Return a pruned and defaulted value with the pruned fields of `given` put back."""
    if isinstance(given, list) and isinstance(completed, list):
        return [unpruned(*pair) for pair in zip(given, completed, strict=True)]
    if not (isinstance(given, dict) and isinstance(completed, dict)):
        return completed
    pruned = {key: value for key, value in given.items() if key not in completed and value is not None}
    return {key: one if key == "metadata" else unpruned(given.get(key), one) for key, one in completed.items()} | pruned


def as_served(endpoint: Endpoint, body: Raw) -> Raw:
    """Return the object that a write works on in the request's API version, with `apiVersion` and `kind`."""
    return endpoint.with_type_meta(
        body if endpoint.version.from_storage is None else endpoint.version.from_storage(body)
    )


def _complete_custom(schema: Schema, new: Raw, unknown: list[str]) -> Raw:
    pruned: list[str] = []
    completed = schema.complete(new, pruned)
    unknown += sorted(pruned)
    for nested in schema.embedded(completed):
        for field in ("apiVersion", "kind"):
            if not isinstance(nested.value.get(field, ""), str):
                shown = errors.show(nested.value[field])
                raise DecodeError(f"{nested.path}.{field}: Invalid value: {shown}: must be a string")
        if "metadata" in nested.value:
            nested.value["metadata"] = metadata.clean_embedded(nested.value, nested.path, unknown)
    return completed


def with_applied_nulls(endpoint: Endpoint, merged: Raw, completed: Raw) -> Raw:
    """
    Return the body to validate after a server-side apply, with the request's explicit nulls put back.

    Other writes drop the nulls of a custom resource when they decode it. A server-side apply does not, so its nulls
    fail validation unless the field is nullable or has a default.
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
    """Return an object's validation errors. An update does not validate unchanged metadata or content again."""
    # This lets an object that predates a stricter CRD still be deleted and lose its finalizers.
    found: list[Cause] = []
    if old is None:
        found += metadata.name_causes(endpoint.kind, new["metadata"])
    if old is None or old["metadata"] != new["metadata"]:
        found += metadata.causes(new["metadata"], is_builtin=endpoint.kind.is_builtin)
    # Unchanged content is valid, unless the schema has changed since it was stored.
    if old is None or endpoint.kind.revised or not same(without_metadata(old), without_metadata(new)):
        if endpoint.version.schema is not None:
            found += _custom_causes(endpoint, endpoint.version.schema, new, old, subresource)
        else:
            found += builtin_rules.causes(endpoint, new, old, subresource)
    return found


def _custom_causes(endpoint: Endpoint, schema: Schema, new: Raw, old: Raw | None, subresource: str) -> list[Cause]:
    # apiVersion and kind are not stored, but the schema may constrain them.
    identity = {"apiVersion": endpoint.api_version, "kind": endpoint.kind.kind}
    body, before = {**identity, **new}, None if old is None else {**identity, **old}
    if subresource == "status" and before is not None:
        return schema.status_causes(body, before)
    scale = _scale_causes(endpoint, body)
    return [*schema.causes(body, before), *scale, *metadata.embedded_causes(schema.embedded(body))]


def _scale_causes(endpoint: Endpoint, body: Raw) -> Iterator[Cause]:
    """Check that the scale subresource's replica counts are non-negative 32-bit integers."""
    scale = endpoint.version.scale or {}
    for path in (scale.get("specReplicasPath"), scale.get("statusReplicasPath")):
        value: Any = body if path else None
        for name in (path or "").split(".")[1:]:
            value = value.get(name) if isinstance(value, dict) else None
        if path and type(value) is int and not 0 <= value < 2**31:
            bound = "a non-negative integer" if value < 0 else f"less than or equal to {2**31 - 1}"
            yield bad_value(path, value, f"should be {bound}")


def raise_if_invalid(endpoint: Endpoint, meta: Raw, found: list[Cause]) -> None:
    if found:
        raise errors.invalid(endpoint.kind, meta.get("name") or "", found)
