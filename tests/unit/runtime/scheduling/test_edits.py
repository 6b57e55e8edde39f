"""Test which changes of an object without a generation interrupt its backoff."""

import asyncio

import pytest

import opkit

EDITS = {
    "data": ("configmaps", lambda value: {"data": {"port": value}}),
    "label": ("nodes", lambda value: {"metadata": {"labels": {"port": value}}}),
    "annotation": ("configmaps", lambda value: {"metadata": {"annotations": {"port": value}}}),
    "spec": ("nodes", lambda value: {"spec": {"taints": [{"key": value, "effect": "NoSchedule"}]}}),
}


@pytest.fixture
def failing(start, registry):
    """Return a function that lets an object fail, with a long backoff, until it contains the word `correct`."""

    def fail(resource, duration=0, during_run=lambda op, runs: None):
        runs = []

        @opkit.reconcile(resource, retry=opkit.Retry(initial=3000, maximum=3000), registry=registry)
        async def reconcile(body):
            runs.append("correct" in str(dict(body)))
            during_run(op, runs)
            await asyncio.sleep(duration)
            assert runs[-1]

        op = start(registry)
        target = op.add(resource, "a")
        op.advance(30)
        return op, target, runs

    return fail


@pytest.mark.parametrize("part", EDITS)
@pytest.mark.full(keep=2)
def test_every_correction_runs_soon(failing, part):
    resource, edit = EDITS[part]
    op, target, runs = failing(resource)
    for value in [*(f"wrong{number}" for number in range(12)), "correct"]:
        before = len(runs)
        op.modify(target, edit(value))
        op.advance(7)
        assert len(runs) == before + 1
        op.advance(13)
    assert runs[-1]


def test_a_correction_during_a_failing_run_is_not_lost(failing):
    op, target, runs = failing("configmaps", duration=4)
    for value in ("wrong", "correct"):
        op.modify(target, {"data": {"port": value}})
        op.advance(2)
    op.advance(10)
    assert runs == [False, False, True]


@pytest.mark.parametrize(("part", "most_runs"), [("status", 2), ("annotation", 10)])
@pytest.mark.full(keep=2)
def test_heartbeats_neither_end_the_backoff_nor_hide_a_correction(failing, part, most_runs):
    op, node, runs = failing("nodes")
    for beat in map(str, range(40)):
        if part == "status":
            op.modify_status(node, {"nodeInfo": {"bootID": beat}})
        else:
            op.modify(node, {"metadata": {"annotations": {"beat": beat}}})
        op.advance(10)
    assert len(runs) <= most_runs
    op.modify(node, {"metadata": {"annotations": {"port": "correct"}}})
    op.advance(7)
    assert runs[-1]


@pytest.mark.full(keep=2)
def test_a_handlers_writes_through_another_client_back_off(failing):
    def write(op, runs):
        if not runs[-1]:
            op.modify(("configmaps", "a"), {"data": {"runs": str(len(runs))}})

    op, target, runs = failing("configmaps", during_run=write)
    op.advance(400)
    assert len(runs) == 8
    op.modify(target, {"data": {"port": "correct"}})
    op.advance(7)
    assert runs[-1]
