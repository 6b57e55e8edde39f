"""Test how hosted kopf handlers appear in `opkit status`, `opkit explain` and the metrics."""

import textwrap

import pytest

from opkit._cli.explain import _text_lines
from opkit._cli.status import status_sections
from opkit._endpoints.status.explain import UnknownObject
from opkit._endpoints.status.query import Query
from opkit.testing import NotSettled

HEAD = 'import asyncio, kopf, opkit\nTHINGS = ("example.com", "v1", "things")\n'

CREATE = """
@kopf.on.create(*THINGS)
@kopf.on.update(*THINGS)
async def provision(spec, **_):
    await asyncio.sleep(spec.get("seconds", 0))
    if spec.get("fail") == "later":
        raise kopf.TemporaryError("the database is not ready", delay=300)
    if spec.get("fail"):
        raise kopf.PermanentError("no such size")
"""


@pytest.fixture
def start(seen, tmp_path):
    def start(*sources, **spec):
        (tmp_path / "handlers.py").write_text(HEAD + "".join(map(textwrap.dedent, sources)))
        it = seen(tmp_path / "handlers.py")
        it.thing = it.op.add("things", "a", spec=spec)
        it.op.advance(1)
        return it

    return start


def status(it):
    it.op.advance(1)  # the overview is cached
    found = it.request("overview")
    for state in ("running", "failing"):
        found[state] = it.request("objects", Query.parse({"state": state}))["objects"]
    return [" ".join(line.split()) for section in status_sections(found) for line in section.splitlines()]


def explain(it, resource="things", name="a"):
    return "\n".join(_text_lines(it.request("explain", resource, None, name)))


def failing(it):
    return it.op.metric("opkit_objects_failing", resource="things.example.com")


def test_a_handler_that_waits_for_a_retry_is_shown_until_it_succeeds(start):
    it = start(CREATE, fail="later")
    assert "kopf (provision) default/a 1 in 4 min TemporaryError: the database is not ready" in status(it)
    assert "Now: the kopf handler provision will be retried in 4 min (attempt 2). The last attempt" in explain(it)
    assert [(one["controller"], one["count"]) for one in it.request("failures")["failures"]] == [("kopf", 1)]
    assert failing(it) == it.op.metric("opkit_requests_scheduled", controller="kopf", trigger="retry") == 1
    assert it.op.metric("controller_runtime_reconcile_errors_total", controller="kopf") == 1
    assert it.op.metric("opkit_runs_total", handler="provision", outcome="failure") == 1

    it.op.modify(it.thing, {"spec": {"fail": None}})
    it.op.settle()
    assert "Failing:" not in status(it) and failing(it) == 0
    assert "The handler provision ran for 0 ms (attempt 2) because the previous run failed: success" in explain(it)
    assert explain(it).endswith("Now: no kopf handler is running or waiting for a retry.")


def test_a_running_handler_is_shown_but_a_daemon_only_for_its_object(start):
    it = start(CREATE, "@kopf.daemon(*THINGS)\nasync def guard(stopped, **_): await stopped.wait()", seconds=20)
    assert "2 s kopf (provision) default/a 1 the object was first seen" in status(it)
    assert it.op.metric("workqueue_longest_running_processor_seconds", controller="kopf") == pytest.approx(2)
    it.op.settle()
    assert it.controller("kopf")["running"] == it.op.metric("controller_runtime_active_workers") == 0
    assert "Now: the kopf handler guard is running (attempt 1)." in explain(it, "Thing")


@pytest.mark.parametrize(
    ("decorator", "outlook"),
    [
        ("kopf.on.create(*THINGS, backoff=45)", "will be retried in 44 s"),
        ("kopf.on.create(*THINGS, retries=1)", "will not be retried"),
        ("kopf.on.field(*THINGS, field='spec.size', id='f')", "will be retried in 59 s"),
        ("kopf.on.event(*THINGS)", "will not be retried"),
        ("kopf.index(*THINGS)", "will not be retried"),
        ("kopf.timer(*THINGS, interval=5)", "will be retried in 59 s"),
        ("kopf.daemon(*THINGS)", "will be retried in 59 s"),
    ],
)
@pytest.mark.full(keep=4)
def test_each_kind_of_handler_is_shown_when_it_fails_and_not_after_the_deletion(start, decorator, outlook):
    it = start(f"@{decorator}\ndef f(**_): raise OSError('no route')", size=1)
    assert outlook in explain(it) and "The last attempt failed: OSError: no route" in explain(it)
    assert failing(it) == 1
    it.op.delete(it.thing)
    it.op.settle()
    assert failing(it) == 0 and it.controller("kopf")["objects"] == 0


def test_a_failing_subhandler_is_named_and_counted_under_its_parent(start):
    it = start("""
        @kopf.on.create(*THINGS)
        def parent(**_):
            @kopf.subhandler(id="dns")
            def dns(**_):
                raise kopf.TemporaryError("no zone", delay=100)
    """)
    assert "kopf (parent/dns) default/a 1 in 1 min TemporaryError: no zone" in status(it)
    assert it.op.metric("opkit_runs_total", handler="parent", outcome="failure") == 1
    with pytest.raises(NotSettled, match="parent/dns has failed: TemporaryError: no zone"):
        it.op.settle(within=10)


