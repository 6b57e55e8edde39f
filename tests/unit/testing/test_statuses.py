"""Test `make_ready` and `make_failed`."""

import pytest

import opkit
from tests.support.status_cases import BALANCER, CASES, CLAIM, INIT, JOB, NEW_IMAGE, POD, READY, WORKLOAD, play, scale


@pytest.fixture
def registry():
    """Return an operator whose apps are ready when their StatefulSet is."""
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "apps", owns=["statefulsets"], registry=registry)
    async def reconcile(name, uid, cluster, secondary, conditions):
        template = {**WORKLOAD["template"], "metadata": {"labels": {"app": "x", "owner": uid}}}
        spec = {**WORKLOAD, "template": template}
        await cluster.sync([{"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec}])
        conditions.set("Ready", any(map(opkit.is_ready, secondary("statefulsets"))), "Checked")

    return registry


@pytest.fixture
def op(event_injector, registry):
    return event_injector(registry)


def conditions(body):
    return {one["type"]: one for one in body["status"]["conditions"]}


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
@pytest.mark.full(keep=8)
def test_status_matches_the_spec_and_a_second_call_changes_nothing(op, case):
    handle = op.add(case.plural, "x", spec=case.spec)
    for step in case.steps:
        version = op.store.version
        play(op, handle, step)
        assert op.store.version <= version + 1
    body = op.get(handle)
    assert {field: body["status"].get(field) for field in case.expected} == case.expected
    # `is_ready` has no rule for these kinds.
    if case.plural not in ("replicasets", "ingresses"):
        assert opkit.is_ready(body) == (case.steps[-1] == READY)
    op.advance(60)
    play(op, handle, case.steps[-1])
    assert op.get(handle) == body


@pytest.mark.parametrize("harness", ["event_injector", "replicas"])
def test_operator_sees_its_child_become_ready(request, registry, harness):
    op = request.getfixturevalue(harness)(registry)
    app = op.add("apps", "shop", spec={})
    op.settle()
    assert not opkit.is_ready(op.get(app))
    op.make_ready(("statefulsets", "shop"))
    op.settle()
    assert opkit.is_ready(op.get(app))


@pytest.mark.full
def test_check_converges_replays_the_calls(op):
    op.add("apps", "shop", spec={})
    op.drain()
    op.make_ready(("statefulsets", "shop"))
    op.make_failed(op.add("jobs", "backup", spec=JOB))
    op.settle()
    op.check_converges()


def test_statuses_do_not_depend_on_uids(event_injector, registry):
    def statuses(seed):
        op = event_injector(registry, seed=seed)
        op.add("apps", "shop", spec={})
        op.add("pods", "shop", spec=POD)
        op.add("services", "shop", spec=BALANCER)
        op.drain()
        for plural in ("statefulsets", "pods", "services"):
            op.make_ready((plural, "shop"))
            yield op.get(plural, "shop")["status"]

    assert list(statuses(1)) == list(statuses(2))


def test_revision_of_a_stateful_set_changes_only_with_its_template(op):
    handle, revisions = op.add("statefulsets", "x", spec=WORKLOAD), []
    for change in ({}, scale(2), NEW_IMAGE):
        op.modify(handle, change)
        op.make_ready(handle)
        revisions.append(op.get(handle)["status"]["currentRevision"])
    assert revisions[0] == revisions[1] != revisions[2]


def test_failed_pod_keeps_the_times_of_its_start(op):
    pod = op.add("pods", "x", spec={**POD, "initContainers": INIT})
    start = op.get(pod)["metadata"]["creationTimestamp"]
    op.make_ready(pod)
    setup, proxy = op.get(pod)["status"]["initContainerStatuses"]
    assert setup["state"]["terminated"]["exitCode"] == 0 and proxy["state"] == {"running": {"startedAt": start}}
    op.advance(90)
    op.make_failed(pod)
    end, body = op.get(op.add("configmaps", "clock"))["metadata"]["creationTimestamp"], op.get(pod)
    ended = {"exitCode": 1, "reason": "Error", "startedAt": start, "finishedAt": end}
    assert body["status"]["containerStatuses"][0]["state"] == {"terminated": ended}
    assert body["status"]["initContainerStatuses"][0] == setup
    assert [conditions(body)[type]["lastTransitionTime"] for type in ("Initialized", "Ready")] == [start, end]


def test_conditions_of_other_controllers_are_kept(op):
    given = [{"type": "example.com/Scanned", "status": "True"}, {"type": "ReplicaFailure", "status": "True"}]
    deployment = op.add("deployments", "x", spec=WORKLOAD, status={"conditions": given})
    op.make_ready(deployment)
    assert list(conditions(op.get(deployment))) == ["example.com/Scanned", "Available", "Progressing"]


def test_expanded_claim_gets_its_new_capacity(op):
    claim = op.add("persistentvolumeclaims", "x", spec=CLAIM)
    op.make_ready(claim)
    op.modify(claim, {"spec": {"resources": {"requests": {"storage": "2Gi"}}}})
    op.make_ready(claim)
    assert op.get(claim)["status"]["capacity"] == {"storage": "2Gi"}


@pytest.mark.parametrize("case", [CASES["service"], CASES["ingress"]], ids=["service", "ingress"])
def test_load_balancers_get_an_address_unless_they_have_one(op, case):
    named = {"loadBalancer": {"ingress": [{"hostname": "lb.example.com"}]}}
    handles = [op.add(case.plural, name, spec=case.spec) for name in "abc"]
    op.modify_status(handles[2], named)
    for handle in handles:
        op.make_ready(handle)
    a, b, c = (op.get(handle)["status"] for handle in handles)
    assert a["loadBalancer"]["ingress"][0]["ip"] != b["loadBalancer"]["ingress"][0]["ip"] and c == named


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("plural", "spec", "steps", "message"),
    [
        ("apps", {}, ["make_ready"], r"can't mark apps default/x as ready: .* Deployment, .* use modify_status\(\)"),
        ("deployments", WORKLOAD, ["make_failed"], r"only the built-in kinds Job, Pod; use modify_status\(\)"),
        ("jobs", JOB, ["make_ready", "make_failed"], "as failed: it has succeeded, which is final; delete it"),
        ("jobs", JOB, ["make_failed", "make_ready"], "as ready: it has failed, which is final; delete it"),
        ("jobs", {**JOB, "suspend": True}, ["make_ready"], "it is suspended, .* set spec.suspend to false"),
        ("pods", POD, ["make_failed", "make_ready"], "it has failed, which is final"),
        ("pods", POD, [{"status": {"phase": "Succeeded"}}, "make_ready", "make_failed"], "it has succeeded"),
    ],
)
def test_impossible_status_is_an_error(op, plural, spec, steps, message):
    handle = op.add(plural, "x", spec=spec)
    for step in steps[:-1]:
        play(op, handle, step)
    with pytest.raises(ValueError, match=message):
        play(op, handle, steps[-1])


def test_missing_object_is_an_error(op):
    op.add("apps", "shop", spec={})
    with pytest.raises(opkit.NotFound, match=r"default/shop as ready: it does not exist; .* call drain\(\) first"):
        op.make_ready(("statefulsets", "shop"))
