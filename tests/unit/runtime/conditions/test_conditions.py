"""Test that conditions are sent with the status patch and never overwrite another writer's conditions."""

import pytest

import opkit
from opkit.errors import ApiError
from opkit.testing._cluster.recorder import Recorder
from tests.support.internals import Gates, Process, ProcessConnection
from tests.support.sizes import cases

WEBAPPS = ("example.com", "v1", "webapps")
ROUNDS = cases(1000)


def said(op, name="shop", kind="webapps"):
    return {one["type"]: (one["status"], one["reason"]) for one in op.get(kind, name).status.get("conditions") or ()}


def sent(op):
    """Return the patches that were sent."""
    return [write.body for write in op.writes() if write.verb == "patch"]


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_conditions_are_sent_with_the_status_in_one_guarded_patch(webapps, is_async):

    def say(spec, patch, conditions):
        conditions.set("Ready", False, "Starting")
        conditions.set("Ready", True, "Up", f"{spec['n']} are up")
        patch.status["n"] = spec["n"]

    async def asynchronous(spec, patch, conditions):
        say(spec, patch, conditions)

    def plain(spec, patch, conditions):
        say(spec, patch, conditions)

    op = webapps(asynchronous if is_async else plain)
    web = op.add("webapps", "shop", spec={"n": 2})
    version = op.get(web).metadata["resourceVersion"]
    op.settle()
    (patch,) = sent(op)
    assert patch["metadata"] == {"resourceVersion": version}
    assert op.get(web).status == {
        "n": 2,
        "conditions": [
            {
                "type": "Ready",
                "status": "True",
                "reason": "Up",
                "message": "2 are up",
                "observedGeneration": 1,
                "lastTransitionTime": "2030-01-01T00:00:00Z",
            }
        ],
    }
    op.check_idempotent(web)


def test_last_transition_time_changes_only_with_the_status(webapps):

    async def reconcile(spec, conditions):
        conditions.set("Ready", spec["ready"], spec["why"])

    op = webapps(reconcile)
    web = op.add("webapps", "shop", spec={"ready": True, "why": "Up"})
    times = []
    for change in ({"why": "Fine"}, {"ready": False}):
        op.advance(60)
        op.modify(web, {"spec": change})
        op.settle()
        (condition,) = op.get(web).status["conditions"]
        times.append((condition["lastTransitionTime"], condition["observedGeneration"]))
    assert times == [("2030-01-01T00:00:00Z", 2), ("2030-01-01T00:02:00Z", 3)]


def test_observed_generation_is_the_reconciled_generation(webapps):

    async def reconcile(conditions):
        conditions.set("Ready", True, "Up")

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    seen = []
    with op.pause("reconcile"):
        op.drain()
        op.modify(web, {"spec": {"n": 1}})
        op.drain()
        op.fail("patch", "webapps", "status").delay(1, n=2)
    op.advance(1)
    seen.append(op.get(web).status["conditions"][0]["observedGeneration"])
    op.settle()
    seen.append(op.get(web).status["conditions"][0]["observedGeneration"])
    assert seen == [1, 2]


def without_subresource(op, kind):
    """Remove the status subresource from a kind's CRD."""
    definition = op.get("customresourcedefinitions", f"{kind}.example.com")
    versions = [{**version, "subresources": None} for version in definition.spec["versions"]]
    op.modify(("customresourcedefinitions", f"{kind}.example.com"), {"spec": {"versions": versions}})
    op.settle()


def test_observed_generation_is_omitted_without_a_status_subresource(event_injector, registry):
    """Each status write increments the generation, so two controllers would trigger each other forever."""

    @opkit.reconcile("example.com", "v1", "plains", registry=registry)
    async def one(conditions):
        conditions.set("One", True, "Up")

    @opkit.reconcile("example.com", "v1", "plains", registry=registry)
    async def two(conditions):
        conditions.set("Two", True, "Up")

    op = event_injector(registry)
    without_subresource(op, "plains")
    web = op.add("plains", "shop")
    op.settle()
    assert {one["type"]: one.get("observedGeneration") for one in op.get(web).status["conditions"]} == {
        "One": None,
        "Two": None,
    }
    assert len(op.calls()) <= 4
    op.check_idempotent(web)


def test_conditions_work_without_a_status_subresource(event_injector, registry, tmp_path):

    @opkit.reconcile("example.com", "v1", "plains", registry=registry)
    async def reconcile(patch, conditions):
        conditions.set("Ready", True, "Up")
        patch.metadata["labels"] = {"seen": "yes"}

    op = event_injector(registry)
    without_subresource(op, "plains")
    op.add("plains", "shop")
    op.settle()
    assert said(op, kind="plains") == {"Ready": ("True", "Up")}
    assert op.get("plains", "shop").labels == {"seen": "yes"}
    assert {write.subresource for write in op.writes()} == {None}


