"""Test the opkit version of the operator in virtual time."""

from pathlib import Path

import pytest

HANDLERS = Path(__file__).with_name("handlers.py")


@pytest.fixture
def op(event_injector):
    op = event_injector(HANDLERS)
    op.add("configmaps", "hosts")
    return op


@pytest.fixture
def shop(op):
    """Create a Website with one page."""
    op.add("configmaps", "prices", labels={"website": "shop"})
    website = op.add("websites", "shop", spec={"title": "The shop", "host": "shop.example.com"})
    op.drain()
    return website


def index(op):
    return op.get("configmaps", "shop-index")["data"]["text"].splitlines()


def test_follows_its_pages(op, shop):
    """The index lists each page, and the status counts them."""
    assert index(op)[1:-1] == ["- prices"]
    op.add("configmaps", "jobs", labels={"website": "shop"})
    op.drain()
    assert index(op)[1:-1] == ["- jobs", "- prices"]
    assert op.get(shop).status["pages"] == 2


def test_moves_a_host_that_changed_while_the_operator_was_down(op, shop):
    with op.burst():
        op.modify(shop, {"spec": {"host": "new.example.com"}})
        op.restart(kill=True)
    op.settle()
    assert op.get("configmaps", "hosts")["data"] == {"new.example.com": "shop"}


def test_recreates_a_deleted_index(op, shop):
    op.delete(("configmaps", "shop-index"))
    op.drain()
    assert index(op)[0] == "# The shop"


def test_reverts_an_edit_of_its_index(op, shop):
    op.modify(("configmaps", "shop-index"), {"data": {"text": "edited"}})
    op.drain()
    assert index(op)[0] == "# The shop"


def test_deletion_releases_the_host(op, shop):
    op.delete(shop)
    op.settle()
    assert not op.exists(shop)
    assert not op.get("configmaps", "hosts").get("data")


def test_is_idempotent(op, shop):
    op.check_idempotent(shop)
