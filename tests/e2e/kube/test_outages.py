"""Test an operator while CRDs, namespaces, servers and processes come and go."""

import logging
import signal
import textwrap

import pytest
import yaml

import opkit
from tests.support.client import Api, eventually

from .conftest import CRDS, GROUP, Running, Things, definition, process

THINGS = (GROUP, "v1", "things")


@pytest.fixture
def names(registry):
    seen = []

    @opkit.reconcile(*THINGS, registry=registry)
    async def reconcile(name):
        seen.append(name)

    @opkit.delete(*THINGS, registry=registry)
    async def gone(name, reason):
        seen.append((str(reason), name))

    return seen


@pytest.mark.rule("1.15")
def test_crd_can_be_installed_deleted_and_reinstalled_at_runtime(running, registry, api, namespace, caplog):
    seen = []

    @opkit.reconcile(GROUP, "v1", "laters", registry=registry)
    async def reconcile(name):
        seen.append(name)

    @opkit.delete(GROUP, "v1", "laters", registry=registry)
    async def gone(name):
        seen.append(f"{name} is gone")

    @opkit.reconcile(*THINGS, registry=registry)
    async def others(name):
        seen.append(name)

    path, laters = f"{CRDS}/laters.{GROUP}", Things(api, namespace, "laters", "Later")
    with caplog.at_level(logging.WARNING), running(registry):
        Things(api, namespace).create("other")
        eventually(lambda: seen == ["other"])
        assert f"laters.v1.{GROUP} is not served by the API server yet" in caplog.text
        for round_ in range(2):
            seen.clear()
            api.post(CRDS, definition("laters", "Later")).ok(201)
            eventually(lambda: api.get(laters.path).status == 200)
            laters.create(f"x{round_}")
            eventually(lambda: len(seen) == 1, 15)
            api.delete(path).ok(200)
            eventually(lambda: len(seen) == 2, 15)
            eventually(lambda: api.get(path).status == 404)
            assert seen == [f"x{round_}", f"x{round_} is gone"]


@pytest.mark.rule("1.15")
def test_new_namespace_that_matches_a_pattern_is_watched(running, registry, api, namespace, names):
    with running(registry, namespaces=[f"{namespace}-*"]) as operator:
        operator.quiet()
        for suffix in ("one", "two"):
            api.post("/api/v1/namespaces", {"metadata": {"name": f"{namespace}-{suffix}"}}).ok(201)
            Things(api, f"{namespace}-{suffix}").create(suffix)
        Things(api, namespace).create("elsewhere")
        eventually(lambda: len(names) == 2, 15)
        operator.quiet()
    assert sorted(names) == ["one", "two"]


@pytest.mark.smoke
def test_changes_during_an_api_server_outage_are_handled_once(own_server, registry, names):
    api = Api(own_server.url, own_server.token, own_server.certificate)
    api.post(CRDS, definition("things", "Thing")).ok(201)
    eventually(lambda: api.get(f"/apis/{GROUP}/v1/things").status == 200)
    things = Things(api, "default")
    for name in ("stays", "goes"):
        things.create(name)
    settings = opkit.Settings()
    settings.watch.reconnect_backoff = 0.2
    with Running(registry, own_server.kubeconfig, settings, ["default"]) as operator:
        eventually(lambda: len(names) == 2)
        names.clear()
        own_server.stop_apiserver()
        api.close()
        own_server.start_apiserver()
        # The operator has not reconnected yet: its watches are in backoff.
        things.delete("goes")
        things.create("new")
        eventually(lambda: len(names) >= 2, 60)
        operator.quiet(2)
    api.close()
    assert sorted(map(str, names)) == sorted(map(str, ["new", names[names.index("new") - 1]]))
    assert {name[1] for name in names if isinstance(name, tuple)} == {"goes"}


@pytest.mark.full
def test_compacted_resource_version_causes_a_relist(own_server, registry, names):
    api = Api(own_server.url, own_server.token, own_server.certificate)
    api.post(CRDS, definition("things", "Thing")).ok(201)
    eventually(lambda: api.get(f"/apis/{GROUP}/v1/things").status == 200)
    things = Things(api, "default")
    things.create("goes")
    things.create("stays")
    settings = opkit.Settings()
    settings.watch.reconnect_backoff = 5
    with Running(registry, own_server.kubeconfig, settings, ["default"]):
        eventually(lambda: len(names) == 2)
        names.clear()
        own_server.stop_apiserver()
        api.close()
        own_server.start_apiserver()
        things.delete("goes")
        things.create("new")
        own_server.compact()
        own_server.restart()
        api.close()
        eventually(lambda: len(names) == 2, 60)
    api.close()
    assert "new" in names
    assert {name[1] for name in names if isinstance(name, tuple)} == {"goes"}


