"""
Discover API resources and namespaces, and follow them as CRDs and namespaces change.

A group whose discovery fails keeps its last known resources and does not block other groups. Malformed entries, which
are common with aggregated APIs, are skipped. Without permission to watch namespaces, only literal namespace names are
used.
"""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Container, Iterable, Iterator, Mapping, Sequence
from typing import Any, Protocol

from opkit._client.group_scans import GroupScans
from opkit._client.resumable_watch import Watchable, resumable_watch
from opkit._client.timeouts import DISCOVERY_TIMEOUT
from opkit._core.api import namespace_patterns
from opkit._core.api.body import Raw
from opkit._core.api.protocol import Lookups, Mark, Topology, WatchScope
from opkit._core.api.resolution import disabled_kind, lookup_error, resolution_error, unresolved
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.timing.backoff import Backoff, RateLimit
from opkit._logging import get_logger
from opkit.errors import ApiError, Forbidden, NotFound

logger = get_logger("opkit.discovery")

# No response, bad credentials and throttling affect all requests, not one API version.
_SERVER_WIDE = (0, 401, 429)


Get = Callable[[str], Awaitable[Any]]
"""A function that GETs a path and returns the decoded response. Raises `ApiError`."""


class GroupResources(list[Resource]):
    """Hold the discovered resources of one API group, and the API versions whose discovery failed."""

    failed: frozenset[str] = frozenset()
    """The API versions whose discovery request failed."""


async def scan_groups(get: Get) -> list[str]:
    """Return the server's API groups, with an empty string for the core group. Raises `ApiError`."""
    document = await _fetch(get, "/apis", "groups")
    return ["", *(str(group["name"]) for group in _entries(document, "groups") if group.get("name"))]


async def scan_group(get: Get, group: str) -> GroupResources:
    """Return the resources in all versions of a group; none if the group does not exist. Raises `ApiError`."""
    if not group:
        return GroupResources(_resources(await _fetch(get, "/api/v1", "resources"), "", "v1", preferred=True))
    try:
        document = await _fetch(get, f"/apis/{group}", "versions")
    except NotFound:
        return GroupResources()
    preferred = (document.get("preferredVersion") or {}).get("version")
    versions = [str(entry.get("version") or "") for entry in _entries(document, "versions")]
    documents = await asyncio.gather(*(_scan_version(get, group, version) for version in versions))
    found = GroupResources()
    found.failed = frozenset(version for version, one in zip(versions, documents, strict=True) if one is None)
    for version, one in zip(versions, documents, strict=True):
        found += _resources(one or {}, group, version, version == preferred)
    return found


async def _scan_version(get: Get, group: str, version: str) -> Mapping[str, Any] | None:
    """
    Return the APIResourceList of one group version, or `None` if the request for it fails.

    Errors that affect the whole API server (no response, 401 and 429) are raised.
    """
    try:
        return await _fetch(get, f"/apis/{group}/{version}", "resources")
    except NotFound:
        return {}  # the version disappeared with its last resource
    except ApiError as error:
        if error.status in _SERVER_WIDE:
            raise
        logger.warning("Skipping the API version %s/%s, because its discovery failed: %s", group, version, error)
        return None


async def _fetch(get: Get, path: str, key: str) -> Mapping[str, Any]:
    """
    Fetch one discovery document. Raises `ApiError` on a timeout or an unexpected response.

    Accepting an empty response, a proxy's error page or a Status would make all resources look deleted.
    """
    try:
        async with asyncio.timeout(DISCOVERY_TIMEOUT):
            document = await get(path)
    except TimeoutError as error:
        message = f"the discovery request for {path} got no response within {DISCOVERY_TIMEOUT:g} s"
        raise ApiError(message, status=504) from error
    if isinstance(document, Mapping) and key in document and isinstance(document[key], list | None):
        return document
    raise ApiError(f"the discovery response for {path} has no {key!r} list", status=502)


