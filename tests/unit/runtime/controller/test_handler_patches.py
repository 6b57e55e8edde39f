"""Test where a handler's patch is sent and how a rejected patch affects the reconcile."""

import asyncio

import pytest

from opkit import Resource, Retry, Trigger
from opkit._runtime.controller import results
from opkit._runtime.scheduling.retry_policy import RetryPolicy
from opkit._runtime.writer.kind_schemas import KindSchemas
from opkit.errors import ApiError, NotFound
from opkit.observer import Outcome, Report, Subject
from opkit.queue import Request
from tests.support.bare_controller import BareController

WEBAPPS = Resource("example.com", "v1", "webapps")
LATER = Resource("example.com", "v2", "webapps")
SHOP = {"metadata": {"name": "shop", "namespace": "ns", "uid": "u1", "generation": 7}}
PATCH = {"spec": {"n": 1}}
GONE = NotFound('webapps "shop" not found', details={"name": "shop"})
NO_PATH = NotFound("404 page not found")
NO_JSON = TypeError("a set can't be sent")


class Writer:
    """Record patches and reject those for the configured API versions."""

    def __init__(self):
        self.refusals, self.sent = {}, []
        self.schemas = KindSchemas(cluster=None)  # each response has all fields, so no schema is read

    def newest(self, resource, raw):
        return raw

    async def patch(self, resource, name, namespace, patch, *, written_by, manager, target, **_):
        assert (name, namespace, written_by, manager, target) == ("shop", "ns", ("controller", "u1"), "me", SHOP)
        self.sent.append((resource.version, patch))
        if (error := self.refusals.get(resource.version)) is not None:
            raise error
        return patch


@pytest.fixture
def harness():
    writes = Writer()
    controller = BareController(WEBAPPS, RetryPolicy(Retry(jitter=0), resync=None), 100.0, writes)
    return controller, writes


def report(outcome=Outcome.SUCCESS, patch=PATCH, resource=WEBAPPS, **fields):
    subject = Subject(SHOP, resource, "controller")
    return Report(outcome, subject=subject, patch=dict(patch) or None, handler="reconcile", **fields)


def settle(controller, report):
    return asyncio.run(
        results.settle(controller, Request("u1", 100.0, frozenset({Trigger.ADDED}), generation=8), report)
    )


@pytest.mark.parametrize(
    ("outcome", "sent"), [(Outcome.SUCCESS, True), (Outcome.FAILURE, True), (Outcome.CANCELLED, False)]
)
def test_cancelled_reconcile_sends_no_patch(harness, outcome, sent):
    """Its patch may be incomplete."""
    controller, writes = harness
    settle(controller, report(outcome))
    assert writes.sent == ([("v1", PATCH)] if sent else [])


@pytest.mark.parametrize(
    ("error", "by_runtime"), [(ApiError("no", status=500), True), (NO_PATH, True), (NO_JSON, False)]
)
def test_rejected_patch_fails_the_reconcile(harness, error, by_runtime):
    controller, writes = harness
    writes.refusals["v1"] = error
    again = settle(controller, done := report())
    assert (done.outcome, done.error, done.by_runtime) == (Outcome.FAILURE, error, by_runtime)
    assert again.triggers == {Trigger.RETRY} and controller.failing == {"u1": done.why}


def test_patch_of_a_deleted_object_does_not_fail_the_reconcile(harness):
    controller, writes = harness
    writes.refusals["v1"] = GONE
    assert settle(controller, done := report()) is None
    assert done.outcome is Outcome.SUCCESS


@pytest.mark.parametrize("refusal", [ApiError("no", status=500), GONE, NO_JSON])
def test_failed_reconcile_keeps_its_own_error_when_the_patch_fails(harness, caplog, refusal):
    controller, writes = harness
    writes.refusals["v1"] = refusal
    own = OSError("own")
    settle(controller, done := report(Outcome.FAILURE, why="own", error=own))
    assert (done.outcome, done.error, done.why, done.by_runtime) == (Outcome.FAILURE, own, "own", False)
    assert len([line for line in caplog.messages if "The patch of the failed reconcile also failed" in line]) == (
        refusal.__class__ is ApiError
    )


