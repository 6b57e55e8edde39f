"""
Write the in-use finalizers of a protected object, and its annotation `opkit/used-from` (rules 13.24 and 13.33).

The annotation names the other namespaces that have had a referrer. After a restart, nothing else shows whether an
object with unreadable references may have used the protected one.
"""

from collections.abc import Callable, Collection, Iterable

from opkit._core.api.body import Raw, finalizers, metadata, reference
from opkit._core.api.marks import USED_FROM_ANNOTATION
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._runtime.protection.usage_graph import in_use_finalizers
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.annotation_patch import annotating
from opkit._runtime.writer.writer import Writer
from opkit.errors import ApiError, is_not_leading

logger = get_logger("opkit.finalizers")

# To bound the annotation, an object that more namespaces use counts as used from any.
_MAX_NAMESPACES = 100
_ANY_NAMESPACE = "*"

_PatchOf = Callable[[Raw], list[Raw] | None]


def usable_from(raw: Raw) -> list[str | None] | None:
    """Return the namespaces that may have a protected object's referrers, or `None` if all may."""
    own = metadata(raw).get("namespace")
    recorded = _recorded(raw)
    if own is None or _ANY_NAMESPACE in recorded:
        return None
    return [own, *sorted(recorded - {own}), None]  # a cluster-scoped referrer may use any object


def unrecorded(raw: Raw, namespaces: Iterable[str | None]) -> set[str]:
    """Return those namespaces of an object's referrers that its annotation needs, and lacks."""
    usable = usable_from(raw)
    return set() if usable is None else set(filter(None, namespaces)).difference(usable)


async def add(
    writer: Writer, resource: Resource, raw: Raw, names: Collection[str], namespaces: Collection[str], manager: str
) -> None:
    """Add the finalizers and the namespaces that an object lacks. Raises `ApiError`."""

    def finalizer_patch(body: Raw) -> list[Raw] | None:
        return finalizer_list.appending(body, [name for name in names if name not in finalizers(body)])

    def annotation_patch(body: Raw) -> list[Raw] | None:
        if not (new := unrecorded(body, namespaces)) or not (in_use_finalizers(body) or finalizer_patch(body)):
            return None
        listed = sorted(_recorded(body) | new)
        value = ",".join(listed) if len(listed) <= _MAX_NAMESPACES else _ANY_NAMESPACE
        return annotating(body, USED_FROM_ANNOTATION, value)

    await _write(writer, resource, raw, finalizer_patch, annotation_patch, manager)


async def remove(writer: Writer, resource: Resource, raw: Raw, name: str, manager: str) -> None:
    """Remove an in-use finalizer, and the annotation with the last one. Raises `ApiError`."""

    def annotation_patch(body: Raw) -> list[Raw] | None:
        if not _recorded(body) or name not in finalizers(body):
            return None
        # Keeping the value still tests the version, because the other finalizers may be gone by now.
        kept = None if in_use_finalizers(body) == [name] else ",".join(sorted(_recorded(body)))
        return annotating(body, USED_FROM_ANNOTATION, kept)

    await _write(writer, resource, raw, lambda body: finalizer_list.removing(body, name), annotation_patch, manager)


def _recorded(raw: Raw) -> set[str]:
    annotations = metadata(raw).get("annotations") or {}
    return set(filter(None, annotations.get(USED_FROM_ANNOTATION, "").split(",")))


async def _write(
    writer: Writer, resource: Resource, raw: Raw, finalizer_patch: _PatchOf, annotation_patch: _PatchOf, manager: str
) -> None:
    def whole_patch(body: Raw) -> list[Raw] | None:
        return [*(annotation_patch(body) or ()), *(finalizer_patch(body) or ())] or None

    try:
        await finalizer_list.change(writer, resource, raw, whole_patch, manager)
    except ApiError as error:
        if error.status not in (400, 403, 422) or is_not_leading(error) or annotation_patch(raw) is None:
            raise
        # An admission policy that rejects the annotation must block neither the protection nor the deletion.
        await finalizer_list.change(writer, resource, raw, finalizer_patch, manager)
        logger.warning("Failed to update the annotation %s of %s: %s", USED_FROM_ANNOTATION, reference(raw), error)
