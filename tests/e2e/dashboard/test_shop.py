"""The shop has the faults that it says it has, and the operator's API tells of each."""

import pytest

from tests.e2e.dashboard.shop import BROKEN, FORBIDDEN, FULL, HEALTHY, LABELLED, REFUSED, SILENT, WAITING
from tests.support.client import eventually


def test_who_fails_and_why(shop):
    """Three objects, each with the words of the DNS provider."""
    failing = {place: row["message"] for place, row in shop.objects("failing").items()}
    assert failing.keys() == {REFUSED, *FULL}
    assert "billing.example.com" in failing[REFUSED]
    assert failing[FULL[0]] == failing[FULL[1]] != failing[REFUSED]


def test_what_is_running_long(shop):
    """One run does not come to its end. The others that fail are tried now and then."""
    eventually(lambda: shop.objects("running").keys() == {SILENT})
    assert shop.explain(SILENT)["controllers"][0]["since"] < shop.get("overview")["operator"]["time"]


def test_when_an_object_is_due(shop):
    """It asked to be looked at again after a quarter of an hour, and nothing else will happen to it before."""
    waiting = shop.objects("scheduled")[WAITING]
    assert waiting["triggers"] == ["REQUEUE"]
    assert 0 < waiting["due_in"] < 900


def test_why_a_label_led_to_no_run(shop):
    """The last decision about the object is that its event was refused, and by whom."""
    # Before it are the echoes of the operator's own writes, which are refused, too.
    eventually(lambda: shop.explain(LABELLED)["decisions"][-1].get("by") == "default")
    refused = shop.explain(LABELLED)["decisions"][-1]
    assert (refused["what"], refused["type"], refused["accepted"]) == ("event", "UPDATED", False)


def test_which_stream_is_broken_and_why(shop):
    """One of four, with the words of the API server; and the operator is at work all the same."""
    overview = shop.get("overview")
    (broken,) = (one for one in overview["streams"] if one["failures"])
    assert broken["stream"].startswith(BROKEN)
    assert FORBIDDEN in broken["problem"]
    assert overview["operator"]["ready"]


@pytest.mark.parametrize("place", HEALTHY)
def test_the_others_are_well(shop, place):
    """Nothing is ahead of them but the resync."""
    (row,) = shop.explain(place)["controllers"]
    assert (row["state"], row["triggers"], row["failing"]) == ("scheduled", ["RESYNC"], False)
