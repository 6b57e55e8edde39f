"""Run `samples/route_proxy` with its generated RBAC, beside another controller of the same Routes."""

import json
import shutil

import pytest

from opkit.testing import KubeServer
from tests.support.client import eventually

from .audit import Audit, refused
from .installation import OWNER_ENFORCEMENT, SAMPLES, Installed, Site, generate

pytestmark = pytest.mark.full

SAMPLE = SAMPLES / "route_proxy"
THEIRS = {"controller": "example.org/mesh", "namespace": "shop", "name": "mesh", "message": "Accepted"}
OURS = {"controller": "example.com/route-proxy", "namespace": "default", "name": "edge", "path": "/shop/cart"}
CART = ("route", "cart", "-n", "shop")


@pytest.fixture
def site(kube_assets, tmp_path_factory):
    audit = Audit(tmp_path_factory.mktemp("audit"))
    with KubeServer(options=[*audit.options, OWNER_ENFORCEMENT]) as server:
        site = Site(server, audit)
        site.kubectl("apply", "-f", SAMPLE / "manifests/route-crd.yaml", "-f", SAMPLE / "manifests/crd.yaml")
        site.kubectl("wait", "--for=condition=Established", "crd", "--all")
        site.kubectl("apply", "-f", SAMPLE / "manifests/example.yaml")
        yield site


def test_the_saved_crd_is_current(tmp_path):
    code = shutil.copytree(SAMPLE, tmp_path / SAMPLE.name, ignore=shutil.ignore_patterns("manifests"))
    assert generate("crd", code) == (SAMPLE / "manifests/crd.yaml").read_text()


@pytest.mark.parametrize("options", [(), ("-n", "default", "-n", "shop")], ids=["all namespaces", "two namespaces"])
def test_the_sample_shares_the_routes(site, options, tmp_path):
    def cart():
        return json.loads(site.kubectl("get", *CART, "-o", "json"))

    def wait_for_parents(*entries):
        eventually(lambda: cart().get("status", {}).get("parents") == list(entries), 30)

    def backends():
        return json.loads(site.kubectl("get", "configmap", "edge-routes", "-o", r"jsonpath={.data.routes\.json}"))

    installed = Installed(site, SAMPLE, *options)
    crds = [body["metadata"]["name"] for body in installed.objects if body["kind"] == "CustomResourceDefinition"]
    assert crds == ["proxies.example.com"]
    with installed.at_work(tmp_path):
        wait_for_parents(OURS)
        assert backends() == {"/shop/cart": "cart.shop.svc:8080"}
        overwrite = json.dumps({"status": {"parents": [THEIRS]}})
        site.kubectl("patch", *CART, "--subresource=status", "--type=merge", "-p", overwrite)
        wait_for_parents(THEIRS, OURS)
    site.kubectl("label", "namespace", "shop", "example.com/public-")
    with installed.at_work(tmp_path):
        wait_for_parents(THEIRS)
        assert backends() == {}
        site.kubectl("label", "namespace", "shop", "example.com/public=true")
        wait_for_parents(THEIRS, OURS)
        site.kubectl("delete", "proxy", "edge", "--timeout=20s")
    assert cart()["status"]["parents"] == [THEIRS]
    assert cart()["spec"]["timeoutSeconds"] == 5
    assert [path for _, path in refused(installed.requests) if "customresourcedefinitions" not in path] == []