def test_a_permanent_failure_lasts_until_another_change_is_handled(start):
    it = start(
        "@kopf.on.create(*THINGS)\ndef created(**_): raise kopf.PermanentError('no')\n",
        "@kopf.on.create(*THINGS)\n@kopf.on.update(*THINGS)\ndef other(**_): ...",
    )
    it.op.advance(3600)
    assert failing(it) == it.op.metric("controller_runtime_terminal_reconcile_errors_total") == 1
    it.op.modify(it.thing, {"spec": {"size": 2}})
    it.op.settle()
    assert failing(it) == 0


def test_a_blocked_deletion_is_measured(start):
    it = start(CREATE, "@kopf.on.delete(*THINGS)\ndef release(**_): raise OSError('in use')", fail="later")
    it.op.delete(it.thing)
    it.op.advance(100)
    assert it.op.metric("opkit_oldest_terminating_seconds") == pytest.approx(100, abs=1)
    assert [line for line in explain(it).splitlines() if line.startswith("Now")] == [
        "Now: the kopf handler release will be retried in 20 s (attempt 3). The last attempt failed: OSError: in use"
    ]


def test_an_object_counts_as_terminating_until_it_is_gone(start):
    it = start(CREATE, "@kopf.on.delete(*THINGS)\nasync def release(**_): await asyncio.sleep(60)")

    def terminating():
        it.op.advance(2)
        objects = it.request("objects", Query.parse({"state": "terminating"}))["objects"]
        return it.request("overview")["totals"]["terminating"], [one["name"] for one in objects]

    assert terminating() == (0, [])
    it.op.delete(it.thing)
    assert terminating() == (1, ["a"])
    it.op.settle()
    assert terminating() == (0, [])


def test_a_retry_that_kopf_has_dropped_disappears(start):
    it = start("@kopf.on.create(*THINGS, field='spec.size', value=1)\ndef f(**_): raise OSError", size=1)
    it.op.modify(it.thing, {"spec": {"size": 2}})
    it.op.advance(130)
    assert failing(it) == 0


def test_a_waiting_handler_is_still_shown_after_a_change_of_leadership(start):
    it = start(CREATE, fail="later")
    it.op.lose_leadership()
    assert failing(it) == 0
    with pytest.raises(UnknownObject, match="on standby"):
        explain(it)
    it.op.gain_leadership()
    assert "kopf (provision) default/a 1 in 4 min the database is not ready" in status(it)


def test_an_object_with_both_kinds_of_handlers_has_one_explanation_and_counts_once(start):
    it = start(CREATE, "@opkit.reconcile(*THINGS)\ndef reconcile(): raise OSError('full')", fail="forever")
    assert "The last reconcile failed: OSError: full" in explain(it) and "PermanentError: no such size" in explain(it)
    assert failing(it) == 1
    first = it.request("objects", Query(limit=1))
    rest = it.request("objects", Query(after=first["next"]))
    assert [one["controller"] for one in first["objects"] + rest["objects"]] == ["kopf", "things"]


def test_unknown_and_ambiguous_names_are_explained(start):
    it = start(CREATE)
    with pytest.raises(UnknownObject, match=r"things\.example\.com b not found among .* or was deleted"):
        explain(it, name="b")
    with pytest.raises(UnknownObject, match=r"no handler for pods; it handles things\.example\.com"):
        explain(it, "pods")
    it.op.add("things", "a", namespace="other")
    it.op.settle()
    with pytest.raises(UnknownObject, match=r"choose one of .* default/a, .* other/a"):
        explain(it)
    assert it.request("explain", "things", "other", "a")["namespace"] == "other"


def test_messages_can_be_hidden(start):
    it = start(CREATE, "@opkit.startup()\ndef hide(settings): settings.ui.messages = False", fail="later")
    assert "database" not in explain(it) + "".join(status(it)) and "(hidden)" in explain(it)


def test_the_progress_of_another_operator_is_not_shown(start):
    it = start(CREATE, "@kopf.index('v1', 'secrets')\ndef names(name, **_): return name")
    progress = '{"purpose": "create", "retries": 1, "message": "theirs"}'
    it.op.add("secrets", "key", annotations={"kopf.zalando.org/provision": progress})
    it.op.lose_leadership()
    it.op.gain_leadership()
    assert it.controller("kopf")["failing"] == 0


def test_a_deletion_names_the_delete_handler_that_fails(start):
    it = start("""
        @kopf.on.delete("example.com", "v1", "things")
        async def remove(**_):
            raise kopf.TemporaryError("the database is in use:\\nby two sessions", delay=300)
    """)
    it.op.delete(it.thing)
    it.op.advance(1)
    assert explain(it).splitlines()[1] == "The deletion waits for the kopf handler remove, which has failed."
    assert "the database is in use: … (more lines in the log)" in explain(it)
