"""Test saving and restoring the state file, including after a crash."""

import asyncio
import json
import os
import subprocess
import sys

import pytest

from opkit._apiserver.embedded import manifests, state
from opkit._apiserver.storage.watchers import Selection
from opkit._files import limits
from opkit._files.json_yaml import load_all
from opkit.errors import ApiError
from tests.unit.apiserver.http.conftest import DEFINITION, SHOP, new_store


@pytest.fixture
def store():
    """Return a store with a CRD, a custom object and a ConfigMap."""
    made = new_store()
    asyncio.run(manifests.apply(made, [*load_all(DEFINITION), *load_all(SHOP)]))
    made.create(made.endpoint("", "v1", "configmaps"), {"metadata": {"name": "a"}, "data": {"k": "v"}}, "default")
    return made


def everything(store):
    return [(kind.key, record.data) for kind, record in store.all_records()]


def save(path, store):
    state.save(path, store.version, store.all_records())


def reopen(path):
    return state.open_store(path, lambda is_empty: new_store(is_empty=is_empty, collect_garbage=True))


def test_restored_store_has_the_same_objects_and_accepts_writes(store, tmp_path):
    path = tmp_path / "state"
    save(path, store)
    restored = state.open_store(path, lambda is_empty: new_store(is_empty=is_empty))
    assert everything(restored) == everything(store)
    shops = restored.endpoint("example.com", "v1", "shops")
    after = restored.patch(shops, "corner", "default", {"spec": {"size": 2}})
    assert after.version > store.version and after.body()["metadata"]["generation"] == 2


@pytest.mark.parametrize("order", [1, -1], ids=["saved-order", "reversed"])
def test_children_survive_a_restart_and_still_follow_their_owners(store, tmp_path, order):
    shops, secrets = store.endpoint("example.com", "v1", "shops"), store.endpoint("", "v1", "secrets")

    def child(name, *owners):
        references = [{key: one[key] for key in ("apiVersion", "kind")} for one in owners]
        for reference, owner in zip(references, owners, strict=True):
            reference.update(name=owner["metadata"]["name"], uid=owner["metadata"]["uid"])
        body = {"metadata": {"name": name, "ownerReferences": references}}
        return secrets.decode(store.create(secrets, body, "default"))

    shop = shops.decode(store.get(shops, "corner", "default"))
    child("c", shop, child("a", child("b", shop)))
    expected = everything(store)
    child("orphan", shop | {"metadata": {"name": "gone", "uid": "gone"}})
    state.save(tmp_path / "state", store.version, list(store.all_records())[::order])
    restored = reopen(tmp_path / "state")
    assert everything(restored) == expected
    restored.delete(shops, "corner", "default")
    assert restored.records(secrets) == []


def test_a_terminating_namespace_still_waits_for_its_objects(tmp_path):
    store = new_store(collect_garbage=True)
    namespaces, secrets = store.endpoint("", "v1", "namespaces"), store.endpoint("", "v1", "secrets")
    store.create(namespaces, {"metadata": {"name": "shop"}})
    store.create(secrets, {"metadata": {"name": "a", "finalizers": ["example.com/a"]}}, "shop")
    store.delete(namespaces, "shop", None)
    save(tmp_path / "state", store)
    restored = reopen(tmp_path / "state")
    assert everything(restored) == everything(store)
    restored.patch(secrets, "a", "shop", {"metadata": {"finalizers": None}})
    assert restored.find(namespaces, "shop") is None


def test_a_default_that_was_added_to_a_crd_survives_a_restart(store, tmp_path):
    edited = DEFINITION.replace("color: {type: string}", "floor: {type: integer, default: 2}")
    asyncio.run(manifests.apply(store, list(load_all(edited))))
    save(tmp_path / "state", store)
    for one in (store, reopen(tmp_path / "state")):
        shops = one.endpoint("example.com", "v1", "shops")
        assert shops.decode(one.get(shops, "corner", "default"))["spec"] == {"size": 1, "floor": 2}


def test_a_stored_generation_keeps_counting_although_its_kind_has_none(store, tmp_path):
    path = tmp_path / "state"
    body = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "old"}, "handler": "a"}
    store.create(store.endpoint("node.k8s.io", "v1", "runtimeclasses"), body)
    save(path, store)
    path.write_text(path.read_text().replace('"name":"old"', '"generation":1,"name":"old"'))
    restored = reopen(path)
    after = restored.patch(restored.endpoint("node.k8s.io", "v1", "runtimeclasses"), "old", None, {"handler": "b"})
    assert after.body()["metadata"]["generation"] == 2


def test_a_newer_format_is_rejected_and_left_unchanged(tmp_path):
    path, text = tmp_path / "state", b'{"opkit-state": 3}\n\xff'
    path.write_bytes(text)
    with pytest.raises(state.StateError, match=r"newer opkit \(format 3.*upgrade opkit"):
        reopen(path)
    assert path.read_bytes() == text and os.listdir(tmp_path) == ["state"]


