"""Test the add-on sample. A recording of `helm template` replaces Helm."""

import json
import secrets
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

import opkit

HERE = Path(__file__).parent
OUTPUT = (HERE / "helm_output.txt").read_text()
ADDON = ("addons", "site")
CRD = ("customresourcedefinitions", "pages.site.example.org")
SETUP = ("jobs", "site-setup")


def printed(stdout, status=0, stderr=""):
    return subprocess.CompletedProcess("helm", status, stdout, stderr)


def without(kind):
    return "\n".join(json.dumps(manifest) for manifest in opkit.load_manifests(OUTPUT) if manifest["kind"] != kind)


@pytest.fixture
def helm(monkeypatch):
    helm = Mock(return_value=printed(OUTPUT))
    monkeypatch.setattr(subprocess, "run", helm)
    return helm


@pytest.fixture
def op(event_injector, helm):
    op = event_injector(HERE / "handlers.py")
    op.delete(CRD)  # the injector has installed one for each kind in `owns=`
    op.apply(HERE / "manifests/addon.yaml")
    op.settle()
    return op


def ready_condition(op):
    return next(condition for condition in op.get(ADDON).status["conditions"] if condition["type"] == "Ready")


def upgrade(op, helm, output):
    helm.return_value = printed(output)
    op.restart()
    op.advance(10)


def test_the_chart_is_installed_without_its_test(op):
    assert op.get("pages", "site").spec == {"title": "Welcome"}
    assert op.exists("services", "site")
    assert not op.exists("pods", "site-test")


def test_the_addon_is_ready_after_the_rollout_and_the_hook(op):
    op.make_ready(("deployments", "site"))
    op.settle()
    assert ready_condition(op)["message"] == "Waiting for Job site-setup"
    op.make_ready(SETUP)
    op.settle()
    assert ready_condition(op)["status"] == "True"


def test_helm_gets_only_the_declared_values(op, helm):
    op.modify(ADDON, {"spec": {"replicaCount": 0, "image": "other", "chart": "/etc"}})
    op.settle()
    assert json.loads(helm.call_args.kwargs["input"]) == {"replicaCount": 0, "title": "Welcome"}
    assert str(HERE / "chart") in helm.call_args.args[0]


def test_an_object_that_the_chart_drops_is_pruned(op, helm):
    helm.return_value = printed(without("Page"))
    op.modify(ADDON, {"spec": {"title": None}})
    op.settle()
    assert not op.exists("pages", "site")


@pytest.mark.parametrize(
    ("outcome", "message"),
    [
        (printed("", 1, "Error: parse error"), "parse error"),
        (printed(without("Service"), -9), "helm template failed"),
        (subprocess.TimeoutExpired("helm", 60), "TimeoutExpired"),
    ],
    ids=["error", "killed", "timeout"],
)
def test_a_failure_of_helm_prunes_nothing(op, helm, outcome, message):
    helm.side_effect = [outcome]
    op.modify(ADDON, {"spec": {"title": "Hello"}})
    op.drain()
    assert message in ready_condition(op)["message"]
    assert op.exists("services", "site")


def test_the_hook_runs_again_only_when_it_changes(op, helm):
    first = op.get(SETUP)
    assert "ttlSecondsAfterFinished" not in first.spec
    op.make_ready(SETUP)
    op.restart()
    op.settle()
    assert op.get(SETUP).uid == first.uid
    helm.return_value = printed(OUTPUT.replace("busybox:1.37", "busybox:1.38"))
    op.restart()
    op.settle()
    assert op.get(SETUP).uid != first.uid


def test_a_changed_hook_waits_for_its_old_pod(op, helm):
    first = op.get(SETUP)
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": first.name, "uid": first.uid, "blockOwnerDeletion": True}
    meta = {"ownerReferences": [owner], "finalizers": ["example.com/still-running"]}
    pod = op.add("pods", "site-setup-1", metadata=meta, spec=first.spec["template"]["spec"])
    upgrade(op, helm, OUTPUT.replace("busybox:1.37", "busybox:1.38"))
    assert op.get(SETUP).uid == first.uid
    op.modify(pod, {"metadata": {"finalizers": None}})
    op.advance(10)
    assert op.get(SETUP).uid != first.uid


def test_an_install_hook_does_not_run_again(op, helm):
    first = op.get(SETUP)
    upgrade(op, helm, OUTPUT.replace("busybox:1.37", "busybox:1.38").replace(",post-upgrade", ""))
    assert op.get(SETUP).uid == first.uid and op.calls()[-1].error is None


def test_the_claim_of_an_install_hook_is_retained(op, helm):
    upgrade(op, helm, OUTPUT.replace("helm.sh/resource-policy: keep", "helm.sh/hook: pre-install"))
    op.delete(ADDON)
    op.settle()
    assert op.exists("persistentvolumeclaims", "site")


def test_an_object_that_rejects_a_value_is_not_replaced(op, helm):
    rule = {"rule": "self == oldSelf", "message": "the title is immutable"}
    manifests = opkit.load_manifests(OUTPUT)
    schema = manifests[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    schema["properties"]["spec"]["properties"]["title"]["x-kubernetes-validations"] = [rule]
    uid = op.get("pages", "site").uid
    upgrade(op, helm, "\n".join(map(json.dumps, manifests)).replace("Welcome", "Hello"))
    assert "the title is immutable" in ready_condition(op)["message"]
    assert op.get("pages", "site").uid == uid


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("/site/index.html", "Job site-setup differs in spec.template.spec.containers[0].command[1] "),
        ("Welcome", "Page site differs in spec.title "),
    ],
)
def test_a_random_value_is_rejected_before_any_write(op, helm, caplog, text, message):
    helm.side_effect = lambda *_, **__: printed(OUTPUT.replace(text, f"hidden-{secrets.token_hex()}"))
    op.delete(("services", "site"))
    op.advance(60)
    assert message in ready_condition(op)["message"] and not op.exists("services", "site")
    assert "hidden-" not in caplog.text + str(op.get(ADDON)) + str(op.list("events"))


@pytest.mark.parametrize(("text", "is_accepted"), [("index.html", True), ("test", True), ("setup", False)])
def test_only_the_name_of_an_install_hook_must_stay_the_same(op, helm, text, is_accepted):
    chart = OUTPUT.replace(",post-upgrade", "")
    helm.side_effect = lambda *_, **__: printed(chart.replace(text, f"{text}-{secrets.token_hex(4)}"))
    op.restart()
    op.advance(60)
    assert ("differs in metadata.name" not in ready_condition(op)["message"]) == is_accepted
    assert (op.calls()[-1].error is None) == is_accepted


def test_the_crd_and_the_claim_outlive_the_addon(op):
    op.add("pages", "of-a-user")
    op.delete(ADDON)
    op.settle()
    assert not op.exists("deployments", "site")
    assert op.exists("persistentvolumeclaims", "site")
    assert [page.name for page in op.list("pages")] == ["of-a-user"]


def test_schema(event_injector, helm):
    op = event_injector(HERE / "handlers.py")
    op.delete(CRD)
    # The CRD is retained, and has one owner.
    op.check_schema(HERE / "manifests/addon.yaml", allow=["leftover", "collision"])


def test_only_an_addon_with_the_same_name_gets_the_crd_back(op):
    op.delete(ADDON)
    op.settle()
    op.add("addons", "other", spec={})
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    op.delete(("addons", "other"))
    op.apply(HERE / "manifests/addon.yaml")
    op.settle()
    assert op.exists("pages", "site")
