"""Test on a real API server that operators undo neither each other's writes nor a user's."""

import asyncio
import queue
import threading

import pytest
from kubernetes.client import ApiClient, CoreV1Api, V1Deployment, V1EnvVar

import opkit
from tests.e2e.kube.conftest import GROUP
from tests.support.client import eventually

pytestmark = [pytest.mark.rule("7.34"), pytest.mark.full]

ROUNDS = 200


def gateway(registry, entry, started):
    """Return a registry whose handler appends an entry, once the other operator has read the same list."""

    @opkit.reconcile(f"things.v1.{GROUP}", registry=registry)
    async def attach(name, spec, status, patch):
        readers = started.setdefault((name, spec["round"]), set())
        readers.add(entry)
        while len(readers) < 2:  # noqa: ASYNC110 (the other operator has its own event loop)
            await asyncio.sleep(0.005)
        parents = status.get("parents", [])
        if (ours := f"{entry}-{spec['round']}") not in parents:
            patch.status["parents"] = [*parents, ours]

    return registry


def test_two_operators_append_to_one_status_list(things, running):
    started = {}
    things.create("route", {"round": 0})
    with (
        running(gateway(opkit.Registry(), "a", started)) as first,
        running(gateway(opkit.Registry(), "b", started)) as second,
    ):
        for number in range(ROUNDS):
            things.patch("route", {"spec": {"round": number}})
            expected = sorted(f"{entry}-{done}" for entry in "ab" for done in range(number + 1))
            eventually(lambda expected=expected: sorted(parents_of(things.get("route"))) == expected, 30)
    errors = [call.error for operator in (first, second) for call in operator.watcher.calls if call.error]
    assert len(errors) >= ROUNDS and all(isinstance(error, opkit.Conflict) for error in errors)


def parents_of(route):
    return route.get("status", {}).get("parents", [])


def test_a_user_edits_the_image_during_each_run(api, namespace, running):
    registry = opkit.Registry()
    waiting_runs = queue.Queue()
    revisions = set()

    @opkit.reconcile(V1Deployment, registry=registry)
    def reload(workload: V1Deployment, patch):
        revision = str(workload.spec.replicas)
        if revision not in revisions:
            revisions.add(revision)
            waiting_runs.put(edited := threading.Event())
            edited.wait(30)
        workload.spec.template.spec.containers[0].env = [V1EnvVar(name="REVISION", value=revision)]
        patch.spec = workload.spec

    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    template = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "a", "image": "web"}]}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"app": "a"}}, "template": template}
    api.post(path, {"metadata": {"name": "a"}, "spec": spec}).ok(201)

    def edit(spec):
        api.patch(f"{path}/a", {"spec": spec}, type="application/strategic-merge-patch+json").ok(200)

    def container():
        return api.get(f"{path}/a").ok(200)["spec"]["template"]["spec"]["containers"][0]

    with running(registry):
        for number in range(ROUNDS):
            edit({"replicas": number})
            edited = waiting_runs.get(timeout=30)
            edit({"template": {"spec": {"containers": [{"name": "a", "image": f"web:{number}"}]}}})
            edited.set()
            env = [{"name": "REVISION", "value": str(number)}]
            eventually(lambda env=env: container().get("env") == env, 30)
            assert container()["image"] == f"web:{number}"


@pytest.mark.rule("11.3")
def test_an_injected_client_stays_blocked_for_a_run_from_an_earlier_period(api, things, registry, running):
    loops = queue.Queue()
    leads_again = threading.Event()
    names = iter(["earlier", "later"])

    @opkit.startup(registry=registry)
    async def remember_loop():
        loops.put(asyncio.get_running_loop())

    started = threading.Event()

    @opkit.reconcile(f"things.v1.{GROUP}", registry=registry)
    def reconcile(namespace, client: ApiClient):
        started.set()
        leads_again.wait(30)
        CoreV1Api(client).create_namespaced_config_map(namespace, {"metadata": {"name": next(names)}})

    path = f"/api/v1/namespaces/{things.namespace}/configmaps"
    things.create("a")
    with running(registry) as process:
        assert started.wait(30)
        loop = loops.get_nowait()
        for step in (process.operator.lose_lead, process.operator.gain_lead, leads_again.set):
            loop.call_soon_threadsafe(step)
        eventually(lambda: api.get(f"{path}/later").status == 200, 30)
    assert api.get(f"{path}/earlier").status == 404
