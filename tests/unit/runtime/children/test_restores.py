"""Test that children are recognized after a restore or a reinstallation."""

import pytest

import opkit
from tests.support.drift_cases import HTTP, content, deployment, manifest

APPS = ("example.com", "v1", "apps")

pytestmark = pytest.mark.rule("7.30", "7.32")
each_namespace = pytest.mark.parametrize("namespace", ["default", "other"])
each_restore = pytest.mark.parametrize("how", ["with its owner", "alone", "with its reference"])
each_wrapper = pytest.mark.parametrize("wrap", [dict, opkit.create_only])


def config(namespace="default", *keys, name="web"):
    meta = {"name": name, "namespace": namespace}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": dict.fromkeys(keys, "1")}


@each_namespace
@each_restore
@pytest.mark.full(keep=4)
def test_a_restored_child_loses_dropped_fields_and_keeps_those_of_others(site, namespace, how):
    child = ("configmaps", "web", namespace)
    site.sync(config(namespace, "early", "late"))
    site.op.modify(child, {"data": {"manual": "1"}})
    site.restore(child, how)
    site.sync(config(namespace, "late"))
    assert site.op.get(child)["data"].keys() == {"late", "manual"}
    site.sync(config(namespace, "new"))
    assert site.op.get(child)["data"].keys() == {"new", "manual"}
    site.delete_owner()
    assert not site.op.exists(child)


@pytest.mark.parametrize("has_record", [True, False])
def test_dropped_parts_of_a_restored_workload_go_with_their_defaults(site, has_record):
    old = deployment(livenessProbe=HTTP, ports=[{"containerPort": 80, "name": "http"}])
    old["spec"]["template"]["spec"]["containers"].append({"name": "helper", "image": "helper:1"})
    old["spec"]["template"]["spec"]["nodeSelector"] = {"zone": "lost"}
    child = ("deployments", "web")
    site.sync(old)
    site.op.modify(child, {"spec": {"replicas": 7}})
    before = content(site.op.get(child))
    site.restore(child, "with its owner")
    if not has_record:
        site.adopt = True
        site.op.modify(child, {"metadata": {"annotations": None}})
        site.sync(old)
        assert content(site.op.get(child)) == before
    site.sync(deployment())
    fresh = site.op.add("deployments", "fresh", spec=deployment({"replicas": 7})["spec"])
    assert content(site.op.get(child)) == content(site.op.get(fresh))


def test_the_ports_of_a_restored_service_are_identified_by_protocol(site):
    tcp = {"name": "tcp", "port": 53}
    udp = {"name": "udp", "port": 53, "protocol": "UDP"}
    site.sync(manifest("v1", "Service", spec={"type": "NodePort", "ports": [tcp, udp]}))
    site.restore(("services", "web"), "with its owner")
    site.sync(manifest("v1", "Service", spec={"type": "NodePort", "ports": [tcp]}))
    assert [port["name"] for port in site.op.get("services", "web").spec["ports"]] == ["tcp"]


@pytest.mark.parametrize(("record", "left"), [("PaYL3aSvWmc=", {"a"}), ("", {"a", "b"}), ("no base64 ü", {"a", "b"})])
def test_only_a_valid_record_removes_a_field(site, record, left):
    """The first value also pins the stored format."""
    site.adopt = True
    site.op.add("configmaps", "web", annotations={"opkit/fields-3ec302fd": record}, data={"a": "1", "b": "1"})
    site.sync(config("default", "a"))
    assert site.op.get("configmaps", "web")["data"].keys() == left


def test_a_child_with_very_many_fields_gets_an_empty_record(site):
    site.sync(config("default", *map(str, range(1001))))
    assert site.op.get("configmaps", "web").annotations["opkit/fields-3ec302fd"] == ""


@each_namespace
@each_restore
@each_wrapper
@pytest.mark.full(keep=2)
def test_a_restored_child_is_pruned_once_it_was_listed(site, namespace, how, wrap):
    site.sync(wrap(config(namespace, "a")))
    site.restore(("configmaps", "web", namespace), how)
    site.sync(*site.children)
    site.sync()
    assert not site.op.list("configmaps")


@each_namespace
def test_a_pruned_child_that_is_restored_stays(site, namespace, caplog):
    site.sync(config(namespace, "a"))
    saved = site.export(("configmaps", "web", namespace), "ownerReferences")
    site.sync()
    restored = site.op.get(site.op.add(saved))
    site.sync()
    site.sync()
    assert site.op.list("configmaps") == [restored]
    assert caplog.text.count("another client has restored or copied it") == 1


@each_wrapper
def test_a_reference_to_the_old_owner_is_replaced(registry, event_injector, wrap):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([wrap(config())])

    op = event_injector(registry, collect_garbage=False)
    old = {"apiVersion": "example.com/v1", "kind": "App", "name": "a", "uid": "old", "controller": True}
    child = op.add("configmaps", "web", metadata={"ownerReferences": [old]})
    app = op.add("apps", "a")
    op.drain()
    assert [owner["uid"] for owner in op.get(child).metadata["ownerReferences"]] == [app.uid]


@pytest.mark.parametrize("wrap", [dict, opkit.retain])
def test_a_backup_that_is_patched_over_a_child_is_taken_over(site, wrap):
    child = ("configmaps", "web")
    site.sync(wrap(config("default", "kept", "dropped")))
    saved = site.export(child)
    site.op.restart(installation="second")
    site.recreate_owner()
    site.sync(wrap(config("default", "kept")))
    site.op.modify(child, saved)
    site.op.settle()
    assert site.op.get(child)["data"].keys() == {"kept"}
    assert site.op.get(child).labels["opkit/installation"] == "second"


