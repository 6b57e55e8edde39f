"""Test `cluster.sync` with `cross_namespace=True`."""

import shlex

import pytest

import opkit

APPS = ("example.com", "v1", "apps")
OWNS = ["secrets", "clusterroles.rbac.authorization.k8s.io"]


def secret(namespace, name="copy", **fields):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace}, **fields}


def declare(registry, wrap=lambda child: child):
    @opkit.reconcile(*APPS, owns=OWNS, cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster, secondary, patch):
        role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "a:role"}}
        copies = [wrap(secret(one, stringData=spec.get("data", {"k": "v"}))) for one in spec["targets"]]
        await cluster.sync([*copies, role if spec.get("role") else None], adopt=spec.get("adopt"))
        patch.status["seen"] = [one.namespace for one in secondary("secrets")]

    return registry


def populate(op, targets=("default", "one", "two"), **spec):
    for name in ("one", "two"):
        op.add("namespaces", name)
    return op.add("apps", "a", spec={"targets": list(targets), **spec})


def places(op):
    return sorted(one.namespace or "cluster" for one in (*op.list("secrets"), *op.list("clusterroles")))


@pytest.mark.rule("13.27", "13.29")
def test_children_are_written_repaired_pruned_and_deleted(start, registry):
    op = start(declare(registry))
    app = populate(op, role=True)
    op.advance(5)
    assert (places(op), op.get(app).status["seen"]) == (["cluster", "default", "one", "two"], ["default", "one", "two"])
    op.modify(("secrets", "copy", "one"), {"stringData": {"k": "edited"}, "metadata": {"labels": None}})
    op.delete(("secrets", "copy", "two"))
    op.advance(5)
    assert [one["data"] for one in op.list("secrets")] == [{"k": "dg=="}] * 3
    op.modify(app, {"spec": {"targets": ["one"]}})
    op.advance(15)
    assert places(op) == ["cluster", "one"]
    op.delete(app)
    op.advance(5)
    assert (places(op), op.list("apps"), op.list("controllerrevisions")) == ([], [], [])


@pytest.mark.rule("13.29")
@pytest.mark.parametrize(
    "propagation", ["background", "foreground", pytest.param("orphan", marks=pytest.mark.opkit_faults)]
)
@pytest.mark.full(keep=2)
def test_only_an_orphan_deletion_keeps_the_children(event_injector, registry, propagation):
    op = event_injector(declare(registry))
    app = populate(op, ["one"])
    op.settle()
    op.delete(app, propagation=propagation)
    op.settle()
    assert (op.list("apps"), op.list("controllerrevisions")) == ([], [])
    assert places(op) == (["one"] if propagation == "orphan" else [])


@pytest.mark.rule("13.27", "13.29")
def test_an_orphan_deletion_survives_a_deleted_anchor_and_a_pruning_finalizer(event_injector, registry):
    @opkit.finalizer(*APPS, name="example.com/x", registry=declare(registry))
    async def cleanup(cluster):
        await cluster.sync([])

    op = event_injector(registry)
    app = populate(op)
    op.settle()
    op.delete(("controllerrevisions", op.list("controllerrevisions")[0].name))
    op.settle()
    op.delete(app, propagation="orphan")
    op.settle()
    assert (op.list("apps"), places(op)) == ([], ["default", "one", "two"])


def test_deleting_the_owners_namespace_deletes_the_children(event_injector, registry):
    settings = opkit.Settings()
    settings.finalizers.auto_attach = settings.finalizers.auto_detach = False
    op = event_injector(declare(registry), settings)
    populate(op, [])
    op.add("apps", "b", namespace="two", spec={"targets": ["one"]})
    op.settle()
    assert places(op) == ["one"]
    op.delete(("namespaces", "two"))
    op.settle()
    assert (places(op), op.exists("namespaces", "two")) == ([], False)


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("wrap", [lambda child: child, opkit.create_only], ids=["applied", "create-only"])
@pytest.mark.parametrize("name", ["copy", "other"])
@pytest.mark.parametrize("end", ["prune", "delete"])
@pytest.mark.full(keep=4)
def test_an_unlisted_object_with_copied_marks_is_never_touched(event_injector, registry, wrap, name, end):
    op = event_injector(declare(registry, wrap))
    app = populate(op, ["one", "two"], adopt=True)
    op.settle()
    meta = op.get("secrets", "copy", "one").metadata
    op.modify(app, {"spec": {"targets": ["two"]}})
    op.settle()
    marks = {"labels": meta["labels"], "annotations": meta["annotations"]}
    op.add({**secret("one"), "metadata": {"name": name, "namespace": "one", **marks}, "stringData": {"k": "mine"}})
    before = op.get("secrets", name, "one")
    op.advance(5)
    op.delete(app) if end == "delete" else op.modify(app, {"spec": {"targets": []}})
    op.settle()
    assert op.list("secrets") == [before]


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("wrap", [lambda child: child, opkit.create_only], ids=["applied", "create-only"])
def test_only_an_owner_with_the_same_name_adopts_an_orphan(event_injector, registry, wrap):
    op = event_injector(declare(registry, wrap))
    app = populate(op, ["one"])
    op.settle()
    op.delete(app, propagation="orphan")
    op.settle()
    other_app = op.add("apps", "a", namespace="two", spec={"targets": ["one"]})
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    op.delete(other_app)
    app = op.add("apps", "a", spec={"targets": ["one"]})
    op.settle()
    assert op.get("secrets", "copy", "one").labels["opkit/owner"] == op.get(app).uid
    op.delete(app)
    op.settle()
    assert places(op) == []


