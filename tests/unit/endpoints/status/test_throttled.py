"""Test how `opkit status` shows throttled objects."""

import opkit
from opkit._cli.status import status_sections


def test_status_shows_how_many_objects_wait_and_for_how_long(seen):
    registry = opkit.Registry()
    delays = [60, 30]

    @opkit.reconcile("widgets.v1.example.com", registry=registry)
    async def reconcile():
        if delays:
            raise opkit.Throttled(delays.pop())

    def text():
        return "\n".join(status_sections({**status.request("overview"), "running": [], "failing": []}))

    status = seen(registry)
    status.op.add("widgets", "first", spec={})
    status.op.advance(40)
    assert "widgets is throttled by an external service: 1 object has waited for 40 s." in text()
    status.op.add("widgets", "second", spec={})
    status.op.advance(10)
    assert "2 objects have waited for up to 50 s." in text()
    status.op.advance(60)
    assert "is throttled" not in text()
