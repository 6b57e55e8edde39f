"""
Discovery: what a server serves of what is asked for, while it changes.

Takes a server that can be scanned group by group; gives topologies, a new one whenever CustomResourceDefinitions or
namespaces come, go or change. What can't be scanned now stays as it was, and keeps nothing else from being served.

Scanning: the resources of one API group, as its server names them.

Takes a function that gets a path; gives resources of all versions. Odd entries are common (aggregated APIs, old
servers): what can't be used is left out, and keeps nothing else from being found.

Namespaces: those that an author's patterns mean, while they come and go.

Takes a server that can be watched, and a set to be kept; tells when the set has changed. Without the permission to
watch namespaces, those patterns are served that are just names.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Protocol

from opkit._client.resumable_watch import Watchable, resumable_watch
from opkit._core.api import namespace_patterns
from opkit._core.api.body import Raw, metadata
from opkit._core.api.protocol import Mark, Topology, WatchScope
from opkit._core.api.resolution import resolution_error, unresolved
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.timing.backoff import Backoff, RateLimit
from opkit.errors import ApiError, NotFound

logger = logging.getLogger("opkit.discovery")

# No answer, wrong credentials, too many requests: that is not about what was asked for.
_ABOUT_US = (0, 401, 429)

# Seconds for one answer: a part of the server that hangs must not keep the others from being looked at.
_PATIENCE = 15.0

Get = Callable[[str], Awaitable[Any]]
"""Gets a path, and gives the decoded answer. Raises `ApiError`."""


class Found(list[Resource]):
    """The resources of a group, as far as it could be discovered."""

    failed: frozenset[str] = frozenset()
    """The versions that could not be: nothing is known of what they serve now."""


async def scan_groups(get: Get) -> list[str]:
    """The API groups that the server has; the core group is the empty one. Raises `ApiError`."""
    answer = await _ask(get, "/apis", "groups")
    return ["", *(str(group["name"]) for group in _entries(answer, "groups") if group.get("name"))]


async def scan_group(get: Get, group: str) -> Found:
    """The resources of one group, in all its versions. Raises `ApiError`; a group that is not there has none."""
    if not group:
        return Found(_resources(await _ask(get, "/api/v1", "resources"), "", "v1", preferred=True))
    try:
        answer = await _ask(get, f"/apis/{group}", "versions")
    except NotFound:
        return Found()
    preferred = (answer.get("preferredVersion") or {}).get("version")
    versions = [str(entry.get("version") or "") for entry in _entries(answer, "versions")]
    answers = await asyncio.gather(*(_scan_version(get, group, version) for version in versions))
    found = Found()
    found.failed = frozenset(version for version, one in zip(versions, answers, strict=True) if one is None)
    for version, one in zip(versions, answers, strict=True):
        found += _resources(one or {}, group, version, version == preferred)
    return found


async def _scan_version(get: Get, group: str, version: str) -> Mapping[str, Any] | None:
    """What one version serves; `None` if it can't be discovered. Raises `ApiError` for what is not about it."""
    try:
        return await _ask(get, f"/apis/{group}/{version}", "resources")
    except NotFound:
        return {}  # the last resource of this version is gone, and the version with it
    except ApiError as error:
        if error.status in _ABOUT_US:
            raise
        logger.warning("%s/%s can't be discovered and is skipped: %s", group, version, error)
        return None


async def _ask(get: Get, path: str, key: str) -> Mapping[str, Any]:
    """
    One document of the discovery. Raises `ApiError` for whatever else was answered, and for no answer in time.

    An empty answer, a page of a proxy, a Status: to believe them would be to take all resources for gone.
    """
    try:
        async with asyncio.timeout(_PATIENCE):
            answer = await get(path)
    except TimeoutError as error:
        raise ApiError(f"{path} got no answer within {_PATIENCE:g} s", status=504) from error
    if isinstance(answer, Mapping) and key in answer and isinstance(answer[key], list | None):
        return answer
    raise ApiError(f"the answer to {path} has no list of {key}", status=502)


def _resources(answer: Mapping[str, Any], group: str, version: str, preferred: bool) -> Iterator[Resource]:
    entries: Sequence[Mapping[str, Any]] = [entry for entry in _entries(answer, "resources") if entry.get("name")]
    for entry in entries:
        name, kind = str(entry["name"]), str(entry.get("kind") or "")
        # A subresource, which is listed with its resource below.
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


