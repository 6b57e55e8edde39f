"""Test list and watch failures in a running operator."""

import pytest

import opkit


def test_change_missed_by_a_silent_watch_is_reconciled_once(webapps):

    async def reconcile(spec):
        return None

    op = webapps(reconcile)
    web = op.add("webapps", "shop", spec={"size": 1})
    op.settle()
    op.watch("webapps").silence()
    op.modify(web, {"spec": {"size": 2}})
    op.drain()
    assert len(op.calls()) == 1
    op.settle()
    assert len(op.calls()) == 2


def test_one_malformed_object_does_not_block_the_others(webapps):
    seen = []

    async def reconcile(name, spec):
        seen.append((name, spec["size"]))

    op = webapps(reconcile, opkit.Settings(retry=opkit.Retry(initial=10, jitter=0)))
    op.add("webapps", "one", spec={"size": 1})
    bad = op.add("webapps", "bad", spec="text")
    op.add("webapps", "two", spec={"size": 2})
    op.drain()
    assert seen == [("one", 1), ("two", 2)]
    assert [call.outcome for call in op.calls(ref=bad)] == ["failure"]
    op.modify(bad, {"spec": {"size": 3}})
    op.drain()
    assert seen[-1] == ("bad", 3)


@pytest.mark.rule("1.7")
def test_stale_body_from_a_lagging_server_is_reconciled(webapps):
    seen = []

    async def reconcile(meta):
        seen.append(meta["generation"])

    op = webapps(reconcile)
    web = op.add("webapps", "shop", spec={"size": 1})
    old = op.get(web)
    op.drain()
    op.modify(web, {"spec": {"size": 2}})
    op.drain()
    new = op.get(web)
    op.inject("MODIFIED", dict(old))
    assert seen == [1, 2, 1]
    op.inject("MODIFIED", dict(new))
    assert seen == [1, 2, 1, 2]
    op.modify(web, {"spec": {"size": 3}})
    op.drain()
    assert seen[-1] == 3


@pytest.mark.rule("11.4")
def test_changes_during_standby_are_reconciled_on_becoming_leader(webapps):
    seen = []

    async def reconcile(name):
        seen.append(name)

    op = webapps(reconcile)
    op.drain()
    op.lose_leadership()
    gone = op.add("webapps", "a")
    op.drain()
    op.delete(gone)
    op.add("webapps", "b")
    op.drain()
    assert not seen
    op.gain_leadership()
    op.settle()
    assert seen == ["b"]


@pytest.mark.rule("1.5")
def test_revoked_watch_permission_deletes_nothing(registry, event_injector):
    gone, seen = [], []

    @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
    async def reconcile(name):
        seen.append(name)

    @opkit.delete("example.com", "v1", "webapps", registry=registry)
    async def delete(name):
        gone.append(name)

    op = event_injector(registry)
    web = op.add("webapps", "shop")
    op.settle()
    op.fail("watch", "webapps").times(6, status=403)
    op.watch("webapps").error(403)
    op.add("webapps", "later")
    op.advance(10)
    assert op.trigger(web) and not gone
    op.settle()
    op.advance(300)
    assert not gone and "later" in seen
