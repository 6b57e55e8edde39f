"""Test merging the health and status responses of several processes."""

import pytest

from opkit._cli.supervisor import merging


def healthy(**more):
    return {"ok": True, "checks": {"loop": {"ok": True, "detail": ""}}, "failing": 1, "polls": {}, "probes": {}, **more}


def test_health_fails_and_names_the_process_if_any_check_fails():
    found = {1: healthy(probes={"p": 1}), 2: healthy(checks={"loop": {"ok": False, "detail": "late"}}, probes={"p": 2})}
    body = merging.health(found, {}, unhealthy=[])
    assert not body["ok"] and body["checks"]["process 2: loop"] == {"ok": False, "detail": "late"}
    assert body["failing"] == 2 and body["probes"] == {"process 1: p": 1, "process 2: p": 2}


@pytest.mark.parametrize(("unhealthy", "ok"), [([], True), ([2], False)])
def test_unresponsive_process_is_unhealthy_unless_it_is_starting(unhealthy, ok):
    """Restarting the pod would not help a process that is still starting."""
    body = merging.health({1: healthy()}, {2: "says nothing"}, unhealthy)
    assert body["ok"] is ok and body["checks"]["process 2"] == {"ok": ok, "detail": "says nothing"}


def test_poll_is_failing_if_it_fails_in_any_process():
    found = {1: healthy(polls={"a": "ok"}), 2: healthy(polls={"a": "no"}), 3: healthy(polls={"a": "ok"})}
    assert merging.health(found, {}, [])["polls"] == {"a": "no"}


READY = {"ready": True, "phase": "ready", "reason": "everything is listed"}
STANDBY = {"ready": True, "phase": "standby", "reason": "others lead"}
LISTING = {"ready": False, "phase": "listing", "reason": "no pods yet"}


@pytest.mark.parametrize(
    ("found", "silent", "expected"),
    [
        ({1: READY, 2: READY}, {}, READY),
        ({1: READY, 2: STANDBY}, {}, {**STANDBY, "reason": "process 2: others lead"}),
        ({1: READY, 2: LISTING, 3: STANDBY}, {}, {**LISTING, "reason": "process 2: no pods yet"}),
        ({1: LISTING}, {2: "is gone"}, {"ready": False, "phase": "starting", "reason": "process 2: it is gone"}),
    ],
)
def test_readiness_is_that_of_the_least_ready_process(found, silent, expected):
    assert merging.readiness(found, silent) == expected


def part(number, **more):
    """Return the overview of one process."""
    leadership = {"mode": "scoped", "identity": f"me-{number}", "term": 3, "slots": 64, "taking": None}
    operator = {
        **READY,
        "name": "shop",
        "pid": number,
        "leads": True,
        "leadership": leadership,
        "time": f"2026-01-0{number}",
        "uptime": 10.0 * number,
        "lag": 0.1 * number,
    }
    controller = {
        "controller": "a",
        "served": True,
        "objects": 9,
        "running": number,
        "limit": 4,
        "due": 1,
        "scheduled": 2,
        "failing": 1,
        "not_ready": 3,
        "runs_per_minute": 2.0,
        "failures_per_minute": 0.5,
        "p50": None,
        "p99": 0.1 * number,
        "history": [5] * number,
    }
    stream = {
        "stream": "s",
        "listed": True,
        "silent_for": float(number),
        "silent": number == 2,
        "failures": 0,
        "problem": "refused" if number == 2 else None,
    }
    totals = {"failing": 1, "not_ready": 3, "terminating": number}
    return {
        "operator": operator,
        "controllers": [controller],
        "totals": totals,
        "streams": [stream],
        "polls": {},
        **more,
    }


def test_overview_sums_runs_but_not_cached_objects():
    """Every process caches all objects, and reconciles some of them."""
    found = merging.overview({1: part(1), 2: part(2)}, {3: "is to be started"}, pid=7)
    operator, (controller,), (stream,) = found["operator"], found["controllers"], found["streams"]
    assert (operator["pid"], operator["ready"], operator["uptime"], operator["lag"]) == (7, False, 20.0, 0.2)
    assert (operator["leadership"]["slots"], operator["leadership"]["identity"]) == (128, None)
    assert [one["silence"] for one in operator["processes"]] == [None, None, "is to be started"]
    assert [one.get("pid") for one in operator["processes"]] == [1, 2, None]
    assert found["totals"] == {"failing": 2, "not_ready": 6, "terminating": 3}
    assert controller == {
        **part(1)["controllers"][0],
        "running": 3,
        "limit": 8,
        "due": 2,
        "scheduled": 4,
        "failing": 2,
        "not_ready": 6,
        "runs_per_minute": 4.0,
        "failures_per_minute": 1.0,
        "p99": 0.2,
        "history": [5, 10],
    }
    assert stream == {
        "stream": "s",
        "listed": True,
        "silent_for": 2.0,
        "silent": True,
        "failures": 0,
        "problem": "refused",
    }


def test_equal_failure_groups_are_merged():
    group = {"controller": "a", "message": "no 1", "varies": False, "count": 4, "objects": [1, 2, 3]}
    one, other = ({**group, "id": id} for id in "xy")
    assert merging.failures([{"failures": [one]}, {"failures": [one, other]}]) == {
        "failures": [{**one, "count": 8, "objects": [1, 2, 3, 1, 2]}, other]
    }
    (merged,) = merging.failures([{"failures": [one]}, {"failures": [{**one, "message": "no 2"}]}])["failures"]
    assert merged["varies"]


def test_explanation_comes_from_the_process_that_owns_the_object():
    """If none owns it, any of them can name the owner."""
    ours, other = {"elsewhere": None}, {"elsewhere": "pod"}
    assert merging.explained([other, ours]) is ours
    assert merging.explained([other, {"elsewhere": ""}]) is other


@pytest.mark.rule("8.14")
def test_an_undeclared_finalizer_is_listed_once_for_each_resource():
    apps = {"resource": "apps", "finalizer": "example.com/old", "objects": 2, "terminating": 1, "message": "m"}
    shops = {**apps, "resource": "shops"}
    parts = {1: {**part(1), "undeclared_finalizers": [apps]}, 2: {**part(2), "undeclared_finalizers": [apps, shops]}}
    assert merging.overview(parts, {}, pid=7)["undeclared_finalizers"] == [apps, shops]