@pytest.mark.rule("13.29")
def test_a_child_with_another_owner_is_released(event_injector, registry):
    op = event_injector(declare(registry))
    app = populate(op, ["one"])
    op.settle()
    other = op.get(op.add("configmaps", "other", namespace="one"))
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": other.uid}
    op.modify(("secrets", "copy", "one"), {"metadata": {"ownerReferences": [owner]}})
    op.delete(app)
    op.settle()
    assert (op.list("apps"), places(op)) == ([], ["one"])


@pytest.mark.rule("13.30")
def test_a_failing_namespace_does_not_block_the_others(event_injector, registry):
    op = event_injector(declare(registry))
    app = populate(op, ["one"], role=True)
    op.settle()
    op.add(secret("kube-public"))
    op.modify(app, {"spec": {"targets": ["missing", "kube-public", "two"], "role": False}})
    op.advance(5)
    assert places(op) == ["cluster", "kube-public", "two"]
    error = op.calls()[-1].error
    assert (
        isinstance(error, opkit.ApiError) and '"missing" not found' in str(error) and "kube-public/copy" in str(error)
    )
    op.modify(app, {"spec": {"targets": ["two"]}})
    op.settle()
    assert places(op) == ["kube-public", "two"]


@pytest.mark.rule("13.29", "13.30")
def test_a_namespace_without_permissions_does_not_block_the_others(event_injector, registry, mocker, caplog):
    @opkit.reconcile(*APPS, owns=["secrets"], cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster, secondary, patch):
        await cluster.sync(map(secret, spec["targets"]))
        patch.status["seen"] = len(secondary("secrets", namespace="one"))

    def list_unless_forbidden(endpoint, selection, *arguments, **options):
        if selection.namespace == "two":
            raise opkit.Forbidden("the Role is gone")
        return list_objects(endpoint, selection, *arguments, **options)

    op = event_injector(registry, namespaces=["default", "one", "two"])
    list_objects = op.store.list
    mocker.patch.object(op.store, "list", list_unless_forbidden)
    app = populate(op, ["default", "one"])
    op.advance(5)
    op.modify(app, {"spec": {"targets": ["kube-public", "one"]}})
    op.advance(5)
    assert (places(op), op.get(app).status) == (["one"], {"seen": 1})
    assert "the operator does not watch that namespace" in str(op.calls()[-1].error)
    op.delete(app)
    op.advance(5)
    assert (places(op), op.list("apps")) == ([], [])
    assert "in the namespace two are left behind" in caplog.text


def test_a_leftover_finalizer_is_explained(event_injector, registry, caplog):
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.modify(op.add("apps", "a"), {"metadata": {"finalizers": ["opkit/children-of-opkit"]}})
    op.drain()
    assert "needs cross_namespace=True" in caplog.text


def test_unchanged_children_need_no_request(event_injector, registry):
    op = event_injector(declare(registry))
    app = populate(op)
    op.settle()
    op.restart()
    op.fail("get").times(9)
    writes = len(op.writes())
    op.settle()
    assert (len(op.writes()), op.calls("reconcile", app)[-1].outcome) == (writes, "success")


def test_replays_agree(event_injector, registry):
    op = event_injector(declare(registry))
    populate(op)
    op.settle()
    op.add("apps", "b", spec={"targets": ["kube-public"]})
    op.settle()
    op.check_converges()
    assert len(places(op)) == 4


