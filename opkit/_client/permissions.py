"""
Add the missing RBAC rule to the message of a 403 error.

Errors unrelated to RBAC, such as those from quotas, admission webhooks and terminating namespaces, are unchanged.
"""

import dataclasses
import re
from collections.abc import Mapping, Sequence
from typing import Any

from opkit._core.api.secret_errors import is_secret_path, redact_error
from opkit.errors import ApiError, Forbidden

_APPLY = "application/apply-patch+yaml"

# The authorizer's message, which is the same in all Kubernetes versions.
_RESOURCE = re.compile(
    r'cannot (?P<verb>\S+) resource "(?P<resource>[^"]+)"(?: in API group "(?P<group>[^"]*)")?'
    r'(?: in the namespace "(?P<namespace>[^"]*)")?'
)
_PATH = re.compile(r'cannot (?P<verb>\S+) path "(?P<path>[^"]+)"')

# Older servers give no reason when a second authorization check fails.
_NO_REASON = re.compile(r"(^|is forbidden:)\s*$")

_OWNER = "cannot set blockOwnerDeletion"
_DEPENDENT = "cannot set an ownerRef on a resource you can't delete"

# Subresources of a Namespace, whose paths look like those of namespaced resources.
_NAMESPACE_SUBRESOURCES = ("status", "finalize")

# Verbs that are needed together: a watch starts with a list.
_IMPLIED_VERBS = {"watch": ("list", "watch")}


@dataclasses.dataclass(frozen=True, slots=True)
class _Permission:
    verbs: Sequence[str]
    group: str
    resource: str
    namespace: str | None

    def rule(self) -> str:
        """Return a hint that names the RBAC rule to add, and the Role or ClusterRole to add it to."""
        role = f"a Role in the namespace {self.namespace}" if self.namespace else "a ClusterRole"
        group = self.group or '""'
        return (
            f"add to {role}: {{apiGroups: [{group}], resources: [{self.resource}], verbs: [{', '.join(self.verbs)}]}}"
        )


def with_rbac_hint(
    error: ApiError,
    method: str,
    path: str,
    *,
    params: Mapping[str, str] | None = None,
    media_type: str | None = None,
    payload: Any = None,
) -> ApiError:
    """Return an API error with any Secret data redacted and, for a 403, a hint that names the missing RBAC rule."""
    if is_secret_path(path):
        # The authorizer never sees the payload, and its message must stay parsable even if it contains a value.
        redact_error(error, None if _RESOURCE.search(error.message) else payload)
    if error.status != 403 or error.reason != Forbidden.reason:
        return error
    hint = _hint(error.message, _required_permission(method, path, params or {}), media_type == _APPLY, payload)
    if hint is None:
        return error
    original = error.message.strip().removesuffix(":")
    message = f"{original}; {hint}" if original else hint
    return Forbidden(message, details=error.details, retry_after=error.retry_after)


def _hint(message: str, required: _Permission | None, is_apply: bool, payload: Any) -> str | None:
    if _OWNER in message:
        return _owner_hint(payload)
    if _DEPENDENT in message and required is not None:
        return f"changing owner references needs delete: {dataclasses.replace(required, verbs=('delete',)).rule()}"
    if found := _PATH.search(message):
        return f"add to a ClusterRole: {{nonResourceURLs: [{found['path']}], verbs: [{found['verb']}]}}"
    if found := _RESOURCE.search(message):
        required = _Permission((found["verb"],), found["group"] or "", found["resource"], found["namespace"])
    elif required is None or not _NO_REASON.search(message):
        return None
    # An apply may create the object, so the server checks both permissions in turn.
    if is_apply and "/" not in required.resource and required.verbs[0] in ("patch", "create"):
        permission = dataclasses.replace(required, verbs=("patch", "create"))
        missing = "create is missing" if not found else f"{found['verb']} is missing"
        return f"server-side apply needs both patch and create ({missing}): {permission.rule()}"
    permission = dataclasses.replace(required, verbs=_IMPLIED_VERBS.get(required.verbs[0], required.verbs))
    return permission.rule()


def _required_permission(method: str, path: str, params: Mapping[str, str]) -> _Permission | None:
    """Return the permission that a request needs, or `None` for a non-resource URL."""
    parts = path.partition("?")[0].strip("/").split("/")
    if parts[0] == "api" and len(parts) > 2:
        group, rest = "", parts[2:]
    elif parts[0] == "apis" and len(parts) > 3:
        group, rest = parts[1], parts[3:]
    else:
        return None
    namespace: str | None = None
    if rest[0] == "namespaces" and len(rest) > 1:
        namespace = rest[1]
        if len(rest) > 2 and rest[2] not in _NAMESPACE_SUBRESOURCES:
            rest = rest[2:]
    has_name = len(rest) > 1
    resource = "/".join((rest[0], *rest[2:]))
    return _Permission((_verb(method.lower(), has_name, params),), group, resource, namespace)


def _verb(method: str, has_name: bool, params: Mapping[str, str]) -> str:
    if method == "get":
        return "watch" if params.get("watch") else "get" if has_name else "list"
    if method == "delete":
        return "delete" if has_name else "deletecollection"
    return {"post": "create", "put": "update", "patch": "patch"}.get(method, method)


def _owner_hint(payload: Any) -> str:
    """
    Return the RBAC hint for a write that was forbidden to set `blockOwnerDeletion` in an owner reference.

    An owner reference names only a kind, so the hint has a placeholder for the resource's plural.
    """
    meta = payload.get("metadata") if isinstance(payload, Mapping) else None
    given = meta.get("ownerReferences") if isinstance(meta, Mapping) else None
    owners = [one for one in given if isinstance(one, Mapping)] if isinstance(given, list) else []
    for owner in owners:
        if owner.get("blockOwnerDeletion"):
            group = str(owner.get("apiVersion", "")).rpartition("/")[0] or '""'
            kind = owner.get("kind")
            return (
                "setting blockOwnerDeletion needs the update permission on the owner's finalizers: add "
                f"to a Role: {{apiGroups: [{group}], resources: [PLURAL/finalizers], verbs: [update]}}, "
                f"with the plural of {kind} for PLURAL"
            )
    return (
        "setting blockOwnerDeletion needs the update permission on the owner's finalizers: add a rule with "
        "resources: [PLURAL/finalizers], verbs: [update]"
    )
