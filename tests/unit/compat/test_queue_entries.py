"""Check the JSON of queue entries, which PostgreSQL and Redis share. The e2e tier checks their tables and keys."""

import json

import pytest

from opkit._sharedqueue.backends.encoding import from_text, to_text
from opkit.shared_queue import EntryKey
from tests.compat import each_release_with, read_json
from tests.compat.queues import CONTROLLER, RESOURCE, describe


@each_release_with("redis.json")
def test_entries_are_read_and_written_as_by_the_release(release):
    stored = read_json(release / "redis.json")
    rows = [command[2:] for command in stored["commands"] if ":entries:" in command[1]]
    assert rows
    for uid, value in rows:
        priority, since, due, text = value.split(" ", 3)
        entry = from_text(text, EntryKey(RESOURCE, CONTROLLER, uid), (int(due) - int(since)) / 1e6, 0)
        assert describe(entry, int(since) / 1e6) == pytest.approx(stored["entries"][f"{entry.name}/"], abs=5)
        assert entry.priority == int(priority)
        # Old workers ignore additional fields.
        assert json.loads(text).items() <= json.loads(to_text(entry, 0)).items()
