"""Test `opkit.recreate`, and what the error of a child that can't be written says."""

import asyncio
import copy

import pytest

import opkit
from tests.support.drift_cases import manifest
from tests.support.immutable_cases import KEPT, OWNS, REPLACED, binding, config, database, job, workload

pytestmark = pytest.mark.rule("13.34")

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")
CONFIG = ("configmaps", "web")
ROUTES = "routes.v1.example.org"


def ref_of(child):
    return (f"{child['kind'].lower()}s", child["metadata"]["name"])


def named(child, name, **meta):
    return {**child, "metadata": {"name": name, **meta}}


class Scene:
    """Run a controller that syncs `children`."""

    def __init__(self, registry, event_injector):
        self.registry = registry
        self._event_injector = event_injector
        self.children = []
        self.pause = 0

    def start(self, *children, adopt=None, owns=OWNS, **options):
        self.children = children

        @opkit.reconcile(*APPS, owns=owns, error_condition="Ready", registry=self.registry, **options)
        async def reconcile(cluster):
            listed = self.children
            await asyncio.sleep(self.pause)
            await cluster.sync(listed, adopt=adopt)

        self.op = self._event_injector(self.registry, installation="first")
        self.op.add("namespaces", "other")
        self.op.add(*APP, spec={})
        self.op.drain()
        return self.op

    def change(self, *children):
        self.children = children
        self.op.trigger(APP)
        self.op.advance(3)

    def error(self):
        return str(self.op.calls()[-1].error or "")

    def replacements(self):
        return [event["message"] for event in self.op.list("events") if event["reason"] == "Recreated"]

    def deletions(self):
        return [write for write in self.op.writes() if write.verb == "delete"]

    def backup(self, ref):
        body = copy.deepcopy(dict(self.op.get(ref)))
        return {**body, "metadata": {key: body["metadata"][key] for key in ("name", "labels", "annotations")}}


@pytest.fixture
def scene(registry, event_injector):
    return Scene(registry, event_injector)


@pytest.mark.parametrize(("old", "new"), REPLACED.values(), ids=REPLACED)
@pytest.mark.full(keep=3)
def test_a_changed_immutable_field_replaces_the_child_once(scene, old, new):
    op = scene.start(opkit.recreate(old))
    before = op.get(ref_of(old)).uid
    scene.change(opkit.recreate(new))
    after = op.get(ref_of(new)).uid
    assert after != before and not any(call.error for call in op.calls())
    (message,) = scene.replacements()
    assert f"{old['kind']} default/web" in message and "password" not in message
    op.restart()
    op.settle()
    assert op.get(ref_of(new)).uid == after and len(scene.deletions()) == 1
    op.check_idempotent(APP)


@pytest.mark.parametrize(("old", "new", "reason"), KEPT.values(), ids=KEPT)
@pytest.mark.full(keep=3)
def test_a_child_stays_if_its_replacement_could_fail_or_lose_data(scene, old, new, reason):
    scene.start(opkit.recreate(old))
    scene.change(opkit.recreate(new))
    assert reason in scene.error() and not scene.deletions() and not scene.replacements()


def test_a_binding_that_may_be_the_operators_own_gets_a_warning(scene, caplog):
    scene.start(opkit.recreate(binding("admin")))
    assert "applies to the operator itself" not in caplog.text
    scene.change(opkit.recreate(binding("view")))
    assert caplog.text.count("applies to the operator itself") == len(scene.replacements()) == 1


def test_a_demoted_group_and_a_removed_one_lose_their_roles(scene):
    op = scene.start(binding("admin"), named(binding("edit"), "leavers"))
    scene.change(binding("view"))
    assert "wrap it in opkit.recreate()" in scene.error()
    assert "Waiting to be pruned once this succeeds: RoleBinding default/leavers" in scene.error()
    assert "leavers" in op.get(APP).status["conditions"][0]["message"]
    scene.change(opkit.recreate(binding("view")))
    assert {item.name: item["roleRef"]["name"] for item in op.list("rolebindings")} == {"web": "view"}


@pytest.mark.parametrize("case", ["invalid", "claim"])
def test_the_wrapper_is_not_suggested_if_it_would_not_help(scene, case):
    old, new, _ = KEPT[case]
    scene.start(old)
    scene.change(new)
    assert "422" in scene.error() and "recreate" not in scene.error()


