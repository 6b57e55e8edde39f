"""Test one controller's selector-filtered view of a shared store."""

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
    """Return a view of an unfiltered store that keeps objects with our finalizer until they are deleted."""
    return View(ON, by_server=False, needs_finalizing=lambda raw: "finalizers" in raw["metadata"])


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
        (DELETED, OUT, IN, None),  # the labels changed in the delete event itself
        (DELETED, None, IN, None),
    ],
)
def test_entering_the_selector_is_an_add_and_leaving_is_a_delete(view, type_, old, new, seen):
    given = Change(type_, "u1", new, old, written_by=("me", "u1"))
    change = view.of(given)
    assert (change.type if change is not None else None) == seen
    if seen is type_:
        assert change is given
    elif change is not None:
        assert change.left is (seen is DELETED) and change.body is new


def test_own_write_that_enters_or_leaves_the_selector_is_not_filtered_out(view):
    for old, new in (IN, OUT), (OUT, IN):
        assert view.of(Change(UPDATED, "u1", new, old, written_by=("me", "u1"))).written_by is None
    assert view.of(Change(UPDATED, "u1", IN, IN, written_by=("me", "u1"))).written_by == ("me", "u1")


@pytest.mark.parametrize(
    "ours, deleting, matches",
    [
        (True, True, True),
        (True, False, False),
        (False, True, False),
        (False, False, False),
    ],
)
def test_unselected_object_reappears_when_our_finalizer_blocks_its_deletion(view, ours, deleting, matches):
    raw = body(False, ours=ours, deleting=deleting)
    assert view.matches(raw) is matches
    entered = view.of(Change(UPDATED, "u1", raw, body(False, ours=ours)))
    assert (entered is not None and entered.type is ADDED) is matches


@pytest.mark.parametrize("selector, by_server", [(None, False), (ON, True)], ids=["everything", "by the server"])
def test_view_of_the_whole_store_passes_changes_through(selector, by_server):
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
def test_only_server_side_selectors_report_leaving_as_a_deletion(selector, by_server, fields, may):
    assert View(selector, by_server=by_server, fields=fields).may_leave_unseen is may
