"""Pass correct operators that act on a schedule to `check_schema`, and find the bugs of faulty ones."""

import contextlib
import secrets
from datetime import datetime

import pytest

import opkit

from .operators import (
    FLAG,
    SHOPS,
    claim,
    config_map,
    crd,
    deployment,
    failed_checks,
    fields,
    job,
    number,
    secret,
    shop,
    start,
)

MINUTE = 60
HOUR = 3600
DAY = 86400
VERSION = fields("version", version=number(1, 2))
FULL_SPEC = fields(
    "version", "every", "keep", version=number(1, 2), every=number(1, 60), keep=number(1, 3), suspend=FLAG
)

RUNS = {
    "jobs": lambda name, version: job(name, f"app:{version}"),
    "configmaps": lambda name, version: config_map(name, version=version, run=name),
    "secrets": lambda name, version: secret(name, version=str(version), password=secrets.token_hex(8)),
    "persistentvolumeclaims": lambda name, version: claim(name, f"{version}Gi"),
}


def scheduler(period, kind="jobs", origin="epoch", poll=None, bug=None):
    """Return a handler that creates a child in each slot, and keeps the newest ones."""

    async def reconcile(body, name, meta, spec, status, cluster, patch, now):
        patch.status["firstSpec"] = first_spec = status.get("firstSpec", dict(spec))
        version = (first_spec if bug == "keeps the version" else spec)["version"]
        interval = period * (first_spec if bug == "keeps the interval" else spec).get("every", 1)
        if bug == "keeps its settings":
            await cluster.sync([opkit.create_only(config_map(name, setting=version))])
        if spec.get("suspend") or status.get("isStopped"):
            patch.status["isStopped"] = bug == "never resumes"
            return None
        created = datetime.fromisoformat(meta["creationTimestamp"]).timestamp()
        last = status.get("lastScheduleTime", created if origin == "last run" else 0)
        elapsed = (now.timestamp() - {"epoch": 0, "creation": created, "last run": last}[origin]) % interval
        slot = round(now.timestamp() - elapsed)
        if slot > last:
            run = RUNS[kind](f"{'run' if bug == 'shares names' else name}-{slot}", version)
            run["metadata"]["labels"] = {"shop": name, "day": now.strftime("%d")}
            with contextlib.suppress(opkit.AlreadyExists):
                await cluster.create(run, **({} if bug == "has no owner" else {"owner": body}))
            patch.status["lastScheduleTime"] = slot
        runs = await cluster.list(kind, meta["namespace"], label_selector=f"shop={name}")
        for old in sorted(run["metadata"]["name"] for run in runs)[: -spec.get("keep", 2)]:
            await cluster.delete(kind, old, missing_ok=True)
        return opkit.success(requeue_after=poll or interval - elapsed)

    return reconcile


@pytest.mark.parametrize("period", [5 * MINUTE, MINUTE, HOUR, DAY, 90 * DAY])
@pytest.mark.full(keep=1)
def test_a_job_for_each_slot_passes(event_injector, period):
    async def reconcile(name, spec, cluster, now):
        slot, elapsed = divmod(now.timestamp(), period)
        await cluster.sync([opkit.create_only(job(f"{name}-{int(slot)}", f"app:{spec['version']}"))])
        return opkit.success(requeue_after=period - elapsed)

    assert not failed_checks(start(event_injector, VERSION, reconcile), shop(version=1))


@pytest.mark.parametrize(
    "options",
    [
        (MINUTE, "jobs", "last run"),
        (HOUR, "configmaps", "creation"),
        (DAY, "secrets", "epoch"),
        (DAY, "persistentvolumeclaims", "last run"),
    ],
    ids=str,
)
@pytest.mark.full
def test_an_interval_a_history_limit_and_a_switch_pass(event_injector, options):
    op = start(event_injector, FULL_SPEC, scheduler(*options))
    assert not failed_checks(op, shop(version=1, every=5, keep=2))


@pytest.mark.parametrize("period", [5 * MINUTE, DAY])
@pytest.mark.full
def test_a_scheduler_that_polls_passes(event_injector, period):
    assert not failed_checks(start(event_injector, VERSION, scheduler(period, poll=47)), shop(version=1))


@pytest.mark.full
def test_a_schedule_that_only_a_variant_starts_passes(event_injector):
    schema = fields("version", "suspend", version=number(1, 1), suspend=FLAG)
    op = start(event_injector, schema, scheduler(HOUR, "configmaps"))
    assert not failed_checks(op, shop(version=1, suspend=True))


@pytest.mark.full
def test_the_runs_of_the_tests_own_objects_are_not_findings(event_injector):
    op = start(event_injector, VERSION, scheduler(5 * MINUTE, "configmaps", "creation"))
    op.add("shops", "other", spec={"version": 2})
    op.advance(70)
    assert not failed_checks(op, shop(version=1))


