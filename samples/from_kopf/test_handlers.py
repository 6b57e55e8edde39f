"""Test all three stages of the operator in virtual time. They pass the same tests."""

from pathlib import Path

import pytest

HERE = Path(__file__).parent
KOPF_FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
SHOP = {"title": "The shop", "host": "shop.example.com"}

# kopf's timer, daemon and background task look at each Website once a minute.
A_WHILE = 61


@pytest.fixture(params=["kopf_handlers.py", "half_migrated.py", "handlers.py"])
def op(request, event_injector):
    permissions = [] if request.param == "handlers.py" else [HERE / "permissions.py"]
    op = event_injector([HERE / request.param, *permissions], crds=HERE / "deploy")
    op.add("configmaps", "hosts")
    return op


@pytest.fixture
def shop(op):
    """Create a Website with one page."""
    op.add("configmaps", "prices", labels={"website": "shop"})
    op.settle()
    website = op.add("websites", "shop", spec=SHOP)
    op.settle()
    return website


def index(op):
    return op.get("configmaps", "shop-index")["data"]["text"].splitlines()


def hosts(op):
    return op.get("configmaps", "hosts").get("data") or {}


def test_follows_its_pages(op, shop):
    """The index lists each page, and the status counts them."""
    assert index(op)[1:-1] == ["- prices"]
    op.add("configmaps", "jobs", labels={"website": "shop"})
    op.advance(A_WHILE)
    assert index(op)[1:-1] == ["- jobs", "- prices"]
    assert op.get(shop).status["pages"] == 2


def test_follows_its_pages_despite_a_failed_request(op, shop):
    op.fail("patch", "websites").once(409)
    op.add("configmaps", "jobs", labels={"website": "shop"})
    op.advance(A_WHILE)
    assert index(op)[1:-1] == ["- jobs", "- prices"]


def test_moves_a_host_that_changed_while_the_operator_was_down(op, shop):
    with op.burst():
        op.modify(shop, {"spec": {"host": "new.example.com"}})
        op.restart()
    op.settle()
    assert hosts(op) == {"new.example.com": "shop"}


def test_recreates_a_deleted_index(op, shop):
    op.delete(("configmaps", "shop-index"))
    op.advance(A_WHILE)
    assert index(op)[0] == "# The shop"


def test_deletion_releases_the_host(op, shop):
    assert hosts(op) == {"shop.example.com": "shop"}
    op.delete(shop)
    op.settle()
    assert not op.exists(shop)
    assert not hosts(op)


def test_a_taken_host_is_registered_once_it_is_free(op, shop):
    rival = op.add("websites", "rival", spec=SHOP)
    op.advance(A_WHILE)
    assert hosts(op) == {"shop.example.com": "shop"}
    assert "host" not in op.get(rival).status
    op.delete(shop)
    op.advance(A_WHILE)
    assert hosts(op) == {"shop.example.com": "rival"}


def test_releases_the_host_of_a_website_that_only_kopf_knew(op):
    """It was deleted before this stage started, so it never gets opkit's finalizer."""
    with op.burst():
        op.modify(("configmaps", "hosts"), {"data": {"shop.example.com": "shop"}})
        op.delete(op.add("websites", "shop", spec=SHOP, finalizers=[KOPF_FINALIZER]))
        op.restart()
    op.settle()
    assert not hosts(op)


@pytest.mark.parametrize("op", ["handlers.py"], indirect=True)
def test_reverts_an_edit_of_its_index(op, shop):
    """kopf's daemon takes up to a minute."""
    op.modify(("configmaps", "shop-index"), {"data": {"text": "edited"}})
    op.drain()
    assert index(op)[0] == "# The shop"


@pytest.mark.parametrize("op", ["handlers.py"], indirect=True)
def test_is_idempotent(op, shop):
    op.check_idempotent(shop)


def test_schema(op):
    op.check_schema({"apiVersion": "example.com/v1", "kind": "Website", "metadata": {"name": "shop"}, "spec": SHOP})