def test_the_suggestion_for_a_statefulset_names_its_pods(scene):
    old, new = REPLACED["statefulset"]
    scene.start(old)
    scene.change(new)
    assert "wrap it in opkit.recreate(). That deletes all of its Pods" in scene.error()


@pytest.mark.parametrize("wrap", [dict, opkit.recreate])
def test_a_denial_without_a_field_replaces_no_builtin_child(scene, wrap):
    op = scene.start(wrap(workload("Deployment", "a")))
    op.fail("apply", "deployments").times(100, 422, message="frozen")
    scene.change(wrap(workload("Deployment", "a", replicas=3)))
    assert "frozen" in scene.error() and "opkit.recreate" not in scene.error() and not scene.deletions()
    assert ("the error names no field" in scene.error()) == (wrap is opkit.recreate)


@pytest.mark.parametrize("wrap", [dict, opkit.recreate])
def test_a_custom_child_is_replaced_only_on_request(scene, wrap):
    @opkit.validate(ROUTES, registry=scene.registry)
    def keep_class(spec, old):
        if old and old["spec"] != spec:
            raise opkit.Denied("the class is immutable", status=422)

    def route(name):
        return wrap(manifest("example.org/v1", "Route", spec={"class": name}))

    op = scene.start(route("internal"), owns=[ROUTES])
    scene.change(route("public"))
    assert op.get("routes", "web").spec["class"] == ("internal" if wrap is dict else "public")
    assert "recreate" not in scene.error()


def scaled(selected, when_scaled="Delete", kind="StatefulSet", **spec):
    claims = {"volumeClaimTemplates": database("a")["spec"]["volumeClaimTemplates"]}
    policy = {"persistentVolumeClaimRetentionPolicy": {"whenScaled": when_scaled}}
    return workload(kind, selected, **(claims | policy | spec if kind == "StatefulSet" else {}))


@pytest.mark.parametrize("propagation", ["background", "orphan"])
@pytest.mark.parametrize(
    ("old", "new", "replicas", "is_replaced"),
    [
        ({}, {}, 3, False),
        ({}, {"replicas": None}, 3, False),
        ({"when_scaled": "Retain"}, {}, 3, False),
        ({}, {"when_scaled": None}, 3, True),
        ({}, {"when_scaled": "Retain"}, 3, True),
        ({}, {"replicas": 2}, 3, True),
        ({}, {}, 1, True),
        ({"volumeClaimTemplates": None}, {"volumeClaimTemplates": None}, 3, True),
        ({"kind": "Deployment"}, {"kind": "Deployment"}, 3, True),
    ],
    ids=str,
)
def test_a_scaled_workload_is_replaced_unless_it_would_delete_claims(
    scene, propagation, old, new, replicas, is_replaced
):
    op = scene.start(opkit.recreate(scaled("a", **old), propagation=propagation))
    op.modify(ref_of(scaled("a", **old)), {"spec": {"replicas": replicas}})
    scene.change(opkit.recreate(scaled("b", **new), propagation=propagation))
    assert bool(scene.deletions()) == is_replaced
    assert ("set replicas to 3, or whenScaled to Retain" in scene.error()) != is_replaced


def test_another_clients_policy_for_claims_counts(scene):
    op = scene.start(opkit.recreate(scaled("a", None)))
    change = {"replicas": 3, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}
    op.modify(("statefulsets", "web"), {"spec": change})
    scene.change(opkit.recreate(scaled("b", None)))
    assert "would delete the other claims" in scene.error() and not scene.deletions()


def test_an_exhausted_quota_names_the_children_that_use_it(scene):
    op = scene.start(*(opkit.create_only(named(job("a"), f"amber-{rank}")) for rank in range(7)))
    op.fail("create", "jobs").times(100, 403, message="exceeded quota")
    scene.change(opkit.create_only(named(job("a"), "birch-0")), opkit.create_only(named(job("a"), "amber-0")))
    assert "exceeded quota" in scene.error() and "Job default/amber-1, " in scene.error()
    assert scene.error().endswith("and 1 more") and "amber-0" not in scene.error()


