"""Test the ConfigMap mirror in virtual time."""

import contextlib
from pathlib import Path

import pytest

HANDLERS = Path(__file__).with_name("handlers.py")
LABELS = {"mirror.example.com/enabled": "true"}
TARGETS = "mirror.example.com/namespaces"
CONSENT = {"mirror.example.com/accept-from": "default, red"}


@pytest.fixture
def op(event_injector):
    return event_injector(HANDLERS)


@pytest.fixture
def original(op):
    for name in ("one", "two"):
        op.add("namespaces", name, annotations=CONSENT)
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


@pytest.mark.parametrize("is_copy", [False, True], ids=["plain", "another team's copy"])
def test_a_taken_name_and_a_missing_namespace_block_no_other_copy(op, original, is_copy):
    op.add("namespaces", "blue", annotations=CONSENT)
    if is_copy:
        op.add("configmaps", "cm", "red", labels=LABELS, annotations={TARGETS: "blue"}, data={"a": "theirs"})
    else:
        op.add("configmaps", "cm", "blue", data={"a": "theirs"})
    op.settle()
    theirs = op.get("configmaps", "cm", "blue")
    op.modify(original, {"metadata": {"annotations": {TARGETS: "absent,blue,two"}}, "data": {"a": "2"}})
    op.advance(10)
    assert op.get("configmaps", "cm", "two")["data"] == {"a": "2"}
    assert not op.exists("configmaps", "cm", "one")
    assert {event["reason"] for event in op.list("events")} == {"NotMirrored", "ReconcileFailed"}
    op.delete(original)
    op.settle()
    assert op.get("configmaps", "cm", "blue") == theirs


@pytest.mark.parametrize("target", ["kube-system", "one", "not/a name"])
def test_writes_nothing_without_consent(op, original, target):
    op.add("configmaps", "unwanted", "green", labels=LABELS, annotations={TARGETS: target})
    op.settle()
    assert [body.namespace for body in op.list("configmaps") if body.name == "unwanted"] == ["green"]
    assert {event["reason"] for event in op.list("events", "green")} == {"NotMirrored"}


def test_a_copy_exists_only_while_its_namespace_consents(op, original):
    op.modify(("namespaces", "two"), {"metadata": {"annotations": None}})
    op.settle()
    assert copies(op) == {"one": {"a": "1"}}
    op.modify(("namespaces", "two"), {"metadata": {"annotations": CONSENT}})
    op.settle()
    assert copies(op) == {"one": {"a": "1"}, "two": {"a": "1"}}


def test_leaves_a_config_map_without_the_label_alone(op, original):
    plain = op.get(op.add("configmaps", "plain", annotations={TARGETS: "one"}))
    op.settle()
    assert [body for body in op.list("configmaps") if body.name == "plain"] == [plain]


def test_waits_for_a_namespace(op):
    op.add("configmaps", "cm", labels=LABELS, annotations={TARGETS: "late"}, data={"a": "1"})
    op.drain()
    op.add("namespaces", "late", annotations=CONSENT)
    op.advance(60)
    assert op.exists("configmaps", "cm", "late")


def test_deleting_the_original_deletes_the_copies(op, original):
    op.delete(original)
    op.settle()
    assert op.list("configmaps") == []


def test_an_orphan_deletion_keeps_the_copies(op, original):
    op.checkpoint()  # an operator that is behind has made no copies to keep
    op.delete(original, propagation="orphan")
    op.settle()
    assert not op.exists(original)
    assert copies(op) == {"one": {"a": "1"}, "two": {"a": "1"}}


def test_removing_the_label_deletes_the_copies_and_the_finalizer(op, original):
    op.modify(original, {"metadata": {"labels": {"mirror.example.com/enabled": None}}})
    op.settle()
    assert [body.namespace for body in op.list("configmaps")] == ["default"]
    assert not op.get(original).metadata.get("finalizers")


@contextlib.contextmanager
def stopped(op):
    with op.burst():
        yield
        op.restart(kill=True)
    op.settle()


def restore(op, *namespaces):
    """Lose the ConfigMaps of these namespaces without a cleanup, and create them from a backup in that order."""
    backup = [op.get("configmaps", "cm", namespace) for namespace in namespaces]
    for namespace in namespaces:
        op.modify(("configmaps", "cm", namespace), {"metadata": {"finalizers": None}})
        op.delete(("configmaps", "cm", namespace))
    kept = ("name", "namespace", "labels", "annotations", "finalizers")
    for saved in backup:
        op.add({**saved, "metadata": {key: value for key, value in saved.metadata.items() if key in kept}})


def copies(op):
    return {body.namespace: body["data"] for body in op.list("configmaps") if body.namespace != "default"}


ORIGINAL = ("configmaps", "cm", "default")

# Each patch of the original, with the copies that it leaves. `None` deletes the original.
EDITS = [
    pytest.param({"data": {"a": None, "b": "2"}}, {"one": {"b": "2"}, "two": {"b": "2"}}, id="change"),
    pytest.param({"metadata": {"annotations": {TARGETS: "one"}}}, {"one": {"a": "1"}}, id="shorter list"),
    pytest.param({"metadata": {"labels": None}}, {}, id="no label"),
    pytest.param(None, {}, id="deletion"),
]


def edit(op, patch):
    if patch is None:
        op.delete(ORIGINAL)
    else:
        op.modify(ORIGINAL, patch)


def check_result(op, expected):
    assert copies(op) == expected
    assert expected or not any(body.metadata.get("finalizers") for body in op.list("configmaps"))


@pytest.mark.parametrize(("patch", "expected"), EDITS)
@pytest.mark.parametrize("order", ["default one two", "one two default", "default"])
def test_copies_follow_a_restored_original(op, original, order, patch, expected):
    with stopped(op):
        restore(op, *order.split())
    edit(op, patch)
    op.settle()
    check_result(op, expected)


@pytest.mark.parametrize(("patch", "expected"), EDITS)
def test_copies_follow_an_edit_while_the_operator_is_down(op, original, patch, expected):
    with stopped(op):
        edit(op, patch)
    check_result(op, expected)