@pytest.mark.rule("7.30")
def test_a_cluster_scoped_owner_adopts_nothing_and_needs_no_finalizer(event_injector, registry):
    @opkit.reconcile("v1", "namespaces", owns=["secrets"], label_selector="a", cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync([secret("kube-public"), secret("default")])

    op = event_injector(registry)
    op.add(secret("kube-public"))
    owner = op.add("namespaces", "owner", labels={"a": "b"})
    op.advance(5)
    assert (places(op), op.get(owner).metadata.get("finalizers")) == (["default", "kube-public"], None)
    op.delete(owner)
    op.settle()
    assert places(op) == ["kube-public"]


@pytest.mark.rule("13.29")
def test_an_owned_kind_whose_crd_is_missing_does_not_block_the_deletion(event_injector, registry):
    @opkit.reconcile(*APPS, owns=["gadgets.v1.example.com", "secrets"], cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync(map(secret, spec["targets"]))

    op = event_injector(registry)
    app = populate(op, ["one"])
    op.settle()
    op.delete(("customresourcedefinitions", "gadgets.example.com"))
    op.restart()
    op.delete(app)
    op.advance(60)
    assert (places(op), op.list("apps")) == ([], [])


@pytest.mark.rule("13.29")
def test_a_child_that_someone_else_deletes_first_does_not_fail_the_finalizer(event_injector, registry):
    op = event_injector(declare(registry))
    app = populate(op, ["one", "two"])
    op.settle()
    op.fail("delete", "secrets").delay(10)
    op.delete(app)
    op.advance(5)
    op.delete(("secrets", "copy", "one"))
    op.settle()
    assert (places(op), op.list("apps")) == ([], [])
    assert not any(call.error for call in op.calls())


@pytest.mark.rule("13.29")
def test_the_deletion_waits_while_a_namespace_with_a_child_cannot_be_listed(event_injector, registry, mocker):
    def list_unless_forbidden(endpoint, selection, *arguments, **options):
        if selection.namespace == "one":
            raise opkit.Forbidden("the Role is gone")
        return list_objects(endpoint, selection, *arguments, **options)

    op = event_injector(declare(registry), namespaces=["default", "one", "two"])
    app = populate(op, ["one", "two"])
    op.settle()
    list_objects = op.store.list
    mocker.patch.object(op.store, "list", list_unless_forbidden)
    op.delete(app)
    op.advance(60)
    assert (places(op), op.exists(app)) == (["one"], True)
    mocker.stopall()
    op.settle()
    assert (places(op), op.exists(app)) == ([], False)


@pytest.mark.rule("13.29")
def test_an_anchor_that_cannot_be_read_does_not_count_as_missing(event_injector, registry, mocker):
    def get_unless_anchor(endpoint, *arguments, **options):
        if endpoint.kind.plural == "controllerrevisions":
            raise opkit.NotFound("the server could not find the requested resource")
        return get_object(endpoint, *arguments, **options)

    op = event_injector(declare(registry))
    app = populate(op, ["one"])
    op.settle()
    get_object = op.store.get
    mocker.patch.object(op.store, "get", get_unless_anchor)
    op.delete(app, propagation="orphan")
    op.advance(60)
    assert (places(op), op.exists(app)) == (["one"], True)
    mocker.stopall()
    op.settle()
    assert (places(op), op.exists(app)) == (["one"], False)


@pytest.mark.rule("13.27", "13.29")
def test_a_child_that_a_finalizer_writes_is_deleted_too(event_injector, registry):
    seen = []

    @opkit.finalizer(*APPS, name="example.com/x", registry=declare(registry))
    async def cleanup(cluster):
        await cluster.sync([secret("two", "farewell")], group="cleanup")
        seen.append((await cluster.get("secrets", "farewell", "two")).name)

    op = event_injector(registry)
    app = populate(op, ["one"])
    op.settle()
    op.delete(app)
    op.settle()
    assert (seen, places(op), op.list("apps"), op.list("controllerrevisions")) == (["farewell"], [], [], [])


@pytest.mark.rule("7.30", "13.29")
def test_a_finalizer_does_not_adopt_the_child_that_an_earlier_owner_orphaned(event_injector, registry):
    @opkit.finalizer(*APPS, name="example.com/x", registry=declare(registry))
    async def cleanup(spec, cluster):
        if spec.get("syncsAtDeletion"):
            with pytest.raises(opkit.AlreadyOwned, match="can't be adopted, because App default/a is being deleted"):
                await cluster.sync([secret("one")], group="cleanup")

    op = event_injector(registry)
    first = populate(op, ["one"])
    op.settle()
    op.delete(first, propagation="orphan")
    op.settle()
    second = op.add("apps", "a", spec={"targets": ["two"], "syncsAtDeletion": True})
    op.settle()
    op.delete(second)
    op.settle()
    assert (places(op), op.list("apps")) == (["one"], [])


@pytest.mark.rule("13.29")
def test_a_deletion_lists_eight_namespaces_at_a_time(event_injector, registry):
    op = event_injector(declare(registry), namespaces=["team-*"])
    for number in range(24):
        op.add("namespaces", f"team-{number}")
    app = op.add("apps", "a", namespace="team-0", spec={"targets": ["team-9"]})
    op.settle()
    op.fail("list", "secrets").delay(1, n=24)
    op.delete(app)
    op.advance(2.5)
    assert op.exists(app)
    op.advance(1)
    assert (op.list("secrets"), op.exists(app)) == ([], False)


@pytest.mark.rule("13.30")
@pytest.mark.parametrize(
    ("cause", "is_pruned"),
    [("missing", True), ("terminating", True), ("denied", False), ("missing and denied", False)],
)
@pytest.mark.parametrize("wrap", [dict, opkit.create_only])
def test_only_a_namespace_that_is_gone_does_not_delay_a_revocation(event_injector, registry, cause, is_pruned, wrap):
    @opkit.validate("secrets", registry=declare(registry, wrap))
    def deny(namespace):
        if namespace in denied:
            raise opkit.Denied("not here", status=403)

    denied = []
    op = event_injector(registry, installation="first")
    app = populate(op, role=True)
    op.settle()
    if cause == "terminating":
        op.add("configmaps", "blocker", "two", finalizers=["example.com/wait"])
    if cause != "denied":
        op.delete(("namespaces", "two"))
    if "denied" in cause:
        op.delete(("secrets", "copy", "one"))
        denied.append("one")
    op.modify(app, {"spec": {"role": False}})
    op.advance(60)
    error = str(op.calls()[-1].error)
    assert op.exists("clusterroles", "a:role") != is_pruned
    assert ("succeeds: ClusterRole a:role" in error) != is_pruned and "Secret" in error


@pytest.mark.rule("13.30")
@pytest.mark.parametrize(("target", "is_pruned"), [("team-gone", True), ("one", False)])
def test_a_missing_namespace_in_a_pattern_does_not_delay_a_revocation(event_injector, registry, target, is_pruned):
    op = event_injector(declare(registry), installation="first", namespaces=["default", "team-*"])
    app = populate(op, ["default"], role=True)
    op.settle()
    op.modify(app, {"spec": {"role": False, "targets": ["default", target]}})
    op.advance(60)
    assert op.exists("clusterroles", "a:role") != is_pruned and "does not watch" in str(op.calls()[-1].error)


@pytest.mark.rule("13.30")
def test_a_missing_namespace_delays_the_pruning_of_data(site):
    volume = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    spec = {"accessModes": volume["accessModes"], "resources": {"requests": volume["capacity"]}}
    site.sync({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec})
    site.children = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web", "namespace": "gone"}}]
    site.op.trigger(("apps", "a"))
    site.op.advance(60)
    assert "succeeds: PersistentVolumeClaim default/data" in str(site.op.calls()[-1].error)
    assert site.op.exists("persistentvolumeclaims", "data")


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(
    ("child", "start_of_command"),
    [
        (("secrets", "copy", "one"), ["kubectl", "annotate", "secret/copy", "-n", "one"]),
        (("clusterroles", "a:role"), ["kubectl", "annotate", "clusterrole.rbac.authorization.k8s.io/a:role"]),
    ],
    ids=["namespaced", "cluster-scoped"],
)
def test_the_error_has_the_command_that_hands_an_object_over(event_injector, registry, child, start_of_command):
    op = event_injector(declare(registry))
    app = populate(op, ["one"], role=True, adopt=True)
    uid = op.get(op.add(*child)).uid
    op.drain()
    explanation, _, command = str(op.calls()[-1].error).partition("run: ")
    *words, annotation = shlex.split(command)
    assert "adopt=True does not apply" in explanation and words == start_of_command
    op.modify(child, {"metadata": {"annotations": dict([annotation.split("=")])}})
    op.settle()
    assert op.calls()[-1].error is None and op.get(child).uid == uid
    op.delete(app)
    op.settle()
    assert places(op) == []
