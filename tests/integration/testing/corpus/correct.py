"""Test correct operators whose results or tests tempt a fault search to report them.

The file is not named `test_*`, because it runs in a pytest session of its own.
"""

import asyncio
import itertools
import secrets
import time
import uuid
import zlib

import pytest
from manifests import config_map, deployment

import opkit

THINGS = ("example.com", "v1", "things")


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def reconcile(registry):
    return lambda **options: opkit.reconcile(*THINGS, registry=registry, **options)


@pytest.fixture
def start(event_injector, registry):
    """Return a function that starts the operator, and lets it reconcile one Thing."""

    def start(**spec):
        op = event_injector(registry)
        thing = op.add("things", "a", spec=spec)
        op.drain()
        return op, thing

    return start


def change(op, thing, **spec):
    op.modify(thing, {"spec": spec})
    op.drain()


class FakeCloud:
    def __init__(self):
        self.machines, self.calls, self._numbers = {}, opkit.testing.CallLog(), itertools.count(1)

    def ensure(self, key):
        self.calls.append(key)
        if key not in self.machines:
            self.machines[key] = f"machine-{next(self._numbers)}"
        return self.machines[key]


def test_random_values_names_and_times(reconcile, start):
    @reconcile(owns=["configmaps"])
    def handler(status, patch, cluster, now):
        if "child" not in status:
            patch.status["child"] = uuid.uuid4().hex
            return opkit.success(requeue_after=0)
        (child,) = cluster.sync([opkit.create_only(config_map(status["child"], password=secrets.token_hex()))])
        version = child.metadata["resourceVersion"]
        patch.status.update(version=version, uid=child.uid[:8], wall=time.time(), epoch=int(now.timestamp()))
        return None

    op, thing = start()
    assert op.exists("configmaps", op.get(thing).status["child"])


def test_assertions_about_calls_writes_events_and_logs(reconcile, start, mocker, caplog):
    notify, cloud = mocker.Mock(), FakeCloud()

    @reconcile()
    async def handler(name, spec, patch, event):
        notify(spec["size"])
        patch.status["machine"] = cloud.ensure(name)
        event("Synced", "The machine exists.")

    op, thing = start(size=1)
    notify.assert_called_once_with(1)
    assert cloud.calls == ["a"] and [call.outcome for call in op.calls()] == ["success"]
    assert len(op.writes()) == 2 and [one["reason"] for one in op.list("events")] == ["Synced"]
    count = notify.call_count
    change(op, thing, size=2)
    assert notify.call_count == count + 1
    assert "WARNING" not in caplog.text


def test_phases_that_an_extra_run_advances(reconcile, start):
    @reconcile()
    def handler(status, patch):
        phase = patch.status["phase"] = {None: "Pending", "Pending": "Running"}.get(status.get("phase"), "Done")
        return opkit.success(requeue_after=None if phase == "Done" else 10)

    op, thing = start()
    for phase in ("Pending", "Running", "Done"):
        assert op.get(thing).status["phase"] == phase
        op.advance(10)


def test_a_test_that_waits_for_a_phase(reconcile, start):
    @reconcile()
    def handler(status, patch):
        patch.status["step"] = min(status.get("step", 0) + 1, 5)
        return opkit.success(requeue_after=10)

    op, thing = start()
    while op.get(thing).status["step"] != 3:
        op.advance(5)
    assert op.now == 20


def test_a_handler_that_turns_errors_into_periodic_requeues(reconcile, start):
    cloud = FakeCloud()

    @reconcile()
    async def handler(name, cluster):
        try:
            await cluster.apply(config_map(name))
        except opkit.ApiError:
            return opkit.success(requeue_after=5)
        cloud.ensure(name)
        return opkit.success(requeue_after=3600)

    op, thing = start()
    assert cloud.machines.pop("a")
    op.advance(3600)
    assert "a" in cloud.machines
    op.check_idempotent(thing)


def test_a_filtered_change_that_a_restart_picks_up(reconcile, start):
    @reconcile(owns=["configmaps"])
    def handler(name, labels, cluster):
        cluster.sync([config_map(name, team=labels.get("team", "none"))])

    op, thing = start()
    op.modify(thing, {"metadata": {"labels": {"team": "red"}}})
    op.drain()
    assert op.get("configmaps", "a")["data"] == {"team": "none"}


@pytest.mark.parametrize("last", [{"paused": True}, {"size": "many"}])
def test_the_last_change_stops_the_operator(reconcile, start, last):
    @reconcile(owns=["configmaps"], when=lambda body: not body.spec.get("paused"), error_condition="Ready")
    def handler(name, spec, cluster):
        if not isinstance(spec["size"], int):
            raise opkit.PermanentError("the size is not a number")
        cluster.sync([config_map(name, size=str(spec["size"]))])

    op, thing = start(size=1)
    change(op, thing, size=2)
    change(op, thing, **last)
    assert op.get("configmaps", "a")["data"] == {"size": "2"}


