"""
Built-in kinds on their way in: read by their types, completed, and checked.

Takes a body in the words in which it is stored, and the old one on an update. Never knows custom resources, which have
schemas instead.
"""

from __future__ import annotations

from opkit._apiserver.admission import builtin_changes
from opkit._apiserver.builtins import additions, decoding, types
from opkit._apiserver.crd_validation import crd
from opkit._apiserver.errors import Cause
from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.validation import checks, objects
from opkit._core.api.body import Raw


def complete(endpoint: Endpoint, body: Raw, old: Raw | None, unknown: list[str]) -> Raw:
    """
    The body as it is stored. Its metadata is taken as it is.

    The paths of fields that the kind does not have are added to `unknown`: they are dropped. Raises `Unreadable` for
    values of wrong types.
    """
    given = {key: value for key, value in body.items() if key != "metadata"}
    kind = endpoint.kind
    made = decoding.decode(_type_of(endpoint), given, unknown)
    made["metadata"] = body["metadata"]
    if kind.kind == "CustomResourceDefinition":
        crd.complete(made, old)
    if old is not None and (kind.kind, endpoint.version.name) == ("HorizontalPodAutoscaler", "v1"):
        additions.keep_what_v1_hides(made["spec"], old["spec"])
    additions.add(kind.kind, made, old)
    return made


def causes(endpoint: Endpoint, body: Raw, old: Raw | None) -> list[Cause]:
    """All that is wrong with a completed body, but for its metadata."""
    if endpoint.kind.kind == "CustomResourceDefinition":
        return list(crd.causes(body, old))
    found: list[Cause] = []
    checks.check(_type_of(endpoint), body, "", found)
    if endpoint.kind.group == "events.k8s.io":
        objects.check_new_event(body, old, found)
    if old is not None:
        builtin_changes.check_change(endpoint.kind.kind, body, old, found)
    return found


def _type_of(endpoint: Endpoint) -> str:
    """The name of the type as which a kind is stored."""
    kind = endpoint.kind
    group, _ = kind.key
    version = kind.versions[0] if endpoint.version.to_storage is not None else endpoint.version
    type = types.kind_type(f"{group}/{version.name}" if group else version.name, kind.kind)
    assert type is not None, f"the types of {kind.qualified} are not known"
    return type.name
