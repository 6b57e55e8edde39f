"""Join the object lists of several sources into one list with one cursor."""

import copy
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from opkit._endpoints.status.query import MAX_PAGE_SIZE, NUMBER, Query

type Page = dict[str, Any]
type Source = Callable[[Query], Awaitable[Page]]


async def exact_first(source: Source, query: Query) -> Page:
    """Return a page of a list in which the objects with exactly the searched name precede the other matches."""
    if not query.text or query.is_exact is not None:
        return await source(query)
    return await joined(
        [
            lambda part: source(copy.replace(part, is_exact=True)),
            lambda part: source(copy.replace(part, is_exact=False)),
        ],
        query,
    )


async def joined(sources: Sequence[Source], query: Query) -> Page:
    """Return a page of the list that has all objects of the first source, then those of the second, and so on."""
    begin, _, after = query.after.partition(" ")
    rows: list[dict[str, Any]] = []
    pages: list[Page] = []
    cursor = None
    for number in range(int(begin) if NUMBER.fullmatch(begin) else 0, len(sources)):
        remaining = query.limit - len(rows)
        # After the page is full, one more object shows whether another page follows.
        page = await sources[number](copy.replace(query, limit=max(remaining, 1), after=after))
        pages.append(page)
        after = ""
        if cursor is None and remaining:
            rows += page["objects"]
            cursor = None if page["next"] is None else f"{number} {page['next']}"
        elif cursor is None and page["objects"]:
            cursor = f"{number} "
        if cursor is not None and not query.has_total:
            break
    return {"objects": rows, "next": cursor, **(_totals(pages) if query.has_total else {})}


def _totals(pages: Sequence[Page]) -> Page:
    namespaces = {namespace for page in pages for namespace in page["namespaces"]}
    return {"total": sum(page["total"] for page in pages), "namespaces": sorted(namespaces)[:MAX_PAGE_SIZE]}
