"""Keep kopf running while the watch of one namespace is forbidden. kopf itself would stop all of its watches."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Any

import kopf

from opkit._client.transport import kopf_adapter
from opkit._logging import get_logger

logger = get_logger("opkit.operator")

# Seconds until kopf lists again, after its own retries have failed.
_RETRY_DELAY = 30.0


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
