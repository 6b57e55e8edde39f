"""Test the ownership rule as tables."""

import dataclasses
import itertools

import pytest

from opkit._runtime.children.rules.decisions import (
    ChildOptions,
    PruneAction,
    PruneContext,
    WriteAction,
    decide_prune,
    decide_write,
)
from opkit._runtime.children.rules.marks import Marks, Relation

OWNER = Relation.OWNER
OWNED = Marks(controller=OWNER, has_reference=True, synced_for=OWNER, group="g")
STATES = {
    "owned": OWNED,
    "unmarked": Marks(),
    "applied-unowned": Marks(is_applied_without_marks=True),
    "controlled": Marks(controller=Relation.OTHER),
    "orphan": Marks(synced_for=Relation.PREDECESSOR),
    "others-orphan": Marks(synced_for=Relation.OTHER),
    "same-name-orphan": Marks(synced_for=Relation.OTHER, is_from_other_namespace=True),
    "old-reference": Marks(controller=Relation.PREDECESSOR),
    "reference-removed": Marks(synced_for=OWNER),
    "restored-alone": Marks(synced_for=OWNER, is_restored=True),
    "released": Marks(synced_for=Relation.PREDECESSOR, keep="released"),
    "others-released": Marks(synced_for=Relation.OTHER, keep="released"),
    "annotated": dataclasses.replace(OWNED, keep="true"),
    "retained": Marks(controller=OWNER, synced_for=OWNER, keep="retained"),
}
# Each has a child's options, and whether the owner is terminating.
COLUMNS = {
    "ordinary": (ChildOptions("g"), False),
    "data": (ChildOptions("g", holds_data=True), False),
    "adopt": (ChildOptions("g", holds_data=True, adopt=True), False),
    "strict": (ChildOptions("g", adopt=False), False),
    "retain": (ChildOptions("g", is_create_only=True, is_retained=True), False),
    "apply": (ChildOptions(), False),
    "finalizer": (ChildOptions("g"), True),
}
WRITES = """
                   ordinary  data     adopt    strict   retain   apply    finalizer
owned              OWN       OWN      OWN      OWN      RETAIN   OWN      OWN
unmarked           REJECT    REJECT   ADOPT    REJECT   REJECT   REJECT   REJECT
applied-unowned    USE       USE      ADOPT    REJECT   USE      USE      USE
controlled         REJECT    REJECT   REJECT   REJECT   REJECT   REJECT   REJECT
orphan             ADOPT     ADOPT    ADOPT    ADOPT    RETAIN   ADOPT    ORPHAN
others-orphan      REJECT    REJECT   ADOPT    REJECT   REJECT   REJECT   REJECT
same-name-orphan   REJECT    REJECT   ADOPT    REJECT   REJECT   REJECT   REJECT
old-reference      ADOPT     ADOPT    ADOPT    ADOPT    RETAIN   ADOPT    ADOPT
reference-removed  RELEASE   RELEASE  ADOPT    RELEASE  RELEASE  RELEASE  ORPHAN
restored-alone     ADOPT     ADOPT    ADOPT    ADOPT    RETAIN   ADOPT    ORPHAN
released           RELEASE   RELEASE  ADOPT    RELEASE  RELEASE  RELEASE  RELEASE
others-released    REJECT    REJECT   ADOPT    REJECT   REJECT   REJECT   REJECT
annotated          RELEASE   RELEASE  RELEASE  RELEASE  RELEASE  RELEASE  RELEASE
retained           ADOPT     ADOPT    ADOPT    ADOPT    RETAIN   RELEASE  RELEASE
"""
HEADER, *ROWS = (line.split() for line in WRITES.strip().splitlines())


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("row", ROWS, ids=lambda row: row[0])
def test_a_listed_object(row):
    state, *actions = row
    assert [decide_write(STATES[state], *COLUMNS[column]).name for column in HEADER] == actions


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("adopt", [None, True, False])
@pytest.mark.parametrize(
    ("synced_for", "is_terminating", "action"),
    [
        (OWNER, True, "OWN"),
        (Relation.PREDECESSOR, False, "ADOPT"),
        (Relation.PREDECESSOR, True, "REJECT"),
        (Relation.OTHER, False, "REJECT"),
        (Relation.NONE, False, "REJECT"),
    ],
)
def test_a_listed_object_in_another_namespace(adopt, synced_for, is_terminating, action):
    marks = Marks(synced_for=synced_for, is_from_other_namespace=True)
    assert decide_write(marks, ChildOptions("g", adopt, is_cross_namespace=True), is_terminating).name == action


@pytest.mark.rule("7.29")
def test_nothing_is_adopted_before_the_owner_is_read():
    for marks, (options, _) in itertools.product(STATES.values(), COLUMNS.values()):
        assert decide_write(marks, options) is not WriteAction.ADOPT


@pytest.mark.rule("13.15")
@pytest.mark.parametrize(
    ("marks", "context", "action"),
    [
        ({}, {}, "DELETE"),
        ({"group": "other"}, {}, "IGNORE"),
        ({"controller": Relation.PREDECESSOR}, {}, "IGNORE"),
        ({"synced_for": Relation.NONE}, {}, "IGNORE"),
        ({}, {"other_controllers": ["opkit/other"]}, "IGNORE"),
        ({"keep": "retained", "has_reference": False}, {}, "IGNORE"),
        ({"keep": "true", "group": "other"}, {}, "RELEASE"),
        ({"installation": "a"}, {"is_referred_to": True}, "RELEASE"),
        ({"installation": "a"}, {"installation": "b"}, "REPORT_INSTALLATION"),
        ({"installation": "a"}, {"installation": "a", "may_be_shared": True}, "DELETE"),
        ({"is_restored": True}, {}, "REPORT_RESTORED"),
        ({}, {"is_referred_to": True}, "RELEASE"),
        ({}, {"may_be_shared": True}, "RELABEL"),
        ({}, {"may_be_shared": True, "is_only_operator": True}, "DELETE"),
        ({}, {"may_be_shared": True, "is_only_operator": True, "holds_data": True}, "DELETE"),
        ({}, {"is_exempt": True}, "IGNORE"),
        ({}, {"may_be_shared": True, "holds_data": True}, "REPORT_SHARED_NAME"),
        ({}, {"may_be_shared": True, "holds_data": True, "is_referred_to": True}, "RELEASE"),
        ({"has_second_owner": True}, {}, "ORPHAN"),
        ({}, {"is_orphan_deletion": True}, "ORPHAN"),
    ],
    ids=str,
)
def test_an_unlisted_object(marks, context, action):
    assert decide_prune(dataclasses.replace(OWNED, **marks), PruneContext("g", **context)) is PruneAction[action]
