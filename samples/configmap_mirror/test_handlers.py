"""Test the ConfigMap mirror in virtual time."""

from pathlib import Path

import pytest

HANDLERS = Path(__file__).with_name("handlers.py")
LABELS = {"mirror.example.com/enabled": "true"}
TARGETS = "mirror.example.com/namespaces"


@pytest.fixture
def op(event_injector):
    return event_injector(HANDLERS)


@pytest.fixture
def original(op):
    for name in ("one", "two"):
        op.add("namespaces", name)
    found = op.add("configmaps", "cm", labels=LABELS, annotations={TARGETS: "one,two"}, data={"a": "1"})
    op.settle()
    return found


def test_copies_into_the_named_namespaces(op, original):
    """The copies have the original's data, but not its labels."""
    for namespace in ("one", "two"):
        copy = op.get("configmaps", "cm", namespace)
        assert copy["data"] == {"a": "1"}
        assert "mirror.example.com/enabled" not in copy.labels


def test_follows_the_original(op, original):
    op.modify(original, {"data": {"a": "2"}})
    op.settle()
    assert op.get("configmaps", "cm", "two")["data"] == {"a": "2"}


def test_restores_edited_and_deleted_copies(op, original):
    op.modify(("configmaps", "cm", "one"), {"data": {"a": "edited"}})
    op.drain()
    assert op.get("configmaps", "cm", "one")["data"] == {"a": "1"}
    op.delete(("configmaps", "cm", "two"))
    op.drain()
    assert op.get("configmaps", "cm", "two")["data"] == {"a": "1"}


def test_removes_the_copy_from_an_unlisted_namespace(op, original):
    op.modify(original, {"metadata": {"annotations": {TARGETS: "one"}}})
    op.settle()
    assert op.exists("configmaps", "cm", "one")
    assert not op.exists("configmaps", "cm", "two")


def test_does_not_overwrite_an_unrelated_configmap(op):
    op.add("configmaps", "cm", "one", data={"theirs": "yes"})
    op.add("configmaps", "cm", labels=LABELS, annotations={TARGETS: "one"}, data={"a": "1"})
    op.settle()
    assert op.get("configmaps", "cm", "one")["data"] == {"theirs": "yes"}
    assert [event["reason"] for event in op.list("events")] == ["NotMirrored"]


def test_waits_for_a_namespace(op):
    op.add("configmaps", "cm", labels=LABELS, annotations={TARGETS: "late"}, data={"a": "1"})
    op.drain()
    op.add("namespaces", "late")
    op.advance(60)
    assert op.exists("configmaps", "cm", "late")


def test_deleting_the_original_deletes_the_copies(op, original):
    op.delete(original)
    op.settle()
    assert op.list("configmaps") == []


def test_removing_the_label_deletes_the_copies_and_the_finalizer(op, original):
    op.modify(original, {"metadata": {"labels": {"mirror.example.com/enabled": None}}})
    op.settle()
    assert [body.namespace for body in op.list("configmaps")] == ["default"]
    assert not op.get(original).metadata.get("finalizers")
