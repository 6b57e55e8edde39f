"""Remove opkit's finalizer and the anchor from an object that has no cross-namespace child left (rule 13.27)."""

from collections.abc import Callable

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, reference
from opkit._core.reconcile.dropped_fields import counts_as_success
from opkit._core.reconcile.report import Report
from opkit._core.reconcile.triggers import Trigger
from opkit._logging import get_logger
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.cache.predicates import FilterEvaluator
from opkit._runtime.children.cross_namespace import CrossNamespaceChildren
from opkit._runtime.children.lifetimes import Lifetime
from opkit._runtime.handlers.tools import HandlerTools
from opkit._runtime.resource.kind import KindState
from opkit._runtime.scheduling.scheduler import Scheduler
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.requests import Request
from opkit.errors import ApiError

logger = get_logger("opkit.finalizers")

# Seconds until the next run after a failed removal.
_RETRY = 10.0

# Seconds for which runs don't repeat a search that has found a child, or that is denied.
_RECHECK = 300.0


class ChildrenCleanup:
    """Decide when one controller checks whether an object still needs the finalizer for its children."""

    def __init__(
        self,
        finalizer: Finalizer,
        filters: FilterEvaluator,
        tools: HandlerTools,
        scheduler: Scheduler,
        kind: KindState,
        now: Callable[[], float],
    ) -> None:
        self._finalizer = finalizer
        self._filters = filters
        self._tools = tools
        self._scheduler = scheduler
        self._kind = kind
        self._now = now

    async def after_run(self, raw: Raw, request: Request, report: Report) -> None:
        """Make an object's finalizer match its children. An API error does not fail the reconcile."""
        if report.is_skipped or is_deleting(raw):
            return
        has_succeeded = counts_as_success(report)
        with self._tools.cross_namespace_children(self._finalizer.handler, raw) as children:
            children.end_run(has_succeeded=has_succeeded)
            if self._filters.may_require(self._finalizer, raw):
                return
            try:
                if self._finalizer.name in finalizers(raw):
                    if has_succeeded and self._sees_all_kinds() and not children.are_listed():
                        await self._remove_if_due(children, request)
                elif await children.has_cached_anchor() and not await self._remove(children):
                    await children.prepare()  # another client has removed the finalizer
            except ObjectGone:
                pass
            except ApiError as error:
                self._retry(raw, children.lifetime, error)

    async def after_selector_exit(self, raw: Raw) -> bool:
        """Remove an unselected object's finalizer and anchor if it certainly has no children. Return whether so."""
        with self._tools.cross_namespace_children(self._finalizer.handler, raw) as children:
            try:
                return await self._remove(children)
            except ApiError as error:
                logger.info("Failed to check whether %s leaves children behind: %s", reference(raw), error)
                return False

    def _sees_all_kinds(self) -> bool:
        """Return whether no controller of another API version, which may own other kinds, shares the finalizer."""
        return sum(bool(selection.selectors) for selection in self._kind.selections) == 1

    async def _remove(self, children: CrossNamespaceChildren) -> bool:
        is_confirmed = children.lifetime.unconfirmed_until <= self._now()
        return is_confirmed and self._sees_all_kinds() and await children.free_owner()

    async def _remove_if_due(self, children: CrossNamespaceChildren, request: Request) -> None:
        lifetime = children.lifetime
        now = self._now()
        if lifetime.unconfirmed_until > now:
            self._scheduler.schedule(request.key, lifetime.unconfirmed_until - now, Trigger.REQUEUE)
        elif lifetime.next_check is None or lifetime.next_check <= now or Trigger.SECONDARY in request.triggers:
            is_free = not await children.are_known() and await children.free_owner()
            lifetime.next_check = None if is_free else now + _RECHECK

    def _retry(self, raw: Raw, lifetime: Lifetime, error: ApiError) -> None:
        logger.info("Failed to update the finalizer %s of %s: %s", self._finalizer.name, reference(raw), error)
        if error.status in (400, 403, 422) and lifetime.next_check is not None:
            lifetime.next_check = self._now() + _RECHECK  # a lasting denial must not keep the handler running
        else:
            lifetime.next_check = self._now()
            self._scheduler.schedule(identity(raw), _RETRY, Trigger.REQUEUE)