def test_a_child_that_a_new_installation_leaves_behind_is_reported(site, caplog):
    site.sync(config("other"))
    site.op.delete(("apps", "a"))
    site.op.restart(kill=True, installation="second")
    site.op.settle()
    assert "other/web is not deleted with App default/a, because it belongs to the installation first" in caplog.text


def test_a_restored_child_of_apply_loses_a_dropped_field(registry, event_injector):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, spec, cluster):
        await cluster.apply(config("default", *spec["keys"]), owner=body, adopt=True)

    op = event_injector(registry)
    child = op.add(config("default", "a", "b", "manual"))
    app = op.add("apps", "a", spec={"keys": ["a", "b"]})
    op.settle()
    op.modify(app, {"spec": {"keys": ["a"]}})
    op.settle()
    assert op.get(child)["data"].keys() == {"a", "manual"}


@pytest.mark.parametrize("how", ["alone", "with its owner"])
def test_a_restored_anchor_keeps_nothing(site, how):
    site.sync(config("other"))
    saved = site.export(("configmaps", "web", "other"))
    site.restore(("controllerrevisions", site.op.list("controllerrevisions")[0].name), how)
    if how == "with its owner":
        site.op.add(saved)
    site.op.restart(kill=True)
    site.op.settle()
    site.delete_owner()
    assert site.op.list("configmaps") == site.op.list("controllerrevisions") == []


@each_namespace
@each_wrapper
@pytest.mark.parametrize("is_orphaned", [False, True])
@pytest.mark.full(keep=4)
def test_an_owner_of_the_same_name_in_another_namespace_gets_no_child(site, namespace, wrap, is_orphaned):
    site.sync(wrap(config(namespace, "a")))
    if is_orphaned:
        site.op.delete(("apps", "a"), propagation="orphan")
        site.op.settle()
    before = site.op.list("configmaps")
    site.op.add("apps", "a", "other", spec={})
    site.op.drain()
    assert isinstance(site.op.calls()[-1].error, opkit.AlreadyOwned)
    assert site.op.list("configmaps") == before


@each_namespace
@each_wrapper
@pytest.mark.full(keep=4)
def test_a_new_installation_takes_over_what_it_lists_and_reports_the_rest(site, namespace, wrap, caplog):
    site.sync(wrap(config(namespace)), wrap(config(namespace, name="unlisted")))
    site.children = site.children[:1]
    site.op.restart(installation="second")
    site.op.settle()
    site.sync()
    assert [child.name for child in site.op.list("configmaps")] == ["unlisted"]
    assert caplog.text.count("belongs to the installation first, and this one is second") == 1
    site.op.modify(("configmaps", "unlisted", namespace), {"metadata": {"labels": {"opkit/installation": "second"}}})
    site.op.settle()
    assert not site.op.list("configmaps")


@pytest.mark.rule("13.29")
@pytest.mark.parametrize("seconds", range(5, 90, 10))
@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.full(keep=3)
def test_an_orphan_deletion_during_the_repair_of_an_anchor_keeps_the_children(site, seconds, is_killed):
    site.sync(config("other"))
    site.restore(("controllerrevisions", site.op.list("controllerrevisions")[0].name), "alone")
    for verb in ("create", "delete") * 2:
        site.op.fail(verb, "controllerrevisions").delay(10)
    site.op.advance(seconds)
    site.op.delete(("apps", "a"), propagation="orphan")
    if is_killed:
        site.op.restart(kill=True)
    site.op.settle()
    assert site.op.exists("configmaps", "web", "other")
    assert site.op.list("apps") == site.op.list("controllerrevisions") == []


@pytest.mark.rule("13.27")
def test_an_outdated_run_leaves_the_anchor_of_a_newer_owner(site):
    """Another replica has synced the newer owner, whose deletion keeps its children."""
    op = site.op
    site.sync(config("other"))
    op.watch("apps").hold()
    op.modify(("apps", "a"), {"metadata": {"finalizers": None}})
    op.delete(("apps", "a"))
    uid = op.add("apps", "a", spec={}).uid
    anchor = op.add("controllerrevisions", f"opkit-anchor-{uid}", labels={"opkit/anchor": "true"}, revision=1, data={})
    marks = {"labels": {"opkit/owner": uid}, "annotations": {"opkit/origin": f"opkit:other/web:App/default/a:{uid}"}}
    op.modify(("configmaps", "web", "other"), {"metadata": marks})
    site.children = [opkit.retain(config("other"))]
    op.advance(5)
    assert op.exists(anchor)


@pytest.mark.rule("13.29")
@pytest.mark.parametrize("skipped", ["another installation's", "in a forbidden namespace"])
def test_a_repeated_orphan_deletion_keeps_a_skipped_child(registry, event_injector, mocker, skipped):
    @opkit.reconcile(*APPS, owns=["configmaps"], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config("other")])

    def list_unless_forbidden(endpoint, selection, *arguments, **options):
        if selection.namespace == "other":
            raise opkit.Forbidden("the Role is gone")
        return list_objects(endpoint, selection, *arguments, **options)

    op = event_injector(registry, installation="first", namespaces=["default", "other"])
    list_objects = op.store.list
    op.add("namespaces", "other")
    app = op.add("apps", "a")
    op.settle()
    op.delete(app, propagation="orphan")
    op.fail("patch", "apps").delay(60)  # the finalizer's removal
    if skipped == "in a forbidden namespace":
        mocker.patch.object(op.store, "list", list_unless_forbidden)
    op.restart(kill=True, installation="second" if skipped == "another installation's" else "first")
    op.advance(20)
    assert op.exists(app)
    mocker.stopall()
    op.restart(kill=True, installation="first")
    op.settle()
    assert not op.exists(app)
    assert op.exists("configmaps", "web", "other")
    assert not op.list("controllerrevisions")
