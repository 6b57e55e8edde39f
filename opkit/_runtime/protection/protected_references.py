"""Protect what an object refers to before its handler is called, and so can start to use it (rule 13.24)."""

import dataclasses
from collections.abc import Callable, Sequence

from opkit._core.api.body import Raw, identity, metadata, name_of
from opkit._core.api.resource import TrackedResource
from opkit._runtime.cache.informer import Informer
from opkit._runtime.handlers.runtime import Runtime
from opkit._runtime.protection.protector import Protector
from opkit._runtime.sources.references import ReferenceIndex
from opkit._runtime.sources.secondary import Name
from opkit.errors import ApiError, NotFound, NotSynced, PermanentError

# A reference may change while a finalizer is added. The `Protector` follows any later change.
_PASSES = 3


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Hop:
    """Describe one step from a primary object to the objects that it refers to, directly or through others."""

    index: ReferenceIndex
    resource: TrackedResource
    informer: Informer
    read: Callable[[Raw], list[Raw]]
    """A function that returns these objects for a primary object, as `secondary()` does."""
    previous: Hop | None


async def protect(hops: Sequence[tuple[Hop, Protector]], runtime: Runtime, primary: Raw) -> None:
    """Add the missing finalizers. Raises `ApiError`."""
    for _ in range(_PASSES):
        added = [
            await protector.protect(raw, [metadata(referrer).get("namespace")])
            for hop, protector in hops
            for referrer, raw in await _follow(runtime, hop, primary)
            if identity(raw) != identity(referrer)
        ]
        if not any(added):
            return


async def _follow(runtime: Runtime, hop: Hop, primary: Raw) -> list[tuple[Raw, Raw]]:
    """Return the existing named objects at the end of a hop, each after the object that refers to it."""
    referrers = [primary] if hop.previous is None else await _reached(runtime, hop.previous, primary)
    seen = _seen_by_handler(hop, primary)  # these may be newer than the cache
    names = [(one, name) for one in referrers for name in hop.index.names(one)]
    found = [(one, seen.get(name) or await _get(runtime, hop, name)) for one, name in names]
    return [(one, raw) for one, raw in found if raw is not None]


async def _reached(runtime: Runtime, hop: Hop, primary: Raw) -> list[Raw]:
    """Return the objects at the end of a hop, whether they are named or selected."""
    named = {name_of(raw): raw for _, raw in await _follow(runtime, hop, primary)}
    return list((_seen_by_handler(hop, primary) | named).values())


async def _get(runtime: Runtime, hop: Hop, name: Name) -> Raw | None:
    """Return a watched object. A handler may find one on the API server that the cache lacks, so look there too."""
    informer, progress = hop.informer, hop.informer.progress
    if (raw := informer.store.find(name[1], name[0])) is not None or progress.scope_of(name[0]) not in progress.scopes:
        return raw
    try:
        raw = await runtime.writer.cancellable(lambda: runtime.cluster.get(hop.resource.current, name[1], name[0]))
    except ValueError:  # the name comes from a spec, and may be invalid
        return None
    except ApiError as error:
        # While the watch works, an unknown path means a starting API server, and not a deleted CRD.
        is_unknown_path = isinstance(error, NotFound) and not error.is_about_an_object
        if error.status not in (400, 404) or (is_unknown_path and progress.is_watching(name[0])):
            raise
        return None
    return raw if informer.options.selects(raw) else None


def _seen_by_handler(hop: Hop, primary: Raw) -> dict[Name, Raw]:
    try:
        return {name_of(raw): raw for raw in hop.read(primary)}
    except NotSynced, PermanentError:
        return {}  # `secondary()` raises the same error
