"""
How a write and a deletion are asked for.

Takes what a client sent; gives values that never change, or an `ApiError`. Never knows the object that is meant.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import names
from opkit._apiserver.errors import Cause, unsupported_value
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._core.api.body import Raw
from opkit.errors import ApiError

_POLICIES = ("Foreground", "Background", "Orphan")
FIELD_VALIDATION = ("Ignore", "Warn", "Strict")


def _unheard(warning: str) -> None:
    """For callers that want no warnings."""


@dataclasses.dataclass(frozen=True, slots=True)
class Options:
    """How a write was asked for."""

    manager: str = "unknown"
    subresource: str = ""
    dry_run: bool = False
    force: bool = False
    """Apply only: take fields from other managers."""
    drops_nulls: bool = False
    """Apply only: drop the nulls that a schema does not allow, as a client-side `kubectl apply` does."""
    field_validation: str = "Warn"
    """What becomes of fields that are unknown or given twice: `Ignore`, `Warn` or `Strict`, which refuses them."""
    doubts: tuple[str, ...] = ()
    """Such fields that were noticed when the text was read: `duplicate field "spec.a"`."""
    warn: Callable[[str], None] = _unheard
    """Called with each warning for the client, in the words of a real server."""

    def heed_finalizers(self, endpoint: Endpoint, new: Raw, old: Raw | None = None) -> None:
        """Warn of new finalizers whose names others may use, too."""
        if not endpoint.kind.is_builtin and "finalizers" in new:
            for warning in names.finalizer_warnings(new["finalizers"], (old or {}).get("finalizers") or ()):
                self.warn(warning)

    def heed(self, endpoint: Endpoint, unknown: list[str], patched: Raw | None = None) -> None:
        """
        Refuse fields that are unknown or were given twice, or warn of them, whichever the client has asked for.

        `patched` is the result of a patch, if there was one: then the patch is refused.
        """
        doubts = [*self.doubts, *(f'unknown field "{path}"' for path in unknown)]
        if not doubts or self.field_validation == "Ignore":
            return
        if self.field_validation == "Warn":
            for doubt in doubts:
                self.warn(doubt)
            return
        text = f"strict decoding error: {', '.join(doubts)}"
        raise errors.unreadable(endpoint, text, patched)


@dataclasses.dataclass(frozen=True, slots=True)
class DeleteOptions:
    """How a deletion was asked for."""

    uid: str | None = None
    version: str | None = None
    propagation: str | None = None
    dry_run: bool = False

    @classmethod
    def parse(cls, body: Any) -> DeleteOptions:
        """Read `DeleteOptions` in JSON. Raises 400 or 422."""
        if body is None:
            return cls()
        if not isinstance(body, dict):
            raise errors.bad_request("delete options must be an object")
        preconditions = body.get("preconditions") or {}
        if not isinstance(preconditions, dict):
            raise errors.bad_request("preconditions must be an object")
        propagation = body.get("propagationPolicy")
        # The deprecated way to say the same.
        if propagation is None and body.get("orphanDependents") is not None:
            propagation = "Orphan" if body["orphanDependents"] else "Background"
        return cls(
            uid=_text(preconditions, "uid"),
            version=_text(preconditions, "resourceVersion"),
            propagation=check_propagation(propagation),
            dry_run=check_dry_run(body.get("dryRun")),
        )


def check_propagation(policy: Any) -> str | None:
    """Raises 422 for a policy that does not exist."""
    if policy is not None and policy not in _POLICIES:
        raise bad_options("Delete", unsupported_value("propagationPolicy", policy, (*_POLICIES, "nil")))
    return policy if policy is None else str(policy)


def check_dry_run(values: Any, verb: str = "Delete") -> bool:
    """Raises 422 for anything but `All`. `verb` is that of the options: Create, Update, Patch or Delete."""
    if values in (None, [], ""):
        return False
    if values not in ("All", ["All"]):
        raise bad_options(verb, unsupported_value("dryRun", values, ("All",)))
    return True


def bad_options(verb: str, *causes: Cause) -> ApiError:
    """422 for options that don't make sense."""
    options = Kind(group="meta.k8s.io", plural="", kind=f"{verb}Options", versions=())
    return errors.invalid(options, "", causes)


def _text(holder: Raw, field: str) -> str | None:
    value = holder.get(field)
    if value is not None and not isinstance(value, str):
        raise errors.bad_request(f"{field} must be a string")
    return value
