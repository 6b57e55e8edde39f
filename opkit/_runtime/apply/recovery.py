"""Decide what follows a rejected apply, or say what helps if no retry can (rules 7.15, 7.16 and 7.33). No I/O."""

import dataclasses
import enum
import re
from collections.abc import Iterator
from typing import Any

from opkit._client.transport.retries import is_denied_by_admission, is_unparsable, own_conflict
from opkit._core.api.body import Raw, reference
from opkit._core.api.resource import Resource
from opkit._runtime.apply.request import IF_ABSENT, Attempt
from opkit._runtime.writer.rejections import causes_of, is_validation_error
from opkit.errors import ApiError
lazy from opkit._runtime.apply.apply_comparison import KindModel

CREATE_ONCE = "pass opkit.create_only(manifest) to cluster.sync(), and delete the object to change it"

_POD = ("v1", "Pod")
_JOB = ("batch/v1", "Job")

FIXED_SPECS = (_POD, _JOB)
"""The kinds whose spec is mostly immutable."""

# With "from" in place of "to", the object itself is still stored in that version.
_UNKNOWN_VERSION = re.compile(r"convert CR to an invalid group/version: ([\w.-]+/[\w-]+)")


class Step(enum.Enum):
    RAISE = enum.auto()
    EXPLAIN = enum.auto()
    """Raise the error with its remedy."""
    READ = enum.auto()
    """Read the object, and decide again."""
    MIGRATE = enum.auto()
    """Take over the fields of earlier managers, and retry. If there are none, decide again."""
    FORCE = enum.auto()
    REPAIR = enum.auto()
    """Search for colliding fields with dry runs, and remove or name them."""
    RETRY = enum.auto()


@dataclasses.dataclass(eq=False, slots=True)
class Rejection:
    error: ApiError
    failed: Attempt
    defers_force: bool = False
    """Whether a forced apply was sent without force."""
    is_last: bool = False
    current: Attempt | None = None
    """The attempt for the stored object, once that has been read."""
    is_migrated: bool = False
    """Whether the stored object is known to have no fields to take over."""

    @property
    def needs_force(self) -> bool:
        return self.defers_force and _is_field_conflict(self.error)

    @property
    def remedy(self) -> str | None:
        """Return what the user can do about an error that opkit can't resolve."""
        return remedy_for(self.error, self.failed.body, self.current.live if self.current else None)

    @property
    def is_expected(self) -> bool:
        """Return whether opkit has provoked the error, which would therefore mislead the handler."""
        return self.needs_force or (self.failed.precondition is IF_ABSENT and self.error.status == 409)


def next_step(rejection: Rejection) -> Step:
    error = rejection.error
    current = rejection.current
    # Fields of a former manager can cause either: a conflict, or an invalid mix of old and new values.
    may_recover = error.status in (409, 422) or is_validation_error(error)
    if not may_recover or is_unparsable(error) or own_conflict(error, rejection.failed.body):
        return Step.EXPLAIN if rejection.remedy else Step.RAISE
    if current is None:
        return Step.READ
    if rejection.is_last and (error.status != 409 or _is_field_conflict(error)):
        return Step.RAISE
    if current.live is not None and not rejection.is_migrated:
        return Step.MIGRATE
    if rejection.needs_force:
        return Step.FORCE
    if current.live is not None and is_validation_error(error):
        return Step.EXPLAIN if rejection.remedy else Step.REPAIR
    return Step.RAISE if current.precondition == rejection.failed.precondition else Step.RETRY


def _is_field_conflict(error: ApiError) -> bool:
    return any(cause.get("reason") == "FieldManagerConflict" for cause in causes_of(error))


def remedy_for(error: ApiError, manifest: Raw, live: Raw | None) -> str | None:
    """Return the cause and the remedy of an error that every retry would get too, if they are known."""
    version = _UNKNOWN_VERSION.search(error.message) if error.status == 500 else None
    if version and version[1] != manifest["apiVersion"]:
        return (
            f"The metadata.managedFields of {manifest['kind']} {reference(manifest)} still name {version[1]}, which "
            f"its CRD no longer has, so every apply fails. Change the apiVersion of those entries to "
            f"{manifest['apiVersion']} with kubectl patch, and don't clear them; kubectl get -o yaml "
            "--show-managed-fields shows them. For a script, see Migrating stored objects in opkit's manual"
        )
    if live is not None and _is_about_fixed_spec(error, manifest):
        return (
            f"Most of a {manifest['kind']}'s spec is immutable, and admission may have changed it at creation; "
            f"{CREATE_ONCE}"
        )
    return None


def _is_about_fixed_spec(error: ApiError, manifest: Raw) -> bool:
    """Return whether an update was rejected for a part of a Pod or Job from which no field can be removed."""
    if error.status != 422 or is_denied_by_admission(error):
        return False
    kind = (manifest.get("apiVersion"), manifest.get("kind"))
    causes = [cause for cause in causes_of(error) if str(cause.get("field")).startswith("spec")]
    if kind == _POD:
        return any(cause.get("reason") != "FieldValueRequired" for cause in causes)
    return kind == _JOB and any("field is immutable" in str(cause.get("message")) for cause in causes)


def changed_by_admission(resource: Resource, sent: Raw, response: Raw) -> list[str]:
    """Return the fields of a Pod's or Job's spec that were stored with another value than the applied one."""
    if not (paths := set(_differences(sent.get("spec"), response.get("spec"), ".spec"))):
        return []
    normalized = KindModel(resource).with_defaults(sent)  # the server itself turns `0.5` into `500m`
    return sorted(paths.intersection(_differences(normalized.get("spec"), response.get("spec"), ".spec")))


def _differences(sent: Any, stored: Any, path: str) -> Iterator[str]:
    """Yield the paths of the scalars that both values have, but that differ. List items need a unique name."""
    if isinstance(sent, dict) and isinstance(stored, dict):
        for name, value in sent.items():
            yield from _differences(value, stored.get(name), f"{path}.{name}")
    elif isinstance(sent, list) and isinstance(stored, list):
        stored_items = _by_name(stored)
        for name, item in _by_name(sent).items():
            yield from _differences(item, stored_items.get(name), f'{path}[name="{name}"]')
    elif sent not in (None, "") and stored not in (None, sent):
        yield path


def _by_name(items: list[Any]) -> dict[str, Raw | None]:
    named: dict[str, Raw | None] = {}
    for item in items:
        if isinstance(item, dict) and (name := item.get("name")):
            named[name] = None if name in named else item
    return named
