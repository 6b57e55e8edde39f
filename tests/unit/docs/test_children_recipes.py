"""Run the recipes about children."""

import re
import textwrap

import pytest

import opkit
from tests.support import ROOT
from tests.support.drift_cases import deployment, manifest

from .blocks import run_block

BLOCKS = re.findall(r"^```python\n(.*?)^```$", (ROOT / "docs/guides/recipes.md").read_text(), re.DOTALL | re.MULTILINE)
CLAIM = ("persistentvolumeclaims", "data-web-0")


def autoscaler_of(webapp):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "maxReplicas": webapp.spec["maxReplicas"]}
    return manifest("autoscaling/v2", "HorizontalPodAutoscaler", spec=spec)


def migration_of(webapp, name="web"):
    template = deployment(pod={"restartPolicy": "Never"}, image=webapp.spec["image"])["spec"]["template"]
    return manifest("batch/v1", "Job", spec={"template": template}) | {"metadata": {"name": name}}


def claim_of(webapp, name=CLAIM[1], **metadata):
    resources = {"requests": {"storage": webapp["spec"].get("storage", "1Gi")}}
    claim = manifest("v1", "PersistentVolumeClaim", spec={"accessModes": ["ReadWriteOnce"], "resources": resources})
    return claim | {"metadata": {"name": name, **metadata}}


def stateful_set_of(webapp, image="app:1"):
    spec = {"serviceName": webapp["spec"].get("service", "web"), "volumeClaimTemplates": [claim_of(webapp, "data")]}
    return {**deployment(spec, image=image), "kind": "StatefulSet"}


def secret_of(webapp, password):
    return manifest("v1", "Secret", stringData={"password": password}) | {"metadata": {"name": "web-password"}}


def service_monitor_of(webapp):
    return manifest("monitoring.coreos.com/v1", "ServiceMonitor")


BUILDERS = (autoscaler_of, claim_of, migration_of, secret_of, service_monitor_of, stateful_set_of)
HELPERS = {"deployment_of": lambda webapp: deployment(), **{builder.__name__: builder for builder in BUILDERS}}


@pytest.fixture
def recipe(event_injector):
    """Return a function that starts the recipe with this text for one WebApp, and returns the injector."""

    def start(text, *existing, **spec):
        (source,) = [one for one in BLOCKS if text in one]
        with opkit.Registry().as_default() as registry:
            run_block(source, {"opkit": opkit, **HELPERS})
        op = event_injector(registry)
        for body in existing:
            op.add(body)
        op.add("webapps", "web", spec=spec)
        op.settle()
        return op

    return start


def change(op, resource, **spec):
    op.modify((resource, "web"), {"spec": spec})
    op.settle()
    assert [call.error for call in op.calls() if call.error] == []


def template(op):
    return op.get("statefulsets", "web").spec["template"]


def test_a_password_outlives_its_owner_and_is_not_replaced(recipe):
    op = recipe("password_name")
    password = op.get("secrets", "web-password")["data"]
    op.add(claim_of({"spec": {}}))
    op.delete(("webapps", "web"))
    op.add("webapps", "web", spec={})
    op.settle()
    assert op.get("secrets", "web-password")["data"] == password
    op.delete(("secrets", "web-password"))
    op.advance(60)
    assert not op.exists("secrets", "web-password")
    assert "restore the Secret" in str(op.calls()[-1].error)


def test_a_supplied_password_is_used_as_it_is(recipe):
    op = recipe("password_name", secret_of(None, "supplied"), claim_of({"spec": {}}))
    assert op.exists("statefulsets", "web")
    assert not op.get("secrets", "web-password").annotations


def test_a_changed_configuration_changes_the_pod_template(recipe):
    op = recipe("example.com/checksum", manifest("v1", "ConfigMap", data={"color": "red"}), configMapName="web")
    before = template(op)
    op.modify(("configmaps", "web"), {"data": {"color": "blue"}})
    op.settle()
    assert template(op) != before


def test_a_volume_only_grows(recipe):
    op = recipe("data_claim", claim_of({"spec": {}}), storage="1024Mi")
    op.make_ready(CLAIM)
    change(op, "webapps", storage="10Gi")
    op.modify(("webapps", "web"), {"spec": {"storage": "2Gi"}})
    op.settle()
    assert op.get(CLAIM).spec["resources"]["requests"]["storage"] == "10Gi"
    assert "can't shrink" in str(op.calls()[-1].error)


@pytest.mark.parametrize("is_restored", [False, True], ids=["orphaned", "restored"])
def test_a_volume_grows_for_a_stateful_set_without_an_owner(recipe, is_restored):
    op = recipe("data_claim", claim_of({"spec": {}}), storage="1Gi")
    op.make_ready(CLAIM)
    op.delete(("webapps", "web"), "orphan")
    op.settle()
    if is_restored:
        server = op.get("statefulsets", "web")
        op.delete(("statefulsets", "web"))
        op.add({**server, "metadata": {key: server.metadata[key] for key in ("name", "labels", "annotations")}})
    op.add("webapps", "web", spec={"storage": "10Gi"})
    op.advance(5)
    assert op.get(CLAIM).spec["resources"]["requests"]["storage"] == "10Gi"
    assert op.get("statefulsets", "web").metadata["ownerReferences"]


def test_an_upgrade_needs_a_successful_migration(recipe):
    op, job = recipe("new_claim", image="app:1"), ("jobs", "web-migrate")
    assert not op.exists(job)
    change(op, "webapps", image="app:2")
    op.make_failed(job)
    op.settle()
    assert template(op)["spec"]["containers"][0]["image"] == "app:1"
    op.delete(job)
    op.settle()
    change(op, "webapps", image="app:3")
    for image in ("app:2", "app:3"):
        op.make_ready(job)
        op.settle()
        assert template(op)["spec"]["containers"][0]["image"] == image
    assert not op.exists(job)


