"""Test that an object's history shows its reconciles' writes to other objects."""

import pytest

import opkit
from opkit._client.injected.writes import parse_write
from opkit._endpoints.status.feed import new_entries
from tests.unit.endpoints.status.conftest import WIDGETS


def config_map(**meta):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": {"key": "s3cret"}}


@pytest.fixture
def start(seen):
    """Return a function that runs a handler for one widget."""

    def run(handler):
        registry = opkit.Registry()
        opkit.reconcile(*WIDGETS, owns=[("v1", "configmaps")], registry=registry)(handler)
        status = seen(registry)
        status.op.add("widgets", "a")
        return status

    return run


def explained(status):
    status.op.drain()
    return status.request("explain", "widgets", None, "a")


def lines(status, tone="write"):
    """Return the lines of the history that have this tone, or all lines for `None`."""
    history = explained(status)["told"]  # the released name of this JSON field
    return [line["text"] for line in history if tone in (None, line["tone"])]


def test_writes_to_other_objects_are_named_without_their_bodies(start):
    async def reconcile(cluster, event, name):
        await cluster.apply(config_map(name="shop"))
        await cluster.delete(("v1", "configmaps"), "shop")
        await cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "other"}})
        await cluster.patch(WIDGETS, name, "default", {"metadata": {"labels": {"seen": "yes"}}})
        event("Done", "done")

    status = start(reconcile)
    assert lines(status) == [
        "Applied ConfigMap default/shop",
        "Deleted ConfigMap default/shop",
        "Created Namespace other",
        "Patch of widgets.v1.example.com was sent",
    ]
    (entry,) = [one for one in explained(status)["decisions"] if one["what"] == "writes"]
    assert entry["writes"][0] == {
        "verb": "apply",
        "kind": "ConfigMap",
        "namespace": "default",
        "name": "shop",
        "subresource": None,
        "confirmed": True,
    }
    assert "s3cret" not in str(explained(status))


def test_many_children_leave_the_rest_of_the_history_and_deletions_visible(start):
    async def reconcile(spec, body, cluster, secondary):
        wanted = [f"c{number}" for number in range(spec.get("size", 200))]
        for name in wanted:
            await cluster.apply(config_map(name=name), owner=body)
        for child in secondary("configmaps"):
            if child.meta["name"] not in wanted:
                await cluster.delete(("v1", "configmaps"), child.meta["name"])

    status = start(reconcile)
    assert lines(status)[9:] == ["Applied ConfigMap default/c9", "And 190 more writes to other objects"]
    status.op.modify(("widgets", "a"), {"spec": {"size": 198}})
    assert {"Deleted ConfigMap default/c198", "Deleted ConfigMap default/c199"} <= set(lines(status))
    status.op.modify(("widgets", "a"), {"spec": {"size": 1}})
    assert "And 177 more writes to other objects, including 177 deletions" in lines(status)
    history = lines(status, tone=None)
    assert history[0] == "Object first seen: reconcile queued"
    assert any("and 194 more changed" in text for text in history)


@pytest.mark.rule("7.25")
def test_skipped_applies_share_one_line(start):
    async def reconcile(spec, body, cluster):
        for number in range(spec.get("size", 1)):
            await cluster.apply(config_map(name=f"c{number}"), owner=body)

    status = start(reconcile)
    status.op.drain()
    status.op.modify(("widgets", "a"), {"spec": {"size": 12}})
    assert "Skipped 1 apply that would change nothing: ConfigMap default/c0" in lines(status, tone="ignored")
    status.op.trigger(("widgets", "a"))
    names = ", ".join(f"ConfigMap default/c{number}" for number in range(10))
    assert f"Skipped 12 applies that would change nothing: {names} and 2 more" in lines(status, tone="ignored")
    assert "s3cret" not in str(explained(status))


def test_repeated_writes_are_counted_and_a_lost_response_is_marked(start):
    async def reconcile(cluster):
        await cluster.apply(config_map(name="shop"))

    status = start(reconcile)
    for _ in range(3):
        status.op.drain()
        status.op.trigger(("widgets", "a"))
    assert lines(status) == ["Applied ConfigMap default/shop", "Applied ConfigMap default/shop (3 more times)"]
    status.op.fail("patch", "configmaps").reply_lost()
    status.op.trigger(("widgets", "a"))
    assert lines(status)[-1] == "Tried to apply ConfigMap default/shop; the outcome is unknown"


def test_write_of_an_injected_client_is_shown_on_one_line(start):
    async def reconcile():
        write = parse_write("http://server", "POST", "http://server/api/v1/namespaces/default/secrets", None)
        write.confirm('{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a\\nb", "uid": "1"}}')
        status.operator._on_client_write(write)

    status = start(reconcile)
    assert lines(status) == ["Created Secret default/a b"]


def test_stream_sends_only_the_group_that_has_grown():
    event, request = {"at": 1, "what": "event"}, {"at": 3, "what": "request"}
    grown = {"at": 4, "what": "writes"}
    assert new_entries([event, {"at": 2, "what": "writes"}, request], [event, request, grown]) == [grown]
