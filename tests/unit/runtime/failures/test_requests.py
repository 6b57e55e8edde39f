"""Test requeue delays and their independence of the wall clock."""

import re
import time
from pathlib import Path

import pytest

import opkit

PACKAGE = Path(opkit.__file__).parent


def test_ten_edits_leave_one_timer(webapps):

    async def reconcile():
        return opkit.success(requeue_after=2)

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    for size in range(10):
        op.modify(web, {"spec": {"size": size}})
        op.drain()
        assert len(op.scheduled(web)) == 1
    before = len(op.calls())
    op.advance(20)
    assert len(op.calls()) - before == 10


def test_spec_change_preempts_the_delay_of_a_failure(webapps):

    async def reconcile(spec):
        if spec["size"] == 1:
            return opkit.failure("not yet", requeue_after=60)
        return None

    op = webapps(reconcile)
    web = op.add("webapps", "shop", spec={"size": 1})
    op.advance(59)
    assert len(op.calls()) == 1
    op.modify(web, {"spec": {"size": 2}})
    op.drain()
    assert [call.outcome for call in op.calls()] == ["failure", "success"]
    op.advance(300)
    assert len(op.calls()) == 2


def test_wall_clock_jumps_do_not_affect_due_times(webapps, monkeypatch):

    async def reconcile():
        return opkit.success(requeue_after=10)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    for jump in (-3600, 3600):
        real = time.time
        monkeypatch.setattr(time, "time", lambda real=real, jump=jump: real() + jump)
        op.advance(10)
    assert len(op.calls()) == 3


@pytest.mark.full
def test_only_the_clock_module_reads_the_wall_clock():
    files = PACKAGE.rglob("*.py")
    found = [path.name for path in files if re.search(r"\btime\.time\(|datetime\.now\(|utcnow\(", path.read_text())]
    assert found == ["clock.py"]
