"""Tell whether a write has made all the changes in its response, so that its watch event needs no reconcile. No I/O."""

from collections.abc import Sequence

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.patches import accounts_for_changes
from opkit._core.api.watch import cached_metadata
from opkit._runtime.cache.store import EVERYONE, WrittenBy
from opkit._runtime.writer.field_managers import is_last_writer


def is_ours(patch: object, subresource: str | None, bodies: Sequence[Raw], response: Raw) -> bool:
    """
    Return whether the resource version in a response was certainly created by this patch.

    A no-op write returns the current version, which may come from another client. That client's watch event must not be
    ignored as our own: an extra reconcile is cheap, and a missed one is not.
    """
    made_for = metadata(patch).get("resourceVersion") if isinstance(patch, dict) else None
    if made_for is not None and made_for == metadata(response).get("resourceVersion"):
        return False  # the version is unchanged, so the write was a no-op
    for known in bodies:
        # A status patch conditional on the cached version is the only possible change, so skip the comparison.
        if subresource == "status" and made_for is not None and made_for == known["metadata"].get("resourceVersion"):
            continue
        if identity(known) == identity(response) and not accounts_for_changes(patch, known, response):
            return False
    return True


def is_ours_by_metadata(
    patch: object, partial: Sequence[Raw], response: Raw, manager: str | None, written_by: WrittenBy | None
) -> bool:
    """Return what `is_ours` does, for an object of which only the metadata is cached."""
    # Without the old content, only managedFields can show that another client did not change it.
    if is_last_writer(response, manager) and is_ours(patch, None, partial, cached_metadata(response)):
        return True
    is_own_object = written_by is not None and (written_by == EVERYONE or written_by[1] == identity(response))
    return is_own_object and _had_effect(patch, partial, response)


def _had_effect(patch: object, partial: Sequence[Raw], response: Raw) -> bool:
    """Return whether a patch's precondition, or the cached metadata, shows that the patch was no no-op."""
    if isinstance(patch, dict) and (made_for := metadata(patch).get("resourceVersion")):
        return bool(made_for != metadata(response).get("resourceVersion"))
    after = cached_metadata(response)
    keys = ("labels", "annotations", "finalizers")
    differs = all(any(metadata(known).get(key) != metadata(after).get(key) for key in keys) for known in partial)
    return differs and is_ours(patch, None, partial, after)