def _resources(document: Mapping[str, Any], group: str, version: str, preferred: bool) -> Iterator[Resource]:
    entries: Sequence[Mapping[str, Any]] = [entry for entry in _entries(document, "resources") if entry.get("name")]
    for entry in entries:
        name, kind = str(entry["name"]), str(entry.get("kind") or "")
        # Subresources are attached to their parent resource below.
        if "/" in name:
            continue
        yield Resource(
            group=group,
            version=version,
            plural=name,
            kind=kind,
            singular=str(entry.get("singularName") or kind.lower()),
            shortcuts=frozenset(entry.get("shortNames") or ()),
            categories=frozenset(entry.get("categories") or ()),
            subresources=frozenset(
                str(other["name"]).partition("/")[2] for other in entries if str(other["name"]).startswith(f"{name}/")
            ),
            namespaced=bool(entry.get("namespaced")),
            preferred=preferred,
            verbs=frozenset(entry.get("verbs") or ()),
        )


def _entries(document: Any, key: str) -> list[Mapping[str, Any]]:
    """Return only the JSON objects in a discovery document's list `key`, which may be absent or null."""
    found = document.get(key) if isinstance(document, Mapping) else None
    return [entry for entry in found or () if isinstance(entry, Mapping)]


_NAMESPACES = Resource(group="", version="v1", plural="namespaces", kind="Namespace", namespaced=False)

# The initial backoff in seconds for the CRD and namespace watches.
INITIAL_BACKOFF = 1.0


async def watch_namespaces(
    cluster: Watchable,
    patterns: frozenset[str],
    namespaces: set[str | None],
    changed: asyncio.Event,
    known: asyncio.Event,
    listed: asyncio.Event,
    warn_once: Callable[[str, str], None],
) -> None:
    """
    Keep `namespaces` up to date with the namespaces that match the patterns, until cancelled.

    `changed` is set after each change, `known` once `namespaces` is first filled, and `listed` while it has every
    match. Problems are logged through `warn_once`. Raises `ApiError` if the first list fails with anything but 403.
    """
    exact = namespace_patterns.exact(patterns)
    if exact == patterns:
        # Literal names need no RBAC permission, and a watch in a missing namespace is just empty.
        namespaces.update(exact)
        known.set()
        await asyncio.Event().wait()
    backoff = Backoff(INITIAL_BACKOFF, random.random)
    clock = asyncio.get_running_loop().time
    while True:
        started = clock()
        try:
            await _sync_namespaces(cluster, patterns, namespaces, changed, known, listed)
            pause = backoff.ended(clock() - started)
        except ApiError as error:
            if error.status != 403 and not known.is_set():
                # There are no namespaces to fall back on, so let the caller report the error and retry.
                raise
            if error.status == 403:
                warn_once(
                    "namespaces",
                    "Namespaces can't be watched, so the operator handles only the namespaces "
                    f"{sorted(exact)}: {error}",
                )
                known.set()
                if listed.is_set() or not exact <= namespaces or not namespaces:
                    listed.clear()
                    namespaces.update(exact)
                    changed.set()
            elif backoff.failures == 1:
                warn_once(
                    "namespaces",
                    f"Namespaces can't be watched, so the operator continues with those that it already knows: {error}",
                )
            pause = backoff.failed(clock() - started)
        await asyncio.sleep(pause)


async def _sync_namespaces(
    cluster: Watchable,
    patterns: frozenset[str],
    namespaces: set[str | None],
    changed: asyncio.Event,
    known: asyncio.Event,
    listed: asyncio.Event,
) -> None:
    found: set[str] = set()
    async for batch in resumable_watch(cluster, WatchScope(_NAMESPACES)):
        if batch is Mark.BEGIN_LIST:
            found = set()
        elif batch is Mark.END_LIST:
            if namespaces != found or not listed.is_set():
                namespaces.clear()
                namespaces.update(found)
                listed.set()
                known.set()
                changed.set()
        elif not isinstance(batch, Mark):
            for type_, raw in batch:
                name, _ = _name_and_version(raw)
                is_selected = any(namespace_patterns.matches(name, pattern) for pattern in patterns)
                if type_ == "LISTED" and is_selected:
                    found.add(name)
                elif type_ == "DELETED" and name in namespaces:
                    namespaces.discard(name)
                    changed.set()
                elif type_ in ("ADDED", "MODIFIED") and is_selected and name not in namespaces:
                    namespaces.add(name)
                    changed.set()


