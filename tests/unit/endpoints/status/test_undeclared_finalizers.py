"""Test that the status API and its commands report finalizers in the operator's domain that have no handler."""

import pytest

import opkit
from opkit._cli.explain import _text_lines
from opkit._cli.status import status_sections
from opkit._core.config.settings import WatchStrategy
from tests.unit.endpoints.status.conftest import WIDGETS

pytestmark = pytest.mark.rule("8.14")

OLD = "example.com/old"


def counts(look):
    look.op.advance(1)  # the overview is cached for half a second
    found = look.ask("overview")["undeclared_finalizers"]
    return [(one["finalizer"], one["objects"], one["terminating"]) for one in found]


def test_objects_are_counted_until_the_finalizer_is_removed(seen):
    look = seen()
    first, second = (look.op.add("widgets", name, finalizers=[OLD, "other.io/theirs"]) for name in "ab")
    assert counts(look) == [(OLD, 2, 0)]
    look.op.delete(first)
    assert counts(look) == [(OLD, 2, 1)]
    look.op.modify(first, {"metadata": {"finalizers": None}})
    assert counts(look) == [(OLD, 1, 0)]
    look.op.modify(second, {"metadata": {"finalizers": None}})
    assert counts(look) == []


def test_status_and_explain_give_the_remedy(seen):
    look = seen()
    widget = look.op.add("widgets", "a", finalizers=[OLD])
    for verb in ("will wait", "waits"):
        look.op.advance(1)
        status = "\n".join(status_sections({**look.ask("overview"), "running": [], "failing": []}))
        explained = "\n".join(_text_lines(look.ask("explain", "widgets", "default", "a")))
        for text in (status, explained):
            assert f"default/a {verb} for the finalizer {OLD}" in text and f'name="{OLD}"' in text
        look.op.delete(widget)
    assert "idle" not in explained


@pytest.mark.parametrize("strategy", list(WatchStrategy))
def test_only_selected_objects_count(seen, strategy):
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.watch.strategy = strategy

    @opkit.reconcile(*WIDGETS, label_selector="a", registry=registry)
    def first(): ...

    @opkit.reconcile(*WIDGETS, label_selector="b", registry=registry)
    def second(): ...

    look = seen(registry, settings=settings)
    widget = look.op.add("widgets", "a", finalizers=[OLD])
    assert counts(look) == []
    for labels, count in [({"a": "", "b": ""}, 1), ({"a": None}, 1), ({"b": None}, 0)]:
        look.op.modify(widget, {"metadata": {"labels": labels}})
        assert counts(look) == [(OLD, 1, 0)] * count


def test_versions_share_their_declarations_and_one_count(seen, registry):
    @opkit.reconcile("example.com", "v2", "widgets", registry=registry)
    def newer(): ...

    @opkit.finalizer("example.com", "v2", "widgets", registry=registry)
    def clean_up(): ...

    look = seen()
    look.op.add(WIDGETS, "a", finalizers=[OLD])
    assert counts(look) == [(OLD, 1, 0)]


def test_a_standby_reports_them(seen):
    look = seen()
    look.op.lose_leadership()
    look.op.add("widgets", "a", finalizers=[OLD])
    assert counts(look) == [(OLD, 1, 0)]


def test_they_are_logged_at_startup(seen, caplog):
    look = seen()
    look.op.add("widgets", "a", finalizers=[OLD])
    look.op.drain()
    caplog.clear()
    look.op.restart()
    look.op.drain()
    assert caplog.text.count(f"will wait for the finalizer {OLD}") == 1
