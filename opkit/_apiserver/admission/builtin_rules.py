"""Decode, default and validate objects of built-in kinds in their storage version."""

import contextlib

from opkit._apiserver.admission import builtin_changes, builtin_creation
from opkit._apiserver.builtins import additions
from opkit._apiserver.crd_validation import crd
from opkit._apiserver.errors import Cause
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.validation import checks, objects
from opkit._core.api.body import Raw
from opkit._kubemodel import decoding, types
from opkit._kubemodel.errors import DecodeError

POD_SPEC_SUBRESOURCES = ("binding", "ephemeralcontainers", "resize")
"""The subresources that change fields of a Pod that are otherwise immutable."""


def complete(endpoint: Endpoint, body: Raw, old: Raw | None, unknown: list[str]) -> Raw:
    """
    Return the body as it will be stored, with its metadata unchanged.

    Unknown fields are dropped and their paths added to `unknown`. Raises `DecodeError` for a value of the wrong type.
    """
    given = {key: value for key, value in body.items() if key != "metadata"}
    kind = endpoint.kind
    made = decoding.decode(_type_of(endpoint), given, unknown)
    made["metadata"] = body["metadata"]
    if kind.kind == "CustomResourceDefinition":
        crd.complete(made, old)
    if old is not None and (kind.kind, endpoint.version.name) == ("HorizontalPodAutoscaler", "v1"):
        additions.preserve_autoscaler_v2_fields(made["spec"], old["spec"])
    additions.add(kind.kind, made, old)
    return made


def decoded(endpoint: Endpoint, body: Raw, unknown: list[str]) -> Raw:
    """Return a body as `complete` does, but without the fields that the server adds after mutating admission."""
    given = {key: value for key, value in body.items() if key != "metadata"}
    made: Raw = {**decoding.decode(_type_of(endpoint), given, unknown), "metadata": body["metadata"]}
    additions.add_decoded(endpoint.kind.kind, made)
    return made


def causes(endpoint: Endpoint, body: Raw, old: Raw | None, subresource: str) -> list[Cause]:
    """Return the validation errors of a built-in object whose defaults are applied. See also `metadata.causes`."""
    kind = endpoint.kind.kind
    if kind == "CustomResourceDefinition":
        return list(crd.causes(body, old))
    found: list[Cause] = []
    checks.check(_type_of(endpoint), body, "", found)
    if found and old is not None:
        # An object from an older state file may break a newer rule, and must still accept updates.
        stored = _stored_causes(endpoint, old)
        found = [cause for cause in found if cause not in stored]
    if endpoint.kind.group == "events.k8s.io":
        objects.check_new_event(body, old, found)
    if old is None:
        builtin_creation.check_creation(kind, body, found)
    elif subresource not in POD_SPEC_SUBRESOURCES:
        builtin_changes.check_change(kind, body, old, found)
    return found


def _stored_causes(endpoint: Endpoint, stored: Raw) -> list[Cause]:
    """Return the validation errors of a stored object, or none if it has a value of the wrong type."""
    found: list[Cause] = []
    with contextlib.suppress(DecodeError):
        checks.check(_type_of(endpoint), decoded(endpoint, stored, []), "", found)
    return found


def _type_of(endpoint: Endpoint) -> str:
    """Return the name of the Go type that a kind is stored as."""
    kind = endpoint.kind
    group, _ = kind.key
    version = kind.versions[0] if endpoint.version.to_storage is not None else endpoint.version
    type = types.kind_type(f"{group}/{version.name}" if group else version.name, kind.kind)
    assert type is not None, f"the types of {kind.qualified} are not known"
    return type.name
