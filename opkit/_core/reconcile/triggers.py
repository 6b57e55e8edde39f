"""Why a run happens, and why an object is gone: words for logs, `explain` and tests."""

from __future__ import annotations

import enum


class Trigger(enum.StrEnum):
    """What triggered a run. For diagnosis only: a level-triggered handler must not depend on it."""

    ADDED = "ADDED"
    MODIFIED = "MODIFIED"
    RESYNC = "RESYNC"
    REQUEUE = "REQUEUE"
    RETRY = "RETRY"
    MANUAL = "MANUAL"
    SECONDARY = "SECONDARY"
    POLL = "POLL"
    FINALIZER = "FINALIZER"


class DeleteReason(enum.StrEnum):
    """Why a delete handler is called."""

    DELETED = "DELETED"
    """The API server reported the deletion."""

    LEFT_SELECTOR = "LEFT_SELECTOR"
    """The object still exists, but the controller's selector no longer matches it."""

    UNKNOWN = "UNKNOWN"
    """The deletion was not observed; the last known body may be outdated."""
