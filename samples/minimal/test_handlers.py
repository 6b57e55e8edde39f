"""Test the minimal sample."""

from pathlib import Path

HANDLERS = Path(__file__).with_name("handlers.py")


def test_greets(event_injector):
    op = event_injector(HANDLERS)
    greeting = op.add("greetings", "first", spec={"name": "you"})
    op.drain()
    assert op.get(greeting).status["message"] == "Hello, you!"


def test_a_spec_change_triggers_a_run_and_a_label_does_not(event_injector):
    op = event_injector(HANDLERS)
    greeting = op.add("greetings", "first", spec={"name": "you"})
    op.drain()
    op.modify(greeting, {"spec": {"name": "them"}})
    op.modify(greeting, {"metadata": {"labels": {"a": "b"}}})
    op.drain()
    assert op.get(greeting).status["message"] == "Hello, them!"
    assert len(op.calls("greet")) == 2


def test_schema(event_injector):
    op = event_injector(HANDLERS)
    op.check_schema(HANDLERS.parent / "manifests/greeting.yaml")
