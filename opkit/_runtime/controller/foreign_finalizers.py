"""Detect finalizers that resemble this operator's but that it must not remove, and log how to resolve them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable

from opkit._core.api.body import Raw, finalizers, is_deleting, metadata, reference
from opkit._core.api.resource import Resource
from opkit._runtime.writer.field_managers import managers_of_finalizer

logger = logging.getLogger("opkit.finalizers")

_MAX_REPORTED = 1_000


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
                _edit_command(raw, resource),
            )
    return attached


class UnknownFinalizers:
    """Warn about finalizers that have this operator's domain prefix but no handler, as after a function was renamed."""

    def __init__(self, *ignored: str) -> None:
        """Create the reporter, which never warns about the names in `ignored`."""
        self.declared: set[str] = set()
        self._reported = set(ignored)

    def check(self, raw: Raw, resource: Resource) -> None:
        """
        Warn, once per name, if a finalizer that has this operator's domain prefix but no handler blocks an object's
        deletion.
        """
        domains = {name.partition("/")[0] for name in self.declared}
        if "." in resource.group and not resource.group.endswith(".k8s.io"):
            domains.add(resource.group)
        for name in finalizers(raw):
            is_new = name not in self._reported and len(self._reported) < _MAX_REPORTED
            if is_new and name not in self.declared and name.partition("/")[0] in domains:
                self._reported.add(name)
                logger.warning(
                    "The deletion of %s %s waits for the finalizer %s, which this operator does not declare. If its "
                    'function was renamed, declare it with @opkit.finalizer(..., name="%s"). If it is obsolete, remove '
                    "it with: %s",
                    resource.kind,
                    reference(raw),
                    name,
                    name,
                    _edit_command(raw, resource),
                )


def _edit_command(raw: Raw, resource: Resource) -> str:
    meta = metadata(raw)
    namespace = f" -n {meta['namespace']}" if meta.get("namespace") else ""
    return f"kubectl edit {resource.kind_name} {meta['name']}{namespace}"
