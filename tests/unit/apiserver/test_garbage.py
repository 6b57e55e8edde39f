"""Test the optional garbage collector."""

import pytest

from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.writes.options import DeleteOptions
from opkit.errors import Forbidden
from tests.unit.apiserver.conftest import make_store, shop


@pytest.fixture
def store(collecting):
    return collecting


def owner_of(record, is_controller):
    return {
        "apiVersion": "example.com/v1",
        "kind": "Shop",
        "name": record.name,
        "uid": record.uid,
        "controller": is_controller,
        "blockOwnerDeletion": True,
    }


def create(store, shops, name, *owners, **meta):
    references = [owner_of(owner, owner is owners[0]) for owner in owners]
    return store.create(shops, shop(name, ownerReferences=references, **meta), "default")


def names(store, shops):
    return [record.name for record in store.records(shops)]


def test_dependent_is_deleted_with_its_last_owner(store, shops):
    first, second = create(store, shops, "first"), create(store, shops, "second")
    create(store, shops, "child", first)
    create(store, shops, "shared", first, second)
    store.delete(shops, "first", "default")
    assert names(store, shops) == ["second", "shared"]
    owners = store.get(shops, "shared", "default").body()["metadata"]["ownerReferences"]
    assert [owner["name"] for owner in owners] == ["second"]


def test_deletion_cascades(store, shops):
    top = create(store, shops, "top")
    middle = create(store, shops, "middle", top)
    create(store, shops, "bottom", middle)
    store.delete(shops, "top", "default")
    assert names(store, shops) == []


def test_dependent_with_a_finalizer_is_only_marked_for_deletion(store, shops):
    top = create(store, shops, "top")
    create(store, shops, "child", top, finalizers=["example.com/x"])
    store.delete(shops, "top", "default")
    assert store.get(shops, "child", "default").body()["metadata"]["deletionTimestamp"]


def test_owner_with_finalizers_keeps_its_dependents_until_it_is_gone(store, shops):
    top = create(store, shops, "top", finalizers=["example.com/x"])
    create(store, shops, "child", top)
    store.delete(shops, "top", "default")
    assert names(store, shops) == ["child", "top"]
    store.patch(shops, "top", "default", {"metadata": {"finalizers": None}})
    assert names(store, shops) == []


def test_foreground_deletion_deletes_dependents_first(store, shops):
    top = create(store, shops, "top")
    create(store, shops, "child", top)
    watcher = store.watch(shops, Selection(), store.version, lambda: None)
    store.delete(shops, "top", "default", DeleteOptions(propagation="Foreground"))
    gone = [record.name for type, record in watcher.drain() if type == "DELETED"]
    assert gone == ["child", "top"]


def test_foreground_deletion_waits_for_finalizers_of_dependents(store, shops):
    top = create(store, shops, "top")
    create(store, shops, "child", top, finalizers=["example.com/x"])
    store.delete(shops, "top", "default", DeleteOptions(propagation="Foreground"))
    assert names(store, shops) == ["child", "top"]
    store.patch(shops, "child", "default", {"metadata": {"finalizers": None}})
    assert names(store, shops) == []


def test_orphaned_dependents_lose_their_owner_reference(store, shops):
    top = create(store, shops, "top")
    create(store, shops, "child", top)
    store.delete(shops, "top", "default", DeleteOptions(propagation="Orphan"))
    assert names(store, shops) == ["child"]
    assert "ownerReferences" not in store.get(shops, "child", "default").body()["metadata"]


def test_object_with_a_missing_owner_is_deleted_at_once(store, shops):
    top = create(store, shops, "top")
    store.delete(shops, "top", "default")
    create(store, shops, "late", top)
    assert names(store, shops) == []


def test_deleted_namespace_is_emptied_and_waits_for_finalizers(store, shops):
    namespaces = store.endpoint("", "v1", "namespaces")
    store.create(namespaces, {"metadata": {"name": "short"}})
    store.create(shops, shop("a", finalizers=["example.com/x"]), "short")
    store.create(shops, shop("b"), "short")
    store.delete(namespaces, "short", None)
    assert names(store, shops) == ["a"]
    with pytest.raises(Forbidden):
        store.create(shops, shop("c"), "short")
    store.patch(shops, "a", "short", {"metadata": {"finalizers": None}})
    assert store.find(namespaces, "short") is None


def test_empty_namespace_is_deleted_at_once(store):
    namespaces = store.endpoint("", "v1", "namespaces")
    store.create(namespaces, {"metadata": {"name": "short"}})
    store.delete(namespaces, "short", None)
    assert store.find(namespaces, "short") is None