@pytest.mark.rule("17.8")
def test_finalizers_and_failed_reconciles_can_set_conditions(webapps):

    async def reconcile(conditions):
        conditions.set("Ready", False, "Broken")
        raise opkit.PermanentError("broken")

    async def clean(conditions):
        conditions.set("Cleaned", False, "Waiting")
        raise opkit.TemporaryError("not yet", delay=1000)

    op = webapps(reconcile, finalizers=[clean])
    web = op.add("webapps", "shop")
    op.drain()
    assert said(op) == {"Ready": ("False", "Broken")}
    op.delete(web)
    op.drain()
    assert said(op) == {"Ready": ("False", "Broken"), "Cleaned": ("False", "Waiting")}


def test_setting_conditions_through_both_patch_and_argument_is_an_error(webapps):

    async def reconcile(spec, patch, conditions):
        conditions.set("Ready", True, "Up")
        patch["status"] = spec["status"]

    op = webapps(reconcile)
    for number, status in enumerate([{"conditions": []}, None]):
        op.add("webapps", f"shop-{number}", spec={"status": status})
        op.drain()
        error = op.calls()[-1].error
        assert isinstance(error, ValueError) and "patch.status" in str(error) and "`conditions`" in str(error)
    assert sent(op) == []


def test_reading_conditions_sends_nothing(webapps):

    async def reconcile(patch, conditions):
        patch.status["conditions"] = [{"type": "Ready", "status": "True"}]
        assert not conditions.is_true("Ready")

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.settle()
    assert sent(op) == [{"status": {"conditions": [{"type": "Ready", "status": "True"}]}}]


def test_invalid_conditions_are_replaced_with_a_warning(webapps, caplog):

    async def reconcile(conditions):
        conditions.set("Ready", True, "Up")

    op = webapps(reconcile)
    op.add("webapps", "shop", status={"conditions": "none"})
    op.modify_status(("webapps", "shop"), {"conditions": "none"})
    op.settle()
    assert said(op) == {"Ready": ("True", "Up")}
    assert [record.message for record in caplog.records if "not a valid list of conditions" in record.message] == [
        "The conditions of default/shop are not a valid list of conditions, and will be replaced."
    ]


@pytest.mark.rule("17.8")
@pytest.mark.parametrize("conflicts, runs", [(3, ["success"]), (4, ["failure", "success"])])
def test_conflict_is_retried_three_times_within_the_reconcile(webapps, outcomes, conflicts, runs):

    async def reconcile(conditions):
        conditions.set("Ready", True, "Up")

    op = webapps(reconcile)
    op.fail("patch", "webapps", "status").times(conflicts, status=409)
    op.add("webapps", "shop")
    op.settle()
    assert outcomes(op) == runs
    assert said(op) == {"Ready": ("True", "Up")}
    assert op.calls()[-1].attempt == 1 and len(op.list("events")) == 0


def test_conflict_fails_the_reconcile_without_get_permission(webapps):

    async def reconcile(conditions):
        conditions.set("Ready", True, "Up")

    op = webapps(reconcile)
    op.fail("patch", "webapps", "status").once(status=409)
    op.fail("get", "webapps").once(status=403)
    op.add("webapps", "shop")
    op.settle()
    error = op.calls()[0].error
    assert isinstance(error, ApiError) and error.status == 409


@pytest.mark.rule("17.8")
@pytest.mark.full
def test_two_operators_never_overwrite_each_others_conditions(webapps):

    def say(type):
        async def reconcile(spec, conditions):
            conditions.set(type, spec["n"] % 2 == 0, f"N{spec['n']}")

        return reconcile

    op = webapps(say("Ready"))
    others, recorder = opkit.Registry(), Recorder(op._loop.time)
    opkit.reconcile(*WEBAPPS, registry=others)(say("Synced"))
    web = op.add("webapps", "shop", spec={"n": 0})
    op.drain()
    other = Process(
        loop=op._loop,
        cluster=ProcessConnection(op.store),
        registry=others,
        settings=opkit.Settings(name="other"),
        observers=[recorder],
        gates=Gates(),
        seed=1,
        start=op._start,
    )
    op.drain()
    for n in range(1, ROUNDS + 1):
        op.modify(web, {"spec": {"n": n}})
        op.drain()
        wanted = (str(n % 2 == 0), f"N{n}")
        assert said(op) == {"Ready": wanted, "Synced": wanted}
    other.stop()
    assert recorder.bugs == []
    assert len(sent(op)) + len(recorder.writes) >= 3 * ROUNDS, "each round had a conflict"
