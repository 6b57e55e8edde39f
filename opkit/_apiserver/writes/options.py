"""Parse and represent the options of write and delete requests."""

import dataclasses
from collections.abc import Callable, Iterator
from typing import Any

from opkit._apiserver import errors
from opkit._apiserver.admission import metadata
from opkit._apiserver.errors import Cause, unsupported_value
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._core.api.body import Raw
from opkit.errors import ApiError

_POLICIES = ("Foreground", "Background", "Orphan")
MANAGER_LIMIT = 128
FIELD_VALIDATION = ("Ignore", "Warn", "Strict")


def _ignore_warning(warning: str) -> None:
    """Discard a warning."""


@dataclasses.dataclass(frozen=True, slots=True)
class Options:
    manager: str = "unknown"
    subresource: str = ""
    dry_run: bool = False
    force: bool = False
    """Whether a server-side apply takes ownership of fields that other field managers own, instead of failing."""
    drops_nulls: bool = False
    """
    Whether a server-side apply drops the nulls that the schema does not allow, as a client-side `kubectl apply` does.
    """
    field_validation: str = "Warn"
    """How to handle unknown and duplicate fields: `Ignore`, `Warn` or `Strict`, which rejects them."""
    warnings: tuple[str, ...] = ()
    """The warnings from decoding the body, such as `duplicate field "spec.a"`."""
    warn: Callable[[str], None] = _ignore_warning
    """The callback that sends a warning to the client."""

    def as_json(self) -> Raw:
        """Return the options as admission webhooks receive them."""
        return {"fieldManager": self.manager, **({"dryRun": ["All"]} if self.dry_run else {})}

    def warn_about_finalizers(self, endpoint: Endpoint, new: Raw, old: Raw | None = None) -> None:
        if not endpoint.kind.is_builtin and "finalizers" in new:
            for warning in metadata.finalizer_warnings(new["finalizers"], (old or {}).get("finalizers") or ()):
                self.warn(warning)

    def validate_fields(self, endpoint: Endpoint, unknown: list[str], patched: Raw | None = None) -> None:
        """
        Reject or warn about unknown and duplicate fields, according to `field_validation`.

        For a patch request, pass the patched object as `patched`, so that the error is reported for the field `patch`.
        """
        warnings = [*self.warnings, *(f'unknown field "{path}"' for path in unknown)]
        if not warnings or self.field_validation == "Ignore":
            return
        if self.field_validation == "Warn":
            for warning in warnings:
                self.warn(warning)
            return
        text = f"strict decoding error: {', '.join(warnings)}"
        raise errors.decode_failed(endpoint, text, patched)


@dataclasses.dataclass(frozen=True, slots=True)
class DeleteOptions:
    uid: str | None = None
    version: str | None = None
    propagation: str | None = None
    dry_run: bool = False
    grace_period: int | None = None
    """The requested seconds. Only webhooks see them, because no kubelet would end a Pod's grace period."""

    def as_json(self) -> Raw:
        """Return the options as admission webhooks receive them."""
        given = {
            "propagationPolicy": self.propagation,
            "dryRun": ["All"] if self.dry_run else None,
            "gracePeriodSeconds": self.grace_period,
        }
        return {key: value for key, value in given.items() if value is not None}

    @classmethod
    def parse(cls, body: Any) -> DeleteOptions:
        """Parse a `DeleteOptions` body. Raises 400 or 422."""
        if body is None:
            return cls()
        if not isinstance(body, dict):
            raise errors.bad_request("delete options must be an object")
        preconditions = body.get("preconditions") or {}
        if not isinstance(preconditions, dict):
            raise errors.bad_request("preconditions must be an object")
        propagation = body.get("propagationPolicy")
        # The deprecated equivalent of `propagationPolicy`.
        if propagation is None and body.get("orphanDependents") is not None:
            propagation = "Orphan" if body["orphanDependents"] else "Background"
        grace_period = body.get("gracePeriodSeconds")
        return cls(
            uid=_text(preconditions, "uid"),
            version=_text(preconditions, "resourceVersion"),
            propagation=check_propagation(propagation),
            dry_run=check_dry_run(body.get("dryRun")),
            grace_period=grace_period if isinstance(grace_period, int) else None,
        )


def check_propagation(policy: Any) -> str | None:
    """Validate a propagation policy. Raises 422."""
    if policy is not None and policy not in _POLICIES:
        raise bad_options("Delete", unsupported_value("propagationPolicy", policy, (*_POLICIES, "nil")))
    return policy if policy is None else str(policy)


def check_manager(manager: str, verb: str) -> None:
    """Validate a field manager. Raises 422, in which `verb` names the options."""
    if problems := list(_manager_problems(manager)):
        raise bad_options(verb, *problems)


def _manager_problems(manager: str) -> Iterator[Cause]:
    if len(manager.encode()) > MANAGER_LIMIT:
        yield errors.too_long("fieldManager", MANAGER_LIMIT)
    for position, character in enumerate(manager):
        if not character.isprintable():
            reason = f"invalid character U+{ord(character):04X} (at position {position})"
            yield errors.bad_value("fieldManager", manager, reason)


def check_dry_run(values: Any, verb: str = "Delete") -> bool:
    """
    Return whether a `dryRun` option requests a dry run. Raises 422 for any value but `All`.

    `verb` names the options in that error, such as `Delete` for DeleteOptions.
    """
    if values in (None, [], ""):
        return False
    if values not in ("All", ["All"]):
        raise bad_options(verb, unsupported_value("dryRun", values, ("All",)))
    return True


def bad_options(verb: str, *causes: Cause) -> ApiError:
    options = Kind(group="meta.k8s.io", plural="", kind=f"{verb}Options", versions=())
    return errors.invalid(options, "", causes)


def _text(holder: Raw, field: str) -> str | None:
    value = holder.get(field)
    if value is not None and not isinstance(value, str):
        raise errors.bad_request(f"{field} must be a string")
    return value
