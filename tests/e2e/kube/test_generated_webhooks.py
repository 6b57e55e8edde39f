"""Test the generated manifests of operators with webhooks on a real server, which has no Service routing."""

import json
import re
import shlex
import shutil

import click.testing
import pytest
import yaml

from opkit._cli import main
from opkit._generate.manifests.workload import WEBHOOK_PORT
from opkit.testing import KubeServer
from tests.support import ROOT
from tests.support.client import Api, eventually
from tests.support.internals import free_port, permissive_crd

from .audit import Audit, refused
from .installation import OWNER_ENFORCEMENT, SAMPLES, Installed, Site, at_work, generate
from .migration import migrate_objects

pytestmark = pytest.mark.full

SAMPLE = SAMPLES / "versioned"
CRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/memcacheds.example.com"
OLD, NEW = (f"/apis/example.com/{version}/namespaces/default/memcacheds" for version in ("v1alpha1", "v1"))

POLICY = """
import opkit

@opkit.rbac("namespaces", verbs=["get"])
@opkit.validate("configmaps", label_selector="checked")
async def check(namespace, cluster):
    raise opkit.Denied(f"{namespace} is {(await cluster.get('namespaces', namespace)).status['phase']}")

@opkit.mutate("pods", again=True)
def first(patch): ...
"""

CONVERT = """
@opkit.convert("example.com", "shops", from_="v1", to="v2")
def up(body): return body

@opkit.convert("example.com", "shops", from_="v2", to="v1")
def down(body): return body
"""


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    audit = Audit(tmp_path_factory.mktemp("audit"))
    with KubeServer(options=[*audit.options, OWNER_ENFORCEMENT]) as server:
        yield Site(server, audit)


@pytest.fixture
def api(site):
    api = Api(site.server.url, site.server.token, site.server.certificate)
    yield api
    api.close()


def client_configs(value):
    """Yield the client configurations in manifests."""
    if isinstance(value, dict) and "clientConfig" in value:
        yield value["clientConfig"]
    elif isinstance(value, dict | list):
        for one in value.values() if isinstance(value, dict) else value:
            yield from client_configs(one)


def on_loopback(text):
    """Replace the webhooks' Service and port in manifests with a local address."""
    objects, port = list(yaml.safe_load_all(text.replace("--webhook=*:", "--webhook=127.0.0.1:"))), free_port()
    for config in client_configs(objects):
        config["url"] = f"https://127.0.0.1:{port}{config.pop('service')['path']}"
    return yaml.safe_dump_all(objects).replace(f"127.0.0.1:{WEBHOOK_PORT}", f"127.0.0.1:{port}")


def bundles(site, text):
    """Return the `caBundle` of each client configuration of the manifests' objects on the server."""
    live = json.loads(site.kubectl("get", "-f", "-", "-o", "json", text=text))
    return [config.get("caBundle") for config in client_configs(live)]


def memcached(version, name, **spec):
    return {"apiVersion": f"example.com/{version}", "kind": "Memcached", "metadata": {"name": name}, "spec": spec}


@pytest.mark.smoke
def test_object_stored_as_v1alpha1_is_reconciled_as_v1_after_a_cold_start(site, api, tmp_path):
    before = yaml.safe_load((SAMPLE / "manifests/crd.yaml").read_text())
    del before["spec"]["conversion"]
    before["spec"]["versions"] = [{**before["spec"]["versions"][1], "storage": True}]
    site.kubectl("apply", "-f", "-", text=yaml.safe_dump(before))
    eventually(lambda: api.post(OLD, memcached("v1alpha1", "pages", size=3, megabytes=32)).status == 201)

    installed = Installed(site, SAMPLE, edit=on_loopback)
    assert api.get(CRD).ok(200)["status"]["storedVersions"] == ["v1alpha1", "v1"]
    eventually(lambda: api.get(f"{NEW}/pages").status == 500)  # nothing serves the conversion yet
    with installed.at_work(tmp_path):
        eventually(lambda: api.get(f"{NEW}/pages").body.get("status", {}) != "Failure", 60)
        eventually(lambda: api.get(f"{NEW}/pages").ok(200)["status"].get("conditions"), 60)
        assert api.get(f"{NEW}/pages").ok(200)["spec"] == {
            "replicas": 3,
            "memory": {"megabytes": 32, "whenFull": "Evict"},
        }
        servers = api.get("/apis/apps/v1/namespaces/default/deployments/pages").ok(200)
        assert (servers["spec"]["replicas"], servers["metadata"]["ownerReferences"][0]["apiVersion"]) == (
            3,
            "example.com/v1",
        )

        written = bundles(site, installed.text)
        assert (len(written), len(set(written)), None in written) == (3, 1, False)
        site.kubectl("diff", "-f", "-", text=installed.text)
        for options in ((), ("--server-side", "--force-conflicts")):
            site.kubectl("apply", *options, "-f", "-", text=installed.text)
            assert bundles(site, installed.text) == written

        site.kubectl("annotate", "namespace", "default", "example.com/cache-megabytes=100")
        denied = api.post(OLD, memcached("v1alpha1", "large", size=2, megabytes=64))
        assert denied.status == 403
        assert denied.body["message"].endswith("the Memcached needs 128 MiB, but the limit in default is 100 MiB")
        created = api.post(OLD, memcached("v1alpha1", "small", size=1)).ok(201)
        assert "example.com/created-by" in created["metadata"]["annotations"]
    assert refused(installed.requests) == []


