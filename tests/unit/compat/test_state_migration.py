"""Check that state files of format 1 open whole, and that their objects behave like new ones."""

import copy
import json
import os
import shutil
from pathlib import Path

import pytest

from opkit._apiserver.embedded import state
from opkit._apiserver.writes.options import Options
from tests.compat import format_1
from tests.unit.apiserver.http.conftest import new_store

FOLDER = Path(format_1.__file__).parent


def read(path):
    return [json.loads(line) for line in path.read_bytes().splitlines()]


MANIFESTS = {body["metadata"]["name"]: body for body in read(FOLDER / "manifests.jsonl")}


def load(path):
    return state.open_store(path, lambda is_empty: new_store(is_empty=is_empty, collect_garbage=True))


def objects(store):
    return {record.name: record.body() for _, record in store.all_records()}


def stored(path):
    return {entry["object"]["metadata"]["name"]: entry["object"] for entry in read(path)[1:]}


def address(store, name):
    endpoint = store.endpoint_of(MANIFESTS[name])
    return endpoint, name, "default" if endpoint.kind.namespaced else None


def apply(store, body):
    body = copy.deepcopy(body)
    for owner in body["metadata"].get("ownerReferences", ()):
        owner["uid"] = store.get(*address(store, owner["name"])).uid
    return store.apply(*address(store, body["metadata"]["name"]), body, Options(manager="test"))[0].body()


def container(deployment):
    return deployment["spec"]["template"]["spec"]["containers"][0]


@pytest.fixture
def old(tmp_path):
    return Path(shutil.copy(FOLDER / "cdde890.jsonl", tmp_path))


def test_current_objects_in_format_1_stay_unchanged(tmp_path, caplog):
    path = Path(shutil.copy(FOLDER / "a443451.jsonl", tmp_path))
    assert objects(load(path)) == stored(path)
    assert list(tmp_path.iterdir()) == [path] and not caplog.records


def test_old_objects_keep_their_identity_and_the_file_is_backed_up(old, caplog):
    migrated = objects(load(old))
    for name, body in stored(old).items():
        for field in ("uid", "resourceVersion", "creationTimestamp", "ownerReferences", "finalizers"):
            assert migrated[name]["metadata"].get(field) == body["metadata"].get(field)
    assert migrated["cpu"]["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 55
    (backup,) = old.parent.glob("*.bak")
    assert backup.read_bytes() == (FOLDER / old.name).read_bytes()
    (message,) = caplog.messages
    assert str(backup) in message


def test_applying_the_same_manifests_changes_no_field(old):
    store = load(old)
    before = objects(store)
    for name, body in MANIFESTS.items():
        after = apply(store, body)
        del after["metadata"]["resourceVersion"], before[name]["metadata"]["resourceVersion"]
        if name == "dns":  # two ports shared one key, so the manager's fields in them cannot be separated
            assert after["spec"] == before[name]["spec"]
        else:
            assert after == before[name], name


def test_old_objects_can_be_updated(old):
    store = load(old)
    before = objects(store)
    for name, body in MANIFESTS.items():
        after = store.patch(*address(store, name), {"metadata": {"labels": {"team": "a"}}}).body()
        assert after["metadata"]["labels"]["team"] == "a"
        assert after | {"metadata": None} == before[name] | {"metadata": None}
        if body["kind"] == "Job":  # a change of the spec validates the whole object
            assert store.patch(*address(store, name), {"spec": {"suspend": True}}).body()["spec"]["suspend"]


def test_fields_that_the_manager_drops_are_removed(old):
    body = copy.deepcopy(MANIFESTS["limited"])
    del container(body)["ports"][1], container(body)["resources"]["limits"]["memory"]
    after = container(apply(load(old), body))
    assert after["ports"] == [{"containerPort": 80, "protocol": "TCP"}]
    assert after["resources"] == {"limits": {"cpu": "500m"}}


def test_a_file_that_both_releases_wrote_is_migrated_per_object(old):
    expected = objects(load(old))
    lines = read(old)
    for entry in lines[1::2]:
        entry["object"] = expected[entry["object"]["metadata"]["name"]]
    old.write_text("\n".join(map(json.dumps, lines)))
    store = load(old)
    assert objects(store) == expected
    state.save(old, store.version, store.all_records())
    assert read(old)[0]["opkit-state"] == 2 and objects(load(old)) == expected


def test_an_unknown_field_is_named_and_stays_in_the_backup(old, caplog):
    old.write_text(old.read_text().replace('"containerPort":514,', '"containerPort":514,"colour":"red",'))
    assert "colour" not in container(objects(load(old))["limited"])["ports"][1]
    assert "Deployment default/limited: spec.template.spec.containers[0].ports[1].colour" in caplog.text
    assert "colour" in next(old.parent.glob("*.bak")).read_text()


def test_an_object_with_an_invalid_value_is_kept_and_can_be_corrected_or_deleted(old, caplog):
    old.write_text(old.read_text().replace('"cpu":0.5', '"cpu":"half"'))
    store = load(old)
    assert objects(store)["limited"]["spec"] == stored(old)["limited"]["spec"]
    assert "Deployment default/limited is invalid" in caplog.text
    store.delete(*address(store, "limited"))
    assert "limited" not in objects(store)
    assert container(apply(load(old), MANIFESTS["limited"]))["resources"]["limits"]["cpu"] == "500m"


def test_nothing_is_migrated_without_a_backup(old, mocker):
    mocker.patch.object(os, "fsync", side_effect=OSError(28, "No space left on device"))
    with pytest.raises(state.StateError, match=r"backup .* No space left"):
        load(old)
    assert old.read_bytes() == (FOLDER / old.name).read_bytes()


def test_an_edited_backup_is_not_replaced(old):
    load(old)
    (backup,) = old.parent.glob("*.bak")
    backup.write_text("mine")
    with pytest.raises(state.StateError, match="move that file"):
        load(old)
    assert backup.read_text() == "mine"


def test_a_namespace_that_outlived_its_owner_is_not_collected_on_loading(tmp_path):
    """A state file of an earlier release can have such a Namespace."""
    store, path = new_store(collect_garbage=False), tmp_path / "state.jsonl"
    owner = {"apiVersion": "v1", "kind": "Namespace", "name": "gone", "uid": "0"}
    store.create(store.endpoint("", "v1", "namespaces"), {"metadata": {"name": "team", "ownerReferences": [owner]}})
    store.create(store.endpoint("", "v1", "configmaps"), {"metadata": {"name": "precious"}}, "team")
    state.save(path, store.version, store.all_records())
    assert objects(load(path)) == objects(store)
