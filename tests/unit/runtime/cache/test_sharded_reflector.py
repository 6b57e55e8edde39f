"""Test that the sharded reflector relists when it gains shards."""

import random

import pytest

from opkit._core.api.protocol import Mark
from opkit._core.timing.clock import LoopClock
from opkit._runtime.cache.shard_filter import ShardFilter
from opkit._runtime.cache.sharded_reflector import ShardedReflector
from opkit._runtime.cache.store import Store
from opkit.errors import ApiError
from opkit.settings import WatchSettings
from tests.unit.runtime.cache.test_reflector import FOR_EVER, SCOPE, Lasts, ScriptedCluster, listing


class Cluster(ScriptedCluster):
    """Record the scope of each watch."""

    def watch(self, scope, **options):
        self.scopes = [*getattr(self, "scopes", ()), scope]
        return super().watch(scope, **options)


@pytest.fixture
def start(loop):
    """Return a function that starts a reflector whose shards follow object names: `web-3` is in shard 3."""

    def run(*parts, wanted=()):
        cluster, store = Cluster(loop, *parts), Store()
        shard_filter = ShardFilter(16, lambda raw: int(raw["metadata"]["name"].partition("-")[2]), by_uid=False)
        shard_filter.has_primaries, shard_filter.wanted = True, frozenset(wanted)
        stream = ShardedReflector(
            SCOPE,
            shard_filter=shard_filter,
            store=store,
            evict=store.evict,
            cluster=cluster,
            clock=LoopClock(loop),
            random=random.Random(1),
            settings=WatchSettings(),
            sink=lambda batch: store.apply(None, batch),
        )
        cluster.task = loop.create_task(stream.run())
        loop.run_until(1)
        return cluster, stream, store

    return run


def want(loop, stream, *slots):
    def adjust():
        stream.shard_filter.wanted = frozenset(slots)
        stream.adjust()

    loop.call_soon(adjust)


ALL = listing("9", "web-1", "web-2", "web-3")


def test_replica_without_shards_lists_at_most_one_object(start):
    """The request checks that listing is permitted."""
    cluster, stream, store = start([*listing("9"), FOR_EVER])
    assert [scope.field_selector for scope in cluster.scopes] == ["metadata.name=nobody"]
    assert stream.statistics().listed and not stream.known and not len(store)


def test_gaining_shards_relists_but_losing_shards_does_not(start, loop):
    cluster, stream, store = start([*listing("9"), FOR_EVER], [*ALL, FOR_EVER])
    want(loop, stream, 1, 2)
    loop.run_until(2)
    assert set(store) == {"web-1", "web-2"} and stream.known == {1, 2}
    want(loop, stream, 1)
    loop.run_until(3)
    assert len(cluster.connections) == 2 and stream.known == {1}
    want(loop, stream, 1, 2)
    loop.run_until(4)
    assert cluster.connections == [(0, None), (1, None), (3, None)] and stream.known == {1, 2}
    assert cluster.cached == [False, False, False]


def test_shard_change_does_not_interrupt_a_list_in_progress(start, loop):
    cluster, stream, store = start([Mark.BEGIN_LIST, Lasts(10), *ALL[1:], FOR_EVER], [*ALL, FOR_EVER], wanted=[1])
    for slot in (2, 3):
        want(loop, stream, 1, slot)
        loop.run_until(slot)
    assert not stream.known
    loop.run_until(11)
    assert cluster.connections == [(0, None), (10, None)]
    assert stream.known == {1, 3} and {"web-1", "web-3"} <= set(store)


def test_shard_regained_during_a_list_is_listed_again(start, loop):
    cluster, stream, _ = start([Mark.BEGIN_LIST, Lasts(10), *ALL[1:], FOR_EVER], [*ALL, FOR_EVER], wanted=[1, 2])
    want(loop, stream, 1)
    want(loop, stream, 1, 2)
    loop.run_until(11)
    assert cluster.connections == [(0, None), (10, None)] and stream.known == {1, 2}


def test_repeated_list_failures_do_not_block_the_shard(start, loop):
    cluster, stream, _ = start([ApiError.of(403)], [Lasts(10), ApiError.of(403)], wanted=[1])
    assert len(cluster.connections) == 2 and not stream.known
    loop.run_until(20)
    assert stream.known == {1}


def test_broken_connection_resumes_without_a_relist(start, loop):
    cluster, _, _ = start([*ALL, Lasts(60)], [FOR_EVER], wanted=[1])
    loop.run_until(100)
    assert cluster.connections == [(0, None), (60, "9")]
