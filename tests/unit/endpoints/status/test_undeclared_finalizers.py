"""Test that the status API and its commands report finalizers in the operator's domain that have no handler."""

import pytest

import opkit
from opkit import WatchStrategy
from opkit._cli.explain import _text_lines
from opkit._cli.status import status_sections
from tests.unit.endpoints.status.conftest import WIDGETS

pytestmark = pytest.mark.rule("8.14")

OLD = "example.com/old"


def counts(status):
    status.op.advance(1)  # the overview is cached for half a second
    found = status.request("overview")["undeclared_finalizers"]
    return [(one["finalizer"], one["objects"], one["terminating"]) for one in found]


def test_objects_are_counted_until_the_finalizer_is_removed(seen):
    status = seen()
    first, second = (status.op.add("widgets", name, finalizers=[OLD, "other.io/theirs"]) for name in "ab")
    assert counts(status) == [(OLD, 2, 0)]
    status.op.delete(first)
    assert counts(status) == [(OLD, 2, 1)]
    status.op.modify(first, {"metadata": {"finalizers": None}})
    assert counts(status) == [(OLD, 1, 0)]
    status.op.modify(second, {"metadata": {"finalizers": None}})
    assert counts(status) == []


def test_status_and_explain_give_the_remedy(seen):
    status = seen()
    widget = status.op.add("widgets", "a", finalizers=[OLD])
    for verb in ("will wait", "waits"):
        status.op.advance(1)
        overview = "\n".join(status_sections({**status.request("overview"), "running": [], "failing": []}))
        explained = "\n".join(_text_lines(status.request("explain", "widgets", "default", "a")))
        for text in (overview, explained):
            assert f"default/a {verb} for the finalizer {OLD}" in text and f'name="{OLD}"' in text
        status.op.delete(widget)
    assert "idle" not in explained


@pytest.mark.parametrize("strategy", list(WatchStrategy))
def test_only_selected_objects_count(seen, strategy):
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.watch.strategy = strategy

    @opkit.reconcile(*WIDGETS, label_selector="a", registry=registry)
    def first(): ...

    @opkit.reconcile(*WIDGETS, label_selector="b", registry=registry)
    def second(): ...

    status = seen(registry, settings=settings)
    widget = status.op.add("widgets", "a", finalizers=[OLD])
    assert counts(status) == []
    for labels, count in [({"a": "", "b": ""}, 1), ({"a": None}, 1), ({"b": None}, 0)]:
        status.op.modify(widget, {"metadata": {"labels": labels}})
        assert counts(status) == [(OLD, 1, 0)] * count


def test_versions_share_their_declarations_and_one_count(seen, registry):
    @opkit.reconcile("example.com", "v2", "widgets", registry=registry)
    def newer(): ...

    @opkit.finalizer("example.com", "v2", "widgets", registry=registry)
    def clean_up(): ...

    status = seen()
    status.op.add(WIDGETS, "a", finalizers=[OLD])
    assert counts(status) == [(OLD, 1, 0)]


def test_a_standby_reports_them(seen):
    status = seen()
    status.op.lose_leadership()
    status.op.add("widgets", "a", finalizers=[OLD])
    assert counts(status) == [(OLD, 1, 0)]


def test_they_are_logged_at_startup(seen, caplog):
    status = seen()
    status.op.add("widgets", "a", finalizers=[OLD])
    status.op.drain()
    caplog.clear()
    status.op.restart()
    status.op.drain()
    assert caplog.text.count(f"will wait for the finalizer {OLD}") == 1
