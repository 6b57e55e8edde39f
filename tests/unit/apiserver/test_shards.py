"""Test shard selectors as different API server versions treat them."""

import pytest

from opkit._apiserver.storage.shards import Sharding
from opkit._apiserver.storage.watchers import Selection
from opkit.errors import ApiError
from tests.unit.apiserver.conftest import shop

HALVES = [
    "shardRange(object.metadata.uid, '0x0000000000000000', '0x8000000000000000')",
    "shardRange(object.metadata.uid, '0x8000000000000000', '0x10000000000000000')",
]


@pytest.fixture
def many(store, shops):
    """Return a store with 40 shops."""
    for number in range(40):
        store.create(shops, shop(f"shop-{number}"), "default")
    return store


def listed(store, endpoint, selector):
    return store.list(endpoint, Selection(shards=store.shards(selector)))


def test_old_server_ignores_the_shard_selector(many, shops):
    for selector in (HALVES[0], "nonsense"):
        page = listed(many, shops, selector)
        assert len(page.records) == 40 and not page.shards


@pytest.mark.parametrize("sharding", [Sharding.SILENT, Sharding.ON])
def test_shards_partition_the_objects(many, shops, sharding):
    """Only newer servers echo the selector in the response."""
    many.sharding = sharding
    pages = [listed(many, shops, selector) for selector in HALVES]
    names = [{record.name for record in page.records} for page in pages]
    assert all(names) and len(names[0] | names[1]) == 40 and not names[0] & names[1]
    assert [page.shards for page in pages] == (HALVES if sharding is Sharding.ON else ["", ""])
    assert len(listed(many, shops, " || ".join(HALVES)).records) == 40


def test_watch_shows_only_its_shard(store, shops):
    store.sharding = Sharding.ON
    watchers = [
        store.watch(shops, Selection(shards=store.shards(selector)), store.version, lambda: None) for selector in HALVES
    ]
    for number in range(40):
        store.create(shops, shop(f"shop-{number}"), "default")
    seen = [[record.name for _, record in watcher.drain()] for watcher in watchers]
    assert all(seen) and sorted(seen[0] + seen[1]) == sorted(f"shop-{number}" for number in range(40))


@pytest.mark.parametrize("selector", ["nonsense", HALVES[0] + " ||", HALVES[0].replace("uid", "name")])
def test_invalid_shard_selector_is_500(store, selector):
    """This matches kube-apiserver."""
    store.sharding = Sharding.ON
    with pytest.raises(ApiError) as caught:
        store.shards(selector)
    assert caught.value.status == 500