@pytest.mark.parametrize(("period", "origin"), [(5 * MINUTE, "epoch"), (DAY, "last run")])
@pytest.mark.parametrize(
    ("bug", "kind", "extra_fields", "check"),
    [
        ("shares names", "jobs", {}, "collision"),
        ("keeps the version", "jobs", {}, "edit"),
        ("keeps the interval", "jobs", {"every": number(1, 2)}, "edit"),
        ("keeps its settings", "configmaps", {}, "edit"),
        ("never resumes", "jobs", {"suspend": FLAG}, "edit"),
        ("has no owner", "configmaps", {}, "leftover"),
    ],
)
@pytest.mark.full
def test_a_schedulers_bug_is_found(event_injector, period, origin, bug, kind, extra_fields, check):
    schema = fields("version", version=number(1, 2), **extra_fields)
    op = start(event_injector, schema, scheduler(period, kind, origin, bug=bug))
    assert failed_checks(op, shop(version=1)) == [check]


@pytest.mark.parametrize("period", [5 * MINUTE, DAY])
@pytest.mark.parametrize("rotates_on", ["schedule", "edit", "reconcile"])
@pytest.mark.full
def test_a_password_may_rotate_only_on_schedule(event_injector, period, rotates_on):
    async def reconcile(name, spec, cluster, now):
        slot, elapsed = divmod(now.timestamp(), period)
        stamp = str(spec["version"] if rotates_on == "edit" else slot)
        wanted = secret(name, stamp=stamp, password=secrets.token_hex(8))
        stored = await cluster.get("secrets", name, missing_ok=True)
        if stored and stored["data"]["stamp"] == wanted["data"]["stamp"] and rotates_on != "reconcile":
            wanted["data"] = dict(stored["data"])
        workload = deployment(name, f"app:{spec['version']}")
        workload["spec"]["template"]["metadata"]["annotations"] = {"slot": str(slot)}
        await cluster.sync([wanted, workload])
        return opkit.success(requeue_after=period - elapsed)

    checks = failed_checks(start(event_injector, VERSION, reconcile), shop(version=1))
    assert not checks if rotates_on == "schedule" else "replaced" in checks


@pytest.mark.parametrize(
    ("period", "prefix", "checks"), [(300, "{name}", []), (DAY, "{name}", []), (HOUR, "run", ["collision"])]
)
@pytest.mark.full
def test_a_kopf_timer_is_a_schedule(event_injector, handlers, period, prefix, checks):
    source = f"""
        import time, kopf, kubernetes

        @kopf.timer("{SHOPS}", interval={period})
        def report(name, namespace, spec, **_):
            slot = int(time.time() // {period})
            body = {{"metadata": {{"name": f"{prefix}-{{slot}}"}}, "data": {{"version": str(spec["version"])}}}}
            kopf.adopt(body)
            kubernetes.client.CoreV1Api().create_namespaced_config_map(namespace, body)
    """
    op = event_injector(handlers(source))
    op.apply(crd(VERSION))
    assert failed_checks(op, shop(version=1)) == checks


@pytest.mark.full
def test_a_single_expiry_is_no_schedule(event_injector):
    async def reconcile(name, meta, spec, cluster, now):
        remaining = DAY - (now - datetime.fromisoformat(meta["creationTimestamp"])).total_seconds()
        await cluster.sync([opkit.create_only(config_map(name, **spec))] if remaining > 0 else [])
        return opkit.success(requeue_after=remaining if remaining > 0 else None)

    assert failed_checks(start(event_injector, VERSION, reconcile), shop(version=1)) == ["edit"]


@pytest.mark.parametrize("naming", ["counter", "generateName", "uid"])
@pytest.mark.full
def test_runs_may_have_any_name_and_a_delay_for_each_object(event_injector, naming):
    async def reconcile(body, name, meta, spec, status, cluster, patch, now):
        slot, elapsed = divmod(now.timestamp() - len(name), HOUR)
        if slot > status.get("slot", 0):
            count = status.get("count", 0) + 1
            run = config_map(f"{meta['uid'][:8] if naming == 'uid' else name}-{count}", **spec)
            if naming == "generateName":
                run["metadata"] = {"generateName": "run-"}
            await cluster.create(run, owner=body)
            patch.status.update(slot=slot, count=count)
        return opkit.success(requeue_after=HOUR - elapsed)

    assert not failed_checks(start(event_injector, VERSION, reconcile), shop(version=1))


@pytest.mark.full
def test_an_interval_may_range_from_a_second_to_a_day(event_injector):
    async def reconcile(name, spec, cluster, now):
        slot, elapsed = divmod(now.timestamp(), spec["seconds"])
        await cluster.sync([config_map(f"{name}-{int(slot - age)}", **spec) for age in range(spec["keep"])])
        return opkit.success(requeue_after=spec["seconds"] - elapsed)

    schema = fields("seconds", "keep", seconds=number(1, DAY), keep=number(0, 3))
    assert not failed_checks(start(event_injector, schema, reconcile), shop(seconds=300, keep=2))


@pytest.mark.parametrize("period", [HOUR, DAY])
@pytest.mark.full
def test_two_schedules_pass(event_injector, period):
    async def reconcile(name, spec, cluster, now):
        run = job(f"{name}-{int(now.timestamp() // period)}", f"app:{spec['version']}")
        await cluster.sync([opkit.create_only(run), config_map(name, tick=now.timestamp() // 300)])
        return opkit.success(requeue_after=300 - now.timestamp() % 300)

    assert not failed_checks(start(event_injector, VERSION, reconcile), shop(version=1))
