"""
Keep every object that kopf's handlers have worked on under a finalizer, while its cleanup has moved to opkit.

opkit's finalizers are attached before such a handler is called, because a reconcile may come late or never.

kopf removes its finalizer as soon as none of its own handlers needs it, with a JSON patch that tests the resource
version. If that test fails, kopf logs nothing, calls no handler again, and repeats the patch after the object's next
change. So a premature removal is rejected in the same way. An extra kopf handler could not do this: it would make kopf
record objects as handled before their create handlers match.
"""

import logging
from collections.abc import Iterator, Mapping
from typing import Any, Protocol

from opkit._core.api.body import Raw, identity, is_deleting, reference
from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._core.timing.backoff import backoff
from opkit._core.timing.clock import Clock
from opkit._logging import get_logger
from opkit._runtime.kopf.tasks import adopting
from opkit._runtime.resource.finalizers import Finalizers
from opkit._runtime.resource.selection import Selection
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError

logger = get_logger("opkit.finalizers")

# Seconds between checks while opkit's API discovery is behind kopf's.
_DISCOVERY_POLL = 0.1


class Served(Protocol):
    """Expose the finalizers of one watched API version of a kind."""

    @property
    def resource(self) -> Resource: ...

    @property
    def selection(self) -> Selection: ...

    @property
    def finalizers(self) -> Finalizers: ...

    def body(self, uid: str) -> Raw | None: ...


class ServedResources(Protocol):
    @property
    def is_known(self) -> bool: ...

    def __iter__(self) -> Iterator[Served]: ...


class FinalizerGuard:
    """Hand objects over from kopf's finalizer to opkit's."""

    def __init__(self, resources: ServedResources, cluster: ClusterApi, clock: Clock) -> None:
        self._resources = resources
        self._cluster = cluster
        self._clock = clock

    async def check(self, path: str) -> None:
        """Raise `ApiError` if the object at a URL path still needs kopf's finalizer, or can't be read."""
        kind, namespace, name = _target(path)
        for served in await self._with_finalizers(kind):
            # The cache may be behind kopf's watch.
            raw = await self._cluster.get(served.resource, name, namespace)
            if await _take_over(served, raw):
                raise ApiError("opkit's finalizers have not taken over yet", status=422, reason="Invalid")

    async def protect(self, resource: Any, body: Mapping[str, Any]) -> bool:
        """Attach opkit's missing finalizers to one of kopf's objects. Return `False` if its deletion came first."""
        for served in await self._with_finalizers((resource.group, resource.plural)):
            raw, failures = dict(body), 0
            # An error would count as an attempt of the handler, which may have only one.
            while not is_deleting(raw):
                try:
                    with adopting(None):
                        if served.resource.version != resource.version:
                            raw = await self._cluster.get(served.resource, *_name_of(raw))
                        if not await _attach_before_handler(served, raw):
                            return False
                    break
                except ApiError as error:
                    if error.status == 404:
                        return False
                    failures += 1
                    message = "The kopf handlers of %s wait, because opkit's finalizers can't be added: %s"
                    logger.log(logging.WARNING if failures == 1 else logging.DEBUG, message, reference(raw), error)
                    await self._clock.sleep(backoff(failures, 1.0, 1.0))
        return True

    async def _with_finalizers(self, kind: tuple[str, str]) -> list[Served]:
        while not self._resources.is_known:
            await self._clock.sleep(_DISCOVERY_POLL)
        return [served for served in self._resources if served.resource.kind_key == kind and served.finalizers.declared]


async def _take_over(served: Served, raw: Raw) -> bool:
    """
    Attach the missing finalizers to a live object from which hosted kopf is about to remove its own.

    Return whether kopf must wait for the object's next change. Raises `ApiError`.
    """
    ours = served.finalizers
    if is_deleting(raw):
        return any(not ours.has_succeeded(raw, one.name) for one in ours.inherited(raw))
    if not ours.unattached(raw):
        return False
    await _attach_missing(served, raw)
    return True


async def _attach_before_handler(served: Served, raw: Raw) -> bool:
    """
    Attach the missing finalizers to a live object for which hosted kopf is about to call a handler.

    Return `False` if the object's deletion began without them. Raises `ApiError`.
    """
    ours, cached = served.finalizers, served.body(identity(raw))
    missing = set(ours.unattached(raw))
    if not missing or (cached is not None and missing.issubset(ours.of(cached))):
        return True
    try:
        newest = await _attach_missing(served, raw)
    except ObjectGone:
        return False
    return not is_deleting(newest) or not ours.unattached(newest)


async def _attach_missing(served: Served, raw: Raw) -> Raw:
    # Not left to the reconcile, which may be filtered out or queued for long: kopf's handlers wait meanwhile.
    ours = served.finalizers
    manager = next(one.finalizer_manager for one in served.selection.selectors if one.reconciles(raw))
    return await ours.attach(raw, lambda body: [one.name for one in ours.unattached(body)], manager)


def _name_of(raw: Raw) -> tuple[str, str | None]:
    return raw["metadata"]["name"], raw["metadata"].get("namespace")


def may_remove_finalizer(payload: Any) -> bool:
    """Return whether a request body is a JSON patch that may remove a finalizer."""
    return isinstance(payload, list) and any(
        step["op"] not in ("add", "test") and step["path"].startswith("/metadata/finalizers") for step in payload
    )


def _target(path: str) -> tuple[tuple[str, str], str | None, str]:
    """Return the group and plural, the namespace and the name in an object's URL path."""
    root, *parts = path.strip("/").split("/")
    group, _version, *scope, plural, name = parts if root == "apis" else ["", *parts]
    return (group, plural), scope[1] if scope else None, name
