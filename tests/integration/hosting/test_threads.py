"""Test how kopf handlers in real threads end, on a signal and when the Lease is lost."""

import signal

import pytest

from tests.integration.hosting.conftest import ELECTED, LEASES, WIDGETS
from tests.support.client import eventually

TIMES = """
@opkit.startup()
def times(settings):
    election = settings.leader_election
    election.lease_duration, election.renew_deadline, election.retry_period = 3, 2, 0.5
    settings.shutdown.grace = 1
"""

BLOCKING = {
    "handler": "@kopf.on.create(*WIDGETS)\ndef work(**_):\n    say('begun')\n    time.sleep(600)",
    "daemon": "@kopf.daemon(*WIDGETS)\ndef work(**_):\n    say('begun')\n    time.sleep(600)",
    "subhandler": """
@kopf.on.create(*WIDGETS)
async def work(**_):
    @kopf.subhandler(id="part")
    def part(**_):
        say("begun")
        time.sleep(600)
""",
}


def holder(api):
    return api.get(f"{LEASES}/shop").body["spec"].get("holderIdentity")


@pytest.mark.parametrize("kind", BLOCKING)
@pytest.mark.full(keep=1)
def test_the_lease_is_kept_while_a_thread_runs_at_exit(api, start, kind):
    operator = start(TIMES + BLOCKING[kind], *ELECTED)
    operator.wait("<begun>")
    assert operator.stop() == 0
    assert "the kopf handler work on default/w1 is still running in a thread" in operator.output
    assert holder(api)


@pytest.mark.full
def test_the_process_exits_if_a_thread_outlives_the_lease(api, start):
    operator = start(TIMES + BLOCKING["handler"], *ELECTED)
    operator.wait("<begun>")
    api.patch(f"{LEASES}/shop", {"spec": {"holderIdentity": "another", "leaseDurationSeconds": 600}}).ok()
    assert operator.exit_status() == 70
    assert "the kopf handler work on default/w1 is still running, but another process" in operator.output


@pytest.mark.full
def test_calls_that_wait_for_a_thread_do_not_start_after_a_signal_and_none_is_repeated(api, start):
    source = """
@kopf.on.startup()
def configure(settings, **_):
    settings.execution.max_workers = 1

@kopf.on.create(*WIDGETS)
def created(name, **_):
    say(f"create {name}")
    while not os.path.exists("go"):
        time.sleep(0.02)
    return "done"
"""
    for name in ("w2", "w3"):
        api.post(WIDGETS, {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}}).ok(201)
    first = start(source, *ELECTED)
    first.wait("<create")
    first.process.send_signal(signal.SIGTERM)
    first.wait("is cancelled")
    (first.folder / "go").touch()
    assert first.exit_status() == 0
    assert first.output.count("<create") == 1 and not holder(api)
    second = start(source, *ELECTED)
    (second.folder / "go").touch()
    eventually(lambda: all("status" in one for one in api.get(WIDGETS).body["items"]))
    assert [(first.output + second.output).count(f"<create w{n}>") for n in (1, 2, 3)] == [1, 1, 1]


@pytest.mark.full
def test_a_waiting_call_still_starts_if_an_earlier_handlers_progress_depends_on_it(api, start):
    source = """
kopf.set_default_lifecycle(kopf.lifecycles.all_at_once)

@kopf.on.create(*WIDGETS)
async def first(name, **_):
    settings.execution.max_workers = 1
    say(f"first {name}")
    return "done"

@kopf.on.create(*WIDGETS)
def second(name, **_):
    say(f"second {name}")
    while not os.path.exists("go"):
        time.sleep(0.02)

@kopf.on.startup()
async def keep(**arguments):
    global settings
    settings = arguments["settings"]
"""
    operator = start(source)
    operator.wait("<second w1>")
    api.post(WIDGETS, {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w2"}}).ok(201)
    operator.wait("<first w2>")
    operator.process.send_signal(signal.SIGTERM)
    assert "<second w2>" not in operator.wait("Stopping on SIGTERM")
    (operator.folder / "go").touch()
    assert operator.exit_status() == 0
    assert [one["status"] for one in api.get(WIDGETS).body["items"]] == [{"first": "done"}] * 2


@pytest.mark.rule("5.11")
def test_the_calls_of_a_handler_share_the_threads_of_to_thread(api, start):
    for number in range(49):
        api.post(WIDGETS, {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": f"n{number}"}}).ok(
            201
        )
    operator = start("""
        import threading
        threads = []

        @kopf.on.create(*WIDGETS)
        async def create(**_):
            threads.append(await asyncio.to_thread(threading.current_thread))
            if len(threads) == 50:
                say(f"bounded: {len(set(threads)) <= 32}")
    """)
    operator.wait("<bounded: ")
    assert "<bounded: True>" in operator.output
