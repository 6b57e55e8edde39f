"""Decide whether a handler's reads, and then its reconcile, fail because of a dynamic kind."""

from collections.abc import Callable

from opkit._core.api.body import Raw, identity
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.bounded_dict import BoundedDict
from opkit._logging import get_logger
from opkit._runtime.dynamic.kinds import DynamicKinds
from opkit._runtime.dynamic.watch import DynamicWatch
from opkit._runtime.resource.object_reader import ObjectReader
from opkit.errors import ApiError

logger = get_logger("opkit.secondary")

_MAX_REMEMBERED = 1000

Replay = Callable[[list[ObjectReader]], None]
"""A function that records an earlier read for these readers, so that a child that it has missed gets a run."""


def check_read(
    dynamic: DynamicKinds, primary: Raw, selector: ResourceSelector, *, is_reconcile: bool, has_reader: bool
) -> None:
    """Raise `NotSynced` if `secondary()` would miss objects, because their kind is not watched."""
    for watch, namespaces in dynamic.needed(primary).items():
        if _may_hide(watch, selector, is_reconcile, has_reader):
            dynamic.waits.check(identity(primary), watch, namespaces)


def _may_hide(watch: DynamicWatch, selector: ResourceSelector, is_reconcile: bool, has_reader: bool) -> bool:
    if watch.is_uncertain:  # only discovery could tell a kind's name from its plural
        return selector.group in (None, watch.kind.group)
    if watch.reference is None:
        return False  # its reader decides, and a kind that is not served has no children
    if watch.reader is not None:
        return selector.matches_kind(watch.reader.resource)
    # A missing CRD or a typo must not block a deletion.
    is_absent = watch.unserved is not None and watch.unserved.status == 404
    if not (is_absent or has_reader):  # its version is not served, and the read may spell the kind differently
        return selector.group in (None, watch.kind.group)
    return selector.may_equal(watch.kind) and (is_reconcile or not is_absent)


def check_references(dynamic: DynamicKinds, primary: Raw) -> None:
    """Raise `PermanentError` or `NotSynced` if a change of a referenced object would go unnoticed."""
    for function in dynamic.references.values():
        function.check(primary)
    for watch, namespaces in dynamic.referenced(primary).items():
        dynamic.waits.check(identity(primary), watch, namespaces)
        if watch.reference is not None and watch.reader is not None:
            dynamic.references[watch.reference].check_allowed(primary, watch.reader.resource)


class UnwatchedReads:
    """Remember a run's reads of kinds that its object does not have, or not yet."""

    def __init__(self, server: ClusterApi) -> None:
        self._server = server
        self._accepted: BoundedDict[ResourceSelector, None] = BoundedDict(_MAX_REMEMBERED)
        self._reads: dict[str, dict[ResourceSelector, list[Replay]]] = {}

    def add(self, uid: str, selector: ResourceSelector, replay: Replay) -> None:
        self._reads.setdefault(uid, {}).setdefault(selector, []).append(replay)

    def replay(self, uid: str, resource: Resource, readers: list[ObjectReader]) -> None:
        """Report the reads of a kind that has got its readers since."""
        for selector, replays in self._reads.get(uid, {}).items():
            while replays and selector.matches_kind(resource):
                replays.pop()(readers)

    def release(self, uid: str) -> None:
        self._reads.pop(uid, None)

    async def check_spelling(self, uid: str) -> None:
        """Raise `LookupError` for a kind that can't exist, and warn once about one whose CRD may come later."""
        for selector in list(self._reads.get(uid, ())):
            if selector in self._accepted:
                continue
            try:
                await self._server.resolve(selector)
            except ApiError as error:
                if error.status not in (400, 404):
                    continue  # the next run checks again
                if error.status == 400 or selector.group is None:
                    raise LookupError(f"secondary() found nothing, because {error.message}") from None
                logger.warning("secondary() finds nothing, because %s.", error.message)
            self._accepted[selector] = None
