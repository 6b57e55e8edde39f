"""A handler's patch: where it is sent, and what becomes of the run if it is refused."""

import asyncio
import types

import pytest

from opkit._core.api.resource import Resource, ServedAs
from opkit._core.reconcile.report import Outcome, Report, Subject
from opkit._core.reconcile.retry import Retry
from opkit._core.reconcile.triggers import Trigger
from opkit._runtime.controller.results import Results
from opkit._runtime.controller.retry_policy import RetryPolicy
from opkit._runtime.writer.writer import ObjectGone
from opkit._workqueue.requests import Request
from opkit.errors import ApiError, NotFound

WEBAPPS = Resource("example.com", "v1", "webapps")
LATER = Resource("example.com", "v2", "webapps")
SHOP = {"metadata": {"name": "shop", "namespace": "ns", "uid": "u1", "generation": 7}}
PATCH = {"spec": {"n": 1}}
GONE = NotFound('webapps "shop" not found', details={"name": "shop"})
NO_PATH = NotFound("404 page not found")
NO_JSON = TypeError("a set can't be sent")


class Writer:
    """A server that refuses what it is told to refuse; what was sent is written down."""

    def __init__(self):
        self.refusals, self.sent = {}, []

    async def patch(self, resource, name, namespace, patch, *, origin, manager, only, **_):
        assert (name, namespace, origin, manager, only) == ("shop", "ns", ("controller", "u1"), "me", SHOP)
        self.sent.append((resource.version, patch))
        if (error := self.refusals.get(resource.version)) is not None:
            raise error
        return patch


@pytest.fixture
def room():
    writes = Writer()
    results = Results(
        controller="controller",
        resource=ServedAs(WEBAPPS),
        policy=RetryPolicy(Retry(jitter=0), resync=None),
        writer=writes,
        manager="me",
        now=lambda: 100.0,
        random=types.SimpleNamespace(random=lambda: 0.5),
    )
    return results, writes


def report(outcome=Outcome.SUCCESS, patch=PATCH, resource=WEBAPPS, **fields):
    subject = Subject(SHOP, resource, "controller")
    return Report(outcome, subject=subject, patch=dict(patch) or None, handler="reconcile", **fields)


def settle(results, report):
    return asyncio.run(results.settle(Request("u1", 100.0, frozenset({Trigger.ADDED}), generation=8), report))


@pytest.mark.rule("7.2")
@pytest.mark.parametrize(
    ("outcome", "sent"), [(Outcome.SUCCESS, True), (Outcome.FAILURE, True), (Outcome.CANCELLED, False)]
)
def test_what_was_cut_short_writes_nothing(room, outcome, sent):
    """It may have got half of it together. A failure tells of itself."""
    results, writes = room
    settle(results, report(outcome))
    assert writes.sent == ([("v1", PATCH)] if sent else [])


@pytest.mark.parametrize(
    ("error", "by_runtime"), [(ApiError("no", status=500), True), (NO_PATH, True), (NO_JSON, False)]
)
def test_a_run_whose_patch_is_not_taken_has_failed(room, error, by_runtime):
    """With that error; what can't be sent at all is the author's."""
    results, writes = room
    writes.refusals["v1"] = error
    again = settle(results, done := report())
    assert (done.outcome, done.error, done.by_runtime) == (Outcome.FAILURE, error, by_runtime)
    assert again.triggers == {Trigger.RETRY} and results.failing == {"u1": done.why}


def test_a_run_whose_object_has_gone_meanwhile_has_succeeded(room):
    """Nothing is left to be written."""
    results, writes = room
    writes.refusals["v1"] = GONE
    assert settle(results, done := report()) is None
    assert done.outcome is Outcome.SUCCESS


@pytest.mark.parametrize("refusal", [ApiError("no", status=500), GONE, NO_JSON])
def test_a_failed_run_keeps_its_own_error(room, caplog, refusal):
    """A refusal by the server comes on top, and is told as a warning."""
    results, writes = room
    writes.refusals["v1"] = refusal
    own = OSError("own")
    settle(results, done := report(Outcome.FAILURE, why="own", error=own))
    assert (done.outcome, done.error, done.why, done.by_runtime) == (Outcome.FAILURE, own, "own", False)
    assert len([line for line in caplog.messages if "The patch of the failed run also failed" in line]) == (
        refusal.__class__ is ApiError
    )


