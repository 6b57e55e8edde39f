"""Test `opkit queue`, which shows the contents of a shared queue."""

import asyncio
import json

import pytest
from click.testing import CliRunner

from opkit import Trigger
from opkit._cli import main
from opkit.shared_queue import from_url
from opkit.testing._conformance.backends import AUDIT, HOUR, WEB, entry
from tests.e2e.shared_queue.redis_server import redis_server


async def fill(url):
    backend = from_url(url)
    await backend.open()
    lost = entry("lost", -60.0, name="lost", expirations=1)
    later = entry("later", HOUR, name="later", triggers={Trigger.RETRY}, attempt=3)
    await backend.put([lost, later, entry("old", controller=AUDIT, name="old", namespace=None)])
    await backend.take("webapps.example.com", AUDIT, 1, holder="pod-1_0a", hold=HOUR)
    await backend.put([entry("old", controller=AUDIT, name="old", namespace=None)])
    await backend.close()


@pytest.fixture
def queue_command(tmp_path):
    with redis_server(tmp_path) as server:
        asyncio.run(fill(server.url))

        def queue_command(*arguments):
            result = CliRunner().invoke(main, ["queue", *arguments], env={"OPKIT_QUEUE": server.url})
            assert result.exit_code == 0, result.output
            return result.stdout

        yield queue_command


def test_output_shows_waiting_and_claimed_entries(queue_command):
    text = queue_command()
    rows = [" ".join(line.split()) for line in text.splitlines()]
    assert "webapps.example.com web 1 1 0" in rows
    assert "webapps.example.com audit 1 0 1" in rows
    assert "webapps old audit claimed by pod-1_0a 1 MODIFIED" in rows
    assert "webapps default/lost web due for 1 min 1 MODIFIED; 1 claim expired" in rows
    assert any(row.startswith("webapps default/later web in ") and row.endswith(" 3 RETRY") for row in rows)


def test_entries_can_be_filtered_by_resource_name_and_namespace(queue_command):
    (later,) = json.loads(queue_command("webapps", "later", "-n", "other,default", "-o", "json"))["entries"]
    assert (later["uid"], later["attempt"], later["holder"]) == ("later", 3, None)
    assert 3500 < later["due_in"] <= 3600
    assert "Use --limit to list more." in queue_command("webapps.example.com", "--limit", "1")
    assert json.loads(queue_command("deployments", "-o", "json")) == {"controllers": [], "entries": []}
    assert queue_command("deployments") == "The queue is empty.\n"


def test_forget_deletes_a_controllers_unclaimed_entries(queue_command):
    found = json.loads(queue_command("--forget", AUDIT, "-o", "json"))
    assert [(one["name"], one["holder"]) for one in found["entries"]] == [
        ("old", "pod-1_0a"),
        ("lost", None),
        ("later", None),
    ]


def test_forget_respects_the_filters(queue_command):

    def left():
        return sorted(
            one["name"] for one in json.loads(queue_command("-o", "json"))["entries"] if one["holder"] is None
        )

    before = left()
    queue_command("deployments", "--forget", WEB)
    queue_command("webapps", "-n", "elsewhere", "--forget", WEB)
    assert left() == before
    queue_command("webapps", "lost", "--forget", WEB)
    assert left() == [name for name in before if name != "lost"]


def test_missing_queue_url_is_a_usage_error():
    result = CliRunner().invoke(main, ["queue"], env={"OPKIT_QUEUE": ""})
    assert result.exit_code == 2
    assert "pass --queue URL or set OPKIT_QUEUE" in result.output
