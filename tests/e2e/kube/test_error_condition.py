"""Test `error_condition=` on a real server, with the standard condition schema and with one that prunes conditions."""

import itertools

import pytest

import opkit
from opkit._crd import markers
from tests.support.client import eventually, unique

from .conftest import CRDS, GROUP, Things, definition

RETRY = opkit.Retry(initial=0.3, factor=1, jitter=0)
OTHER = {
    "type": "Other",
    "status": "True",
    "reason": "Up",
    "message": "done",
    "lastTransitionTime": "2029-01-01T00:00:00Z",
}


@pytest.fixture
def define(api, namespace):
    """Return a function that installs a CRD whose status has these fields."""

    def install(fields, subresource=True):
        kind = unique("err").replace("-", "").capitalize()
        plural = f"{kind.lower()}s"
        crd = definition(plural, kind)
        version = crd["spec"]["versions"][0]
        version["schema"]["openAPIV3Schema"] = {
            "type": "object",
            "properties": {
                "spec": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
                "status": {"type": "object", "properties": {"size": {"type": "integer"}, **fields}},
            },
        }
        if not subresource:
            del version["subresources"]
        api.post(CRDS, crd).ok(201)
        eventually(lambda: api.get(f"/apis/{GROUP}/v1/{plural}").status == 200)
        return Things(api, namespace, plural, kind)

    return install


def ready(things):
    found = things.get("a").get("status", {}).get("conditions", [])
    return next((one for one in found if one["type"] == "Ready"), {})


@pytest.mark.parametrize("subresource", [True, False], ids=["subresource", "no-subresource"])
@pytest.mark.full(keep=1)
def test_failures_are_reported_and_a_restarted_operator_clears_them(define, registry, running, subresource):
    schema = {key: value for key, value in markers.conditions().keys.items() if key != markers.CONDITIONS}
    things, ids = define({"conditions": schema}, subresource), itertools.count()

    @opkit.reconcile(GROUP, "v1", things.plural, error_condition="Ready", retry=RETRY, registry=registry)
    async def reconcile(spec, patch, conditions):
        if spec["mode"] != "fine":
            conditions.set("Ready", True, "Up")
        if spec["mode"] == "raise":
            raise opkit.TemporaryError(f"request {next(ids)} failed")
        patch.status["size"] = "large" if spec["mode"] == "rejected" else 1

    things.create("a", {"mode": "raise"})
    things.patch("a", {"status": {"conditions": [OTHER]}}, "/status" if subresource else "")
    with running(registry) as operator:
        eventually(lambda: len(operator.watcher.calls) >= 4, 20)
        assert [call.attempt for call in operator.watcher.calls[:4]] == [1, 2, 3, 4]
        first = ready(things)
        assert (first["status"], first["reason"]) == ("False", "ReconcileFailed")
        assert first["message"].startswith("TemporaryError: request")
        things.patch("a", {"spec": {"mode": "rejected"}})
        eventually(lambda: "status.size" in ready(things)["message"], 20)
        assert ready(things)["lastTransitionTime"] == first["lastTransitionTime"]
    things.patch("a", {"spec": {"mode": "fine"}})
    with running(registry):
        eventually(lambda: things.get("a")["status"] == {"size": 1, "conditions": [OTHER]}, 20)


def test_pruned_condition_is_written_only_once(define, registry, running, caplog):
    things = define({})

    @opkit.reconcile(GROUP, "v1", things.plural, error_condition="Ready", retry=RETRY, registry=registry)
    async def reconcile():
        raise RuntimeError("boom")

    things.create("a")
    with running(registry) as operator:
        eventually(lambda: len(operator.watcher.calls) >= 4, 20)
    assert len(operator.watcher.writes) == 1
    assert sum("drops status.conditions" in record.getMessage() for record in caplog.records) == 1


@pytest.mark.parametrize("subresource", [True, False])
def test_a_dropped_field_is_reported_without_a_retry(define, registry, running, subresource):
    conditions = {"type": "array", "items": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    things = define({"conditions": conditions}, subresource)

    @opkit.reconcile(GROUP, "v1", things.plural, error_condition="Ready", retry=RETRY, registry=registry)
    async def reconcile(patch, conditions):
        patch.status.update(size=1, slot=0)
        conditions.set("Ready", True, "Created")

    things.create("a")
    with running(registry) as operator:
        eventually(lambda: ready(things), 20)
        operator.quiet(1.5)
    assert "drops status.slot" in ready(things)["message"] and things.get("a")["status"]["size"] == 1
    assert len(operator.watcher.calls) == 1 and "'True'" not in str([write.body for write in operator.watcher.writes])
