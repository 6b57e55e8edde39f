"""
Add and remove entries in an object's finalizer list.

Each change is a conditional JSON patch, which is rebuilt after a conflict. The list is never replaced as a whole, so
the finalizers of other controllers are unaffected.
"""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, finalizers, is_deleting, metadata, reference
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._runtime.writer.field_managers import with_finalizers_moved
from opkit._runtime.writer.kopf_cleanups import recording
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import ApiError, Conflict, NotFound

logger = get_logger("opkit.finalizers")

# Attempts per change when other clients write concurrently. Each uses a fresh body.
_TRIES = 10

CleanupRecord = Callable[[Raw, str], dict[str, bool] | None]
"""A function that returns the cleanup record to store in an object when a finalizer is removed, if it needs one."""


async def append(
    writer: Writer, resource: Resource, raw: Raw, names_for: Callable[[Raw], Collection[str]], manager: str
) -> Raw:
    """
    Append the finalizers that `names_for` returns for the current body, unless the object is being deleted.

    Raises `ObjectGone` if the object no longer exists, or another `ApiError` if the patch keeps failing.
    """
    return await change(writer, resource, raw, lambda body: appending(body, names_for(body)), manager)


async def remove(writer: Writer, resource: Resource, raw: Raw, name: str, manager: str, record: CleanupRecord) -> Raw:
    """Remove one finalizer, and store the cleanup record in the same patch. Raises the same errors as `append`."""

    def patch_of(body: Raw) -> list[Raw] | None:
        removal, cleanups = removing(body, name), record(body, name)
        return removal if cleanups is None else recording(body, cleanups) + (removal or [])

    try:
        return await change(writer, resource, raw, patch_of, manager)
    except ApiError as error:
        if error.status not in (400, 403, 422) or name not in finalizers(raw) or record(raw, name) is None:
            raise
        # An admission policy that rejects the annotation must not block the deletion.
        logger.debug("Failed to record the cleanup of %s: %s", reference(raw), error)
        return await change(writer, resource, raw, lambda body: removing(body, name), manager)


async def remove_if_unchanged(writer: Writer, resource: Resource, live: Raw, name: str, manager: str) -> None:
    """Remove one finalizer from this exact state of an object. Raises `Conflict` if the object has changed."""
    version = metadata(live)["resourceVersion"]

    def patch_of(body: Raw) -> list[Raw] | None:
        if (removal := removing(body, name)) is None:
            return None
        if metadata(body)["resourceVersion"] != version:
            raise Conflict(f"{reference(live)} has changed, and may need the finalizer again")
        return [{"op": "test", "path": "/metadata/resourceVersion", "value": version}, *removal]

    try:
        await change(writer, resource, live, patch_of, manager)
    finally:
        if name in finalizers(writer.newest(resource, live)):
            writer.require_read(resource, live)  # the response may have been lost


async def take_over(
    writer: Writer, resource: Resource, live: Raw, names_for: Callable[[Raw], Collection[str]], manager: str
) -> Raw:
    """Make `manager` the owner of the finalizers that `names_for` returns. Raises the same errors as `append`."""

    def patch_of(body: Raw) -> list[Raw] | None:
        if not (names := names_for(body)):
            return None
        return [
            {"op": "test", "path": "/metadata/resourceVersion", "value": metadata(body)["resourceVersion"]},
            {"op": "add", "path": "/metadata/managedFields", "value": with_finalizers_moved(body, names, manager)},
        ]

    return await change(writer, resource, live, patch_of, manager)


async def change(
    writer: Writer, resource: Resource, raw: Raw, patch_of: Callable[[Raw], list[Raw] | None], manager: str
) -> Raw:
    """
    Patch an object's finalizers with the JSON patch that `patch_of` builds. After a conflict, reread the object and
    retry.
    """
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
                # The API version may have been removed while the handler ran. Another version has the same objects.
                if tries >= _TRIES or (now := await writer.preferred_version(resource)) == resource:
                    raise
                resource = now
                continue
            # A failed JSON patch test is a 422, and a concurrent write is a 409.
            if error.status not in (409, 422) or tries >= _TRIES:
                raise
            raw = await writer.get_live(resource, raw)
            logger.debug("The finalizer patch conflicted; retrying with a newer version of %s.", reference(raw))
    return raw


def appending(raw: Raw, names: Collection[str]) -> list[Raw] | None:
    """Return the JSON patch that appends finalizers, or `None` if there is nothing to append."""
    if not names or is_deleting(raw):
        return None
    guard: list[Raw] = [
        {"op": "test", "path": "/metadata/resourceVersion", "value": metadata(raw).get("resourceVersion")}
    ]
    if metadata(raw).get("finalizers") is None:
        return [*guard, {"op": "add", "path": "/metadata/finalizers", "value": list(names)}]
    return guard + [{"op": "add", "path": "/metadata/finalizers/-", "value": name} for name in names]


def removing(raw: Raw, name: str) -> list[Raw] | None:
    """Return the JSON patch that removes one finalizer from this exact object, or `None` if it is absent."""
    present = finalizers(raw)
    if name not in present:
        return None
    path = f"/metadata/finalizers/{present.index(name)}"
    guard: list[Raw] = [{"op": "test", "path": path, "value": name}]
    if metadata(raw).get("uid"):
        guard.insert(0, {"op": "test", "path": "/metadata/uid", "value": metadata(raw)["uid"]})
    return [*guard, {"op": "remove", "path": path}]
