"""Test an operator that has only Roles, while its namespaces and CRDs come and go."""

import re
import shlex

import pytest
import yaml

from tests.support.client import eventually
from tests.support.internals import permissive_crd

from .installation import Installed, Site

pytestmark = pytest.mark.full

HANDLERS = """
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "shops"

SHOPS = "shops.v1.example.com"

@opkit.secondary("pods", of=SHOPS)
def shop_of(labels):
    return labels.get("shop")

@opkit.reconcile(SHOPS, owns=["routes.v1.other.io"])
async def shop(name, secondary, cluster, patch):
    secondary("pods")
    try:
        await cluster.apply({"apiVersion": "other.io/v1", "kind": "Route", "metadata": {"name": name}})
        patch.status["route"] = "applied"
    except opkit.ApiError:
        patch.status["route"] = "missing"

@opkit.finalizer(SHOPS, name="example.com/close")
def close(): ...
"""


@pytest.fixture
def site(own_server):
    site = Site(own_server)
    define(site, "shops", "Shop", "example.com")
    site.kubectl("create", "namespace", "retired")
    return site


def define(site, *names):
    text = yaml.safe_dump(permissive_crd(*names))
    site.kubectl("apply", "-f", "-", text=text)
    site.kubectl("wait", "--for=condition=Established", "-f", "-", text=text)


def install(site, folder, *options):
    (folder / "handlers.py").write_text(HANDLERS)
    return Installed(site, folder, "--name", "shop", "-n", "default", "-n", "retired", *options)


def add_shop(site, name, namespace="default"):
    body = {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": name, "namespace": namespace}}
    site.kubectl("apply", "-f", "-", text=yaml.safe_dump(body))


def wait_for_route(site, state, name, namespace="default"):
    eventually(lambda: site.kubectl("get", "shop", name, "-n", namespace, "-ojsonpath={.status.route}") == state, 60)


@pytest.mark.parametrize("mode", ["single", "sharded"])
def test_the_logged_remedy_finishes_finalizers_in_a_terminating_namespace(site, tmp_path, mode):
    def remedy():
        return re.findall(r"`kubectl ([^`]+)`", (tmp_path / "log").read_text())

    installed = install(site, tmp_path, "--leader-election", mode)
    add_shop(site, "a", "retired")
    with installed.at_work(tmp_path):
        wait_for_route(site, "missing", "a", "retired")
        site.kubectl("delete", "namespace", "retired", "--wait=false")
        for kind in ("rolebindings", "roles", "shops"):  # as the namespace controller does
            site.kubectl("delete", kind, "--all", "-n", "retired", "--wait=false")
        commands = eventually(remedy, 30)
    add_shop(site, "b")
    with installed.at_work(tmp_path):
        wait_for_route(site, "missing", "b")
        assert remedy() == commands
        for command in commands:
            site.kubectl(*shlex.split(command))
        eventually(lambda: not site.kubectl("get", "shops", "-n", "retired", "-o", "name"), 60)


def test_each_installation_of_a_crd_is_noticed(site, tmp_path):
    with install(site, tmp_path).at_work(tmp_path):
        for name in "ab":
            add_shop(site, name)
            wait_for_route(site, "missing", name)
            define(site, "routes", "Route", "other.io")
            wait_for_route(site, "applied", name)
            # An earlier owner gets its route back too, if the watch has noticed that the CRD was gone.
            assert f"route.other.io/{name}" in site.kubectl("get", "routes", "-o", "name").split()
            site.kubectl("delete", "crd", "routes.other.io")
