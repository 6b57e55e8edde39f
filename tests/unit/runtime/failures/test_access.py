"""Test watch scopes, RBAC failures and proxy settings."""

import yaml

import opkit
from opkit._client.auth import kubeconfig as kubeconfigs
from opkit._client.auth import logins
from opkit.testing import FakeEventInjector

WEBAPPS = ("example.com", "v1", "webapps")


def test_namespaced_operator_watches_cluster_scoped_objects_once(registry):
    seen = []

    @opkit.reconcile("v1", "nodes", registry=registry)
    async def node(name, namespace, event):
        seen.append((name, namespace))
        event("Seen", "it was seen")

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def webapp(name, namespace):
        seen.append((name, namespace))

    with FakeEventInjector(registry, namespaces={"n1", "n*", "n2"}) as op:
        op.add("namespaces", "n1")
        op.add("namespaces", "n2")
        op.add("nodes", "worker")
        op.add("webapps", "a", "n1")
        op.add("webapps", "b", "n2")
        op.add("webapps", "c", "other")
        op.settle()
        assert sorted(seen, key=str) == [("a", "n1"), ("b", "n2"), ("worker", None)]
        assert [event["metadata"]["namespace"] for event in op.list("events")] == ["default"]


def test_transient_403_on_attaching_a_finalizer_is_retried(registry, event_injector):

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        return None

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def cleanup():
        return None

    op = event_injector(registry)
    op.fail("patch", "webapps").times(2, status=403)
    web = op.add("webapps", "shop")
    op.settle()
    assert op.get(web)["metadata"]["finalizers"] == ["example.com/cleanup"]
    assert [call.outcome for call in op.calls()] == ["success"]


def login(monkeypatch, tmp_path, cluster):
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
    }
    (tmp_path / "config").write_text(yaml.safe_dump(config))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    return logins.connection_info(kubeconfigs.load())


def test_kubeconfig_proxy_is_used_and_the_environment_is_ignored(monkeypatch, tmp_path):
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:9")
    found = login(monkeypatch, tmp_path, {"server": "https://api:6443", "proxy-url": "http://127.0.0.1:3128"})
    assert (found.proxy_url, found.trust_env) == ("http://127.0.0.1:3128", False)
    found = login(monkeypatch, tmp_path, {"server": "https://api:6443"})
    assert (found.proxy_url, found.trust_env) == (None, False)
