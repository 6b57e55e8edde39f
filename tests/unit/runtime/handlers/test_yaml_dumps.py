"""Test that PyYAML dumps the dicts that opkit hands out as plain maps."""

import json
import subprocess
import sys

import pydantic
import pytest
import yaml

import opkit
from tests.unit.runtime.conftest import WEBAPPS

DUMPERS = [getattr(yaml, name) for name in ("SafeDumper", "Dumper", "CSafeDumper", "CDumper") if hasattr(yaml, name)]


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


def assert_plain(values):
    for dumper in DUMPERS:
        assert yaml.safe_load(yaml.dump(values, Dumper=dumper)) == json.loads(json.dumps(values))


@pytest.mark.parametrize("metadata_only", [False, True])
def test_arguments_and_results_are_plain(webapps, metadata_only):
    values = []

    async def reconcile(body, meta, labels, patch, memo, cluster, secondary):
        patch.metadata.labels["seen"] = "yes"
        patch.status["phase"] = "Ready"
        child = await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}, owner=body)
        values.extend([body, meta, labels, body.spec, body.status, body.annotations, memo, child])
        values.extend([patch, patch.metadata, patch.status, await cluster.list("configmaps"), secondary("configmaps")])

    watch = opkit.watch(*WEBAPPS, metadata_only=metadata_only)
    op = webapps(reconcile, resource=[watch], owns=["configmaps"])
    app = op.add("webapps", "a", spec={"size": 3})
    op.settle()
    assert {call.outcome for call in op.calls()} == {"success"}
    assert_plain([*values, op.get(app), op.list("configmaps")])


def test_values_that_a_test_builds_are_plain():
    patch = opkit.Patch()
    patch.spec = Login(password="a")
    assert_plain([opkit.Body(spec={}), opkit.Body().metadata, opkit.Meta(name="a"), patch])


def test_dumpers_that_were_customized_earlier_work_and_keep_their_representers():
    script = """
import opkit, yaml
class Dumper(yaml.SafeDumper): ...
Dumper.add_representer(opkit.Meta, lambda dumper, meta: dumper.represent_str(meta.name))
print(yaml.dump(opkit.Body.of({"metadata": {"name": "a"}}), Dumper=Dumper))
"""
    result = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True)
    assert result.stdout.strip() == "metadata: a"