def test_resources_and_tolerations_reach_the_pod(recipe):
    op = recipe("V1Toleration", resources={"limits": {"cpu": 2}}, tolerations=[{"operator": "Exists"}])
    assert template(op)["spec"]["containers"][0]["resources"] == {"limits": {"cpu": "2"}}
    assert template(op)["spec"]["tolerations"] == [{"operator": "Exists"}]


def test_a_service_monitor_appears_with_its_crd(recipe):
    op, name = recipe("service_monitor_of"), "servicemonitors.monitoring.coreos.com"
    guessed = op.get("customresourcedefinitions", name).spec
    op.delete(("customresourcedefinitions", name))
    change(op, "webapps", monitoring=True)
    assert op.get("webapps", "web").status["conditions"][0]["reason"] == "CRDMissing"
    names = {"plural": "servicemonitors", "kind": "ServiceMonitor"}
    op.add("customresourcedefinitions", name, spec=guessed | {"names": names})
    op.advance(60)
    assert op.exists("servicemonitors", "web")


def test_a_pod_triggers_its_grandparent(recipe):
    op = recipe("V1Pod")
    pod = op.add("pods", "web-0", labels={"example.com/webapp": "web"}, spec=deployment()["spec"]["template"]["spec"])
    op.make_ready(pod)
    (container,) = op.get(pod).status["containerStatuses"]
    op.modify_status(pod, {"containerStatuses": [container | {"restartCount": 3}]})
    op.settle()
    assert op.get("webapps", "web").status["restarts"] == 3


def test_an_autoscaled_deployment_keeps_its_size(recipe):
    op = recipe("autoscaler_of", replicas=3)
    steps = [
        ("deployments", {"replicas": 4}, 3),
        ("webapps", {"maxReplicas": 9}, 3),
        ("deployments", {"replicas": 7}, 7),
        ("webapps", {"maxReplicas": None}, 3),
    ]
    for resource, spec, expected in steps:
        change(op, resource, **spec)
        assert op.get("deployments", "web").spec["replicas"] == expected
    assert op.list("horizontalpodautoscalers") == []


def test_a_job_is_replaced_under_a_new_name(recipe):
    op = recipe("hexdigest()[:8]", image="app:1")
    change(op, "webapps", image="app:2")
    assert [one.spec["template"]["spec"]["containers"][0]["image"] for one in op.list("jobs")] == ["app:2"]


def test_a_stateful_set_is_replaced_under_its_name(recipe):
    op = recipe("serviceName", service="old")
    change(op, "webapps", service="new")
    assert [one.spec["serviceName"] for one in op.list("statefulsets")] == ["new"]


SERVER, DATABASE = ("deployments", "web"), ("statefulsets", "web")


def test_the_database_is_deleted_only_after_the_server(recipe):
    op = recipe("delete_in_order")
    op.modify(SERVER, {"metadata": {"finalizers": ["example.com/slow"]}})
    op.delete(("webapps", "web"))
    op.advance(600)
    assert op.get(SERVER).metadata.get("deletionTimestamp")
    assert not op.get(DATABASE).metadata.get("deletionTimestamp")
    op.modify(SERVER, {"metadata": {"finalizers": None}})
    op.advance(30)
    assert not op.exists(DATABASE) and not op.exists("webapps", "web")


def test_a_deletion_in_order_spares_a_released_child(recipe):
    op = recipe("delete_in_order")
    op.modify(DATABASE, {"metadata": {"annotations": {"opkit/keep": "true"}, "ownerReferences": None}})
    op.delete(("webapps", "web"))
    op.advance(30)
    assert op.exists(DATABASE) and not op.exists(SERVER) and not op.exists("webapps", "web")


def test_a_deletion_in_order_spares_orphaned_children(recipe):
    op = recipe("delete_in_order")
    op.delete(("webapps", "web"), propagation="orphan")
    op.advance(30)
    assert op.exists(DATABASE) and op.exists(SERVER) and not op.exists("webapps", "web")


def test_a_field_that_is_set_once_keeps_a_users_value(recipe):
    op = recipe("logLevel", image="app:1")
    assert op.get("configmaps", "web")["data"] == {"image": "app:1", "logLevel": "info"}
    op.modify(("configmaps", "web"), {"data": {"logLevel": "debug"}})
    change(op, "webapps", image="app:2")
    assert op.get("configmaps", "web")["data"] == {"image": "app:2", "logLevel": "debug"}


def test_the_guides_steps_wait_for_each_other(event_injector):
    blocks = re.findall(r"^```py\n(.*?)^```$", (ROOT / "docs/guides/children.md").read_text(), re.DOTALL | re.MULTILINE)
    (steps,) = [one for one in blocks if "for step in" in one]
    children = {
        "database": stateful_set_of({"spec": {}}),
        "server": deployment(),
        "service": manifest("v1", "Service", spec={"ports": [{"port": 80}]}),
    }
    head = '@opkit.reconcile("webapps.v1.example.com", owns="*")\nasync def reconcile(webapp, cluster):\n'
    with opkit.Registry().as_default() as registry:
        run_block(head + textwrap.indent(steps, "    "), {"opkit": opkit, **children})
    op = event_injector(registry)
    op.add("webapps", "web")
    for ready, following in [(DATABASE, SERVER), (SERVER, ("services", "web"))]:
        op.settle()
        assert not op.exists(following)
        op.make_ready(ready)
        op.settle()
        assert op.exists(following)