@pytest.mark.parametrize("last", [{"version": 1}, {"suspended": True}])
def test_a_refused_downgrade_and_a_suspension(reconcile, start, last):
    @reconcile()
    def handler(spec, cluster, patch):
        current = cluster.get("configmaps", "a", missing_ok=True)
        if spec.get("suspended"):
            cluster.apply(config_map("suspension"))
        elif current and int(current["data"]["version"]) > spec["version"]:
            patch.status["reason"] = "DowngradeRefused"
        else:
            cluster.apply(config_map("a", version=str(spec["version"])))

    op, thing = start(version=1)
    change(op, thing, version=2)
    op.checkpoint()
    change(op, thing, **last)
    assert op.get("configmaps", "a")["data"] == {"version": "2"}


def test_a_create_only_child_keeps_the_first_spec(reconcile, start):
    @reconcile(owns=["configmaps"])
    def handler(spec, cluster):
        cluster.sync([opkit.create_only(config_map("first", size=spec["size"])), config_map("last", size=spec["size"])])

    op, thing = start(size="1")
    change(op, thing, size="2")
    assert [one["data"]["size"] for one in op.list("configmaps")] == ["1", "2"]


def test_a_history_and_a_revision_counter(reconcile, start):
    @reconcile()
    def handler(spec, status, patch):
        if status.get("image") != spec["image"]:
            history = [*status.get("history", []), spec["image"]]
            patch.status.update(image=spec["image"], history=history, revision=len(history))

    op, thing = start(image="old")
    change(op, thing, image="new")
    assert op.get(thing).status["history"] == ["old", "new"]


@pytest.mark.parametrize("name", ["revision-{generation}", "revision-{image}", "revision-{checksum}"])
def test_an_object_for_each_revision(reconcile, start, name):
    @reconcile()
    def handler(meta, spec, cluster):
        image = spec["image"]
        names = {"generation": meta["generation"], "image": image, "checksum": zlib.crc32(image.encode())}
        cluster.apply(config_map(name.format(**names), **(spec if "checksum" in name else {})))

    op, thing = start(image="old")
    change(op, thing, image="new")
    assert len(op.list("configmaps")) == 2


def test_sequential_ids_of_several_objects(event_injector, registry, reconcile):
    cloud = FakeCloud()

    @reconcile()
    def handler(uid, patch):
        patch.status["machine"] = cloud.ensure(uid)

    opkit.finalizer(*THINGS, name="example.com/machine", registry=registry)(lambda: None)
    op = event_injector(registry)
    things = [op.add("things", name) for name in "ab"]
    op.drain()
    assert [op.get(one).status["machine"] for one in things] == ["machine-1", "machine-2"]


@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
def test_a_rollout_and_a_deletion(reconcile, start, propagation):
    @reconcile(owns=["deployments"])
    async def handler(name, spec, cluster, conditions):
        (child,) = await cluster.sync([deployment(name, spec["image"])])
        conditions.set("Ready", opkit.is_ready(child), "Checked")

    op, thing = start(image="old")
    change(op, thing, image="new")
    op.make_ready(("deployments", "a"))
    while op.get(thing).status["conditions"][0]["status"] != "True":
        op.advance(1)
    op.delete(thing, propagation)
    op.drain()
    assert op.exists("deployments", "a") == (propagation == "orphan")


def test_a_lock_in_a_closure_survives_the_kill(reconcile, start):
    lock = asyncio.Lock()

    @reconcile()
    async def handler(name, cluster):
        async with lock:
            await cluster.apply(config_map(name))

    op, _ = start()
    assert op.exists("configmaps", "a")


def test_a_mock_with_a_list_of_results(reconcile, start, mocker):
    fetch = mocker.Mock(side_effect=["value"])

    @reconcile()
    def handler(patch):
        patch.status["value"] = fetch()

    op, thing = start()
    assert op.get(thing).status == {"value": "value"}


def test_kopf_handlers_with_results(event_injector):
    op = event_injector("correct_kopf.py")
    thing = op.add("things", "a", spec={"size": 1})
    op.settle()
    op.modify(thing, {"spec": {"size": 2}})
    op.settle()
    assert op.get(thing).status == {"created": "done", "updated": "done"}


def test_a_fake_in_the_handlers_module(event_injector):
    import correct_globals

    correct_globals.BUCKETS.clear()
    op = event_injector(correct_globals)
    op.add("things", "a")
    op.drain()
    assert {"a"} == correct_globals.BUCKETS