_CRDS = ResourceSelector(name="customresourcedefinitions", group="apiextensions.k8s.io")

# The debounce delay in seconds and its maximum. CRDs arrive in bursts, and a new one changes three times before it is
# served.
_SETTLE = 0.1
_MAX_DEBOUNCE = 1.0

# Rescan delays in seconds, because discovery lags behind CRD changes. If CRDs can't be watched, the last value is the
# polling interval.
_RESCAN_DELAYS = (0.5, 1.0, 2.0, 5.0, 10.0, 30.0)

# The minimum and maximum seconds between on-demand rescans of a group.
_GROUP_RESCAN_INTERVALS = (0.25, 5.0)

# The minimum and maximum seconds between full rescans after a 404 for an unknown path.
_RESCAN_INTERVALS = (0.5, 30.0)

# No response or bad credentials: all other requests would fail too.
_FATAL_STATUSES = (0, 401)

_REQUIRED_VERBS = frozenset({"list", "watch"})


class DiscoveryClient(Watchable, Protocol):
    """Provide the API requests that discovery needs. All of them raise `ApiError` on failure."""

    async def groups(self) -> Sequence[str]:
        """Return the API groups, with an empty string for the core group."""

    async def scan(self, group: str) -> Sequence[Resource]:
        """
        Return the resources in all versions of an API group.

        If the result is a `GroupResources`, its `failed` attribute names the versions that could not be discovered.
        """

    async def get(self, resource: Resource, name: str, namespace: str | None = None) -> Raw: ...


