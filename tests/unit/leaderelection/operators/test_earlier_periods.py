"""Test that a handler call from an earlier period of leadership can't write after leadership has returned."""

import asyncio
import contextlib

import kubernetes
import pykube
import pytest

import opkit
from tests.unit.leaderelection.operators.test_single import SHOP, WEBAPPS, single

pytestmark = pytest.mark.rule("11.3")

LONGER_THAN_THE_STANDBY = 100
FINALIZER = "example.com/cleanup"


def config_map(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}}


async def ignore_cancellation():
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.sleep(LONGER_THAN_THE_STANDBY)
    await asyncio.sleep(LONGER_THAN_THE_STANDBY)


class Story:
    """Run one replica that loses its leadership and regains it."""

    def __init__(self, replicas, registry, cause):
        self.replicas = replicas
        self.registry = registry
        self.cause = cause
        self.has_lost = False
        self.rejections = []

    def start(self):
        settings = opkit.Settings() if self.cause == "lose_lead" else single(on_stuck="log")
        self.group = self.replicas(self.registry, n=1, settings=settings)
        self.group.add("configmaps", "old")
        self.group.advance(30)
        return self.group

    def add_shop(self):
        self.group.add(*SHOP)
        self.group.advance(1)

    def lose_and_regain(self):
        replica = self.group[0]
        self.has_lost = True
        if self.cause == "stolen Lease":
            self.group.modify(("leases", "op"), {"spec": {"holderIdentity": "another"}})
        else:
            replica.operator.lose_lead()
        self.group.advance(5)
        assert not replica.is_leader
        if self.cause != "stolen Lease":
            replica.operator.gain_lead()
        self.group.advance(30)
        assert replica.is_leader

    def finish(self):
        self.group.advance(2 * LONGER_THAN_THE_STANDBY)

    def play(self):
        self.start()
        self.add_shop()
        self.lose_and_regain()
        self.finish()

    @contextlib.contextmanager
    def noting_rejection(self):
        try:
            yield
        except opkit.ApiError as error:
            self.rejections.append(type(error))

    def check_rejected(self):
        assert self.rejections == [opkit.Forbidden]
        assert not self.group.exists("configmaps", "new")


@pytest.fixture(params=["lose_lead", "lose_lead with a Lease", "stolen Lease"])
def story(request, replicas, registry):
    return Story(replicas, registry, request.param)


WRITES = {
    "create": lambda cluster: cluster.create(config_map("new")),
    "apply": lambda cluster: cluster.apply(config_map("new")),
    "sync": lambda cluster: cluster.sync([config_map("new")]),
    "patch": lambda cluster: cluster.patch("configmaps", "old", None, {"data": {"a": "b"}}),
    "patch_status": lambda cluster: cluster.patch_status(*SHOP, None, {"a": "b"}),
    "replace": lambda cluster: cluster.replace(config_map("old")),
    "delete": lambda cluster: cluster.delete("configmaps", "old"),
    "attach_finalizer": lambda cluster: cluster.attach_finalizer(FINALIZER),
}