def test_only_the_children_of_a_failed_namespace_are_named_as_waiting(scene):
    old = [named(config("a"), "stale", namespace=namespace) for namespace in ("default", "other")]
    scene.start(named(config("a"), "web", namespace="other"), *old, cross_namespace=True)
    scene.change(named(config("b"), "web", namespace="other"))
    assert scene.error().endswith("succeeds: ConfigMap other/stale")
    assert not scene.op.exists("configmaps", "stale")


def test_an_update_that_is_possible_deletes_nothing(scene):
    op = scene.start(opkit.recreate(workload("Deployment", "a")), opkit.recreate(None))
    scene.change(opkit.recreate(workload("Deployment", "a", replicas=3)))
    assert op.get("deployments", "web").spec["replicas"] == 3 and not scene.deletions()


def test_the_wrapper_covers_the_items_of_a_list(scene):
    def listed(value):
        return opkit.recreate({"apiVersion": "v1", "kind": "List", "items": [config(value)]})

    op = scene.start(listed("a"))
    scene.change(listed("b"))
    assert op.get(CONFIG)["data"] == {"value": "b"}


@pytest.mark.parametrize("status", [400, 403, 500])
def test_a_failed_dry_run_is_no_evidence(scene, status):
    op = scene.start(opkit.recreate(config("a")))
    op.fail("create", "configmaps").times(100, status, message="no dry run")
    scene.change(opkit.recreate(config("b")))
    assert "no dry run" in scene.error() and not scene.deletions()


@pytest.mark.parametrize(
    "wrap", [lambda body: opkit.retain(opkit.recreate(body)), lambda body: opkit.recreate(opkit.retain(body))]
)
def test_a_retained_child_stays(scene, wrap):
    op = scene.start(opkit.recreate(config("a")))
    scene.change(wrap(config("b")))
    assert "because it is retained" in scene.error() and "ownerReferences" not in op.get(CONFIG).metadata
    scene.change(opkit.recreate(config("b")))
    assert "because it is retained" in scene.error() and not scene.deletions()


def test_a_create_only_child_stays(scene):
    scene.start(opkit.recreate(opkit.create_only(config("a"))))
    scene.change(opkit.recreate(opkit.create_only(config("b"))))
    assert not scene.error() and not scene.deletions()


@pytest.mark.parametrize(
    ("meta", "reason"),
    [
        ({"annotations": {"opkit/keep": "true"}}, "it was released"),
        ({"ownerReferences": None}, "it was released"),
        ({"labels": {"opkit/installation": "second"}}, "another installation"),
        ({"annotations": {"helm.sh/resource-policy": "keep"}}, "it is retained"),
        ({"finalizers": ["other.in-use.apps.example.com/default"]}, "in use"),
    ],
)
def test_a_child_that_someone_keeps_during_the_run_stays(scene, meta, reason):
    op = scene.start(opkit.recreate(config("a")))
    op.fail("delete", "configmaps").delay(1)
    scene.children = [opkit.recreate(config("b"))]
    op.trigger(APP)
    op.advance(0.5)
    op.modify(CONFIG, {"metadata": meta})
    op.advance(5)
    assert reason in scene.error() and op.get(CONFIG)["data"] == {"value": "a"}
    assert not scene.replacements() and "deletionTimestamp" not in op.get(CONFIG).metadata


def test_a_child_with_a_second_owner_stays(scene):
    op = scene.start(opkit.recreate(config("a")))
    other = {"apiVersion": "v1", "kind": "Secret", "name": "other", "uid": op.add("secrets", "other").uid}
    op.modify(CONFIG, {"metadata": {"ownerReferences": [*op.get(CONFIG).metadata["ownerReferences"], other]}})
    scene.change(opkit.recreate(config("b")))
    assert "second owner" in scene.error() and not scene.deletions()


@pytest.mark.parametrize("adopt", [None, True, False])
def test_someone_elses_object_stays(scene, adopt):
    op = scene.start(adopt=adopt)
    op.add(config("theirs"))
    scene.change(opkit.recreate(config("b")))
    assert "not on record" in scene.error() and not scene.deletions()
    assert "ownerReferences" not in op.get(CONFIG).metadata