class Discovery:
    def __init__(self, cluster: DiscoveryClient) -> None:
        self._cluster = cluster
        self._known: dict[str, Sequence[Resource]] = {}
        self._failed: set[str] = set()
        self._stale: set[str] = set()
        self._rescan_limits: dict[str, RateLimit] = {}
        self._rescans = RateLimit(*_RESCAN_INTERVALS)
        self._warned: set[tuple[str, str]] = set()
        self._resolved: dict[ResourceSelector, tuple[Sequence[Resource], Resource]] = {}
        """
        The resource that each selector resolved to, with the list of discovered resources that it was chosen from.

        This is cached because handlers resolve the same kinds in every reconcile.
        """
        self._claims: dict[ResourceSelector, Resource] = {}
        self._namespaces: dict[frozenset[str], frozenset[str | None]] = {}
        """The namespaces that last matched each set of namespace patterns."""
        self._change_events: set[asyncio.Event] = set()
        self._crd_versions: dict[str, str] | None = None
        self._disabled: dict[str, Resource] = {}
        """By the name of each CRD that serves no version: its kind."""
        self._is_polling = False
        self._has_groups = False

    # One-off lookups

    async def resolve(self, selector: ResourceSelector) -> Resource:
        """Return the resource that a selector names. If none is cached, repeat discovery before raising an error."""
        among = None if selector.group is None or selector.group in self._stale else self._known.get(selector.group)
        if (resolved := self._resolved.get(selector)) is not None and resolved[0] is among:
            return resolved[1]
        # Retry with a fresh scan, because a CRD may have been added.
        for fresh in (False, True):
            known, failed = await self._find(selector, fresh=fresh)
            found = selector.select(known)
            if len(found) == 1:
                if selector.group is not None:
                    self._resolved[selector] = (self._known[selector.group], found[0])
                return found[0]
            if len(found) > 1:
                break
        error = resolution_error(selector, known, failed | self._incomplete_groups(), self._disabled.values())
        if isinstance(error, NotFound) and selector != _CRDS:
            await self._confirm_removal(selector)
        raise error

    async def _confirm_removal(self, selector: ResourceSelector) -> None:
        """Raise `ApiError` if a resource that was served may still exist. `NotFound` would say that no object does."""
        earlier = [*self._claims.values(), *(resource for _, resource in self._resolved.values())]
        if (resource := next(filter(selector.matches_kind, earlier), None)) is None:
            return
        # No Role allows reading a CRD, so an operator that has only Roles must trust discovery.
        if not await self._is_gone(resource, if_forbidden=True):
            message = f"API discovery omits {selector}, but its CRD may still exist; the API server may be starting"
            raise ApiError(message, status=503, reason="DiscoveryFailed")
        self._resolved = {key: entry for key, entry in self._resolved.items() if entry[1].kind_key != resource.kind_key}

    def _incomplete_groups(self) -> set[str]:
        """Return the API groups in which the discovery of at least one version failed."""
        return {group for group, found in self._known.items() if isinstance(found, GroupResources) and found.failed}

    def mark_stale(self, group: str) -> None:
        """Mark an API group's cached resources as outdated, after a 404 for one of its URLs."""
        self._stale.add(group)
        if self._change_events and self._rescans.passes(_now()):
            for changed in self._change_events:
                changed.set()

    async def _find(self, selector: ResourceSelector, fresh: bool) -> tuple[list[Resource], set[str]]:
        """Return the resources of the groups that a selector could match, and the groups whose discovery failed."""
        failed: set[str] = set()
        groups = await self._cluster.groups() if selector.group is None else [selector.group]
        found: list[Resource] = []
        for group in groups:
            known = self._known.get(group)
            if known is None or ((fresh or group in self._stale) and self._may_rescan(group)):
                try:
                    known = await self._scan(group)
                except ApiError as error:
                    if known is None and selector.group is not None:
                        raise
                    failed.add(group)
                    self._warn_once(group, f"The group {group} can't be discovered and is skipped: {error}")
            found += known or ()
        return found, failed

    def _may_rescan(self, group: str) -> bool:
        return self._rescan_limits.setdefault(group, RateLimit(*_GROUP_RESCAN_INTERVALS)).passes(_now())

    async def _scan(self, group: str) -> Sequence[Resource]:
        found = self._known[group] = await self._cluster.scan(group)
        self._stale.discard(group)
        return found

    # Continuous discovery

    async def topology(
        self,
        selectors: frozenset[ResourceSelector],
        patterns: frozenset[str],
        clusterwide: bool,
        lookups: Lookups | None = None,
    ) -> AsyncGenerator[Topology]:
        """
        Yield the resources and namespaces that the operator can watch: once at the start, and again after each change.

        Each of the `lookups` is included once its API group has been scanned.
        """
        changed = asyncio.Event()
        self._change_events.add(changed)
        # Start with the previous namespaces, so that they stay watched until the new list arrives.
        namespaces: set[str | None] = {None} if clusterwide else set(self._namespaces.get(patterns, ()))
        has_only_roles = not clusterwide and namespace_patterns.exact(patterns) == patterns
        crds_known, namespaces_listed = asyncio.Event(), asyncio.Event()
        watchers = [asyncio.ensure_future(self._watch_crds(changed, crds_known, may_be_forbidden=has_only_roles))]
        lookups = lookups or Lookups()
        scans = GroupScans(
            lookups, list_groups=self._cluster.groups, scan=self._scan_for_lookup, is_known=self._is_known
        )
        stack = contextlib.ExitStack()
        try:
            if not clusterwide:
                known = asyncio.Event()
                following = watch_namespaces(
                    self._cluster, patterns, namespaces, changed, known, namespaces_listed, self._warn_once
                )
                watchers.append(asyncio.ensure_future(following))
                # Wait for the namespaces, even if a CRD changes first: a topology without them would make their objects
                # look deleted.
                await self._wait([known], watchers, None)
            stack.enter_context(lookups.notifying(scans.updated.set))
            last: Topology | None = None
            rescan_delays, debounce = iter(_RESCAN_DELAYS), _SETTLE
            has_changed = True
            while True:
                changed.clear()
                if has_changed or any(one.group is None and one not in self._claims for one in selectors):
                    await self._scan_all(selectors, scans.groups())
                else:
                    await self._scan_groups(self._groups_of(selectors))
                scans.start(scans.groups() - self._groups_of(selectors))
                delay, scanned = next(rescan_delays, None), _now()
                while True:  # a lookup needs another topology, but no rescan
                    answered = scans.answered()
                    wanted = selectors.union(answered.values())
                    names = {name for one in wanted for name in one.expand(self._candidates(one), self._claims)}
                    claims = await self._resolve_watchable(names, selectors)
                    if not crds_known.is_set() and not claims.keys() >= names:
                        # Only the CRDs show whether a kind that discovery omits has no objects.
                        await self._wait([crds_known], watchers, DISCOVERY_TIMEOUT)
                        crds_known.set()
                    complete = patterns if namespaces_listed.is_set() else frozenset()
                    if (current := self._current(claims, selectors, answered, namespaces, complete)) != last:
                        last = current
                        yield current
                    wait = delay or (_RESCAN_DELAYS[-1] if self._must_poll(wanted) else None)
                    await self._wait([changed, scans.updated], watchers, wait and max(0.0, scanned + wait - _now()))
                    if changed.is_set() or not scans.updated.is_set():
                        break
                    if wait is None:
                        scanned = _now()  # any polling starts now
                if has_changed := changed.is_set():
                    rescan_delays = iter(_RESCAN_DELAYS)
                    self._stale |= self._known.keys()  # so that `resolve` also sees the change
                    await asyncio.sleep(debounce)
                    debounce = min(2 * debounce, _MAX_DEBOUNCE)
                elif wait is None or wait > _MAX_DEBOUNCE:
                    # The burst is over, so reset the debounce delay.
                    debounce = _SETTLE
        finally:
            stack.close()
            self._change_events.discard(changed)
            if not clusterwide:
                self._namespaces[patterns] = frozenset(namespaces)
            watchers += scans.tasks
            for watcher in watchers:
                watcher.cancel()
            await asyncio.gather(*watchers, return_exceptions=True)

    def _current(
        self,
        claims: Mapping[ResourceSelector, Resource],
        named: frozenset[ResourceSelector],
        answered: Mapping[object, ResourceSelector],
        namespaces: set[str | None],
        complete_patterns: frozenset[str],
    ) -> Topology:
        """Return the topology that the last scans show."""
        failed, disabled = self._failing_groups(), self._disabled.values()
        missing = (one for one in answered.values() if one not in claims)
        errors = {one: lookup_error(one, self._candidates(one), failed & {one.group}, disabled) for one in missing}
        omitted = [one for one in named.union(claims) if claims.get(one) not in self._candidates(one)]
        reasons = self._unresolved(one for one in omitted if not one.is_wildcard)
        return Topology.of(claims, namespaces, reasons, answered, errors, complete_patterns)

    def _unresolved(self, selectors: Iterable[ResourceSelector]) -> dict[ResourceSelector, str]:
        known = [resource for found in self._known.values() for resource in found]
        failed = self._failing_groups() | (set() if self._has_groups else {"/apis"})
        return unresolved(selectors, known, failed, self._disabled.values())

    def _candidates(self, selector: ResourceSelector) -> Sequence[Resource]:
        """Return the known resources of the API groups that a selector could match."""
        if selector.group is None:
            return [resource for found in self._known.values() for resource in found]
        return self._known.get(selector.group, ())

    async def _scan_for_lookup(self, group: str, exists: bool | None) -> None:
        if exists:
            await self._scan_groups({group})
        elif exists is None:
            self._failed.add(group)
        else:
            self._known.pop(group, None)
            self._failed.discard(group)

    def _failing_groups(self) -> set[str]:
        return self._failed | self._incomplete_groups()

    def _is_known(self, selector: ResourceSelector) -> bool:
        """Return whether the last scan of a resource's group has found it, and is still current."""
        return selector.group not in self._stale and bool(selector.select(self._candidates(selector)))

    def _must_poll(self, selectors: Iterable[ResourceSelector]) -> bool:
        """Return whether a needed resource may appear or change without a watch event for its CRD."""
        if any(one not in self._claims and not one.is_wildcard for one in selectors):
            return True
        groups = self._groups_of(selectors)
        # The group of a CRD always contains a dot.
        is_unwatched = self._is_polling and any("." in group for group in groups)
        return is_unwatched or not groups.isdisjoint(self._failing_groups())

    def _groups_of(self, selectors: Iterable[ResourceSelector]) -> set[str]:
        """Return the API groups of these selectors. A resolved selector gives its resource's group."""
        groups = (self._claims[one].group if one in self._claims else one.group for one in selectors)
        return {group for group in groups if group is not None}

    async def _wait(
        self, events: Iterable[asyncio.Event], watchers: Sequence[asyncio.Future[None]], timeout: float | None
    ) -> None:
        """
        Wait up to `timeout` seconds until one of the events is set.

        If one of the `watchers` tasks fails first, raise its exception.
        """
        waiting = [asyncio.ensure_future(event.wait()) for event in events]
        both: list[asyncio.Future[Any]] = [*waiting, *watchers]
        try:
            await asyncio.wait(both, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in waiting:
                task.cancel()
        for watcher in watchers:
            if watcher.done():
                watcher.result()

    async def _resolve_watchable(
        self, selectors: Iterable[ResourceSelector], named: Container[ResourceSelector]
    ) -> dict[ResourceSelector, Resource]:
        """
        Resolve each selector to the resource to watch, omitting the selectors that match no watchable resource.

        That is logged once for those that handlers have `named`. For the others, the objects report it.
        """
        served: dict[ResourceSelector, Resource] = {}
        for selector in sorted(selectors, key=str):
            if (resource := await self._choose(selector)) is not None:
                served[selector] = resource
            elif selector in named and selector not in self._claims:
                self._warn_of_unwatchable(selector)
        self._claims = served
        return dict(served)

    async def _scan_all(self, selectors: Iterable[ResourceSelector], others: set[str]) -> None:
        """
        Discover every API group that the selectors could match. Raises `ApiError` if discovery fails for all groups.

        `others` are the groups that are scanned separately.
        """
        groups = {selector.group for selector in selectors if selector.group is not None}
        errors: list[ApiError] = []
        if any(selector.group is None for selector in selectors):
            try:
                groups |= set(await self._cluster.groups())
                self._has_groups = True
                self._known = {group: found for group, found in self._known.items() if group in groups}
            except ApiError as error:
                errors.append(error)
                groups |= self._known.keys()
                self._warn_once(
                    "groups", f"The list of API groups can't be fetched, so new groups are not discovered: {error}"
                )
        self._failed &= groups | others
        await self._scan_groups(groups, errors, is_required=True)

    async def _scan_groups(
        self, groups: set[str], earlier: Sequence[ApiError] = (), *, is_required: bool = False
    ) -> None:
        """
        Discover the resources of API groups. A group whose discovery fails keeps its known resources.

        With `is_required`, raises `ApiError` if discovery fails for every group. A 401 is always raised.
        """
        named, errors = sorted(groups), list(earlier)
        for group, document in zip(
            named, await asyncio.gather(*map(self._scan, named), return_exceptions=True), strict=True
        ):
            if not isinstance(document, BaseException):
                self._failed.discard(group)
            elif isinstance(document, ApiError):
                self._failed.add(group)
                errors.append(document)
            else:
                raise document
        if errors and ((is_required and self._failed >= groups) or any(error.status == 401 for error in errors)):
            raise errors[0]
        for group in self._failed & groups:
            self._warn_once(
                group, f"The API group {group} can't be discovered; opkit continues with its last known resources."
            )

    async def _choose(self, selector: ResourceSelector) -> Resource | None:
        """
        Return the resource to watch for a selector, or `None` if it matches none or several.

        A resource that was already watched is kept until its CRD is confirmed gone. Discovery also omits it if its
        version is no longer served or the server is starting, and trusting that would make all objects look deleted.
        """
        known = self._candidates(selector)
        before = self._claims.get(selector)
        if before is not None:
            if self._is_discovery_failing(before):
                return before
            if (found_again := selector.follow(known, before)) is not None:
                return found_again
            return None if await self._is_gone(before) else before
        found = selector.select(known)
        return found[0] if len(found) == 1 and found[0].verbs >= _REQUIRED_VERBS else None

    def _warn_of_unwatchable(self, selector: ResourceSelector) -> None:
        found = selector.select(self._candidates(selector))
        if not found:
            self._warn_once(
                str(selector),
                f"{selector} is not served by the API server yet; opkit waits for it. "
                "Apply its CustomResourceDefinition if it is missing.",
            )
        elif len(found) > 1:
            names = ", ".join(sorted(map(str, found)))
            self._warn_once(
                str(selector),
                f"{selector} is ambiguous ({names}), so opkit does not watch it: specify its group and version.",
            )
        else:
            self._warn_once(str(selector), f"{found[0]} can't be listed and watched, so its handlers are not called.")

    def _is_discovery_failing(self, resource: Resource) -> bool:
        found = self._known.get(resource.group)
        return resource.group in self._failed or (
            isinstance(found, GroupResources) and resource.version in found.failed
        )

    async def _is_gone(self, resource: Resource, *, if_forbidden: bool = False) -> bool:
        """Return whether the API server confirms that a resource's CRD is deleted."""
        try:
            await self._cluster.get(await self.resolve(_CRDS), f"{resource.plural}.{resource.group}")
        except NotFound as error:
            return error.is_about_an_object
        except Forbidden:
            return if_forbidden
        except ApiError:
            return False  # unconfirmed
        return False

    def _warn_once(self, what: str, message: str) -> None:
        if (what, message) not in self._warned:
            self._warned.add((what, message))
            logger.warning("%s", message)

    async def _watch_crds(self, changed: asyncio.Event, known: asyncio.Event, *, may_be_forbidden: bool) -> None:
        """
        Set `changed` whenever a CRD changes. If CRDs can't be watched, make discovery poll instead.

        `known` is set once the first list has ended or failed.
        """
        backoff = Backoff(INITIAL_BACKOFF, random.random)
        while True:
            started = _now()
            try:
                crds = await self.resolve(_CRDS)
                await self._follow_crds(crds, changed, known)
                pause = backoff.ended(_now() - started)
            except ApiError as error:
                if error.status in _FATAL_STATUSES:
                    raise  # ends `topology`, whose caller decides when to retry
                pause = backoff.failed(_now() - started)
                if error.status == 410 and backoff.failures == 1:
                    continue  # the resourceVersion expired: relist immediately
                if error.status != 403 or not may_be_forbidden:
                    message = "CustomResourceDefinitions can't be watched, so new ones are noticed more slowly"
                    self._warn_once("crds", f"{message}: {error}")
                elif not self._is_polling:  # no Role can allow this watch
                    logger.info("CRDs can't be watched, so changes are noticed within %g s.", _RESCAN_DELAYS[-1])
                known.set()
                if not self._is_polling:
                    self._is_polling = True
                    changed.set()
            await asyncio.sleep(pause)

    async def _follow_crds(self, crds: Resource, changed: asyncio.Event, known: asyncio.Event) -> None:
        listed: dict[str, str] = {}
        async for batch in resumable_watch(self._cluster, WatchScope(crds)):
            if batch is Mark.BEGIN_LIST:
                listed = {}
            elif batch is Mark.END_LIST:
                if self._is_polling or (self._crd_versions is not None and self._crd_versions != listed):
                    changed.set()  # changed between two watches
                self._crd_versions, self._is_polling = listed, False
                self._disabled = {name: kind for name, kind in self._disabled.items() if name in listed}
                known.set()
            elif not isinstance(batch, Mark):
                for type_, raw in batch:
                    name, version = _name_and_version(raw)
                    self._disabled.pop(name, None)
                    if type_ != "DELETED" and (kind := disabled_kind(raw)) is not None:
                        self._disabled[name] = kind
                    if type_ == "LISTED":
                        listed[name] = version
                    elif type_ != "BOOKMARK":
                        changed.set()
                        if self._crd_versions is not None:
                            self._crd_versions.pop(name, None)
                            if type_ != "DELETED":
                                self._crd_versions[name] = version


def _now() -> float:
    return asyncio.get_running_loop().time()


def _name_and_version(raw: Any) -> tuple[str, str]:
    """Return the name and resourceVersion of a watch event's object, or empty strings."""
    meta = raw.get("metadata") if isinstance(raw, dict) else None
    meta = meta if isinstance(meta, dict) else {}
    return str(meta.get("name") or ""), str(meta.get("resourceVersion") or "")
