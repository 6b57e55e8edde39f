"""
Record on a terminating object which cleanups have succeeded, while kopf's finalizer holds it.

A finalizer can't be added to a terminating object, so kopf's finalizer stands in for those of opkit's that the object
never got. Without the record, they could not be distinguished from those that have succeeded and were removed.
"""

import json
from collections.abc import Mapping

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import CLEANUPS_ANNOTATION
from opkit._runtime.writer.annotation_patch import annotating

KOPF_FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
"""The default name of kopf's finalizer."""

KOPF_MANAGER = "kopf"
"""The field manager that the API server derives from kopf's user agent."""


def recorded_cleanups(raw: Raw) -> dict[str, bool]:
    """Return, by finalizer name, whether an object's cleanup has succeeded. A malformed record counts as empty."""
    try:
        record = json.loads(metadata(raw)["annotations"][CLEANUPS_ANNOTATION])
    except KeyError, TypeError, ValueError, RecursionError:
        return {}
    return {name: done is True for name, done in record.items()} if isinstance(record, dict) else {}


def is_cleaned_up(raw: Raw) -> bool:
    """Return whether an object's record shows that all of its cleanups have succeeded."""
    record = recorded_cleanups(raw)
    return bool(record) and all(record.values())


def recording(raw: Raw, record: Mapping[str, bool]) -> list[Raw]:
    return annotating(raw, CLEANUPS_ANNOTATION, json.dumps(record, separators=(",", ":"), sort_keys=True))
