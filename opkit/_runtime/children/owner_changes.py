"""Detect that a handler has listed its children for an outdated owner, before a step that can lose a child."""

from collections.abc import Iterable

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.patches import same
from opkit._core.api.watch import MetadataBody, cached_metadata
from opkit._runtime.children.reports import describe
from opkit._runtime.writer.own_writes import OwnWrite, as_known
from opkit._runtime.writer.writer import version_of
from opkit.errors import Conflict

# The consecutive postponements after which a changing status is ignored, because it may never stand still.
_MAX_POSTPONEMENTS = 5


def has_changed(received: Raw, own_writes: Iterable[OwnWrite], live: Raw, *, postponements: int) -> bool:
    """Return whether another client has changed an owner since the handler received it."""
    if version_of(live) == version_of(received):
        return False  # only the defaults of a changed CRD can differ
    with_status = postponements < _MAX_POSTPONEMENTS
    if isinstance(received, MetadataBody):
        # The handler may have read the content, whose change shows only in the resource version.
        own_writes = list(own_writes)
        if with_status and all(version_of(response) != version_of(live) for _, response in own_writes):
            return True
        known = cached_metadata(as_known(received, own_writes))
        return not same(_inputs(known, False), _inputs(cached_metadata(live), False))
    return not same(_inputs(as_known(received, own_writes), with_status), _inputs(live, with_status))


def check_unchanged(
    received: Raw, own_writes: Iterable[OwnWrite], live: Raw, child: Raw, postponed: dict[tuple[str, str], int]
) -> None:
    """Raise `Conflict` unless the handler saw the current owner. Count consecutive conflicts in `postponed`."""
    key = (identity(live), identity(child))
    count = postponed.pop(key, 0)
    if has_changed(received, own_writes, live, postponements=count):
        postponed[key] = count + 1
        raise Conflict(f"{describe(received)} has changed during the run, and may still keep {describe(child)}")


def _inputs(raw: Raw, with_status: bool) -> Raw:
    """Return the parts of an object that can decide which children a handler lists."""
    ignored = ("apiVersion", "kind", "metadata") if with_status else ("apiVersion", "kind", "metadata", "status")
    meta = {key: metadata(raw).get(key) or None for key in ("labels", "annotations", "deletionTimestamp")}
    content = {key: value for key, value in raw.items() if key not in ignored and value not in (None, {})}
    return {**content, "metadata": meta}