def _entries(answer: Any, key: str) -> list[Mapping[str, Any]]:
    """The entries of a list that may be absent, null, or hold something else."""
    found = answer.get(key) if isinstance(answer, Mapping) else None
    return [entry for entry in found or () if isinstance(entry, Mapping)]


_NAMESPACES = Resource(group="", version="v1", plural="namespaces", kind="Namespace", namespaced=False)

# Seconds before a watch of definitions or namespaces that has failed is asked for again, at first.
PAUSE = 1.0


async def watch_namespaces(
    cluster: Watchable,
    patterns: frozenset[str],
    namespaces: set[str | None],
    changed: asyncio.Event,
    known: asyncio.Event,
    note: Callable[[str, str], None],
) -> None:
    """
    Keep the set of matching namespaces, until it is cancelled. `known` is set with the first answer.

    What is wrong is noted in one line. Raises `ApiError` for what keeps it from a first answer.
    """
    exact = namespace_patterns.exact(patterns)
    if exact == patterns:
        # Plain names need no permission on namespaces, and a watch in one that is not there yet is just empty.
        namespaces.update(exact)
        known.set()
        await asyncio.Event().wait()
    pacing = Backoff(PAUSE, random.random)
    clock = asyncio.get_running_loop().time
    while True:
        started = clock()
        try:
            await _follow(cluster, patterns, namespaces, changed, known)
            pause = pacing.ended(clock() - started)
        except ApiError as error:
            if error.status != 403 and not known.is_set():
                # No namespace is known yet, so there is nothing to keep serving: the caller reports it and tries again.
                raise
            if error.status == 403:
                note("namespaces", f"Namespaces can't be watched, so only {sorted(exact)} are served: {error}")
                known.set()
                if not exact <= namespaces or not namespaces:
                    namespaces.update(exact)
                    changed.set()
            elif pacing.failures == 1:
                note("namespaces", f"Namespaces can't be watched; the known ones are still served: {error}")
            pause = pacing.failed(clock() - started)
        await asyncio.sleep(pause)


async def _follow(
    cluster: Watchable,
    patterns: frozenset[str],
    namespaces: set[str | None],
    changed: asyncio.Event,
    known: asyncio.Event,
) -> None:
    listed: set[str] = set()
    async for batch in resumable_watch(cluster, WatchScope(_NAMESPACES)):
        if batch is Mark.BEGIN_LIST:
            listed = set()
        elif batch is Mark.END_LIST:
            if namespaces != listed or not known.is_set():
                namespaces.clear()
                namespaces.update(listed)
                known.set()
                changed.set()
        elif not isinstance(batch, Mark):
            for type_, raw in batch:
                name = str(metadata(raw).get("name") or "")
                is_meant = any(namespace_patterns.matches(name, pattern) for pattern in patterns)
                if type_ == "LISTED" and is_meant:
                    listed.add(name)
                elif type_ == "DELETED" and name in namespaces:
                    namespaces.discard(name)
                    changed.set()
                elif type_ in ("ADDED", "MODIFIED") and is_meant and name not in namespaces:
                    namespaces.add(name)
                    changed.set()


_CRDS = ResourceSelector(name="customresourcedefinitions", group="apiextensions.k8s.io")

# CRDs come in bursts, and a new one changes three times until it serves: one scan is made for all of that. Where they
# never come to rest, the scans get rarer, up to one in so many seconds.
_SETTLE = 0.1
_LONGEST_SETTLE = 1.0

# A server answers discovery a little later than it shows a definition: look again, for what is missing and for what has
# changed. Where definitions can't be watched, the last of these is how late a change may be noticed.
_LOOK_AGAIN = (0.5, 1.0, 2.0, 5.0, 10.0, 30.0)

# Seconds between two renewals of what is known of a group, while they bring nothing new: from the first to the most.
_RENEW_AGAIN = (0.25, 5.0)

# The same for looks at everything since a path was not known to the server.
_DOUBT_AGAIN = (0.5, 30.0)

# No answer, wrong credentials: nothing else will be answered either.
_ABOUT_THE_SERVER = (0, 401)

_SERVABLE = frozenset({"list", "watch"})


class Scannable(Watchable, Protocol):
    """A server, as far as discovery needs it. All requests raise `ApiError`."""

    async def groups(self) -> Sequence[str]:
        """The API groups; the core group is the empty one."""

    async def scan(self, group: str) -> Sequence[Resource]:
        """The resources of one group in all its versions; a `Found` where some of them can't be discovered."""

    async def get(self, resource: Resource, name: str, namespace: str | None = None) -> Raw: ...