def test_a_manifest_for_an_outdated_owner_replaces_nothing(scene):
    op = scene.start(opkit.recreate(config("a")))
    scene.pause = 1
    scene.children = [opkit.recreate(config("typo"))]
    op.modify(APP, {"spec": {"value": "typo"}})
    op.advance(0.5)
    scene.children = [opkit.recreate(config("a"))]
    op.modify(APP, {"spec": {"value": "a"}})
    op.settle()
    assert not scene.error() and not scene.deletions()


@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
def test_the_propagation_decides_on_the_dependents(scene, propagation):
    op = scene.start(opkit.recreate(config("a")))
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "web", "uid": op.get(CONFIG).uid}
    op.add({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "dependent", "ownerReferences": [owner]}})
    scene.change(opkit.recreate(config("b"), propagation=propagation))
    op.settle()
    assert op.get(CONFIG)["data"] == {"value": "b"}
    assert op.exists("secrets", "dependent") == (propagation == "orphan")


def test_a_statefulset_that_deletes_its_claims_is_replaced_if_it_orphans_them(scene):
    op = scene.start(opkit.recreate(database("a")))
    scene.change(opkit.recreate(database("b"), propagation="orphan"))
    op.settle()
    assert op.get("statefulsets", "web").spec["serviceName"] == "b"


@pytest.mark.parametrize("retry", [opkit.Retry(), opkit.Retry(attempts=2)], ids=["endless", "limited"])
def test_the_owner_waits_visibly_for_a_terminating_child(scene, retry):
    op = scene.start(opkit.recreate(config("a")), retry=retry)
    op.modify(CONFIG, {"metadata": {"finalizers": ["example.com/slow"]}})
    scene.change(opkit.recreate(config("b")))
    op.restart(kill=True)
    op.advance(60)
    (condition,) = op.get(APP).status["conditions"]
    assert "waiting for ConfigMap default/web" in condition["message"] and "example.com/slow" in condition["message"]
    op.modify(CONFIG, {"metadata": {"finalizers": None}})
    op.advance(6)
    assert op.get(CONFIG)["data"] == {"value": "b"} and not scene.error()
    assert len(scene.replacements()) == 1


def test_a_terminating_child_does_not_delay_another_namespace(scene):
    def copies(value):
        return [opkit.recreate(named(config(value), "web", namespace=place)) for place in ("default", "other")]

    op = scene.start(*copies("a"), cross_namespace=True)
    op.modify(CONFIG, {"metadata": {"finalizers": ["example.com/slow"]}})
    scene.change(*copies("b"))
    assert "waiting for" in scene.error()
    assert op.get("configmaps", "web", namespace="other")["data"] == {"value": "b"}


@pytest.mark.parametrize("verb", ["create", "delete", "get", "apply"])
@pytest.mark.parametrize("seconds", [0.5, 1.5, 2.5, 3.5, 4.5])
@pytest.mark.full(keep=4)
def test_a_crash_at_any_request_converges(scene, verb, seconds):
    op = scene.start(opkit.recreate(config("a")))
    op.fail(verb, "configmaps").delay(1, 5)
    scene.children = [opkit.recreate(config("b"))]
    op.trigger(APP)
    op.advance(seconds)
    op.restart(kill=True)
    op.settle()
    assert op.get(CONFIG)["data"] == {"value": "b"} and not scene.error()


def test_a_deletion_without_a_response_is_recorded(scene):
    op = scene.start(opkit.recreate(config("a")))
    op.fail("delete", "configmaps").reply_lost()
    scene.change(opkit.recreate(config("b")))
    op.settle()
    assert op.get(CONFIG)["data"] == {"value": "b"} and len(scene.replacements()) == 1


@pytest.mark.parametrize("first", [opkit.recreate, opkit.create_only, dict])
def test_a_child_that_admission_has_changed_is_replaced_only_for_a_new_manifest(scene, caplog, first):
    @opkit.mutate("jobs.batch", operations=["create"], name="mirror.example.com", registry=scene.registry)
    def use_mirror(spec, patch):
        containers = [{**item, "image": "mirror/work:1"} for item in spec["template"]["spec"]["containers"]]
        patch.spec["template"] = {"spec": {"containers": containers}}

    op = scene.start(first(job("a")))
    scene.change(opkit.recreate(dict(reversed(job("a").items()))))
    assert caplog.text.count("Job default/web differs from its manifest in spec.template") == 1
    op.restart()
    op.settle()
    op.delete(APP, propagation="orphan")
    op.add(*APP, spec={})
    op.settle()
    assert not scene.deletions() and not scene.error()
    assert op.get("jobs", "web").metadata["ownerReferences"][0]["uid"] == op.get(APP).uid
    scene.change(opkit.recreate(job("b")))
    op.settle()
    assert len(scene.deletions()) == 1 and not scene.error()


