"""Detect finalizers that resemble this operator's but that it must not remove, and log how to resolve them."""

from collections.abc import Collection, Iterable

from opkit._core.api.body import Raw, is_deleting, metadata, reference
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._runtime.writer.field_managers import managers_of_finalizer

logger = get_logger("opkit.finalizers")


def attached_by(managers: Collection[str], names: Iterable[str], raw: Raw, resource: Resource) -> list[str]:
    """
    Return the finalizers in `names` that one of the field managers in `managers` attached to an object.

    Warn about the other ones if they block the object's deletion.
    """
    attached = []
    for name in names:
        if not managers_of_finalizer(raw, name).isdisjoint(managers):
            attached.append(name)
        elif is_deleting(raw):
            logger.warning(
                "The deletion of %s %s waits for the finalizer %s, which this operator leaves alone: it does not "
                "select the object, and has no record of attaching the finalizer. "
                "If no other deployment of the operator handles the "
                "object, make it match a selector, or skip the cleanup and remove the finalizer with: %s",
                resource.kind,
                reference(raw),
                name,
                edit_command(raw, resource),
            )
    return attached


def edit_command(raw: Raw, resource: Resource) -> str:
    meta = metadata(raw)
    namespace = f" -n {meta['namespace']}" if meta.get("namespace") else ""
    return f"kubectl edit {resource.kind_name} {meta['name']}{namespace}"
