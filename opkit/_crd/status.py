"""Read a stored status so that an invalid one never looks like a new object's, and warn about it once."""

import threading
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.health import NOT_OBSERVED, OBSERVED_GENERATION
from opkit._core.bounded_dict import BoundedDict
from opkit._core.reconcile.report import object_reference
from opkit._crd.health_status import HEALTH_FIELDS, validate_status
from opkit._logging import get_logger
from opkit._redaction.inputs import repeated_inputs, with_inputs
from opkit.errors import InvalidObject
lazy from opkit._crd import assignments, models, salvage

logger = get_logger("opkit.objects")

DEFAULT_STATUS = {OBSERVED_GENERATION: NOT_OBSERVED}
"""The status of a new object, if its CRD has the health fields."""

_MAX_PATHS = 10
_MAX_WARNED = 65536

# Hashes of the reported problems, least recently seen first. Synchronous handlers read a status in their own threads.
_warned: BoundedDict[int, None] = BoundedDict(_MAX_WARNED)
_lock = threading.Lock()


def read_status(type_: Any, raw: Raw, *, has_health: bool = False) -> Any:
    """
    Return a stored object's status as this type. If it fails validation, keep its valid fields and log a warning.

    Returns `None` if the type has required fields and none of its fields has been written yet. Raises `InvalidObject`
    if the status can't be read at all, as when it is not a map. With `has_health`, `observedGeneration` is opkit's
    field, even if the type declares it.
    """
    stored = raw.get("status") or {}
    try:
        return assignments.track(validate_status(type_, stored))
    except models.ModelValidationError as error:
        invalid = error

    paths = tuple(dict.fromkeys(path for path, _ in invalid.errors))
    # opkit itself writes these fields to a new object, for example when its first reconcile fails.
    is_new = isinstance(stored, dict) and stored.keys() <= HEALTH_FIELDS
    try:
        found = salvage.salvage(type_, stored, HEALTH_FIELDS if has_health else {"conditions"})
    except salvage.Unreadable:
        _warn(raw, paths, "It can't be read. Correct or remove the stored status")
        raise with_inputs(InvalidObject(invalid.errors), repeated_inputs(invalid)) from invalid.__cause__
    if not (is_new and found.is_unwritten):
        advice = "Its valid fields are kept, but the next write may remove the others unless the model accepts them"
        _warn(raw, paths, advice)
    return None if found.is_unwritten else assignments.track(found.model)


def read_proposed_status(type_: Any, raw: Raw, *, has_health: bool = False) -> Any:
    """Return the status that an admission request writes. Raises `InvalidObject` unless it is valid or unwritten."""
    proposed = {} if raw.get("status") is None else raw["status"]
    try:
        return validate_status(type_, proposed)
    except models.ModelValidationError as error:
        has_only_health = has_health and isinstance(proposed, dict) and proposed.keys() <= HEALTH_FIELDS
        if has_only_health or proposed == DEFAULT_STATUS:
            return None
        raise InvalidObject(error.errors) from error.__cause__


def forget_warnings() -> None:
    """Forget which problems have been reported, as a new process would."""
    with _lock:
        _warned.clear()


def _warn(raw: Raw, paths: tuple[str, ...], advice: str) -> None:
    """Log the invalid paths once. The errors' messages are omitted, because a validator may quote a secret value."""
    meta = metadata(raw)
    name = "/".join(filter(None, (meta.get("namespace"), meta.get("name"))))
    key = hash((meta.get("uid"), name, paths))
    with _lock:
        if key in _warned:
            _warned.renew(key, None)
            return
        _warned[key] = None
    more = f" and {len(paths) - _MAX_PATHS} more" if len(paths) > _MAX_PATHS else ""
    logger.warning(
        "The status of %s %s fails validation at %s. %s.",
        raw.get("kind"),
        name,
        ", ".join(paths[:_MAX_PATHS]) + more,
        advice,
        extra={"k8s_ref": object_reference(raw)},
    )
