"""Remove an operator with kustomize, and then everything else with the commands in the deployment guide."""

import json
import re
import shlex

import pytest
import yaml

from tests.support import ROOT
from tests.support.client import eventually

from .installation import Site, at_work, generate

pytestmark = pytest.mark.full

HANDLERS = """
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "opkit"

@opkit.resource("example.com", "v1", "shops")
class Shop(opkit.Object):
    spec: dict[str, str]

@opkit.reconcile(Shop)
def shop(): ...

@opkit.finalizer(Shop, name="example.com/close")
def close(): ...

@opkit.references("secrets", of=Shop, protect=True)
def password(shop: Shop):
    return shop.spec["secret"]

@opkit.reconcile("configmaps", label_selector="mirrored", owns=["services"], cross_namespace=True)
async def mirror(name, cluster):
    service = {"metadata": {"name": name, "namespace": "team-b"}, "spec": {"ports": [{"port": 80}]}}
    await cluster.sync([{"apiVersion": "v1", "kind": "Service", **service}])
"""

OBJECTS = """---
{apiVersion: v1, kind: Namespace, metadata: {name: team-b}}
---
{apiVersion: v1, kind: Secret, metadata: {name: a, namespace: team-ops}}
---
{apiVersion: example.com/v1, kind: Shop, metadata: {name: a, namespace: team-ops}, spec: {secret: a}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: a, namespace: team-ops, labels: {mirrored: "yes"}, finalizers: [example.com/other]}
"""


def test_the_operator_is_removed_alone_and_then_with_everything(own_server, tmp_path):
    site, config = Site(own_server), tmp_path / "config"
    guide = (ROOT / "docs/operations/deploying.md").read_text().partition("### Removing everything")[2]
    delete, show, release, delete_crds = re.findall(r"`kubectl (\w+ (?:KIND|-f)[^`]*)`", guide)
    (tmp_path / "handlers.py").write_text(HANDLERS)
    generate(
        tmp_path / "handlers.py", "--name", "shop", "--operator-namespace", "team-ops", "-n", "team-*", "--out", config
    )

    def run(command, **words):
        return site.kubectl(*shlex.split(re.sub(rf"\b({'|'.join(words)})\b(?!:)", lambda m: words[m[1]], command)))

    def finalizers():
        rows = [line.split(maxsplit=3) for line in run(show, KINDS="shops,secrets,configmaps").splitlines()]
        return {row[0]: re.findall(r"[\w.-]+/[\w.-]+", row[3]) for row in rows if row[1:3] == ["team-ops", "a"]}

    def operator():
        site.kubectl("apply", "-k", config)
        _lease, deployment = yaml.safe_load_all((config / "operator.yaml").read_text())
        return at_work(deployment, tmp_path, site.account("team-ops", "shop", tmp_path), tmp_path / "log")

    site.kubectl("apply", "-f", config / "namespace.yaml", "-f", config / "crds")
    site.kubectl("wait", "--for=condition=Established", "-f", config / "crds")
    site.kubectl("apply", "-f", "-", text=OBJECTS)
    with operator():
        eventually(lambda: [len(one) for one in finalizers().values()] == [1, 1, 2], 30)
    site.kubectl("delete", "-k", config)
    kept = json.loads(site.kubectl("get", "-o", "json", "-f", config / "namespace.yaml", "-f", "-", text=OBJECTS))
    assert [one["metadata"].get("deletionTimestamp") for one in kept["items"]] == [None] * 5

    with operator():
        run(delete, KINDS="shops")
        eventually(lambda: finalizers()["Secret"] == [], 30)
    site.kubectl("delete", "-k", config)
    other, ours = finalizers()["ConfigMap"]
    assert ours.startswith("opkit/children-of-")
    run(release, KIND="configmap", NAME="a", NAMESPACE="team-ops", INDEX="1", FINALIZER=ours)
    assert finalizers() == {"Secret": [], "ConfigMap": [other]}
    run(delete_crds, config=str(config))
    assert site.kubectl("get", "crds", "-o", "name") == ""
