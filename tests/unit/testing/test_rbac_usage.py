"""Test which requests `pytest --opkit-rbac` records."""

import kubernetes
import pytest

from opkit.testing._requests.usage import REQUESTS

PRELUDE = """
    import contextlib, threading
    import kopf, kubernetes, kubernetes_asyncio, pykube
    from kubernetes import client

    def attempt(function, *arguments, **options):
        with contextlib.suppress(client.ApiException):
            function(*arguments, **options)
"""

BLOCKING = """
    core, apps, custom = client.CoreV1Api(), client.AppsV1Api(), client.CustomObjectsApi()
    core.list_node()
    attempt(custom.get_cluster_custom_object, "late.io", "v1", "planets", "a")

    @kopf.on.create(*THINGS)
    def created(**_):
        attempt(core.read_namespace, "default")
        attempt(core.replace_namespace_finalize, "a", {})
        attempt(core.read_namespaced_pod_log, "a", "default")
        attempt(core.create_namespaced_pod_eviction, "a", "default", {})
        attempt(core.delete_collection_namespaced_secret, "default")
        attempt(apps.patch_namespaced_deployment_scale, "a", "default", {})
        attempt(custom.create_namespaced_custom_object, "absent.io", "v1", "default", "moons", {})
        attempt(custom.get_namespaced_custom_object_scale, "example.com", "v1", "default", "things", "a")
        attempt(client.CoordinationV1Api().delete_namespaced_lease, "a", "default")
        attempt(client.AuthorizationV1Api().create_self_subject_access_review, {"spec": {}})
        attempt(client.VersionApi().get_code)
        list(kubernetes.watch.Watch().stream(core.list_namespaced_service, "default", timeout_seconds=1))
        api = pykube.HTTPClient(pykube.KubeConfig.from_env())
        for path in ("configmaps/a", "persistentvolumeclaims/a/status"):
            api.patch(url=f"{path}?fieldManager=a", namespace="default", data="{}", headers=APPLY)
        thread = threading.Thread(target=attempt, args=(core.read_namespaced_service_account, "a", "default"))
        thread.start()
        thread.join()

    APPLY = {"Content-Type": "application/apply-patch+yaml"}
"""

ASYNC = """
    async def follow():
        async with kubernetes_asyncio.client.ApiClient() as api:
            await kubernetes_asyncio.client.CoordinationV1Api(api).list_namespaced_lease("default")

    @kopf.on.create(*THINGS)
    async def created(memo, **_):
        memo.task = asyncio.create_task(follow())
"""


@pytest.fixture(params=["injector", "replicas"])
def recorded(request, event_injector, replicas, handlers, monkeypatch):
    """Return a function that runs handlers, and returns their requests except the usual ones of the frameworks."""
    monkeypatch.setattr(REQUESTS, "is_on", True)
    monkeypatch.setattr(REQUESTS, "seen", set())

    def run(code):
        path = handlers(PRELUDE, code)
        op = event_injector(path) if request.param == "injector" else replicas(path, n=2)
        op.add("things", "a")
        op.settle()
        usual = ("things", "things/status", "events", "customresourcedefinitions")
        return {f"{verb} {name} {group}".strip() for group, name, verb in REQUESTS.seen if name not in usual}

    return run


@pytest.mark.full(keep=1)
def test_requests_are_recorded_as_rbac_authorizes_them(recorded):
    assert recorded(BLOCKING) == {
        "list nodes",
        "get planets late.io",
        "get namespaces",
        "update namespaces/finalize",
        "get pods/log",
        "create pods/eviction",
        "deletecollection secrets",
        "patch deployments/scale apps",
        "create moons absent.io",
        "get things/scale example.com",
        "delete leases coordination.k8s.io",
        "create selfsubjectaccessreviews authorization.k8s.io",
        "watch services",
        "create configmaps",
        "patch configmaps",
        "patch persistentvolumeclaims/status",
        "get serviceaccounts",
    }


@pytest.mark.full(keep=1)
def test_a_background_tasks_lease_is_recorded_but_not_that_of_leader_election(recorded):
    assert recorded(ASYNC) == {"list leases coordination.k8s.io"}


def test_a_reconcile_handlers_leases_are_recorded(recorded):
    code = """
    @opkit.reconcile(*THINGS)
    async def reconcile(cluster):
        await cluster.create({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "mine"}})
    """
    assert recorded(code) == {"create leases coordination.k8s.io"}


@pytest.mark.full(keep=1)
def test_the_tests_own_client_is_not_recorded(recorded, embedded_cluster):
    seen = recorded(ASYNC), set(REQUESTS.seen)
    with kubernetes.config.new_client_from_config(str(embedded_cluster.kubeconfig)) as api:
        assert kubernetes.client.CoreV1Api(api).list_namespaced_secret("default").items == []
    assert REQUESTS.seen == seen[1]
