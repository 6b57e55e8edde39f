"""Test which objects a shard filter keeps and which shard selector it sends."""

import random
import uuid

import pytest

from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.shards import ShardSelector
from opkit._core.sharding import shard_of
from opkit._runtime.cache.shard_filter import ShardFilter, shard_selector

CHANCE = random.Random(7)
UIDS = [str(uuid.UUID(int=CHANCE.getrandbits(128))) for _ in range(500)]

# FNV-1a with 64 bits, as published with the algorithm.
PUBLISHED = {"": 0xCBF29CE484222325, "a": 0xAF63DC4C8601EC8C, "foobar": 0x85944171F73967E8}


def record(uid):
    return Record("", "x", uid, 1, None, b"")


def test_shard_hash_matches_published_fnv1a_values():
    """The API server shards by the same hash."""
    assert {text: shard_of(text, 1 << 64) for text in PUBLISHED} == PUBLISHED


@pytest.mark.parametrize(
    ("slots", "count", "ranges"),
    [
        ([0], 16, [("0x0000000000000000", "0x1000000000000000")]),
        ([15], 16, [("0xf000000000000000", "0x10000000000000000")]),
        ([4, 2, 3], 16, [("0x2000000000000000", "0x5000000000000000")]),
        (
            [0, 2, 127],
            128,
            [
                ("0x0000000000000000", "0x0200000000000000"),
                ("0x0400000000000000", "0x0600000000000000"),
                ("0xfe00000000000000", "0x10000000000000000"),
            ],
        ),
    ],
)
def test_adjacent_shards_merge_into_one_range(slots, count, ranges):
    wanted = " || ".join(f"shardRange(object.metadata.uid, '{start}', '{end}')" for start, end in ranges)
    assert shard_selector(slots, count) == wanted


@pytest.mark.parametrize("count", [16, 128, 1024])
def test_shard_selector_matches_exactly_the_wanted_shards(count):
    slots = set(CHANCE.sample(range(count), 10))
    shards = ShardSelector.parse(shard_selector(slots, count))
    assert [uid for uid in UIDS if shards.selects(record(uid))] == [
        uid for uid in UIDS if shard_of(uid, count) in slots
    ]


def test_no_selector_for_too_many_ranges_or_no_shards():
    """Proxies reject long URLs, so the objects are filtered locally instead."""
    assert shard_selector(range(0, 1024, 4), 1024) is None
    assert len(shard_selector(range(0, 60, 2), 128)) < 4096
    assert shard_selector([], 128) is None


def shard_filter(**options):
    found = ShardFilter(
        16, lambda raw: 3 if raw["metadata"]["name"] == "three" else 4, by_uid=options.pop("by_uid", True)
    )
    for name, value in options.items():
        setattr(found, name, value)
    return found


def test_selector_is_used_only_for_primaries_sharded_by_uid():
    wanted = frozenset({3})
    assert shard_filter(wanted=wanted, has_primaries=True).selector is not None
    assert shard_filter(wanted=wanted, has_primaries=True, has_owners=True).selector is None
    assert shard_filter(wanted=wanted, has_primaries=True, by_uid=False).selector is None
    assert shard_filter(wanted=wanted, is_whole=True).selector is None
    assert shard_filter(wanted=frozenset(range(16)), has_primaries=True).selector is None


def test_custom_shard_key_filters_objects():
    found = shard_filter(wanted=frozenset({3}), has_primaries=True, by_uid=False)
    assert found.should_cache({"metadata": {"name": "three"}}) and not found.should_cache(
        {"metadata": {"name": "four"}}
    )


@pytest.mark.parametrize("raw", [None, "text", {"metadata": 7}, {"metadata": {"ownerReferences": [7]}}], ids=repr)
def test_malformed_object_is_passed_on_to_the_store(raw):
    """The store reports the problem."""
    assert shard_filter(has_primaries=True, has_owners=True).should_cache(raw)
