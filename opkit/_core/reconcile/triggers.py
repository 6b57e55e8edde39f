"""Enumerate the reasons why an object is reconciled, and why a delete handler is called."""

import enum


class Trigger(enum.StrEnum):
    """
    Name the cause of a reconcile. Use it only for diagnostics: a level-triggered handler must not depend on it.

    ```python
    def reconcile(trigger, logger):
        if opkit.Trigger.RESYNC in trigger:
            logger.debug("Periodic resync")
    ```
    """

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
    """
    Name the reason why a delete handler is called.

    ```python
    def deleted(name, reason, logger):
        if reason is opkit.DeleteReason.LEFT_SELECTOR:
            logger.info("%s still exists, but is no longer managed", name)
    ```
    """

    DELETED = "DELETED"
    """The API server reported the deletion."""

    LEFT_SELECTOR = "LEFT_SELECTOR"
    """The object still exists, but the controller's selector no longer matches it."""

    UNKNOWN = "UNKNOWN"
    """The deletion was not observed; the last known body may be outdated."""