@pytest.mark.parametrize("namespace", ["default", "other"])
@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
def test_a_finalizer_replaces_no_orphan_and_still_ends(scene, propagation, namespace):
    @opkit.finalizer(*APPS, registry=scene.registry)
    async def finalize(cluster):
        await cluster.sync([opkit.recreate(named(config("b"), "web", namespace=namespace))], group="reconcile")

    op = scene.start(opkit.recreate(named(config("a"), "web", namespace=namespace)), cross_namespace=True)
    op.delete(APP, propagation=propagation)
    op.settle()
    left = [item["data"] for item in op.list("configmaps", namespace=namespace)]
    assert not op.exists(*APP) and left == ([{"value": "a"}] if propagation == "orphan" else [])


def test_a_dropped_selector_label_replaces_a_child_without_a_digest(scene):
    old = workload("Deployment", "a")
    old["spec"]["selector"]["matchLabels"]["tier"] = "web"
    old["spec"]["template"]["metadata"]["labels"]["tier"] = "web"
    op = scene.start(old)
    scene.change(opkit.recreate(workload("Deployment", "a")))
    assert op.get("deployments", "web").spec["selector"] == {"matchLabels": {"app": "a"}}


def test_another_clients_replacement_is_an_error(scene):
    op = scene.start(opkit.recreate(config("a")))
    with op.burst():
        saved = scene.backup(CONFIG)
        op.delete(CONFIG)
        op.add({**saved, "data": {"value": "theirs"}})
    scene.change(opkit.recreate(config("a")))
    assert "its manifest has not changed" in scene.error() and not scene.deletions()


@pytest.mark.parametrize("value", ["a", "b"])
def test_a_restored_child_is_replaced_only_for_a_new_manifest(scene, value):
    op = scene.start(opkit.recreate(config("a")))
    saved = scene.backup(CONFIG)
    op.delete(APP)
    op.settle()
    restored = op.add(saved)
    scene.children = [opkit.recreate(config(value))]
    op.add(*APP, spec={})
    op.settle()
    assert op.get(CONFIG)["data"] == {"value": value} and not scene.error()
    assert (op.get(CONFIG).uid == restored.uid) == (value == "a")


def test_the_digest_of_a_manifest_is_a_stored_format(scene):
    op = scene.start(opkit.recreate(config("a")))
    assert op.get(CONFIG).annotations["opkit/digest"] == "a38b2f9347dd59a1"
    scene.change(config("a"))
    assert "opkit/digest" not in op.get(CONFIG).annotations


def test_the_generated_permissions_allow_a_replacement(registry, event_injector):
    opkit.rbac("clusterroles.rbac.authorization.k8s.io", verbs=["bind"], registry=registry)

    @opkit.reconcile(*APPS, owns=["rolebindings.rbac.authorization.k8s.io"], registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([opkit.recreate(binding(spec["role"]))])

    op = event_injector(registry, production_rbac=True)
    op.add(*APP, spec={"role": "admin"})
    op.settle()
    op.modify(APP, {"spec": {"role": "view"}})
    op.settle()
    assert op.get("rolebindings", "web")["roleRef"]["name"] == "view"


def test_a_value_that_is_not_json_is_reported_with_its_field(scene):
    scene.start(opkit.recreate(config(b"bytes")))
    assert "data.value of ConfigMap default/web" in scene.error()


def test_an_unknown_propagation_is_rejected():
    with pytest.raises(ValueError, match="'background', 'foreground', 'orphan', not 'Orphan'"):
        opkit.recreate(config("a"), propagation="Orphan")


def test_apply_rejects_the_wrapper(registry, event_injector):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(cluster):
        await cluster.apply(opkit.recreate(config("a")))

    op = event_injector(registry)
    op.add(*APP)
    op.drain()
    assert "opkit.recreate(...) is only for cluster.sync()" in str(op.calls()[-1].error)
