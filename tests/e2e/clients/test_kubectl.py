"""Test an old and a current kubectl against the embedded server."""

import json
import subprocess

import pytest
import yaml

from . import programs

DEPLOYMENT = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"containers": [{"name": "one", "image": "one:1"}, {"name": "two", "image": "two:1"}]},
        },
    },
}
SHOP = {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "corner"}, "spec": {"size": 1}}


@pytest.fixture(scope="session", params=["1.20", "1.37"])
def command(request):
    """Return the kubectl command. The current version is built with the other Go clients."""
    return [str(programs.old_kubectl())] if request.param == "1.20" else [str(programs.go_clients()), "kubectl"]


@pytest.fixture
def kubectl(command, environment):
    """Return a function that runs kubectl, checks its exit code and returns its output."""

    def run(*arguments, text=None, check=True):
        text = text if text is None else yaml.safe_dump(text)
        everything = [*command, *arguments]
        done = subprocess.run(everything, env=environment, input=text, capture_output=True, text=True, timeout=60)
        assert not check or done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    return run


def test_apply_merges_lists_by_key_and_removes_omitted_items(kubectl):
    assert "created" in kubectl("apply", "-f", "-", text=DEPLOYMENT)
    assert "unchanged" in kubectl("apply", "-f", "-", text=DEPLOYMENT)
    fewer = json.loads(json.dumps(DEPLOYMENT))
    fewer["spec"]["template"]["spec"]["containers"] = [{"name": "two", "image": "two:2"}]
    assert "configured (server dry run)" in kubectl("apply", "--dry-run=server", "-f", "-", text=fewer)
    assert "configured" in kubectl("apply", "-f", "-", text=fewer)
    assert kubectl("get", "deployment", "web", "-o", "jsonpath={..image}") == "two:2"
    assert "serverside-applied" in kubectl("apply", "--server-side", "-f", "-", text=SHOP)


def test_create_get_patch_scale_label_wait_and_delete(kubectl):
    kubectl("create", "deployment", "web", "--image=one:1")
    kubectl("create", "configmap", "settings", "--from-literal=a=b")
    kubectl("scale", "deployment", "web", "--replicas=3")
    assert kubectl("get", "deployment", "web", "-o", "jsonpath={.spec.replicas}") == "3"
    kubectl("create", "-f", "-", text=SHOP)
    kubectl("patch", "shop", "corner", "--type=merge", "-p", '{"spec": {"size": 2}}')
    kubectl("label", "shop", "corner", "a=b")
    assert kubectl("get", "shops", "-l", "a=b").split() == ["NAME", "SIZE", "corner", "2"]
    kubectl("wait", "--for=condition=Established", "crd/shops.example.com", "--timeout=10s")
    assert "deleted" in kubectl("delete", "shop/corner", "deployment/web", "configmap/settings")
    assert "NotFound" in kubectl("get", "shop", "corner", check=False)


def test_explain_describes_builtin_and_custom_kinds(kubectl):
    assert "How large it is." in kubectl("explain", "shops.spec")
    assert "matchLabels" in kubectl("explain", "deployments.spec.selector")
    assert "<integer>" in kubectl("explain", "pods.spec.containers.ports.containerPort")
