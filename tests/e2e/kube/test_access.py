"""Check the user roles and the NetworkPolicy with Helm, a real API server and kube-controller-manager."""

import json
import os
import subprocess

import pytest

from opkit.testing import KubeServer
from tests.compat import run_module
from tests.compat.projects import copy_upgraded, generate_chart
from tests.e2e import requirements
from tests.support import ROOT
from tests.support.client import eventually

from .installation import SAMPLES, Site, generate
from .service_proxy import ROUTING
from .test_helm_rendering import by_name, generated, without_helms_marks

RELEASED = ROOT / "tests/compat/releases/0.2.0/generated/webhooks"
SHOP = json.dumps({"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "first"}, "spec": {}})

USERS_POLICY = """{{- if .Values.networkPolicy.enabled }}
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: mine}}
{{- end }}
"""


def helm(*words, kubeconfig=os.devnull):
    command = [requirements.helm("helm"), "--kubeconfig", kubeconfig, *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    folder = tmp_path_factory.mktemp("chart")
    generate("helm", SAMPLES / "versioned", "--out", folder)
    return folder


@pytest.mark.parametrize(
    ("options", "values"),
    [
        ("", "userRoles=null,networkPolicy=null"),
        ("--user-roles auto --network-policy", "userRoles.mode=auto,networkPolicy.enabled=true"),
        ("--user-roles auto -n a", "userRoles.mode=auto,watchNamespaces={a}"),
        ("--user-roles auto -n a*", "userRoles.mode=auto,watchNamespaces={a*}"),
        ("--user-roles always -n a", "userRoles.mode=always,watchNamespaces={a}"),
        ("--aggregate-roles -n a", "userRoles.aggregate=true,watchNamespaces={a}"),
        ("--aggregate-roles --user-roles none", "userRoles.aggregate=true,userRoles.mode=none"),
        (
            "--network-policy --metrics-from on,::/0 --webhook-from 10.0.0.0/8,b",
            "networkPolicy.enabled=true,networkPolicy.metricsFrom={on,::/0},networkPolicy.webhookFrom={10.0.0.0/8,b}",
        ),
    ],
)
def test_values_mean_the_same_as_options(chart, options, values):
    rendered = helm("template", "memcached-operator", chart, "-n", "ops", "--set", values)
    assert without_helms_marks(rendered) == generated(
        SAMPLES / "versioned", "--operator-namespace=ops", *options.split()
    )


@pytest.mark.parametrize("template", [None, "network-policy.yaml", "mine.yaml"])
def test_a_chart_from_a_release_renders_no_new_role_or_policy(tmp_path, template):
    project = copy_upgraded(RELEASED, tmp_path / "webhooks")
    chart = project / "chart"
    expected = set(by_name(helm("template", chart)))
    expected.add(("PodDisruptionBudget", "default", "release-name-shopoperator-operator"))  # not in the fixture
    with (chart / "values.yaml").open("a") as values:
        values.write("networkPolicy: {enabled: true, metricsFrom: {team: a}}\n" if template else "# edited\n")
    if template:
        (chart / "templates" / template).write_text(USERS_POLICY)
        expected.add(("NetworkPolicy", None, "mine"))
    generate_chart(project)
    generate_chart(project, "--check")
    assert set(by_name(helm("template", chart))) == expected


@pytest.fixture
def site(kube_assets):
    with KubeServer(options=[ROUTING]) as server:
        command = requirements.controller_manager(server, "clusterrole-aggregation")
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as manager:
            try:
                yield Site(server)
            finally:
                manager.kill()


def can(site, user, *request):
    command = ["kubectl", "--kubeconfig", site.server.kubeconfig, "--as", user, "auth", "can-i", *request]
    return subprocess.run(command, capture_output=True, timeout=60).returncode == 0


def test_a_team_uses_the_kind_of_a_new_project_but_cannot_write_its_status(site, tmp_path):
    run_module("opkit", "init", "shop", cwd=tmp_path)
    project = tmp_path / "shop"
    site.kubectl("apply", "-f", project / "config/namespace.yaml", "-f", project / "config/crds")
    site.kubectl("apply", "-k", project / "config")
    site.kubectl("wait", "--for=condition=Established", "crd/shops.example.com")
    for user, role in {"team": "shop-operator:shops.example.com-editor", "owner": "admin", "guest": "view"}.items():
        site.kubectl("create", "rolebinding", user, "--user", user, "--clusterrole", role)
    eventually(lambda: can(site, "owner", "create", "pods"), 30)

    site.kubectl("--as=owner", "create", "-f", "-", text=SHOP, status=1)
    site.kubectl("--as=team", "create", "-n", "kube-public", "-f", "-", text=SHOP, status=1)
    site.kubectl("--as=team", "create", "-f", "-", text=SHOP)
    patch = ("patch", "shop", "first", "--type=merge", "-p", '{"status": {"observedGeneration": 7}}')
    site.kubectl("--as=team", *patch, "--subresource=status", status=1)
    site.kubectl("--as=team", *patch)
    assert '"observedGeneration": 7' not in site.kubectl("get", "shop", "first", "-o", "json")
    site.kubectl(*patch, "--subresource=status")

    policy = ("--network-policy", "--metrics-from=a,10.0.0.0/8")
    site.kubectl("apply", "-f", "-", text=generate(project, "--aggregate-roles", *policy))
    eventually(lambda: can(site, "owner", "create", "shops") and can(site, "guest", "list", "shops"), 30)
    assert not can(site, "guest", "create", "shops")
    site.kubectl("--as=owner", *patch, "--subresource=status", status=1)
    site.kubectl("apply", "-f", "-", text=generate(project))
    eventually(lambda: not can(site, "owner", "list", "shops"), 30)


def test_reused_values_add_nothing_and_two_releases_have_their_own_roles(site, tmp_path):
    def release(*words):
        return helm(*words, kubeconfig=site.server.kubeconfig)

    def added():
        names = site.kubectl("get", "clusterroles,networkpolicies", "-o", "name").split()
        return [name for name in names if ".example.com-" in name or name.endswith("-ports")]

    project = copy_upgraded(RELEASED.with_name("default"), tmp_path / "default")
    chart = project / "chart"
    release("install", "blue", chart)
    generate_chart(project)
    release("upgrade", "blue", chart, "--reuse-values")
    assert added() == []
    values = "--set=userRoles.mode=auto,networkPolicy.enabled=true"
    release("upgrade", "blue", chart, "--reuse-values", values)
    release("install", "g" * 53, chart, values, "--set=crds.enabled=false")
    assert len(added()) == 6
