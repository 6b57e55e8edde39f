"""Test that the status API reports each fault of the shop fixture."""

import pytest

from tests.e2e.dashboard.shop import BROKEN, FORBIDDEN, FULL, HEALTHY, LABELLED, REFUSED, SILENT, WAITING
from tests.support.client import eventually


def test_failing_objects_report_the_dns_error(shop):
    failing = {place: row["message"] for place, row in shop.objects("failing").items()}
    assert failing.keys() == {REFUSED, *FULL}
    assert "billing.example.com" in failing[REFUSED]
    assert failing[FULL[0]] == failing[FULL[1]] != failing[REFUSED]


def test_hanging_reconcile_is_reported_as_running(shop):
    """The failing objects also run now and then, when they are retried."""
    eventually(lambda: shop.objects("running").keys() == {SILENT})
    assert shop.explain(SILENT)["controllers"][0]["since"] < shop.get("overview")["operator"]["time"]


def test_requeued_object_reports_when_it_is_due(shop):
    waiting = shop.objects("scheduled")[WAITING]
    assert waiting["triggers"] == ["REQUEUE"]
    assert 0 < waiting["due_in"] < 900


def test_label_change_is_reported_as_filtered_out(shop):
    # Earlier decisions concern the events of the operator's own writes, which are also filtered out.
    eventually(lambda: shop.explain(LABELLED)["decisions"][-1].get("by") == "default")
    refused = shop.explain(LABELLED)["decisions"][-1]
    assert (refused["what"], refused["type"], refused["accepted"]) == ("event", "UPDATED", False)


def test_forbidden_watch_is_reported_and_the_operator_stays_ready(shop):
    overview = shop.get("overview")
    (broken,) = (one for one in overview["streams"] if one["failures"])
    assert broken["stream"].startswith(BROKEN)
    assert FORBIDDEN in broken["problem"]
    assert overview["operator"]["ready"]


@pytest.mark.parametrize("place", HEALTHY)
def test_healthy_objects_only_wait_for_the_resync(shop, place):
    (row,) = shop.explain(place)["controllers"]
    assert (row["state"], row["triggers"], row["failing"]) == ("scheduled", ["RESYNC"], False)
