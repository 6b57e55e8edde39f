"""Test edits through the shortcuts of a body."""

import copy
import operator
import pickle

import pytest
import yaml

import opkit
from opkit import Body

SHORTCUTS = ["spec", "status", "labels", "annotations", "meta.labels", "metadata.annotations", "metadata"]
BODIES = [
    {},
    {"metadata": {"name": "a"}},
    {"metadata": {"labels": None, "annotations": None}, "spec": None, "status": None},
    {"metadata": {"labels": {}, "annotations": {}}, "spec": {}, "status": {}},
]
EDITS = [
    lambda one: operator.setitem(one, "a", "b"),
    lambda one: operator.ior(one, {"a": "b"}),
    lambda one: one.update(a="b"),
    lambda one: one.setdefault("a", "b"),
]


@pytest.mark.parametrize("shortcut", SHORTCUTS)
@pytest.mark.parametrize("raw", BODIES)
def test_an_edit_changes_the_body_and_a_read_does_not(raw, shortcut):
    read = operator.attrgetter(shortcut)
    for edit in EDITS:
        body = Body(copy.deepcopy(raw))
        read(body).update({})
        assert body == raw
        edit(read(body))
        assert read(Body.of(body))["a"] == "b"


def test_edits_to_empty_arguments_reach_the_body(event_injector):
    registry, bodies = opkit.Registry(), []

    @opkit.reconcile("example.com", "v1", "widgets", registry=registry)
    async def reconcile(spec, status, labels, body):
        spec["a"] = status["a"] = labels["a"] = "b"
        bodies.append(body)

    op = event_injector(registry)
    op.add("widgets", "one", spec={})
    op.drain()
    (body,) = bodies
    assert body["spec"] == body["status"] == body["metadata"]["labels"] == {"a": "b"}


def test_two_references_to_an_absent_map_share_their_edits():
    body = Body.of({})
    one, other = body.labels, body.meta.labels
    one["a"], other["b"] = "1", "2"
    del other["a"]
    assert body == {"metadata": {"labels": {"b": "2"}}}


def test_an_edit_keeps_a_map_that_was_created_after_the_read():
    body = Body()
    spec = body.spec
    body["spec"] = {"a": 1}
    spec["b"] = 2
    assert body == {"spec": {"a": 1, "b": 2}}


@pytest.mark.parametrize("copied", [dict.copy, copy.copy, copy.deepcopy, lambda one: pickle.loads(pickle.dumps(one))])
def test_a_copy_of_an_absent_map_is_independent(copied):
    body = Body()
    copied(body.spec)["a"] = 1
    assert body == {}


def test_an_absent_map_can_be_dumped_as_yaml():
    assert yaml.safe_dump(Body().labels) == yaml.dump(Body().spec) == "{}\n"
