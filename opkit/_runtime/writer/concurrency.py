"""Send several API requests at once, such as a list for each watched namespace."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

# Each request needs a connection, and many runs may be sending theirs.
_MAX_CONCURRENT = 8


async def map_concurrently[Item, Result](
    request: Callable[[Item], Awaitable[Result]], items: Sequence[Item]
) -> list[Result]:
    """
    Call `request` for several items at a time, and return the results in the order of the items.

    The first exception cancels the other calls, and is raised once they have ended.
    """
    if len(items) <= 1:
        return [await request(item) for item in items]
    waiting = enumerate(items)
    results: dict[int, Result] = {}

    async def work() -> None:
        for index, item in waiting:
            results[index] = await request(item)

    # A TaskGroup would wrap the exception, and cancel the calling task, whose cancellations `Writer` counts.
    workers = [asyncio.create_task(work()) for _ in items[:_MAX_CONCURRENT]]
    try:
        await asyncio.gather(*workers)
    except Exception, asyncio.CancelledError:
        for worker in workers:
            worker.cancel()
        await asyncio.wait(workers)
        raise
    return [results[index] for index in range(len(items))]
