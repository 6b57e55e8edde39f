"""
The finalizer list: how finalizers are put on an object and taken off, for opkit itself and for handlers.

Takes an object and what to change in its list; gives the body that the server has then. Sends JSON patches that hold
only for what they were made for, and makes them anew if somebody else has written in between. Never sends a whole list:
the finalizers of others stay as they are. Never decides which finalizers belong on an object.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, finalizers, is_deleting, metadata, reference
from opkit._core.api.resource import Resource
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import ApiError, NotFound

logger = logging.getLogger("opkit.finalizers")

# Tries of one change of the list against writers in between, each on a fresh body.
_TRIES = 10


async def append(
    writer: Writer, resource: Resource, raw: Raw, names_for: Callable[[Raw], Collection[str]], manager: str
) -> Raw:
    """
    Append what `names_for` finds missing, to the object as it is by then; not while it is being deleted.

    Raises `ObjectGone` if it is gone, and any other `ApiError` if the server refuses for good.
    """
    return await _change(writer, resource, raw, lambda body: _appending(body, names_for(body)), manager)


async def remove(writer: Writer, resource: Resource, raw: Raw, name: str, manager: str) -> Raw:
    """Take one finalizer off. Raises as `append` does."""
    return await _change(writer, resource, raw, lambda body: _removing(body, name), manager)


async def _change(
    writer: Writer, resource: Resource, raw: Raw, patch_of: Callable[[Raw], list[Raw] | None], manager: str
) -> Raw:
    """Apply what `patch_of` makes of the body; on a conflict again, on what the server has by then."""
    tries = 0
    while (patch := patch_of(raw)) is not None:
        meta = metadata(raw)
        try:
            return await writer.patch(
                resource, meta["name"], meta.get("namespace"), patch, type="json", manager=manager
            )
        except ApiError as error:
            tries += 1
            if isinstance(error, NotFound):
                if error.is_about_an_object:
                    raise ObjectGone.was(raw) from error
                # The version may have been withdrawn while the handler ran. The others show the same objects.
                if tries >= _TRIES or (now := await writer.served_now(resource)) == resource:
                    raise
                resource = now
                continue
            # A failed test of a JSON patch is 422 to a real server, and 409 is a writer in between.
            if error.status not in (409, 422) or tries >= _TRIES:
                raise
            raw = await writer.fresh(resource, raw)
            logger.debug("Retrying with a newer version of %s.", reference(raw))
    return raw


def _appending(raw: Raw, names: Collection[str]) -> list[Raw] | None:
    """The JSON patch that appends these; `None` if there is nothing to do, or not any more."""
    if not names or is_deleting(raw):
        return None
    guard: list[Raw] = [
        {"op": "test", "path": "/metadata/resourceVersion", "value": metadata(raw).get("resourceVersion")}
    ]
    if metadata(raw).get("finalizers") is None:
        return [*guard, {"op": "add", "path": "/metadata/finalizers", "value": list(names)}]
    return guard + [{"op": "add", "path": "/metadata/finalizers/-", "value": name} for name in names]


def _removing(raw: Raw, name: str) -> list[Raw] | None:
    """The JSON patch that removes just this entry of just this object, wherever it stands."""
    present = finalizers(raw)
    if name not in present:
        return None
    path = f"/metadata/finalizers/{present.index(name)}"
    guard: list[Raw] = [{"op": "test", "path": path, "value": name}]
    if metadata(raw).get("uid"):
        guard.insert(0, {"op": "test", "path": "/metadata/uid", "value": metadata(raw)["uid"]})
    return [*guard, {"op": "remove", "path": path}]