def test_watch_from_before_a_restart_gets_410(store, tmp_path):
    path = tmp_path / "state"
    save(path, store)
    restored = state.open_store(path, lambda is_empty: new_store(is_empty=is_empty))
    with pytest.raises(ApiError) as caught:
        restored.watch(restored.endpoint("", "v1", "configmaps"), Selection(), store.version, lambda: None)
    assert caught.value.status == 410


def test_missing_file_gives_a_new_store_with_the_default_namespaces(tmp_path):
    made = state.open_store(tmp_path / "absent", lambda is_empty: new_store(is_empty=is_empty))
    assert made.find(made.endpoint("", "v1", "namespaces"), "default") is not None


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("", id="empty"),
        pytest.param("hello", id="text"),
        pytest.param('{"opkit-state": "x", "objects": 0, "version": 1}', id="no-format"),
        pytest.param('{"opkit-state": 1, "objects": 2, "version": 1}\n{}', id="cut"),
    ],
)
def test_damaged_state_file_is_rejected_and_left_unchanged(tmp_path, text):
    path = tmp_path / "state"
    path.write_text(text)
    with pytest.raises(state.StateError, match=r"not a state .* or is damaged"):
        state.open_store(path, lambda is_empty: new_store(is_empty=is_empty))
    assert path.read_text() == text


def test_failed_write_leaves_the_old_state_and_no_temporary_file(store, tmp_path, monkeypatch):
    path = tmp_path / "state"
    save(path, store)
    before = path.read_bytes()

    def fail(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(state.StateError, match="No space left"):
        save(path, store)
    assert path.read_bytes() == before and os.listdir(tmp_path) == ["state"]


WRITER = """
import sys
from pathlib import Path
from opkit._apiserver.embedded import state
from opkit._apiserver.storage.records import Record
from opkit._apiserver.kinds.builtin_kinds import builtin_kinds
kind = next(kind for kind in builtin_kinds() if kind.plural == "namespaces")
path, number = Path(sys.argv[1]), 0
while True:
    number += 1
    body = {"metadata": {"name": "n", "uid": "u", "annotations": {"number": str(number) * 1000}}}
    state.save(path, number, [(kind, Record.of(body, number))] * 50)
    print(number, flush=True)
"""


@pytest.mark.full
def test_crash_leaves_the_old_or_the_new_state(tmp_path):
    path = tmp_path / "state"
    for attempt in range(5):
        command = [sys.executable, "-c", WRITER, str(path)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as writer:
            for _ in range(3 + attempt):
                done = int(writer.stdout.readline())
            writer.kill()
        lines = path.read_bytes().splitlines()
        header = json.loads(lines[0])
        assert header["objects"] == len(lines) - 1 == 50
        assert header["version"] >= done
        assert {json.loads(line)["version"] for line in lines[1:]} == {header["version"]}


def test_failed_save_is_logged_and_retried_on_the_next_change(tmp_path, monkeypatch, caplog):
    path = tmp_path / "state"
    store = new_store()
    maps = store.endpoint("", "v1", "configmaps")

    async def main():
        async with state.StateSaver(store, path):
            with monkeypatch.context() as broken:
                broken.setattr(os, "replace", lambda *_: (_ for _ in ()).throw(OSError(28, "No space left on device")))
                store.create(maps, {"metadata": {"name": "lost"}}, "default")
                async with asyncio.timeout(10):
                    while "No space left" not in caplog.text:  # noqa: ASYNC110  (there is no event to wait for)
                        await asyncio.sleep(0.02)
            store.create(maps, {"metadata": {"name": "next"}}, "default")
        assert b'"lost"' in path.read_bytes() and b'"next"' in path.read_bytes()

    asyncio.run(main())


def test_changes_are_saved_promptly_and_on_shutdown(tmp_path):
    path = tmp_path / "state"
    store = new_store()
    maps = store.endpoint("", "v1", "configmaps")

    async def main():
        async with state.StateSaver(store, path):
            assert path.exists()
            store.create(maps, {"metadata": {"name": "soon"}}, "default")
            async with asyncio.timeout(10):
                while b'"soon"' not in path.read_bytes():  # noqa: ASYNC110  (there is no event to wait for)
                    await asyncio.sleep(0.02)
            store.create(maps, {"metadata": {"name": "last"}}, "default")
        assert b'"last"' in path.read_bytes()

    asyncio.run(main())


def test_the_limits_on_input_do_not_apply_to_a_state_file(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "FILE_BYTES", 100)
    (tmp_path / "shop.yaml").write_text(f"{DEFINITION}\n---\n{SHOP}")
    store, path = new_store(), tmp_path / "state"
    asyncio.run(manifests.apply(store, load_all((tmp_path / "shop.yaml").read_text())))
    state.save(path, store.version, store.all_records())
    deep = "[" * 400 + json.dumps("x" * limits.BODY_BYTES) + "]" * 400
    path.write_text(path.read_text().replace('"red"', deep))
    restored = new_store(is_empty=True)
    state.load(path, restored)
    (shop,) = [record.body() for kind, record in restored.all_records() if kind.plural == "shops"]
    assert json.dumps(shop["spec"]["color"]) == deep