@pytest.mark.smoke
def test_restart_after_a_kill_runs_only_unfinished_finalizers(kube, things, namespace, tmp_path):
    log = tmp_path / "handlers.log"
    handlers = tmp_path / "handlers.py"
    handlers.write_text(
        textwrap.dedent(f'''
        import asyncio, pathlib
        import opkit

        LOG = pathlib.Path({str(log)!r})

        def note(what):
            with LOG.open("a") as file:
                file.write(what + "\\n")

        @opkit.reconcile("{GROUP}", "v1", "things")
        async def reconcile(name):
            note("reconcile")

        @opkit.finalizer("{GROUP}", "v1", "things", name="{GROUP}/first")
        async def first(name):
            note("first")

        @opkit.finalizer("{GROUP}", "v1", "things", name="{GROUP}/second")
        async def second(name):
            note("second")
            if LOG.read_text().count("second") == 1:
                await asyncio.sleep(3600)
        ''')
    )
    output = tmp_path / "output.log"
    log.touch()
    things.create("x")
    with process(handlers, kube.kubeconfig, "-n", namespace, log=output) as operator:
        eventually(lambda: "reconcile" in log.read_text(), 30)
        things.delete("x")
        eventually(lambda: "second" in log.read_text(), 30)
        operator.send_signal(signal.SIGKILL)
        operator.wait(10)
    assert things.get("x")["metadata"]["finalizers"] == [f"{GROUP}/second"]
    with process(handlers, kube.kubeconfig, "-n", namespace, log=output) as operator:
        eventually(lambda: not things.exists("x"), 30)
        operator.send_signal(signal.SIGTERM)
        assert operator.wait(30) == 0
    assert log.read_text().split() == ["reconcile", "first", "second", "second"]


@pytest.mark.full
def test_forbidden_resource_is_logged_once_and_does_not_block_others(kube, api, namespace, tmp_path, registry, caplog):
    """Granting the permission fixes it without a restart."""
    seen = []

    @opkit.reconcile(*THINGS, registry=registry)
    async def of_things(name):
        seen.append(name)

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def of_configmaps(name):
        seen.append(name)

    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    api.post(accounts, {"metadata": {"name": "op"}}).ok(201)
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"audiences": []}}
    token = api.post(f"{accounts}/op/token", request).ok(201)["status"]["token"]
    config = yaml.safe_load(kube.kubeconfig.read_text())
    config["users"][0]["user"] = {"token": token}
    limited = tmp_path / "kubeconfig"
    limited.write_text(yaml.safe_dump(config))
    rbac = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}"

    def grant(name, group, resource):
        rules = [{"apiGroups": [group], "resources": [resource], "verbs": ["list", "watch", "get", "patch"]}]
        api.post(f"{rbac}/roles", {"metadata": {"name": name}, "rules": rules}).ok(201)
        subject = {"kind": "ServiceAccount", "name": "op", "namespace": namespace}
        reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name}
        body = {"metadata": {"name": name}, "roleRef": reference, "subjects": [subject]}
        api.post(f"{rbac}/rolebindings", body).ok(201)

    grant("configmaps", "", "configmaps")
    Things(api, namespace).create("thing")
    settings = opkit.Settings()
    settings.watch.reconnect_backoff = 0.2
    with caplog.at_level(logging.WARNING), Running(registry, limited, settings, [namespace]) as operator:
        api.post(f"/api/v1/namespaces/{namespace}/configmaps", {"metadata": {"name": "cm"}}).ok(201)
        eventually(lambda: "cm" in seen)
        operator.quiet(2)
        assert "thing" not in seen
        logged = [line for line in caplog.text.splitlines() if "permission is missing" in line]
        assert len(logged) == 1, logged
        grant("things", GROUP, "things")
        eventually(lambda: "thing" in seen, 40)
