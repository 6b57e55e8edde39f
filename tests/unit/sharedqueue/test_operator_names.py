"""Test that a shared queue serves only the operator whose name it has recorded."""

import re

import pytest

from opkit import Role
from opkit._sharedqueue.backends.memory import MemoryBackend
from tests.unit.sharedqueue.group import Group, add, settings

SHOP, BLOG = settings(name="shop.example.com"), settings(name="blog.example.com")


def check_refused(process):
    assert re.search(r"'shop.example.com'.*'blog.example.com'.*--queue-name.*renamed", str(process.error()))


@pytest.mark.parametrize("role", list(Role))
@pytest.mark.parametrize("is_emptied", [False, True])
def test_another_operator_is_refused_before_it_takes_an_entry(registry, runs, role, is_emptied):
    with Group(registry, SHOP) as group:
        group.advance(10)
        if is_emptied:
            group.data.empty()
        names = add(group, 3)
        group.advance(20)
        other = group.start("other", role, BLOG)
        group.advance(20)
        check_refused(other)
        assert (group.waiting(), runs.names) == (names, [])
        group.start("worker", settings=SHOP)
        group.advance(20)
        assert sorted(runs.names) == names


def test_an_operator_stops_if_another_has_taken_its_emptied_queue(registry):
    with Group(registry, SHOP) as group:
        group.advance(10)
        group.watcher.is_cut = True
        group.data.empty()
        other = group.start("other", settings=BLOG)
        group.advance(10)
        group.cut("other")
        group.data.empty()
        group.watcher.is_cut = False
        group.advance(10)
        group.cut("other", off=False)
        group.advance(20)
        check_refused(other)


def test_a_custom_backend_need_not_record_the_name(registry, runs, monkeypatch):
    monkeypatch.delattr(MemoryBackend, "record_operator")
    with Group(registry, SHOP, role=Role.ALL) as group:
        names = add(group, 3)
        group.advance(20)
        assert sorted(runs.names) == names
