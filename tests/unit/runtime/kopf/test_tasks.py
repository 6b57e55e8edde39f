"""Test that the tasks of hosted kopf handlers work again after kopf was stopped inside the process."""

import pytest

import opkit

FOLLOW = """
note("imported")
followers = {}

async def follow():
    while True:
        await asyncio.sleep(10)
        note("round")
"""

ON_START = "@kopf.on.resume(*THINGS)\n@kopf.on.create(*THINGS)\n"

# These start the task only once per process.
ONCE = {
    "reference": ON_START + "async def f(**_):\n    if not followers: followers[0] = asyncio.create_task(follow())",
    "flag": ON_START + "async def f(**_):\n    if not followers: followers[0] = bool(asyncio.create_task(follow()))",
    "daemon": """
        @kopf.daemon(*THINGS)
        async def f(stopped, **_):
            if not followers:
                followers[0] = asyncio.create_task(follow())
            await stopped.wait()
    """,
    "nested": """
        async def start():
            followers[0] = asyncio.create_task(follow())

        @kopf.on.event(*THINGS)
        async def f(**_):
            if not followers:
                await asyncio.create_task(start())
    """,
}

AGAIN = {
    "done": ON_START + "async def f(**_):\n    if not followers or followers[0].done():\n"
    "        followers[0] = asyncio.create_task(follow())",
    "memo": ON_START + "async def f(memo, **_):\n    if 't' not in memo: memo.t = asyncio.create_task(follow())",
    "stopped": "@kopf.daemon(*THINGS)\nasync def f(stopped, **_):\n    while not await stopped.wait(10): note('round')",
    "gather": "@kopf.daemon(*THINGS)\nasync def f(**_): await asyncio.gather(follow())",
    "group": "@kopf.daemon(*THINGS)\nasync def f(**_):\n"
    "    async with asyncio.TaskGroup() as g: g.create_task(follow())",
    "startup": "@kopf.on.startup()\nasync def f(**_): followers[0] = asyncio.create_task(follow())\n"
    "@kopf.on.create(*THINGS)\nasync def g(**_): await asyncio.create_task(asyncio.sleep(0))",
}


def lose_the_lease(op):
    op.lose_leadership()
    op.advance(30)
    op.gain_leadership()


def fail_a_watch(op):
    op.watch("things").error(500)


def rounds_in_a_minute(op, notes):
    before = notes().count("round")
    op.advance(60)
    return notes().count("round") - before


@pytest.mark.parametrize("disturb", [lose_the_lease, fail_a_watch])
@pytest.mark.parametrize("name", [*ONCE, *AGAIN])
@pytest.mark.full(keep=3)
def test_the_process_is_restarted_only_if_a_cancelled_task_does_not_return(event_injector, write, notes, name, disturb):
    op = event_injector(write(FOLLOW, (ONCE | AGAIN)[name]))
    op.add("things", "a")
    op.settle()
    disturb(op)
    op.settle()
    op.advance(0.5)
    assert rounds_in_a_minute(op, notes) == 6
    assert notes().count("imported") == (2 if name in ONCE else 1)


def test_a_standby_neither_exits_nor_runs_the_task(event_injector, write, notes):
    op = event_injector(write(FOLLOW, ONCE["reference"]))
    op.add("things", "a")
    op.lose_leadership()
    assert rounds_in_a_minute(op, notes) == 0 and notes() == ["imported"]
    op.gain_leadership()
    assert rounds_in_a_minute(op, notes) == 5


def test_a_replica_that_exits_for_its_tasks_is_restarted(replicas, write):
    settings = opkit.Settings(name="shop")
    settings.leader_election.mode = opkit.LeaderElectionMode.SINGLE
    group = replicas(write(FOLLOW, ONCE["reference"]), n=1, settings=settings)
    group.add("things", "a")
    group.settle()
    replica = group.leader
    first = replica.operator
    replica.cut(30)
    group.advance(120)
    assert replica.is_leader and replica.operator is not first
