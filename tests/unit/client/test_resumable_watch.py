"""Test how the watches of CRDs and namespaces reconnect."""

from opkit._client.resumable_watch import resumable_watch
from opkit.errors import ApiError
from tests.support.internals import VirtualLoop
from tests.unit.runtime.cache.test_reflector import SCOPE, ScriptedCluster, listing


def test_a_throttled_watch_resumes_when_the_server_asks():
    loop = VirtualLoop()
    busy = ApiError.of(429, retry_after=20)
    cluster = ScriptedCluster(loop, [*listing("5"), busy], [busy], [ApiError.of(410)])

    async def follow():
        async for _ in resumable_watch(cluster, SCOPE):
            pass

    task = loop.create_task(follow())
    loop.run_until(100)
    loop.close()
    assert task.exception().status == 410
    assert cluster.connections == [(0, None), (20, "5"), (40, "5")]
