"""Install, upgrade and uninstall a generated chart with Helm, and run the operator under the chart's RBAC."""

import contextlib
import json
import shutil
import subprocess

import pytest

from opkit._generate.manifests.workload import WEBHOOK_PORT
from opkit.testing import KubeServer
from tests.e2e import requirements
from tests.support.client import Api, eventually
from tests.support.internals import free_port

from .audit import Audit, refused
from .installation import SAMPLES, Site, at_work, generate
from .service_proxy import ROUTING, add_endpoint, service_proxy
from .test_generated_webhooks import bundles, memcached

NAME, NAMESPACE = "blue-memcached-operator", "team-ops"
OLD, NEW = (f"/apis/example.com/{version}/namespaces/{NAMESPACE}/memcacheds" for version in ("v1alpha1", "v1"))


@pytest.fixture
def port():
    return free_port()


@pytest.fixture
def site(kube_assets, tmp_path, port):
    audit = Audit(tmp_path)
    with service_proxy(port) as flag, KubeServer(options=[flag, ROUTING, *audit.options]) as server:
        yield Site(server, audit)


@pytest.fixture
def api(site):
    with contextlib.closing(Api(site.server.url, site.server.token, site.server.certificate)) as api:
        yield api


@pytest.mark.parametrize(
    ("program", "watched"), [("helm", NAMESPACE), pytest.param("helm3", "team-*", marks=pytest.mark.full)]
)
def test_a_release_from_install_to_uninstall(site, api, port, tmp_path, program, watched):
    """The operator watches its own namespace, and has a conversion webhook, admission webhooks and a Lease."""
    project = shutil.copytree(SAMPLES / "versioned", tmp_path / "project", ignore=shutil.ignore_patterns("manifests"))
    chart, values = project / "chart", ("--set", f"watchNamespaces={{{watched}}},leaderElection.mode=single")

    def helm(*words, status=0):
        command = [requirements.helm(program), "--kubeconfig", site.server.kubeconfig, "-n", NAMESPACE, *words]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stderr if status else done.stdout

    def operator():
        deployment = site.kubectl("get", "deployment", NAME, "-n", NAMESPACE, "-o", "json")
        deployment = json.loads(deployment.replace(f"--webhook=*:{WEBHOOK_PORT}", f"--webhook=127.0.0.1:{port}"))
        return at_work(deployment, project, site.account(NAMESPACE, NAME, tmp_path), tmp_path / "log")

    def children(name):
        return api.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{name}").body.get("spec", {})

    generate("helm", project, "--out", chart)
    helm("lint", "--strict", chart)
    helm("install", "blue", chart, "--create-namespace", *values)
    if watched == NAMESPACE and requirements.kube_version() == "1.20":  # as the Helm guide says
        site.kubectl("label", "namespace", NAMESPACE, f"kubernetes.io/metadata.name={NAMESPACE}")
    add_endpoint(api, NAMESPACE, f"{NAME}-{NAMESPACE}-webhook")
    with operator():
        eventually(lambda: api.post(OLD, memcached("v1alpha1", "pages", size=3)).status == 201, 60)
        eventually(lambda: children("pages").get("replicas") == 3, 30)
        created = api.get(f"{NEW}/pages").ok(200)
        assert created["spec"]["replicas"] == 3
        assert "example.com/created-by" in created["metadata"]["annotations"]
    injected = bundles(site, helm("get", "manifest", "blue"))
    assert len(injected) == 3 and all(injected)

    # The operator is stopped, so it can't write a lost caBundle again.
    models, field = project / "models.py", "    memory: Memory = Memory()\n"
    models.write_text(models.read_text().replace(field, f'{field}    banner: str = "{{{{ hello }}}}"\n'))
    generate("helm", project, "--out", chart, "--image", "memcached-operator:2")
    helm("upgrade", "blue", chart, *values)
    assert bundles(site, helm("get", "manifest", "blue")) == injected
    eventually(lambda: api.get(f"{NEW}/pages").body.get("spec", {}).get("banner") == "{{ hello }}")

    assert "ownership" in helm("install", "green", chart, status=1)
    helm("install", "green", chart, "--set", "crds.enabled=false,watchNamespaces={default}")
    helm("uninstall", "green")
    helm("upgrade", "blue", chart, *values, "--set", "crds.enabled=false")
    helm("upgrade", "blue", chart, *values)

    manifest = helm("get", "manifest", "blue")
    helm("uninstall", "blue")
    left = site.kubectl("get", "-f", "-", "--ignore-not-found", "-o", "name", text=manifest)
    assert left.split() == ["customresourcedefinition.apiextensions.k8s.io/memcacheds.example.com"]
    assert api.get(f"/api/v1/namespaces/{NAMESPACE}").ok(200)["status"]["phase"] == "Active"
    kept = api.get(f"{NEW}/pages").ok(200)["metadata"]
    assert (kept["uid"], kept.get("deletionTimestamp")) == (created["metadata"]["uid"], None)

    helm("install", "blue", chart, *values)
    add_endpoint(api, NAMESPACE, f"{NAME}-{NAMESPACE}-webhook")
    with operator():
        eventually(lambda: api.patch(f"{OLD}/pages", {"spec": {"size": 4}}).status == 200, 60)
        eventually(lambda: children("pages")["replicas"] == 4, 30)
    # With Roles only, the operator finds out by trying that it may not watch CRDs.
    denied = refused(site.audit.requests(NAMESPACE, NAME))
    assert [one for one in denied if watched != NAMESPACE or "/customresourcedefinitions?" not in one[1]] == []