def test_a_patch_is_sent_once(room):
    """What has been sent is not left in the report."""
    results, writes = room
    done = report()
    for _ in range(2):
        asyncio.run(results.deliver(done))
    assert writes.sent == [("v1", PATCH)]


@pytest.mark.rule("14.2")
def test_a_patch_is_for_the_version_that_the_run_saw(room):
    """As long as that is served; then for the one that is served by now."""
    results, writes = room
    results._resource.move(LATER)
    settle(results, report())
    assert writes.sent == [("v1", PATCH)]
    writes.refusals["v1"] = NO_PATH
    settle(results, done := report())
    assert writes.sent[1:] == [("v1", PATCH), ("v2", PATCH)] and done.outcome is Outcome.SUCCESS


def test_a_missing_object_is_not_looked_for_in_another_version(room):
    """They show the same objects. Nor is the same version asked twice."""
    results, writes = room
    writes.refusals["v1"] = NO_PATH
    settle(results, report())
    assert len(writes.sent) == 1
    results._resource.move(LATER)
    writes.refusals["v1"] = GONE
    settle(results, report())
    assert [version for version, _ in writes.sent] == ["v1", "v1"]


@pytest.mark.rule("14.2")
def test_a_patch_is_sent_as_the_version_is_served_by_now(room):
    """The definition may have got its subresource during the run."""
    results, writes = room
    results._resource.move(Resource("example.com", "v1", "webapps", subresources=frozenset({"status"})))
    settle(results, report(patch={"status": {"n": 1}, "spec": {"n": 1}}))
    assert [patch for _, patch in writes.sent] == [{"spec": {"n": 1}}, {"status": {"n": 1}}]


def test_an_object_of_a_kind_that_has_lost_its_namespaces_is_gone(room):
    """Its name may be that of something else by now."""
    results, writes = room
    results._resource.move(Resource("example.com", "v1", "webapps", namespaced=False))
    with pytest.raises(ObjectGone):
        asyncio.run(results.deliver(report()))
    assert settle(results, done := report()) is None
    assert not writes.sent and done.outcome is Outcome.SUCCESS


def test_a_delete_handlers_patch_is_sent_if_the_object_lives_on(room, caplog):
    """Else it is told that there is nothing to write to."""
    results, writes = room
    asyncio.run(results.send_last_patch(report(), lives=False))
    assert not writes.sent and "was not sent" in caplog.text
    caplog.clear()
    asyncio.run(results.send_last_patch(report(), lives=True))
    assert writes.sent == [("v1", PATCH)] and not caplog.text


@pytest.mark.parametrize("nothing", [report(patch={}), Report(Outcome.SKIPPED)], ids=["no patch", "no run"])
@pytest.mark.parametrize("lives", [True, False])
def test_a_delete_handler_without_a_patch_is_no_matter(room, caplog, nothing, lives):
    """Nothing is sent, and nothing told."""
    results, writes = room
    asyncio.run(results.send_last_patch(nothing, lives=lives))
    assert not writes.sent and not caplog.text


@pytest.mark.parametrize("made", [report(Outcome.FAILURE), Report(Outcome.FAILURE)], ids=["run", "no run"])
def test_a_failure_stands_for_the_generation_that_was_run(room, made):
    """Another one starts afresh; without a run it is the one that asked."""
    results, _ = room
    assert settle(results, made).generation == (8 if made.subject is None else 7)


def test_log_lines_say_whom_they_are_about(room, caplog):
    """Where there is somebody."""
    results, _ = room
    settle(results, report(Outcome.FAILURE, why="down"))
    settle(results, Report(Outcome.FAILURE, why="down"))
    about, nobody = caplog.records
    assert about.k8s_ref["name"] == "shop" and about.controller == "controller"
    assert not hasattr(nobody, "k8s_ref")


def test_empty_values_that_a_kind_leaves_out(webapps, caplog):
    """They are not lost: built-in kinds keep no zeros and no empty texts."""

    async def reconcile(patch):
        patch.status = {"replicas": 0, "collisionCount": 0, "conditions": []}

    op = webapps(reconcile, resource=("apps", "v1", "deployments"))
    labels = {"app": "shop"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "nginx"}]}}
    op.add("deployments", "shop", spec={"selector": {"matchLabels": labels}, "template": pod})
    op.drain()
    assert [call.outcome for call in op.calls()] == ["success"]
    assert "The API server drops" not in caplog.text
