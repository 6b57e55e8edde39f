"""
Keep a finalizer on the objects that `@opkit.references(..., protect=True)` names (rules 13.24 to 13.26).

The cache decides where a finalizer is added. It only proposes removals: those can't be undone, so the referring
objects are first listed from the API server.
"""

import asyncio
import collections
import contextlib
import dataclasses
import functools
import itertools
import math
import random
import weakref
from collections.abc import Callable, Collection, Iterable, Iterator

from opkit._core.api.body import Raw, finalizers, identity, is_deleting, name_of
from opkit._core.api.children import IN_USE_INFIX
from opkit._core.api.owner_references import deleting_owner
from opkit._core.api.resource import TrackedResource
from opkit._core.config.operator_name import dns_label
from opkit._core.config.settings import Settings
from opkit._core.reconcile.triggers import Trigger
from opkit._logging import get_logger
from opkit._runtime.cache.informer import Informer
from opkit._runtime.cache.progress import Scope, version_number
from opkit._runtime.protection import in_use_marks
from opkit._runtime.protection.listed_usage import ListedUsage, waits_only_for_dependents
from opkit._runtime.protection.usage_graph import Cycles, Node
from opkit._runtime.protection.wait_reports import WaitReports
from opkit._runtime.resource.lost_role import LostRoles
from opkit._runtime.sources.references import ReferenceIndex
from opkit._runtime.sources.secondary import Name
from opkit._runtime.writer.concurrency import map_concurrently
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit._workqueue.coordinator import ControllerQueue, Coordinator
from opkit._workqueue.queue import InMemoryQueue
from opkit._workqueue.requests import RESYNC_ONLY, Request
from opkit.errors import ApiError, Forbidden, NotFound

logger = get_logger("opkit.finalizers")

# The end of a finalizer's name for a cluster-wide watch. No namespace has a dot in its name.
_ALL_NAMESPACES = "all.namespaces"

# Seconds between checks of an object whose referrers are not cached here: if it is terminating, and if it is not.
_URGENT_RECHECK, _RECHECK = 10.0, 300.0

# After a list, the next one waits for this many times its duration, so that a mass deletion needs only a few.
_LIST_SPACING = 5

# If no deletion depends on it, the next list also waits for this many seconds per referrer, which keeps the cost of
# many releases linear. A fast list is cheap at any size, so a multiple of its duration limits that wait.
_PAUSE_PER_REFERRER = 0.01
_MAX_LIST_SPACING = 500

# Seconds until a wait is reported again after a referrer has left, so that a mass deletion needs few checks.
_REPORT_DELAY = 1.0

_FINALIZER = frozenset({Trigger.FINALIZER})


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Referrers:
    """Pair one references function with a cache of the objects that it is called for."""

    resource: TrackedResource
    informer: Informer
    index: ReferenceIndex
    protects: bool


