"""Test grouping failing objects by error."""

WORDS = ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot", "golf", "hotel"]


def test_only_the_fifty_most_frequent_errors_are_returned(seen):
    """An outage can cause hundreds of them, and the web UI polls every second."""
    status = seen()
    reasons = [f"{one} {other}" for one in WORDS for other in WORDS]
    for number, reason in enumerate([*reasons, reasons[-1]]):
        status.op.add("widgets", f"w{number}", spec={"fail": reason})
    status.op.drain()
    found = status.request("failures")["failures"]
    assert (len(found), found[0]["count"], found[0]["message"]) == (50, 2, "ValueError: hotel hotel")
    assert [one["name"] for one in found[0]["objects"]] == ["w63", "w64"]


def test_a_group_says_whether_its_messages_differ(seen):
    status = seen()
    for number, reason in enumerate(["HTTP 503", "HTTP 401", "HTTP 404", "no disk 1", "no disk 1"]):
        status.op.add("widgets", f"w{number}", spec={"fail": reason})
    status.op.drain()
    assert [(one["count"], one["varies"]) for one in status.request("failures")["failures"]] == [(3, True), (2, False)]
