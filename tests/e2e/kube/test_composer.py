"""Run `samples/composer` with its generated RBAC, two replicas and the garbage collector."""

import contextlib
import json
import shutil

import pytest
import yaml

from tests.support.client import eventually

from .audit import Audit, refused
from .collector import server_with_collector
from .installation import SAMPLES, Installed, Site, generate

pytestmark = pytest.mark.full

SAMPLE = SAMPLES / "composer"


def test_the_saved_crd_is_current(tmp_path):
    code = shutil.copytree(SAMPLE, tmp_path / SAMPLE.name, ignore=shutil.ignore_patterns("manifests"))
    assert generate("crd", code) == (SAMPLE / "manifests/crd.yaml").read_text()


@pytest.mark.kube_version(">=1.30")
def test_the_kinds_survive_faults_edits_and_uninstalling(kube_assets, tmp_path):
    audit = Audit(tmp_path)
    with server_with_collector(tmp_path, *audit.options) as (server, _), contextlib.ExitStack() as replicas:
        site = Site(server, audit)
        site.define("composer")
        installed = Installed(site, SAMPLE)
        lease = ("lease", installed.object("Lease")["metadata"]["name"], "-n", installed.namespace)

        def start(name):
            (tmp_path / name).mkdir()
            return replicas.enter_context(installed.at_work(tmp_path / name))

        def get(*words):
            return json.loads(site.kubectl("get", *words, "-o", "json", "--ignore-not-found") or "null")

        def define(kind):
            definition = yaml.safe_load((SAMPLE / "manifests/definition.yaml").read_text())
            definition["metadata"]["name"], definition["spec"]["kind"] = f"{kind.lower()}s", kind
            site.kubectl("apply", "-f", "-", text=json.dumps(definition))
            site.kubectl("wait", "--for=condition=Ready", "--timeout=55s", "definition", f"{kind.lower()}s")

        def create(kind, name):
            body = {"apiVersion": "kinds.example.com/v1", "kind": kind, "metadata": {"name": name}}
            site.kubectl("apply", "-f", "-", text=json.dumps(body))
            eventually(lambda: reason(kind, name) == "Composed", 60)

        def reason(kind, name):
            conditions = get(kind, name)["status"].get("conditions", [])
            return next((one["reason"] for one in conditions if one["type"] == "Ready"), None)

        def edit_port(port):
            patch = json.dumps({"spec": {"parameters": {"port": port}}})
            site.kubectl("patch", "definition", "sites", "--type=merge", "-p", patch)

        def has_port(port):
            return get("service", "shop")["spec"]["ports"][0]["port"] == port

        first = start("first")
        define("Site")
        create("Site", "shop")
        children = {
            kind: get(kind, name)["metadata"]["uid"] for kind, name in (("service", "shop"), ("cm", "shop-page"))
        }

        start("second")
        first.kill()
        first.wait()
        define("Blog")
        create("Blog", "news")

        # Another holder takes the Lease, and never renews it.
        site.kubectl(
            "patch", *lease, "--type=merge", "-p", '{"spec": {"holderIdentity": "other", "leaseDurationSeconds": 3600}}'
        )
        eventually(lambda: "Waiting for leader lease, held by other" in (tmp_path / "second/log").read_text(), 30)
        edit_port(8080)
        with pytest.raises(AssertionError):
            eventually(lambda: has_port(8080), 3)
        site.kubectl("patch", *lease, "--type=merge", "-p", '{"spec": {"holderIdentity": null}}')
        eventually(lambda: has_port(8080), 60)

        site.kubectl("delete", "definition", "sites", "--cascade=foreground")
        eventually(lambda: reason("Site", "shop") == "DefinitionMissing", 30)
        define("Site")
        eventually(lambda: has_port(80), 30)

        site.kubectl("delete", "definition", "blogs")
        site.kubectl("delete", "blog", "news")
        eventually(lambda: get("service", "news") is None, 90)  # the collector looks for new kinds every 30 s
        site.kubectl("delete", "crd", "blogs.kinds.example.com")
        eventually(lambda: "Removed the controllers of blogs" in (tmp_path / "second/log").read_text(), 30)

        replicas.close()
        assert refused(installed.requests) == []
        site.kubectl("delete", "-f", SAMPLE / "manifests/crd.yaml")
        assert reason("Site", "shop") == "Composed"
        assert {
            kind: get(kind, name)["metadata"]["uid"] for kind, name in (("service", "shop"), ("cm", "shop-page"))
        } == children
        site.kubectl("delete", "crd", "sites.kinds.example.com")
        eventually(lambda: get("service", "shop") is None, 60)
