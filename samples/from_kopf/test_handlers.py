"""The new handlers, in virtual time."""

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
    """A website with one page."""
    op.add("configmaps", "prices", labels={"website": "shop"})
    website = op.add("websites", "shop", spec={"title": "The shop", "host": "shop.example.com"})
    op.drain()
    return website


def index(op):
    return op.get("configmaps", "shop-index")["data"]["text"].splitlines()


def test_follows_its_pages(op, shop):
    """The index names each page, and the status counts them."""
    assert index(op)[1:-1] == ["- prices"]
    op.add("configmaps", "jobs", labels={"website": "shop"})
    op.drain()
    assert index(op)[1:-1] == ["- jobs", "- prices"]
    assert op.get(shop).status["pages"] == 2


def test_moves_while_nobody_looks(op, shop):
    """A host that changes while the operator is down is moved all the same."""
    with op.burst():
        op.modify(shop, {"spec": {"host": "new.example.com"}})
        op.restart(kill=True)
    op.settle()
    assert op.get("configmaps", "hosts")["data"] == {"new.example.com": "shop"}


def test_guards_its_index(op, shop):
    """One that somebody deletes is there again."""
    op.delete(("configmaps", "shop-index"))
    op.drain()
    assert index(op)[0] == "# The shop"


def test_reverts_an_edit_of_its_index(op, shop):
    op.modify(("configmaps", "shop-index"), {"data": {"text": "edited"}})
    op.drain()
    assert index(op)[0] == "# The shop"


def test_leaves_nothing_behind(op, shop):
    """Its host is free again before it goes."""
    op.delete(shop)
    op.settle()
    assert not op.exists(shop)
    assert not op.get("configmaps", "hosts").get("data")


def test_is_idempotent(op, shop):
    """Another run has nothing to do."""
    op.check_idempotent(shop)
