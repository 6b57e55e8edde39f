"""Test the assignment of objects to shards, and of shards to members."""

import collections
import json
import uuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._core.sharding import (
    InvalidShardMap,
    ShardLayout,
    ShardMap,
    ShardMember,
    UnknownFormat,
    balanced,
    parse_ranges,
    ranges,
    read,
    shard_of,
    shard_of_text,
    written,
)

WEB, DB = "webs.example.com", "dbs.example.com"


def ring(names, count=128, serves=(WEB,)):
    return balanced({name: ShardMember(f"{name}_1", frozenset(serves)) for name in names}, ShardLayout(count=count))


def sizes(map):
    return sorted(len(member.shards) for member in map.members.values())


# Hashing.


@pytest.mark.parametrize(
    ("text", "fnv"),
    [("", 0xCBF29CE484222325), ("a", 0xAF63DC4C8601EC8C), ("foobar", 0x85944171F73967E8)],
)
def test_shard_is_the_top_bits_of_the_fnv_hash_that_the_api_server_uses(text, fnv):
    assert shard_of(text, 1024) == fnv >> 54
    assert shard_of(text, 16) == fnv >> 60


def test_uids_spread_evenly_over_the_shards():
    counts = collections.Counter(shard_of(str(uuid.UUID(int=seed * 0x9E3779B97F4A7C15)), 16) for seed in range(4_000))
    assert min(counts.values()) > 190


def test_names_with_a_common_prefix_spread_evenly():
    names = [f"ns-{number}" for number in range(100)]
    assert len({shard_of(name, 2) for name in names}) == 1  # why names need another hash
    counts = collections.Counter(shard_of_text(name, 4) for name in names)
    assert len(counts) == 4
    assert min(counts.values()) > 12


# Balance.


@given(st.lists(st.lists(st.integers(0, 9), min_size=1, max_size=8, unique=True), min_size=1, max_size=6))
def test_every_shard_has_one_owner_and_sizes_differ_by_at_most_one(rings):
    map = None
    for names in rings:
        known = map.members if map is not None else {}
        members = {f"m{name}": known.get(f"m{name}", ShardMember(f"m{name}_1", frozenset({WEB}))) for name in names}
        map = balanced(members, ShardLayout(count=32))
        assert read(written(map)) == map
        assert sizes(map)[-1] - sizes(map)[0] <= 1


@pytest.mark.parametrize("number", [1, 2, 3, 10])
def test_join_moves_only_the_shards_of_the_new_member(number):
    before = ring([f"m{place}" for place in range(number)])
    after = balanced({**before.members, "new": ShardMember("new_1", frozenset({WEB}))}, before.layout)
    for name, member in before.members.items():
        assert after.members[name].shards <= member.shards
    assert len(after.members["new"].shards) <= 128 / (number + 1) + 1


def test_leaving_member_loses_its_shards_and_the_others_keep_theirs():
    before = ring("abc")
    after = balanced(before.members, before.layout, leaving={"b"})
    assert after.members["b"].shards == frozenset()
    assert after.members["a"].shards >= before.members["a"].shards
    assert after.members["c"].shards >= before.members["c"].shards


def test_members_keep_their_shards_if_all_are_leaving():
    before = ring("ab")
    assert balanced(before.members, before.layout, leaving="ab") == before


# Members that serve different resources.


def test_shard_goes_to_a_member_that_serves_the_resource():
    members = {
        "old": ShardMember("old_1", frozenset({WEB})),
        "new": ShardMember("new_1", frozenset({WEB, DB})),
        "newer": ShardMember("newer_1", frozenset({WEB, DB})),
    }
    map = balanced(members, ShardLayout(count=16))
    for resource, names in ((WEB, members), (DB, ("new", "newer"))):
        shares = {name: map.share(name, resource) for name in members}
        assert sorted(shard for share in shares.values() for shard in share) == list(range(16))
        assert {name for name, share in shares.items() if share} == set(names)
        assert all(shard in shares[map.owner(shard, resource)] for shard in range(16))
    assert map.owner(0, "unknown.example.com") is None


# Serialization.


def test_shards_are_serialized_as_ranges():
    assert ranges({0, 1, 2, 5, 7, 8}) == "0-2,5,7-8"
    assert parse_ranges("0-2,5,7-8") == {0, 1, 2, 5, 7, 8}
    assert ranges(()) == ""
    assert parse_ranges("") == frozenset()


@pytest.mark.parametrize("text", ["9999", "0-99999999999", "x", "1--2"])
def test_invalid_ranges_are_rejected(text):
    with pytest.raises(ValueError):
        parse_ranges(text)


def edited(**changes):
    return json.dumps({**json.loads(written(ring("ab", count=16))), **changes})


MISSING = {"a": {"process": "a_1", "slots": "0-14", "serves": []}}
TWICE = {name: {"process": name, "slots": "0-15", "serves": []} for name in "ab"}


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "null",
        "{}",
        edited(members=None),
        edited(members=MISSING),
        edited(members=TWICE),
        edited(slots="many"),
    ],
)
def test_corrupt_shard_map_is_rejected(text):
    with pytest.raises(InvalidShardMap):
        read(text)


def test_unknown_format_is_distinguished_from_corruption():
    with pytest.raises(UnknownFormat):
        read(edited(format=2))


def test_shard_map_round_trips():
    map = ShardMap(ShardLayout("namespace", 16), ring("ab", count=16).members, epoch=7)
    assert read(written(map)) == map