class TestNamespaceOwnership:
    """Test Namespaces as dependents and as owners."""

    @pytest.fixture
    def namespaces(self, store):
        return store.endpoint("", "v1", "namespaces")

    @pytest.fixture(params=[("rbac.authorization.k8s.io", "v1", "clusterroles"), ("", "v1", "namespaces")], ids=str)
    def owners(self, request, store):
        return store.endpoint(*request.param)

    @pytest.fixture
    def owned(self, store, owners):
        """Create the object `top`, and return the metadata of a dependent."""
        top = store.create(owners, {"metadata": {"name": "top"}})
        return {
            "ownerReferences": [{**owner_of(top, True), "apiVersion": owners.api_version, "kind": owners.kind.kind}]
        }

    @pytest.mark.parametrize("propagation", ["Background", "Foreground"])
    def test_namespace_is_emptied_and_deleted_with_its_owner(
        self, store, shops, namespaces, owners, owned, propagation
    ):
        store.create(namespaces, {"metadata": {"name": "team", **owned}})
        store.create(shops, shop("a", finalizers=["example.com/x"]), "team")
        store.create(shops, shop("b"), "team")
        store.delete(owners, "top", None, DeleteOptions(propagation=propagation))
        assert names(store, shops) == ["a"]
        assert store.get(namespaces, "team").body()["status"]["phase"] == "Terminating"
        assert ("top" in names(store, owners)) == (propagation == "Foreground")
        store.patch(shops, "a", "team", {"metadata": {"finalizers": None}})
        assert "team" not in names(store, namespaces) and "top" not in names(store, owners)

    def test_orphaned_namespace_stays(self, store, namespaces, owners, owned):
        store.create(namespaces, {"metadata": {"name": "team", **owned}})
        store.delete(owners, "top", None, DeleteOptions(propagation="Orphan"))
        assert "top" not in names(store, owners)
        assert not store.get(namespaces, "team").body()["metadata"].keys() & {"ownerReferences", "deletionTimestamp"}

    @pytest.mark.parametrize(("kind", "stays"), [("Namespace", False), ("ConfigMap", True)])
    def test_namespace_with_a_missing_owner_is_deleted_unless_that_is_namespaced(self, store, namespaces, kind, stays):
        owner = {"apiVersion": "v1", "kind": kind, "name": "never", "uid": "0"}
        store.create(namespaces, {"metadata": {"name": "team", "ownerReferences": [owner]}})
        assert ("team" in names(store, namespaces)) == stays

    @pytest.mark.parametrize("propagation", ["Background", "Foreground"])
    def test_protected_namespace_outlives_its_owner(self, store, shops, namespaces, owners, owned, propagation):
        store.patch(namespaces, "default", None, {"metadata": owned})
        store.create(namespaces, {"metadata": {"name": "team", **owned}})
        create(store, shops, "kept")
        store.delete(owners, "top", None, DeleteOptions(propagation=propagation))
        assert store.get(namespaces, "default").body()["status"]["phase"] == "Active"
        assert names(store, shops) == ["kept"] and "team" not in names(store, namespaces)
        assert ("top" in names(store, owners)) == (propagation == "Foreground")

    @pytest.mark.parametrize("propagation", ["Foreground", "Orphan"])
    def test_namespace_outlives_its_contents_with_any_policy(self, store, shops, namespaces, propagation):
        store.create(namespaces, {"metadata": {"name": "team"}, "spec": {"finalizers": ["example.com/y"]}})
        store.create(shops, shop("a", finalizers=["example.com/x"]), "team")
        store.delete(namespaces, "team", None, DeleteOptions(propagation=propagation))
        assert "finalizers" not in store.get(namespaces, "team").body()["metadata"]
        assert store.get(shops, "a", "team").body()["metadata"]["deletionTimestamp"]


class TestWithoutCollection:
    """Test a store that, like a bare API server, has no garbage collector."""

    @pytest.fixture
    def store(self, clock):
        return make_store(clock)

    def test_dependents_and_namespaces_stay(self, store, shops):
        top = create(store, shops, "top")
        create(store, shops, "child", top)
        store.delete(shops, "top", "default")
        assert names(store, shops) == ["child"]
        namespaces = store.endpoint("", "v1", "namespaces")
        store.delete(namespaces, "kube-node-lease", None)
        assert store.get(namespaces, "kube-node-lease").body()["status"]["phase"] == "Terminating"
