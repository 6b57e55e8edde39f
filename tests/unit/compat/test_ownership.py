"""Check that a release's marks and anchors still decide which children are updated, pruned, deleted and kept."""

import collections
import contextlib

import pytest

import opkit
from tests.compat import each_release_with, read_json
from tests.compat.objects import restore
from tests.compat.ownership import CHILDREN, IDENTITIES, SHOP, SPEC, STATES, Installation

pytestmark = each_release_with("ownership.json")
each_identity = pytest.mark.parametrize("identity", IDENTITIES)


@pytest.fixture
def upgrade(release):
    with contextlib.ExitStack() as stack:

        def upgrade(state, identity=None):
            op = stack.enter_context(Installation(identity or STATES[state][0]))
            restore(op, read_json(release / "ownership.json")[state])
            return op

        yield upgrade


def contents(op):
    return {name: (child.uid, child.get("spec"), child.get("data")) for name, child in op.children().items()}


def drop_children(op):
    op.modify(SHOP, {"spec": {"children": []}})
    op.settle()


def delete_owner(op):
    op.delete(SHOP)
    op.settle()
    assert not op.exists(*SHOP)


@each_identity
def test_an_upgrade_keeps_the_children_and_writes_each_at_most_once(upgrade, identity):
    op = upgrade(identity)
    stored = contents(op)
    op.settle()
    assert {call.outcome for call in op.calls()} == {"success"}
    assert contents(op) == stored
    assert collections.Counter(write.name for write in op.writes()) <= collections.Counter(CHILDREN)


@each_identity
def test_an_upgrade_rewrites_only_the_children_that_lack_their_owners_kind(upgrade, identity):
    op = upgrade(identity)
    lacking = {name for name, child in op.children().items() if "opkit/owner-kind" not in child.annotations}
    op.settle()
    assert {write.name for write in op.writes()} == lacking
    assert {child.annotations.get("opkit/owner-kind") for child in op.children().values()} == {"Widget.example.com"}


@each_identity
def test_applied_children_follow_the_spec(upgrade, identity):
    op = upgrade(identity)
    op.modify(SHOP, {"spec": {"data": {"kept": "2", "dropped": None}}})
    op.settle()
    assert [child["data"] for child in op.list("configmaps")] == [{"kept": "2"}] * 2


@each_identity
def test_children_that_the_upgrade_drops_are_pruned(upgrade, identity):
    op = upgrade(identity)
    drop_children(op)
    # Without a name or an installation, the volume may be another operator's.
    assert set(op.children()) == ({"volume"} if identity == "default" else set())


@pytest.mark.parametrize(
    ("state", "identity"), [("installed", "hashed"), ("installed", "default"), ("named", "default")]
)
def test_another_operator_prunes_nothing(upgrade, state, identity):
    op = upgrade(state, identity)
    drop_children(op)
    assert set(op.children()) == CHILDREN


@each_identity
def test_children_and_the_anchor_are_deleted_with_their_owner(upgrade, identity):
    op = upgrade(identity)
    op.settle()
    delete_owner(op)
    assert not op.children()
    assert not op.list("controllerrevisions")


@pytest.mark.parametrize("remove", [drop_children, delete_owner])
def test_a_secret_that_a_user_has_provided_fails_the_runs_and_is_kept(upgrade, remove):
    op = upgrade("provided")
    stored = contents(op)
    op.advance(60)
    assert all(isinstance(call.error, opkit.AlreadyOwned) for call in op.calls())
    assert "Secret default/password" in str(op.calls()[-1].error)
    assert contents(op) == stored
    remove(op)
    assert contents(op) == {name: stored[name] for name in ("password", "volume")}


@pytest.mark.parametrize("remove", [drop_children, delete_owner])
def test_data_that_a_user_has_released_is_kept(upgrade, remove):
    op = upgrade("released")
    stored = contents(op)
    op.settle()
    remove(op)
    assert contents(op) == {name: stored[name] for name in ("password", "volume")}


def test_a_child_that_was_marked_as_obsolete_is_pruned(upgrade):
    op = upgrade("pruning")
    assert op.children()["applied"].labels != op.children()["workload"].labels
    op.settle()
    assert set(op.children()) == CHILDREN - {"applied"}


@pytest.mark.parametrize(("state", "kept"), [("deleting", set()), ("orphaning", CHILDREN)])
def test_a_deletion_in_progress_keeps_its_propagation_policy(upgrade, state, kept):
    op = upgrade(state)
    assert "orphan" not in op.get(*SHOP).metadata["finalizers"]  # so only the anchor shows the policy
    op.settle()
    assert not op.exists(*SHOP)
    assert not op.list("controllerrevisions")
    assert set(op.children()) == kept


def test_a_recreated_owner_adopts_its_orphans(upgrade, release):
    op = upgrade("orphaned")
    stored = contents(op)
    op.add(*SHOP, spec=SPEC)
    op.settle()
    assert contents(op) == stored
    delete_owner(op)
    # In the data of 0.2.0, these children do not name their owner, so nothing proves that they are the new owner's.
    unclaimed = {"applied", "workload"} if release.name == "0.2.0" else set()
    assert contents(op) == {name: stored[name] for name in unclaimed}