@pytest.mark.smoke
def test_operator_with_only_webhooks_works_with_its_generated_rbac_and_uses_it(site, api, tmp_path):
    (handlers := tmp_path / "project").mkdir()
    (handlers / "handlers.py").write_text(POLICY)
    installed = Installed(site, handlers, edit=on_loopback)
    checked = {"metadata": {"name": "checked", "labels": {"checked": "yes"}}}

    def create(namespace):
        return api.post(f"/api/v1/namespaces/{namespace}/configmaps?dryRun=All", checked)

    # While the operator is down, its own namespace stays writable, even where the server does not label namespaces.
    eventually(lambda: create("default").status == 500)
    assert create(installed.namespace).status == 201
    with installed.at_work(tmp_path):
        eventually(lambda: create("default").status == 403, 30)
        assert create("default").body["message"].endswith("default is Active")
    assert refused(installed.requests) == []
    assert installed.unused() == {"update secrets"}  # for a renewal

    (handlers / "handlers.py").write_text(POLICY + CONVERT)
    command = ["rbac-check", str(handlers), "--name", installed.name, "--kubeconfig", str(tmp_path / "kubeconfig")]
    assert click.testing.CliRunner().invoke(main, command).stdout.splitlines() == [
        f"missing: {verb} customresourcedefinitions.apiextensions.k8s.io shops.example.com in all namespaces"
        for verb in ("get", "patch")
    ]


@pytest.mark.smoke
@pytest.mark.parametrize("mode", ["auto", "cert-manager"])
def test_server_accepts_the_manifests_as_they_are(site, mode, tmp_path):
    """cert-manager is represented by CRDs without schemas."""
    for plural, kind in (("issuers", "Issuer"), ("certificates", "Certificate")):
        site.kubectl("apply", "-f", "-", text=json.dumps(permissive_crd(plural, kind, "cert-manager.io")))
        site.kubectl("wait", "--for=condition=Established", f"crd/{plural}.cert-manager.io")
    project = shutil.copytree(SAMPLE, tmp_path / "project", ignore=shutil.ignore_patterns("manifests", "__pycache__"))
    for file in project.glob("*.py"):
        file.write_text(file.read_text().replace('"example.com"', f'"{mode}.test"'))
    options = ("--webhook-certs", mode, "--name", "n" * 63, "--operator-namespace", mode, "--leader-election", "single")
    text = generate(project, *options)
    site.kubectl("apply", "-f", "-", text=text)
    site.kubectl("diff", "-f", "-", text=text)
    generate(project, *options, "--out", tmp_path / "config")
    site.kubectl("diff", "-k", tmp_path / "config")
    site.kubectl("delete", "-k", tmp_path / "config", "--wait=false")


SHOP = """
import opkit

@opkit.resource("GROUP", "v1", "shops")
class Shop(opkit.Object):
    spec: dict[str, int]

@opkit.reconcile(Shop)
def reconcile(): ...
"""

OLD_SHOP = """
@opkit.resource("GROUP", "v1alpha1", "shops", kind="Shop", storage=False)
class OldShop(opkit.Object):
    spec: dict[str, int]

@opkit.convert("GROUP", "shops", from_="v1alpha1", to="v1")
def up(body): return {**body, "spec": {"replicas": body.spec["size"]}}

@opkit.convert("GROUP", "shops", from_="v1", to="v1alpha1")
def down(body): return {**body, "spec": {"size": body.spec["replicas"]}}
"""


@pytest.mark.parametrize("mode", [(), ("--server-side",)])
def test_steps_in_the_guide_remove_a_conversion_webhook(site, api, tmp_path, mode):
    name = f"removal{len(mode)}"
    crd, shops = f"shops.{name}.test", f"/apis/{name}.test/%s/namespaces/default/shops"
    guide = (ROOT / "docs/reference/manifests.md").read_text().partition("### Removing a conversion webhook")[2]
    forget, remove = re.findall(r"`kubectl (patch [^`]*)`", guide.partition("\n## ")[0])
    (project := tmp_path / "project").mkdir()

    def manifests(handlers):
        (project / "handlers.py").write_text(handlers.replace("GROUP", f"{name}.test"))
        return on_loopback(generate(project, "--name", name))

    site.kubectl("apply", *mode, "-f", "-", text=manifests(SHOP.replace('"v1"', '"v1alpha1"')))
    body = {"apiVersion": f"{name}.test/v1alpha1", "kind": "Shop", "metadata": {"name": "a"}, "spec": {"size": 3}}
    eventually(lambda: api.post(shops % "v1alpha1", body).status == 201)
    text = manifests(SHOP + OLD_SHOP)
    site.kubectl("apply", *mode, "-f", "-", text=text)
    deployment = next(one for one in yaml.safe_load_all(text) if one["kind"] == "Deployment")
    with at_work(deployment, project, site.account(f"{name}-system", name, tmp_path), tmp_path / "log"):
        eventually(lambda: api.get(f"{shops % 'v1'}/a").status == 200, 60)
        text = manifests(SHOP)
        site.kubectl("apply", *mode, "--dry-run=server", "-f", "-", text=text, status=1)
        assert migrate_objects(site, f"{name}.test") == ""
        for command in (forget, remove):
            site.kubectl(*shlex.split(command.replace("CRD", crd)))
        site.kubectl("apply", *mode, "-f", "-", text=text)
    eventually(lambda: (api.get(shops % "v1alpha1").status, api.get(shops % "v1").status) == (404, 200))
    assert [one["spec"] for one in api.get(shops % "v1").ok(200)["items"]] == [{"replicas": 3}]
    assert json.loads(site.kubectl("get", "crd", crd, "-o", "json"))["spec"]["conversion"] == {"strategy": "None"}