def test_a_patch_is_sent_once(harness):
    controller, writes = harness
    done = report()
    for _ in range(2):
        asyncio.run(results.send_now(controller, done))
    assert writes.sent == [("v1", PATCH)]


def test_patch_uses_the_reconciled_api_version_while_it_is_served(harness):
    controller, writes = harness
    controller.resource.move(LATER)
    settle(controller, report())
    assert writes.sent == [("v1", PATCH)]
    writes.refusals["v1"] = NO_PATH
    settle(controller, done := report())
    assert writes.sent[1:] == [("v1", PATCH), ("v2", PATCH)] and done.outcome is Outcome.SUCCESS


def test_patch_of_a_missing_object_is_not_retried_in_another_version(harness):
    controller, writes = harness
    writes.refusals["v1"] = NO_PATH
    settle(controller, report())
    assert len(writes.sent) == 1
    controller.resource.move(LATER)
    writes.refusals["v1"] = GONE
    settle(controller, report())
    assert [version for version, _ in writes.sent] == ["v1", "v1"]


def test_patch_uses_a_status_subresource_added_during_the_reconcile(harness):
    controller, writes = harness
    controller.resource.move(Resource("example.com", "v1", "webapps", subresources=frozenset({"status"})))
    settle(controller, report(patch={"status": {"n": 1}, "spec": {"n": 1}}))
    assert [patch for _, patch in writes.sent] == [{"spec": {"n": 1}}, {"status": {"n": 1}}]


def test_object_is_gone_when_its_kind_becomes_cluster_scoped(harness):
    controller, writes = harness
    controller.resource.move(Resource("example.com", "v1", "webapps", namespaced=False))
    assert settle(controller, done := report()) is None
    assert not writes.sent and done.outcome is Outcome.SUCCESS


def test_delete_handler_patch_is_sent_only_if_the_object_exists(harness, caplog):
    controller, writes = harness
    asyncio.run(results.send_last_patch(controller, report(), lives=False))
    assert not writes.sent and "was not sent" in caplog.text
    caplog.clear()
    asyncio.run(results.send_last_patch(controller, report(), lives=True))
    assert writes.sent == [("v1", PATCH)] and not caplog.text


@pytest.mark.parametrize("nothing", [report(patch={}), Report(Outcome.SKIPPED)], ids=["no patch", "no run"])
@pytest.mark.parametrize("lives", [True, False])
def test_delete_handler_without_a_patch_sends_and_logs_nothing(harness, caplog, nothing, lives):
    controller, writes = harness
    asyncio.run(results.send_last_patch(controller, nothing, lives=lives))
    assert not writes.sent and not caplog.text


@pytest.mark.parametrize("made", [report(Outcome.FAILURE), Report(Outcome.FAILURE)], ids=["run", "no run"])
def test_retry_records_the_reconciled_generation(harness, made):
    controller, _ = harness
    assert settle(controller, made).generation == (8 if made.subject is None else 7)


def test_log_records_reference_the_object_when_known(harness, caplog):
    controller, _ = harness
    settle(controller, report(Outcome.FAILURE, why="down"))
    settle(controller, Report(Outcome.FAILURE, why="down"))
    about, anonymous = caplog.records
    assert about.k8s_ref["name"] == "shop" and about.controller == "controller"
    assert not hasattr(anonymous, "k8s_ref")


def test_omitted_empty_values_are_not_reported_as_dropped(webapps):
    """Built-in kinds omit zeros and empty strings."""

    async def reconcile(patch):
        patch.status = {"replicas": 0, "collisionCount": 0, "conditions": []}

    op = webapps(reconcile, resource=("apps", "v1", "deployments"))
    labels = {"app": "shop"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "nginx"}]}}
    op.add("deployments", "shop", spec={"selector": {"matchLabels": labels}, "template": pod})
    op.drain()
    assert [call.outcome for call in op.calls()] == ["success"]