class Discovery:
    """The resources and namespaces of one server."""

    def __init__(self, cluster: Scannable) -> None:
        self._cluster = cluster
        self._known: dict[str, Sequence[Resource]] = {}
        self._failed: set[str] = set()
        self._stale: set[str] = set()
        self._renewals: dict[str, RateLimit] = {}
        self._doubts = RateLimit(*_DOUBT_AGAIN)
        self._noted: set[tuple[str, str]] = set()
        self._resolved: dict[ResourceSelector, tuple[Sequence[Resource], Resource]] = {}
        """What was found by name, and in what: handlers name the same few kinds at each run."""
        self._claims: dict[ResourceSelector, Resource] = {}
        self._namespaces: dict[frozenset[str], frozenset[str | None]] = {}
        """Those that were served last, by their patterns."""
        self._followers: set[asyncio.Event] = set()
        self._definitions: dict[str, str] | None = None
        self._is_blind = False
        self._has_groups = False

    # For those who ask once.

    async def resolve(self, selector: ResourceSelector) -> Resource:
        """The one resource that is named; scans again before it says that there is none."""
        among = None if selector.group is None or selector.group in self._stale else self._known.get(selector.group)
        if (resolved := self._resolved.get(selector)) is not None and resolved[0] is among:
            return resolved[1]
        # The second time with a new scan: a definition may have been added since the last one.
        for fresh in (False, True):
            known, failed = await self._find(selector, fresh=fresh)
            found = selector.select(known)
            if len(found) == 1:
                if selector.group is not None:
                    self._resolved[selector] = (self._known[selector.group], found[0])
                return found[0]
            if len(found) > 1:
                break
        raise resolution_error(selector, known, failed | self._incomplete())

    def _incomplete(self) -> set[str]:
        """Return the groups of which some version could not be discovered."""
        return {group for group, found in self._known.items() if isinstance(found, Found) and found.failed}

    def doubt(self, group: str) -> None:
        """The server did not know a path of this group: what is known of it may not be true any more."""
        self._stale.add(group)
        if self._followers and self._doubts.passes(_now()):
            for changed in self._followers:
                changed.set()

    async def _find(self, selector: ResourceSelector, fresh: bool) -> tuple[list[Resource], set[str]]:
        """Return the resources of all groups that a selector can mean, and the groups that could not be scanned."""
        failed: set[str] = set()
        groups = await self._cluster.groups() if selector.group is None else [selector.group]
        found: list[Resource] = []
        for group in groups:
            known = self._known.get(group)
            if known is None or ((fresh or group in self._stale) and self._may_renew(group)):
                try:
                    known = await self._scan(group)
                except ApiError as error:
                    if known is None and selector.group is not None:
                        raise
                    failed.add(group)
                    self._note(group, f"The group {group} can't be discovered and is skipped: {error}")
            found += known or ()
        return found, failed

    def _may_renew(self, group: str) -> bool:
        return self._renewals.setdefault(group, RateLimit(*_RENEW_AGAIN)).passes(_now())

    async def _scan(self, group: str) -> Sequence[Resource]:
        found = self._known[group] = await self._cluster.scan(group)
        self._stale.discard(group)
        return found

    # For those who follow.

    async def topology(
        self, selectors: frozenset[ResourceSelector], patterns: frozenset[str], clusterwide: bool
    ) -> AsyncGenerator[Topology, None]:
        """Topologies, the first as soon as it is known."""
        changed = asyncio.Event()
        self._followers.add(changed)
        # A new watch of namespaces begins with those of the last one: as long as it has no answer, they are served.
        namespaces: set[str | None] = {None} if clusterwide else set(self._namespaces.get(patterns, ()))
        watchers = [asyncio.ensure_future(self._watch_crds(changed))]
        try:
            if not clusterwide:
                known = asyncio.Event()
                following = watch_namespaces(self._cluster, patterns, namespaces, changed, known, self._note)
                watchers.append(asyncio.ensure_future(following))
                # Definitions may tell of a change before that. A topology without the namespaces would take all objects
                # in them for gone.
                await self._wait(known, watchers, None)
            last: Topology | None = None
            looks, settle = iter(_LOOK_AGAIN), _SETTLE
            has_changed = True
            while True:
                changed.clear()
                if has_changed or any(one.group is None and one not in self._claims for one in selectors):
                    await self._scan_all(selectors)
                else:
                    await self._scan_groups(self._groups_of(selectors))
                claims = await self._served(selectors)
                current = Topology.of(claims, namespaces, self._unresolved(selectors - claims.keys()))
                if current != last:
                    last = current
                    yield current
                wait = next(looks, _LOOK_AGAIN[-1] if self._is_unsettled(selectors) else None)
                if has_changed := await self._wait(changed, watchers, wait):
                    looks = iter(_LOOK_AGAIN)
                    self._stale |= self._known.keys()  # those who ask once are to see the change, too
                    await asyncio.sleep(settle)
                    settle = min(2 * settle, _LONGEST_SETTLE)
                elif wait is None or wait > _LONGEST_SETTLE:
                    # The burst is over, so the next definition is served quickly again.
                    settle = _SETTLE
        finally:
            self._followers.discard(changed)
            if not clusterwide:
                self._namespaces[patterns] = frozenset(namespaces)
            for watcher in watchers:
                watcher.cancel()
            await asyncio.gather(*watchers, return_exceptions=True)

    def _unresolved(self, selectors: Iterable[ResourceSelector]) -> dict[ResourceSelector, str]:
        known = [resource for found in self._known.values() for resource in found]
        failed = self._failed | self._incomplete() | (set() if self._has_groups else {"/apis"})
        return unresolved(selectors, known, failed)

    def _is_unsettled(self, selectors: Iterable[ResourceSelector]) -> bool:
        """Return whether one of the resources may appear or change without an event of the CRD watch."""
        if any(one not in self._claims for one in selectors):
            return True
        groups = self._groups_of(selectors)
        # The group of a CRD always contains a dot.
        is_unwatched = self._is_blind and any("." in group for group in groups)
        return is_unwatched or not groups.isdisjoint(self._failed | self._incomplete())

    def _groups_of(self, selectors: Iterable[ResourceSelector]) -> set[str]:
        """Return the API groups that the selectors name or are served from."""
        groups = (self._claims[one].group if one in self._claims else one.group for one in selectors)
        return {group for group in groups if group is not None}

    async def _wait(self, event: asyncio.Event, watchers: Sequence[asyncio.Future[None]], within: float | None) -> bool:
        """Wait for an event, at most so many seconds; whether there was one. Raises what has ended a watcher."""
        waiting = asyncio.ensure_future(event.wait())
        both: list[asyncio.Future[Any]] = [waiting, *watchers]
        try:
            await asyncio.wait(both, timeout=within, return_when=asyncio.FIRST_COMPLETED)
        finally:
            waiting.cancel()
        for watcher in watchers:
            if watcher.done():
                watcher.result()
        return event.is_set()

    async def _served(self, selectors: Iterable[ResourceSelector]) -> dict[ResourceSelector, Resource]:
        """Return the resource for each selector that has one."""
        served: dict[ResourceSelector, Resource] = {}
        for selector in sorted(selectors, key=str):
            if (resource := await self._choose(selector)) is not None:
                served[selector] = resource
        self._claims = served
        return dict(served)

    async def _scan_all(self, selectors: Iterable[ResourceSelector]) -> None:
        """Scan all groups that the selectors may mean. Raises `ApiError` if none of them can be discovered."""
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
                self._note("groups", f"The API groups can't be discovered, so new ones are not found: {error}")
        self._failed &= groups
        await self._scan_groups(groups, errors, is_required=True)

    async def _scan_groups(
        self, groups: set[str], earlier: Sequence[ApiError] = (), *, is_required: bool = False
    ) -> None:
        """Scan groups, keeping the known resources of those that fail. If `is_required`, not all of them may fail."""
        named, errors = sorted(groups), list(earlier)
        for group, answer in zip(
            named, await asyncio.gather(*map(self._scan, named), return_exceptions=True), strict=True
        ):
            if not isinstance(answer, BaseException):
                self._failed.discard(group)
            elif isinstance(answer, ApiError):
                self._failed.add(group)
                errors.append(answer)
            else:
                raise answer
        if errors and ((is_required and self._failed >= groups) or any(error.status == 401 for error in errors)):
            raise errors[0]
        for group in self._failed:
            self._note(group, f"The group {group} can't be discovered: its known resources are still served.")

    async def _choose(self, selector: ResourceSelector) -> Resource | None:
        """
        What serves those who name a resource so. The unclear is left out, and told once.

        What was served stays served, in the version that there is now, until it is really gone: a server that starts
        answers discovery before it knows all of its resources, and to believe it would be to take all of their objects
        for deleted.
        """
        known = [resource for found in self._known.values() for resource in found]
        before = self._claims.get(selector)
        if before is not None:
            if self._is_unsure(before):
                return before
            if (found_again := selector.follow(known, before)) is not None:
                return found_again
            return None if await self._is_gone(before, selector.version is not None) else before
        found = selector.select(known)
        if not found:
            self._note(
                str(selector),
                f"{selector} is not served by the API server yet; opkit waits for it. "
                "Apply its CustomResourceDefinition if it is missing.",
            )
        elif len(found) > 1:
            names = ", ".join(sorted(map(str, found)))
            self._note(str(selector), f"{selector} is ambiguous ({names}) and not served: name its group and version.")
        elif not found[0].verbs >= _SERVABLE:
            self._note(str(selector), f"{found[0]} can't be listed and watched, so it is not served.")
        else:
            return found[0]
        return None

    def _is_unsure(self, resource: Resource) -> bool:
        """Whether the place where this resource was found can't be looked at now."""
        found = self._known.get(resource.group)
        return resource.group in self._failed or (isinstance(found, Found) and resource.version in found.failed)

    async def _is_gone(self, resource: Resource, in_this_version: bool) -> bool:
        """Whether the definition of a resource is gone, or serves nothing any more, in the server's own words."""
        try:
            crds = await self.resolve(_CRDS)
            definition = await self._cluster.get(crds, f"{resource.plural}.{resource.group}")
        except NotFound as error:
            return error.is_about_an_object
        except ApiError:
            return False  # who can't be asked has not said so
        spec = definition.get("spec") if isinstance(definition, dict) else None
        if not isinstance(spec, dict):
            return False
        versions = [one for one in spec.get("versions") or () if isinstance(one, dict) and one.get("served")]
        # Whoever names no version is served in another one, as soon as discovery shows it.
        return not any(not in_this_version or one.get("name") == resource.version for one in versions)

    def _note(self, what: str, message: str) -> None:
        if (what, message) not in self._noted:
            self._noted.add((what, message))
            logger.warning("%s", message)

    # What is watched for that.

    async def _watch_crds(self, changed: asyncio.Event) -> None:
        """Tell when definitions come, go or change. Without the permission, others have to look from time to time."""
        pacing = Backoff(PAUSE, random.random)
        while True:
            started = _now()
            try:
                crds = await self.resolve(_CRDS)
                await self._follow_crds(crds, changed)
                pause = pacing.ended(_now() - started)
            except ApiError as error:
                if error.status in _ABOUT_THE_SERVER:
                    raise  # the stream of topologies ends with it, and whoever reads that decides when to try again
                pause = pacing.failed(_now() - started)
                if error.status == 410 and pacing.failures == 1:
                    continue  # it has grown old: list at once
                self._note(
                    "crds", f"CustomResourceDefinitions can't be watched, so new ones are noticed more slowly: {error}"
                )
                if not self._is_blind:
                    self._is_blind = True
                    changed.set()
            await asyncio.sleep(pause)

    async def _follow_crds(self, crds: Resource, changed: asyncio.Event) -> None:
        listed: dict[str, str] = {}
        async for batch in resumable_watch(self._cluster, WatchScope(crds)):
            if batch is Mark.BEGIN_LIST:
                listed = {}
            elif batch is Mark.END_LIST:
                if self._is_blind or (self._definitions is not None and self._definitions != listed):
                    changed.set()  # between two watches
                self._definitions, self._is_blind = listed, False
            elif not isinstance(batch, Mark):
                for type_, raw in batch:
                    name, version = _name_and_version(raw)
                    if type_ == "LISTED":
                        listed[name] = version
                    elif type_ != "BOOKMARK":
                        changed.set()
                        if self._definitions is not None:
                            self._definitions.pop(name, None)
                            if type_ != "DELETED":
                                self._definitions[name] = version


def _now() -> float:
    return asyncio.get_running_loop().time()


def _name_and_version(raw: Any) -> tuple[str, str]:
    """Of whatever a watch shows; empty where there is none."""
    meta = raw.get("metadata") if isinstance(raw, dict) else None
    meta = meta if isinstance(meta, dict) else {}
    return str(meta.get("name") or ""), str(meta.get("resourceVersion") or "")
