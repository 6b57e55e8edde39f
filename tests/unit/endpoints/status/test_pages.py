"""Test searching and counting objects across pages and processes."""

import asyncio
import copy
import random

import pytest

from opkit._endpoints.status.pages import exact_first, joined
from opkit._endpoints.status.query import Query

PLACES = ["a/shop-2", "a/workshop", "b/shop", "shop/blog", "b/news", "a/shop"]


@pytest.fixture
def search(seen):
    status = seen()
    status.state.search = lambda query: exact_first(status.state.objects, query)
    for namespace in ("a", "b", "shop"):
        status.op.add("namespaces", namespace)
    for place in PLACES:
        namespace, name = place.split("/")
        status.op.add("widgets", name, namespace=namespace)
    status.op.drain()
    return lambda **query: status.request("search", Query.parse(query))


def places(page):
    return [f"{one['namespace']}/{one['name']}" for one in page["objects"]]


@pytest.mark.parametrize("limit", ["1", "2", "3", "100"])
def test_exact_matches_come_first_whatever_the_page_size(search, limit):
    page = search(q="Shop", limit=limit, total="1")
    assert page["total"] == 5
    found = places(page)
    while page["next"] is not None:
        page = search(q="Shop", limit=limit, after=page["next"])
        found += places(page)
    assert found == ["b/shop", "a/shop", "a/shop-2", "a/workshop", "shop/blog"]


def test_a_match_of_namespace_and_name_is_exact(search):
    assert places(search(q="a/shop")) == ["a/shop", "a/shop-2"]


def test_the_namespace_filter_needs_the_whole_name(search):
    page = search(namespace="b", limit="1", total="1")
    assert (places(page), page["total"], page["namespaces"]) == (["b/shop"], 2, ["a", "b", "shop"])
    assert places(search(namespace="sho")) == []
    assert places(search(namespace="a", q="shop")) == ["a/shop", "a/shop-2", "a/workshop"]


def source_of(rows):
    async def source(query):
        start = int(query.after or 0)
        end = start + query.limit
        cursor = str(end) if end < len(rows) else None
        return {"objects": rows[start:end], "next": cursor, "total": len(rows), "namespaces": []}

    return source


@pytest.mark.parametrize("seed", range(20))
def test_joined_pages_have_each_row_once_and_none_is_empty(seed):
    chance = random.Random(seed)
    parts = [[(part, row) for row in range(chance.choice([0, 0, 1, 2, 4]))] for part in range(4)]
    sources, query = [source_of(rows) for rows in parts], Query(limit=chance.randint(1, 4))
    pages = [asyncio.run(joined(sources, copy.replace(query, has_total=True)))]
    while (after := pages[-1]["next"]) is not None:
        pages.append(asyncio.run(joined(sources, copy.replace(query, after=after))))
    assert [row for page in pages for row in page["objects"]] == [row for rows in parts for row in rows]
    assert pages[0]["total"] == sum(map(len, parts))
    assert all(len(page["objects"]) == query.limit for page in pages[:-1]) and all(
        page["objects"] for page in pages[1:]
    )
