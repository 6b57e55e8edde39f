"""What is wrong, with the objects that fail for it."""

WORDS = ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot", "golf", "hotel"]


def test_only_the_most_frequent_ways_are_told(seen):
    """An outage can have hundreds of them, and a page looks each second."""
    look = seen()
    reasons = [f"{one} {other}" for one in WORDS for other in WORDS]
    for number, reason in enumerate([*reasons, reasons[-1]]):
        look.op.add("widgets", f"w{number}", spec={"fail": reason})
    look.op.drain()
    found = look.ask("failures")["failures"]
    assert (len(found), found[0]["count"], found[0]["message"]) == (50, 2, "ValueError: hotel hotel")
    assert [one["name"] for one in found[0]["objects"]] == ["w63", "w64"]
