"""Who has which part of the objects, and how little of it moves."""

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
    slot_of,
    slot_of_text,
    written,
)

WEB, DB = "webs.example.com", "dbs.example.com"


def ring(names, slots=128, serves=(WEB,)):
    return balanced({name: ShardMember(f"{name}_1", frozenset(serves)) for name in names}, ShardLayout(slots=slots))


def sizes(map):
    return sorted(len(member.slots) for member in map.members.values())


# Slots.


@pytest.mark.parametrize(
    ("text", "fnv"),
    [("", 0xCBF29CE484222325), ("a", 0xAF63DC4C8601EC8C), ("foobar", 0x85944171F73967E8)],
)
def test_a_slot_is_the_first_bits_of_what_servers_shard_by(text, fnv):
    assert slot_of(text, 1024) == fnv >> 54
    assert slot_of(text, 16) == fnv >> 60


def test_uids_spread_over_the_slots():
    counts = collections.Counter(slot_of(str(uuid.UUID(int=seed * 0x9E3779B97F4A7C15)), 16) for seed in range(4_000))
    assert min(counts.values()) > 190


def test_names_that_differ_only_at_their_ends_spread_too():
    names = [f"ns-{number}" for number in range(100)]
    assert len({slot_of(name, 2) for name in names}) == 1  # why there is another way for them
    counts = collections.Counter(slot_of_text(name, 4) for name in names)
    assert len(counts) == 4
    assert min(counts.values()) > 12


# Balance.


@given(st.lists(st.lists(st.integers(0, 9), min_size=1, max_size=8, unique=True), min_size=1, max_size=6))
def test_whoever_comes_and_goes_every_slot_has_one_owner_and_nobody_has_two_more_than_others(rings):
    map = None
    for names in rings:
        known = map.members if map is not None else {}
        members = {f"m{name}": known.get(f"m{name}", ShardMember(f"m{name}_1", frozenset({WEB}))) for name in names}
        map = balanced(members, ShardLayout(slots=32))
        assert read(written(map)) == map
        assert sizes(map)[-1] - sizes(map)[0] <= 1


@pytest.mark.parametrize("number", [1, 2, 3, 10])
def test_a_join_moves_no_more_than_the_newcomers_part(number):
    before = ring([f"m{place}" for place in range(number)])
    after = balanced({**before.members, "new": ShardMember("new_1", frozenset({WEB}))}, before.layout)
    for name, member in before.members.items():
        assert after.members[name].slots <= member.slots
    assert len(after.members["new"].slots) <= 128 / (number + 1) + 1


def test_who_is_about_to_leave_gets_nothing_and_the_others_keep_what_they_have():
    before = ring("abc")
    after = balanced(before.members, before.layout, leaving={"b"})
    assert after.members["b"].slots == frozenset()
    assert after.members["a"].slots >= before.members["a"].slots
    assert after.members["c"].slots >= before.members["c"].slots


def test_if_all_leave_all_keep_their_parts():
    before = ring("ab")
    assert balanced(before.members, before.layout, leaving="ab") == before


# Members that serve different resources.


def test_a_slot_whose_owner_does_not_serve_a_resource_goes_to_one_who_does():
    members = {
        "old": ShardMember("old_1", frozenset({WEB})),
        "new": ShardMember("new_1", frozenset({WEB, DB})),
        "newer": ShardMember("newer_1", frozenset({WEB, DB})),
    }
    map = balanced(members, ShardLayout(slots=16))
    for resource, names in ((WEB, members), (DB, ("new", "newer"))):
        shares = {name: map.share(name, resource) for name in members}
        assert sorted(slot for share in shares.values() for slot in share) == list(range(16))
        assert {name for name, share in shares.items() if share} == set(names)
        assert all(slot in shares[map.owner(slot, resource)] for slot in range(16))
    assert map.owner(0, "unknown.example.com") is None


# As text.


def test_slots_are_written_in_few_words():
    assert ranges({0, 1, 2, 5, 7, 8}) == "0-2,5,7-8"
    assert parse_ranges("0-2,5,7-8") == {0, 1, 2, 5, 7, 8}
    assert ranges(()) == ""
    assert parse_ranges("") == frozenset()


@pytest.mark.parametrize("text", ["9999", "0-99999999999", "x", "1--2"])
def test_ranges_that_nobody_has_written_are_refused(text):
    with pytest.raises(ValueError):
        parse_ranges(text)


def edited(**changes):
    return json.dumps({**json.loads(written(ring("ab", slots=16))), **changes})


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
def test_a_map_that_was_edited_is_not_used(text):
    with pytest.raises(InvalidShardMap):
        read(text)


def test_a_map_of_another_version_is_told_from_a_broken_one():
    with pytest.raises(UnknownFormat):
        read(edited(format=2))


def test_a_map_survives_its_text():
    map = ShardMap(ShardLayout("namespace", 16), ring("ab", slots=16).members, epoch=7)
    assert read(written(map)) == map
