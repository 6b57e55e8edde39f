"""The view: what one controller sees of a store that shows more than its selector."""

import pytest

from opkit._core.api.selector import LabelSelector
from opkit._runtime.cache.store import Change, ChangeType
from opkit._runtime.cache.view import View

ADDED, UPDATED, DELETED = ChangeType.ADDED, ChangeType.UPDATED, ChangeType.DELETED
ON = LabelSelector.parse("on=yes")


def body(on, *, ours=False, deleting=False):
    meta = {"name": "a", "uid": "u1", "labels": {"on": "yes" if on else "no"}}
    if ours:
        meta["finalizers"] = ["ours"]
    if deleting:
        meta["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    return {"metadata": meta}


IN, OUT = body(True), body(False)


@pytest.fixture
def view():
    """One over a store that shows everything; objects with our finalizer are kept to their end."""
    return View(ON, by_server=False, keeps=lambda raw: "finalizers" in raw["metadata"])


@pytest.mark.parametrize(
    "type_, old, new, seen",
    [
        (ADDED, None, IN, ADDED),
        (ADDED, None, OUT, None),
        (UPDATED, IN, IN, UPDATED),
        (UPDATED, OUT, IN, ADDED),
        (UPDATED, IN, OUT, DELETED),
        (UPDATED, OUT, OUT, None),
        (DELETED, IN, IN, DELETED),
        (DELETED, OUT, OUT, None),
        (DELETED, IN, OUT, DELETED),
        (DELETED, OUT, IN, None),  # the last labels came with the deletion itself
        (DELETED, None, IN, None),
    ],
)
def test_entering_is_an_addition_and_leaving_a_deletion(view, type_, old, new, seen):
    """Only what was seen before can be deleted, and nothing else is seen at all."""
    given = Change(type_, "u1", new, old, origin=("me", "u1"))
    change = view.of(given)
    assert (change.type if change is not None else None) == seen
    if seen is type_:
        assert change is given
    elif change is not None:
        assert change.left is (seen is DELETED) and change.body is new


@pytest.mark.rule("3.5")
def test_who_enters_or_leaves_by_a_controllers_own_write_is_seen_by_it(view):
    """It is the echo of that write to nobody: what follows from it is still to be done."""
    for old, new in (IN, OUT), (OUT, IN):
        assert view.of(Change(UPDATED, "u1", new, old, origin=("me", "u1"))).origin is None
    assert view.of(Change(UPDATED, "u1", IN, IN, origin=("me", "u1"))).origin == ("me", "u1")


@pytest.mark.rule("3.4")
@pytest.mark.parametrize(
    "ours, deleting, matches",
    [
        (True, True, True),
        (True, False, False),
        (False, True, False),
        (False, False, False),
    ],
)
def test_what_has_left_is_seen_again_for_a_deletion_that_waits_for_us(view, ours, deleting, matches):
    """And for nothing else."""
    raw = body(False, ours=ours, deleting=deleting)
    assert view.matches(raw) is matches
    entered = view.of(Change(UPDATED, "u1", raw, body(False, ours=ours)))
    assert (entered is not None and entered.type is ADDED) is matches


@pytest.mark.parametrize("selector, by_server", [(None, False), (ON, True)], ids=["everything", "by the server"])
def test_a_view_of_all_that_the_store_shows_takes_every_change_as_it_is(selector, by_server):
    """Nothing is asked again that the server has looked at."""
    view = View(selector, by_server=by_server)
    assert view.matches(OUT) is (selector is None)
    for change in Change(ADDED, "u1", OUT), Change(UPDATED, "u1", OUT, IN), Change(DELETED, "u1", OUT, OUT):
        assert view.of(change) is change


@pytest.mark.parametrize(
    "selector, by_server, fields, may",
    [
        (ON, True, False, True),
        (None, True, True, True),
        (ON, False, True, True),
        (ON, False, False, False),
        (None, True, False, False),
        (None, False, False, False),
    ],
)
def test_only_a_watch_that_the_server_narrows_shows_a_leaving_as_a_deletion(selector, by_server, fields, may):
    """By labels, or by fields; a watch of everything does not."""
    assert View(selector, by_server=by_server, fields=fields).may_leave_unseen is may
