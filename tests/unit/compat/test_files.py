"""Check that the state file and the RBAC usage file of a release can still be used."""

import copy
import json
import shutil

import pytest
import yaml

from tests.compat import each_release_with, read_json, run_module
from tests.compat.state_file import CORE, DEPLOYMENT, MANIFESTS, WIDGETS, apply, serving
from tests.support.client import eventually


@each_release_with("state.jsonl")
def test_the_state_file_opens_whole_and_its_objects_can_be_changed(release, tmp_path):
    stored = read_json(release / "state-objects.json")
    with serving(shutil.copy(release / "state.jsonl", tmp_path)) as api:
        assert {path: api.get(path).ok(200) for path in stored} == stored

        # New defaults must not count as changes of immutable fields.
        latest = max(int(body["metadata"]["resourceVersion"]) for body in stored.values())
        for path, before in stored.items():
            body = copy.deepcopy(MANIFESTS[path])
            body["metadata"]["labels"] = {"team": "a"}
            after = apply(api, path, body)
            assert after.get("spec") == before.get("spec")
            assert int(after["metadata"]["resourceVersion"]) > latest

        # Managed fields, finalizers and owner references keep their effect.
        body = copy.deepcopy(MANIFESTS[DEPLOYMENT])
        del body["spec"]["template"]["spec"]["containers"][1]
        containers = apply(api, DEPLOYMENT, body)["spec"]["template"]["spec"]["containers"]
        assert containers == stored[DEPLOYMENT]["spec"]["template"]["spec"]["containers"][:1]
        api.patch(f"{WIDGETS}/terminating", {"metadata": {"finalizers": None}}).ok(200)
        api.delete(f"{CORE}/secrets/owner").ok(200)
        eventually(lambda: not api.get(WIDGETS).ok(200)["items"])


@each_release_with("state.jsonl")
@pytest.mark.full(keep=1)
def test_objects_keep_their_storage_version_when_the_state_file_is_saved_again(release, tmp_path):
    def annotations(path):
        objects = [json.loads(line)["object"]["metadata"] for line in path.read_bytes().splitlines()[1:]]
        return {one["uid"]: one.get("annotations") for one in objects if one["name"] != "new"}

    with serving(shutil.copy(release / "state.jsonl", tmp_path)) as api:
        api.post(f"{CORE}/configmaps", {"metadata": {"name": "new"}}).ok(201)
        eventually(lambda: b'"new"' in (tmp_path / "state.jsonl").read_bytes())
    assert annotations(tmp_path / "state.jsonl") == annotations(release / "state.jsonl")


@each_release_with("rbac-usage.json")
def test_the_rbac_usage_file_gives_the_same_rules(release):
    def rules(text):
        return [body["rules"] for body in yaml.safe_load_all(text) if body["kind"] == "ClusterRole"]

    expected = rules((release / "rbac-observed.yaml").read_text())
    assert expected != rules((release / "project/config/rbac.yaml").read_text())
    command = ["opkit", "generate", "rbac", "--observed", release / "rbac-usage.json"]
    assert rules(run_module(*command, cwd=release / "project")) == expected
