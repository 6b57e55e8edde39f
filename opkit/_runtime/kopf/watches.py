"""Keep kopf working when a watch is forbidden, or misses a deletion."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Any

import kopf

from opkit._client.transport import kopf_adapter
from opkit._core.api.body import Raw, metadata
from opkit._logging import get_logger

MISSED = "MISSED"
"""The type of the event that reports an object that went without an event, by its name, namespace and UID."""

_Scope = tuple[str, str, str | None]
"""The group, plural and namespace of a watch. It has no version, because kopf keeps its state across versions."""

_Key = tuple[str | None, str | None, str | None]
_KEY_FIELDS = ("uid", "namespace", "name")

logger = get_logger("opkit.operator")

# Seconds until kopf lists again, after its own retries have failed.
_RETRY_DELAY = 30.0


class KnownObjects:
    def __init__(self) -> None:
        self._known: dict[_Scope, set[_Key]] = {}

    async def follow(
        self, events: AsyncGenerator[Any], resource: kopf.Resource, namespace: str | None
    ) -> AsyncGenerator[Any]:
        """Yield the events of one list and its watch. After the list, add one for each known object that it lacks."""
        known = self._known.setdefault((resource.group, resource.plural, namespace), set())
        missing = known.copy()
        async with contextlib.aclosing(events):
            async for event in events:
                if event is kopf_adapter.LISTED:
                    # As events, so that they wait for the objects' earlier events, which could start daemons.
                    while missing:
                        known.discard(key := missing.pop())
                        yield {"type": MISSED, "object": _body(key)}
                elif event["type"] != "BOOKMARK":
                    meta = metadata(event["object"])
                    missing.discard(key := (meta.get("uid"), meta.get("namespace"), meta.get("name")))
                    (known.discard if event["type"] == "DELETED" else known.add)(key)
                yield event

    def pop_unwatched(self, engine: kopf_adapter.Engine) -> list[Raw]:
        """Forget and return the objects whose resource or namespace kopf no longer watches."""
        watched = {(resource.group, resource.plural, namespace) for resource, namespace in engine.scopes()}
        return [_body(key) for scope in self._known.keys() - watched for key in self._known.pop(scope)]


def _body(key: _Key) -> Raw:
    return {"metadata": dict(zip(_KEY_FIELDS, key, strict=True))}


async def retry_if_forbidden(
    events: AsyncGenerator[Any], resource: kopf.Resource, namespace: str | None
) -> AsyncGenerator[Any]:
    """Yield the events of one list and its watch. After a 403 in a namespace, end as if the watch had expired."""
    try:
        async with contextlib.aclosing(events):
            async for event in events:
                yield event
    except kopf_adapter.API_ERRORS as error:
        if namespace is None or getattr(error, "status", None) != 403:
            raise
        logger.warning("kopf can't watch %s in the namespace %s, and will retry: %s", resource, namespace, error)
        await asyncio.sleep(_RETRY_DELAY)
