"""
Fences: what ties a patch to one very object, and an answer to the write that it is of.

Pure functions of bodies.
"""

from __future__ import annotations

from collections.abc import Sequence

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.patches import explains


def version_of(raw: Raw) -> object:
    return metadata(raw).get("resourceVersion")


def fenced(patch: Raw | Sequence[Raw], known: Raw, subresource: str | None) -> Raw | Sequence[Raw]:
    """
    The patch, with what ties it to the object that is known.

    A patch that names another UID is refused for the object itself. The status subresource takes no notice of it: there
    only the version tells the object from a later one of its name.
    """
    meta = known.get("metadata") or {}
    if not isinstance(patch, dict):
        uid = meta.get("uid")
        return [{"op": "test", "path": "/metadata/uid", "value": uid}, *patch] if uid else patch
    fence = "uid" if subresource is None else "resourceVersion"
    if meta.get(fence) is None:
        return patch
    return {**patch, "metadata": {**(patch.get("metadata") or {}), fence: meta[fence]}}


def is_ours(patch: object, subresource: str | None, bodies: Sequence[Raw], answer: Raw) -> bool:
    """
    Whether the answered version is surely that of this write, which was sent as this patch.

    A server answers a write that changes nothing with the version that it has: that can be someone else's, whose
    event is still on its way to us and must not be taken for an echo. A spare run is cheap, a lost one is not.
    """
    made_for = metadata(patch).get("resourceVersion") if isinstance(patch, dict) else None
    if made_for is not None and made_for == version_of(answer):
        return False  # what it was made for is what it left: nothing has changed
    for known in bodies:
        # Taken for the very state that is known, a status is all that lies between the two: no need to compare them.
        is_next = subresource == "status" and made_for is not None and made_for == version_of(known)
        if identity(known) == identity(answer) and not is_next and not explains(patch, known, answer):
            return False
    return True