class Protector:
    """Protect the objects of one kind while objects of another kind refer to them."""

    def __init__(
        self,
        resource: TrackedResource,
        referring_kind: str,
        *,
        coordinator: Coordinator | None,
        settings: Settings,
        writer: Writer,
        reports: WaitReports,
        cycles: Cycles,
        wake: Callable[[Raw], None],
        lost_roles: LostRoles,
        now: Callable[[], float],
        random: random.Random,
    ) -> None:
        """
        Create the component. Without a coordinator, as in a worker, it only adds finalizers when it is asked to.

        `wake` queues the own finalizers of a terminating object, after a change in its use.
        """
        self._resource = resource
        self._prefix = f"{dns_label(settings.name)}{IN_USE_INFIX}{referring_kind}/"
        self._coordinator = coordinator
        self._settings = settings
        self._writer = writer
        self._reports = reports
        self._cycles = cycles
        self._wake = wake
        self._lost_roles = lost_roles
        self._now = now
        self._random = random
        self._referrers: list[Referrers] = []
        self._informers: list[Informer] = []
        self._uses: dict[tuple[Referrers, str], tuple[str | None, tuple[Name, ...]]] = {}
        """The namespace of each cached referrer, and the names that it protects."""
        self._users: dict[Name, collections.Counter[str | None]] = {}
        """The number of cached referrers of each name, by their namespace."""
        self._due: dict[Name, None] = {}
        self._postponed: dict[Name, None] = {}
        """The names of the objects that are not terminating, and whose release waits for the next list."""
        self._kept: dict[Name, list[Node]] = {}
        """The names that are checked periodically, each with its uncached referrers, whose end no event reports."""
        self._recorded: dict[str, tuple[float, set[str]]] = {}
        """By UID: when the last write to an object's annotation may be repeated, and the namespaces that it added."""
        self._terminating: dict[str, Name] = {}
        self._unused: dict[Scope, tuple[float, set[str]]] = {}
        """When each scope's last list began, and the UIDs that were terminating by then and had no referrer."""
        self._listing = asyncio.Lock()
        self._locks = weakref.WeakValueDictionary[str, asyncio.Lock]()
        self._releasing: set[str] = set()
        """The UIDs of the objects with a removal whose outcome is not known, so that the cache can't be trusted."""
        self._next_list = 0.0
        self._pause_began = 0.0
        self._longest_pause = 0.0
        self._next_recheck = math.inf
        # The space keeps the key distinct from UIDs.
        self._key = f"protection of {resource.current.kind_name}"
        self._queue = ControllerQueue(self._key, InMemoryQueue(), self._serve, urgent=True)
        if coordinator is not None:
            coordinator.join(self._queue)

    def add(self, referrers: Referrers, referenced: Informer) -> None:
        """Follow a references function, and a cache of the objects that it names."""
        self._referrers.append(referrers)
        if self._coordinator is None:
            return
        if referrers.protects:
            referrers.informer.add_index(functools.partial(self._on_referrer, referrers))
        if referenced not in self._informers:
            self._informers.append(referenced)
            referenced.add_index(functools.partial(self._on_referenced, referenced))

    def check_all(self) -> None:
        """Check every cached object, because another replica may have left work undone."""
        for informer in self._informers:
            for uid in informer.store:
                self._on_referenced(informer, uid)

    async def protect(self, raw: Raw, namespaces: Collection[str | None]) -> bool:
        """Add the finalizers for referrers in these namespaces. Return whether any was missing."""
        wanted = self._finalizers_for(namespaces)
        if is_deleting(raw) or not (wanted - set(finalizers(raw)) or (wanted and identity(raw) in self._releasing)):
            return False
        await self._add_marks(raw, sorted(wanted), self._unrecorded(raw, namespaces))
        return True

    def _unrecorded(self, raw: Raw, namespaces: Iterable[str | None]) -> set[str]:
        """Return the namespaces of referrers that neither a finalizer nor the annotation of an object would name."""
        return in_use_marks.unrecorded(raw, namespaces) if self._is_cluster_wide() else set()

    async def _record_namespaces(self, name: Name) -> None:
        """Record the namespaces of an object's referrers. Repeat that only rarely, in case another client undoes it."""
        if (raw := self._find(name)) is None or not (missing := self._unrecorded(raw, self._users.get(name, ()))):
            return
        repeat_at, tried = self._recorded.get(identity(raw), (0.0, set()))
        if missing - tried or self._now() >= repeat_at:
            await self._add_marks(raw, (), missing)
            repeat_at = self._now() + _RECHECK
            self._recorded[identity(raw)] = (repeat_at, missing)
        self._check_again(name, [], repeat_at - self._now())  # a rejected write causes no event

    async def _add_marks(self, raw: Raw, wanted: Collection[str], namespaces: Collection[str]) -> None:
        # Many runs may want the same finalizer at once, and only one of their patches could succeed.
        async with self._locks.setdefault(uid := identity(raw), asyncio.Lock()):
            with contextlib.suppress(ObjectGone):
                known = [raw, *(one for one in [self._find(name_of(raw))] if one and identity(one) == uid)]
                if uid in self._releasing:
                    known.append(await self._writer.refresh(self._resource.current, raw))
                newest = max(known, key=lambda one: version_number(one) or 0)
                await in_use_marks.add(
                    self._writer, self._resource.current, newest, wanted, namespaces, self._settings.name
                )
            self._releasing.discard(uid)

    def cached_users(self, raw: Raw) -> Iterator[Node]:
        """Yield the cached objects that protect an object."""
        name = name_of(raw)
        for referrers in self._referrers:
            for user in referrers.index.bodies(name) if referrers.protects else ():
                if (referrers, identity(user)) in self._uses and not self._is_own_name(referrers, user, name):
                    yield Node(referrers.resource.current, user)

    def known_users(self, raw: Raw) -> Iterator[Node]:
        """Return the objects that protect an object, according to the caches and the last list."""
        return itertools.chain(self.cached_users(raw), self._kept.get(name_of(raw), ()))

    async def list_users(self, raw: Raw) -> list[Node]:
        """Return the objects that protect an object, according to the API server. Raises `ApiError`."""
        held = self._held_by(raw)
        watched = [referrers.informer.progress.scopes for referrers in self._referrers if referrers.protects]
        # In a mass deletion, one list serves all objects that were terminating when it began.
        async with self._listing:
            scopes = [scope for scope in sorted(held.union(*watched), key=str) if not self._was_unused(raw, scope)]
            usages = await map_concurrently(self._list, scopes)
        users: list[Node] = []
        for scope, usage in zip(scopes, usages, strict=True):
            # A deleted namespace takes the operator's Role with it, and must not block every deletion elsewhere.
            is_optional = usage.is_role_gone and scope not in {None, name_of(raw)[0], *held}
            if usage.error is not None and not is_optional:
                raise usage.error
            users += usage.users_of(raw, has_finalizer=scope in held)
        return users

    def _was_unused(self, raw: Raw, scope: Scope) -> bool:
        """Return whether a recent list of a scope has shown no referrer of a terminating object."""
        began, unused = self._unused.get(scope, (0.0, set()))
        return identity(raw) in unused and self._now() < began + _URGENT_RECHECK

    def _held_by(self, raw: Raw) -> set[Scope]:
        return {self._scope_of(finalizer) for finalizer in self.present(raw)}

    def _scope_of(self, finalizer: str) -> Scope:
        return None if (end := finalizer.removeprefix(self._prefix)) == _ALL_NAMESPACES else end

    def _is_cluster_wide(self) -> bool:
        return None in self._referrers[0].informer.progress.scopes

    def _scopes_for(self, namespaces: Collection[str | None]) -> Collection[Scope]:
        """Return the scopes of the watches that cover the referrers in some namespaces."""
        return [None] if namespaces and self._is_cluster_wide() else namespaces

    def _finalizers_for(self, namespaces: Collection[str | None]) -> set[str]:
        """Return a finalizer for each watch's scope, so that installations for other namespaces don't remove it."""
        return {self._prefix + (scope or _ALL_NAMESPACES) for scope in self._scopes_for(namespaces)}

    def _on_referrer(self, referrers: Referrers, uid: str) -> None:
        raw = referrers.informer.store.get(uid)
        before = self._uses.pop((referrers, uid), (None, ()))
        after = (name_of(raw)[0], self._names_in(referrers, raw)) if raw is not None else (None, ())
        if after[1]:
            self._uses[referrers, uid] = after
            if before != after or (raw is not None and deleting_owner(raw)):
                self._cycles.note_change(uid)
        for (namespace, names), step in ((after, 1), (before, -1)) if before != after else ():
            for name in names:
                counts = self._users.setdefault(name, collections.Counter())
                counts[namespace] += step
                if not counts[namespace]:
                    del counts[namespace]
                if not counts:
                    del self._users[name]
                used = self._find(name)
                may_close_cycle = step > 0 and used is not None and is_deleting(used)
                is_first_or_last = counts[namespace] == max(step, 0)
                if is_first_or_last or may_close_cycle:
                    self._check_soon(name)
                if step < 0 and used is not None:
                    self._wake(used)
                    if is_deleting(used):
                        self._check_soon(name, _REPORT_DELAY)

    def _names_in(self, referrers: Referrers, raw: Raw) -> tuple[Name, ...]:
        """Return the names that an object protects. Its deletion must not wait for one that waits for it."""
        if waits_only_for_dependents(raw):
            return ()
        return tuple(name for name in referrers.index.names(raw) if not self._is_own_name(referrers, raw, name))

    def _is_own_name(self, referrers: Referrers, raw: Raw, name: Name) -> bool:
        return name == name_of(raw) and referrers.resource.current.kind_key == self._resource.current.kind_key

    def _on_referenced(self, informer: Informer, uid: str) -> None:
        if (raw := informer.store.get(uid)) is not None and is_deleting(raw):
            self._terminating[uid] = name_of(raw)
        else:
            self._terminating.pop(uid, None)
        if raw is None:
            self._recorded.pop(uid, None)
        elif name_of(raw) in self._users or self.present(raw):
            self._check_soon(name_of(raw))

    def present(self, raw: Raw) -> list[str]:
        """Return the in-use finalizers of an object that this protector can remove."""
        return [name for name in finalizers(raw) if name.startswith(self._prefix)]

    def _is_wanted(self, name: Name, finalizer: str) -> bool:
        return self._scope_of(finalizer) in self._scopes_for(self._users.get(name, ()))

    def _find(self, name: Name) -> Raw | None:
        return next(iter(self._writer.cached(self._resource.current, name[1], name[0])), None)

    def _check_soon(self, name: Name, delay: float = 0.0) -> None:
        assert self._coordinator is not None
        if (raw := self._find(name)) is None:
            return
        namespaces = self._users.get(name, ())
        if (
            is_deleting(raw)
            or self._finalizers_for(namespaces) != set(self.present(raw))
            or self._unrecorded(raw, namespaces)
        ):
            self._due[name] = None
            self._coordinator.add(self._queue, Request(self._key, self._now() + delay, _FINALIZER, reset_backoff=True))

    def _check_again(self, name: Name, uncached_users: list[Node], delay: float) -> None:
        self._kept.setdefault(name, []).extend(uncached_users)
        if uncached_users:
            self._cycles.invalidate()
        self._next_recheck = min(self._next_recheck, self._now() + delay)

    async def _serve(self, request: Request) -> Request | None:
        """Check the objects that are due, and return the request for the next check."""
        if request.triggers == RESYNC_ONLY or self._now() >= self._next_recheck:
            self._due |= dict.fromkeys(sorted(self._kept, key=str))
            self._next_recheck = math.inf
            self._cycles.invalidate()  # nothing reports a change in the owners of a referrer's owner
        is_pause_over = self._now() >= self._end_of_pause()
        if is_pause_over:
            self._due |= self._postponed
            self._postponed = {}
        names, self._due = list(self._due), {}
        usages: dict[Scope, ListedUsage] = {}
        may_list, failures = self._now() >= self._next_list, list[tuple[Name, ApiError]]()
        try:
            while names:
                raw = self._find(names[-1])
                is_urgent = raw is not None and is_deleting(raw)
                try:
                    if not await self._check(names[-1], usages, may_list if is_urgent else is_pause_over):
                        waiting = self._due if is_urgent else self._postponed
                        waiting[names[-1]] = None
                except ApiError as error:
                    self._due[names[-1]] = None
                    failures.append((names[-1], error))
                names.pop()
        finally:
            self._due |= dict.fromkeys(names)  # after a cancellation
        return self._retry(request, failures) if failures else self._next_request()

    def _retry(self, request: Request, failures: list[tuple[Name, ApiError]]) -> Request:
        name, error = failures[0]
        what = "/".join(filter(None, name)) + (f" and {len(failures) - 1} more" if len(failures) > 1 else "")
        kind = self._resource.current.kind
        logger.warning("Failed to update the in-use finalizers of %s %s; will retry: %s", kind, what, error)
        self._lost_roles.report(self._resource.current, str(error))
        delay = self._settings.retry.delay(request.attempt, self._random.random())
        return Request(self._key, self._now() + delay, frozenset({Trigger.RETRY}), attempt=request.attempt + 1)

    def _next_request(self) -> Request | None:
        if self._due:
            return Request(self._key, max(self._now(), self._next_list), _FINALIZER)
        if self._postponed:
            return Request(self._key, max(self._now(), min(self._end_of_pause(), self._next_recheck)), _FINALIZER)
        return Request(self._key, self._next_recheck, RESYNC_ONLY) if self._kept else None

    def _end_of_pause(self) -> float:
        """Return when an object that is not terminating may cause a list."""
        # The pause shrinks as referrers leave, so that an uninstallation need not wait after deleting the last one.
        return self._pause_began + min(self._longest_pause, _PAUSE_PER_REFERRER * len(self._uses))

    async def _check(self, name: Name, usages: dict[Scope, ListedUsage], may_list: bool) -> bool:
        """Add and remove one object's finalizers. Return `False` if that must wait for the next list."""
        self._kept.pop(name, None)
        if (raw := self._find(name)) is None:
            return True
        await self.protect(raw, self._users.get(name, ()))
        await self._record_namespaces(name)
        wanted = [finalizer for finalizer in self.present(raw) if self._is_wanted(name, finalizer)]
        if wanted and is_deleting(raw):
            self._check_again(name, [], _RECHECK)  # before its Event expires
            self._report(raw, wanted, f"{next(self.cached_users(raw), 'another object')} refers to it")
        for finalizer in self.present(raw):
            scope = self._scope_of(finalizer)
            if not self._is_wanted(name, finalizer) and (is_deleting(raw) or self._is_responsible(scope)):
                if scope not in usages and not may_list:
                    return False
                if scope not in usages:
                    usages[scope] = await self._list(scope)
                if (error := usages[scope].error) is not None:
                    self._report(raw, [finalizer], f"the objects that may refer to it can't be listed: {error}")
                    raise error
                if users := usages[scope].holders_of(raw):
                    self._check_again(name, users, _URGENT_RECHECK if is_deleting(raw) else _RECHECK)
                    self._report(raw, [finalizer], users[0].describe_use())
                else:
                    await self._release(raw, finalizer)
        return True

    def _is_responsible(self, scope: Scope) -> bool:
        """Return whether this installation adds a scope's finalizer. It removes others only for a deletion."""
        progress = self._referrers[0].informer.progress
        is_watched = not progress.scopes or progress.scope_of(scope) in progress.scopes
        return is_watched and any(one.protects for one in self._referrers)

    async def _list(self, scope: Scope) -> ListedUsage:
        """Return the names that objects in a scope refer to, according to the API server."""
        usage = ListedUsage(scope)
        began = self._now()
        size = 0
        terminating = dict(self._terminating)
        relevant = [one for one in self._referrers if one.protects] or self._referrers
        for tracked in dict.fromkeys(one.resource for one in relevant):
            resource = tracked.current
            try:
                found = await self._writer.list_live(resource, scope)
            except ApiError as error:
                is_served = any(one.informer.progress.scopes for one in relevant if one.resource is tracked)
                if is_served or not isinstance(error, NotFound):  # otherwise discovery confirms that the CRD is gone
                    usage.error = error
                    is_lasting = self._writer.forbidden_lists.is_lasting(resource, scope)
                    usage.is_role_gone = isinstance(error, Forbidden) and is_lasting
                continue
            size += len(found)
            indexes = [referrers.index for referrers in relevant if referrers.resource is tracked]
            for raw, index in itertools.product(found, indexes):
                usage.add(resource, raw, index)
        if usage.error is None:
            unused = {
                uid
                for uid, name in terminating.items()
                if (used := self._find(name))
                and not any(usage.users_of(used, has_finalizer=scope in self._held_by(used)))
            }
            self._unused[scope] = (began, unused)
        duration = self._now() - began
        self._next_list = self._now() + _LIST_SPACING * duration
        if not self._postponed:  # otherwise, the lists for terminating objects could postpone those forever
            self._pause_began = self._next_list
            self._longest_pause = min(_PAUSE_PER_REFERRER * size, _MAX_LIST_SPACING * duration)
        return usage

    async def _release(self, raw: Raw, finalizer: str) -> None:
        async with self._locks.setdefault(uid := identity(raw), asyncio.Lock()):
            if self._is_wanted(name_of(raw), finalizer):  # a referrer has arrived during the list
                return
            self._releasing.add(uid)
            with contextlib.suppress(ObjectGone):
                await in_use_marks.remove(self._writer, self._resource.current, raw, finalizer, self._settings.name)
            self._releasing.discard(uid)
            self._recorded.pop(uid, None)
        self._wake(raw)  # the filters drop the event of an own write

    def _report(self, raw: Raw, held_by: list[str], reason: str) -> None:
        if is_deleting(raw):
            self._reports.report(Node(self._resource.current, raw), reason, held_by)
