"""Test the `from_kopf` sample's use of shared objects. Its own tests stay few, because all are searched for faults."""

import pytest

from samples.from_kopf import test_handlers as sample
from samples.from_kopf.test_handlers import A_WHILE, SHOP, hosts, index

op = sample.op
shop = sample.shop


@pytest.mark.full(keep=2)
def test_a_website_removes_only_its_own_entry(op, shop):
    rival = op.add("websites", "rival", spec=SHOP)
    op.advance(A_WHILE)
    op.modify(rival, {"spec": {"host": "rival.example.com"}})
    op.advance(A_WHILE)
    assert hosts(op) == {"shop.example.com": "shop", "rival.example.com": "rival"}
    op.modify(rival, {"spec": SHOP})
    op.advance(A_WHILE)
    op.delete(rival)
    op.settle()
    assert not op.exists(rival)
    assert hosts(op) == {"shop.example.com": "shop"}


def test_follows_its_title_while_it_waits_for_a_host(op):
    op.modify(("configmaps", "hosts"), {"data": {"shop.example.com": "rival"}})
    shop = op.add("websites", "shop", spec=SHOP)
    op.advance(A_WHILE)
    op.modify(shop, {"spec": {"title": "Opening soon"}})
    op.advance(A_WHILE)
    assert index(op)[0] == "# Opening soon"


# In `handlers.py`, the first patch applies the index.
@pytest.mark.parametrize(
    ("op", "patches"), [("kopf_handlers.py", 1), ("half_migrated.py", 1), ("handlers.py", 2)], indirect=["op"]
)
def test_a_host_that_is_taken_between_the_read_and_the_write_is_kept(op, patches):
    op.fail("patch", "configmaps").delay(5, n=patches)
    shop = op.add("websites", "shop", spec=SHOP)
    op.advance(5 * patches - 1)
    assert not hosts(op)
    op.modify(("configmaps", "hosts"), {"data": {"shop.example.com": "rival"}})
    op.advance(A_WHILE)
    assert hosts(op) == {"shop.example.com": "rival"}
    assert "host" not in op.get(shop).status


def test_a_foreign_config_map_with_the_name_of_the_index_is_kept(op):
    theirs = op.get(op.add("configmaps", "shop-index", data={"text": "theirs"}))
    op.add("websites", "shop", spec=SHOP)
    op.advance(2 * A_WHILE)
    assert op.get("configmaps", "shop-index") == theirs


def test_a_website_can_be_deleted_after_the_hosts(op, shop):
    op.delete(("configmaps", "hosts"))
    op.delete(shop)
    op.advance(A_WHILE)
    assert not op.exists(shop)