@pytest.mark.parametrize("verb", WRITES)
@pytest.mark.full(keep=2)
def test_cluster_rejects_the_write(story, registry, verb):
    @opkit.reconcile(*WEBAPPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        if not story.has_lost:
            await ignore_cancellation()
            with story.noting_rejection():
                await WRITES[verb](cluster)

    story.play()
    story.check_rejected()


def test_a_thread_cannot_write(story, registry):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    def reconcile(cluster):
        if not story.has_lost:
            story.group[0].process.wait(asyncio.sleep(LONGER_THAN_THE_STANDBY))
            with story.noting_rejection():
                cluster.create(config_map("new"))

    story.play()
    story.check_rejected()


def test_a_task_that_a_run_left_behind_can_write_only_for_a_current_run(story, registry):
    clusters = []
    tasks = []

    async def write_later():
        await asyncio.sleep(LONGER_THAN_THE_STANDBY)
        with story.noting_rejection():
            await clusters[0].create(config_map("new"))
        await clusters[-1].create(config_map("current"))

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(cluster):
        clusters.append(cluster)
        if not tasks:
            tasks.append(asyncio.create_task(write_later()))

    story.play()
    story.check_rejected()
    assert story.group.exists("configmaps", "current")


def test_a_write_in_flight_is_aborted(event_injector, registry):
    errors = []

    @opkit.reconcile(*WEBAPPS, registry=registry)
    def reconcile(cluster):
        try:
            cluster.create(config_map("current" if errors else "new"))
        except opkit.Forbidden as error:
            errors.append(error)

    op = event_injector(registry)
    op.fail("create", "configmaps").delay(10)
    op.add(*SHOP)
    op.advance(1)
    op.lose_leadership()
    op.gain_leadership()
    op.advance(60)
    assert [body.name for body in op.list("configmaps")] == ["current"]


@pytest.mark.parametrize("library", ["kubernetes", "pykube"])
@pytest.mark.parametrize("has_context", [True, False])
def test_an_injected_client_rejects_the_write(event_injector, registry, library, has_context):
    names = ["outdated", "current"]

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(api: kubernetes.client.ApiClient, http: pykube.HTTPClient):
        body = config_map(names.pop(0))

        def create():
            if library == "pykube":
                pykube.ConfigMap(http, body).create()
            else:
                kubernetes.client.CoreV1Api(api).create_namespaced_config_map("default", body)

        await ignore_cancellation()
        await (asyncio.to_thread(create) if has_context else asyncio.get_running_loop().run_in_executor(None, create))

    op = event_injector(registry)
    op.add(*SHOP)
    op.lose_leadership()
    op.gain_leadership()
    op.advance(4 * LONGER_THAN_THE_STANDBY)
    assert [body.name for body in op.list("configmaps")] == ["current"]


def test_an_event_is_dropped(story, registry):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(event):
        if story.has_lost:
            event("Current", "from the new period")
        else:
            await ignore_cancellation()
            event("Outdated", "from the old period")

    story.play()
    assert {body["reason"] for body in story.group.list("events")} & {"Current", "Outdated"} == {"Current"}


def test_no_external_resource_is_created(story, registry):
    tokens = []

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(external: opkit.External):
        if not story.has_lost:
            await ignore_cancellation()
            with story.noting_rejection():
                await external.create_once("id", create=tokens.append, find=lambda token: None)

    story.play()
    story.check_rejected()
    assert tokens == []


@pytest.mark.rule("7.28")
def test_the_patch_is_kept_and_overwrites_nothing_newer(story, registry):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(patch, conditions):
        if not story.has_lost:
            await ignore_cancellation()
            patch.status.update(id="b0", phase="Outdated")
            conditions.set("Ready", True, "Outdated")

    group = story.start()
    story.add_shop()
    story.lose_and_regain()
    newer = {"phase": "Newer", "conditions": [{"type": "Ready", "status": "False", "reason": "Newer"}]}
    group.modify_status(SHOP, newer)
    story.finish()
    assert group.get(*SHOP).status == {"id": "b0", **newer}


def test_the_success_of_a_finalizer_does_not_remove_it(story, registry):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        pass

    @opkit.finalizer(*WEBAPPS, name=FINALIZER, registry=registry)
    async def cleanup():
        if story.has_lost:
            return opkit.success(requeue_after=1000)
        await ignore_cancellation()

    group = story.start()
    story.add_shop()
    group.delete(SHOP)
    group.advance(1)
    story.lose_and_regain()
    story.finish()
    assert group.get(*SHOP).metadata["finalizers"] == [FINALIZER]


def test_a_delete_handler_cannot_write(story, registry):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        pass

    @opkit.delete(*WEBAPPS, registry=registry)
    async def deleted(cluster):
        await ignore_cancellation()
        with story.noting_rejection():
            await cluster.create(config_map("new"))

    group = story.start()
    story.add_shop()
    group.delete(SHOP)
    group.advance(1)
    story.lose_and_regain()
    story.finish()
    story.check_rejected()


def test_gaining_leadership_twice_ends_no_period(event_injector, registry):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(cluster):
        await asyncio.sleep(10)
        await cluster.apply(config_map("new"))

    op = event_injector(registry)
    op.add(*SHOP)
    op.advance(1)
    op.gain_leadership()
    op.advance(10)
    assert op.exists("configmaps", "new")
