"""Test that an apply that can't succeed, or would undo admission, names its remedy."""

import copy
import logging

import pytest

import opkit
from tests.support.drift_cases import manifest

APP = ("apps", "a")
WRITES = {
    "sync": lambda cluster, child, body: cluster.sync([child]),
    "apply": lambda cluster, child, body: cluster.apply(child, owner=body),
    "apply without an owner": lambda cluster, child, body: cluster.apply(child),
}

each_write = pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)


def pod(**fields):
    container = {"name": "main", "image": "app:1", "args": ["a"], "resources": {"limits": {"cpu": 0.5}}, **fields}
    return manifest("v1", "Pod", spec={"containers": [container], "restartPolicy": "Never"})


def job():
    return manifest("batch/v1", "Job", spec={"suspend": False, "template": {"spec": pod()["spec"]}})


def main_container(spec):
    return spec.get("template", {"spec": spec})["spec"]["containers"][0]


def mirror(spec):
    main_container(spec)["image"] = "mirror.example.com/app:1"


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


@pytest.fixture
def run_twice(registry, event_injector):
    """Return a function that writes a child in two runs. `admit` edits its spec at creation."""

    def run(child, write, admit):
        resource = {"Pod": "pods", "Job": "jobs.batch"}[child["kind"]]

        @opkit.mutate(resource, operations=["create"], registry=registry)
        def admission(spec, patch):
            admit(edited := copy.deepcopy(dict(spec)))
            patch.spec = edited

        @opkit.reconcile("apps.v1.example.com", owns=[resource], registry=registry)
        async def reconcile(body, cluster):
            await write(cluster, child, body)

        op = event_injector(registry)
        op.add(*APP)
        op.drain()
        op.trigger(APP)
        op.drain()
        return op

    return run


@each_write
@pytest.mark.parametrize("child", [pod(), pod(workingDir=None), job()], ids=["pod", "pod with None", "job"])
@pytest.mark.full(keep=2)
def test_an_immutable_spec_is_explained_without_dry_runs(run_twice, write, child, mocker):
    op = run_twice(child, write, lambda spec: main_container(spec).update(args=["b"]))
    patches = mocker.spy(op.store, "patch")
    op.advance(10)
    error = op.calls("reconcile")[-1].error
    assert isinstance(error, opkit.Invalid) and "create_only" in str(error)
    assert not [call for call in patches.call_args_list if call.args[1] == "web"]


@each_write
@pytest.mark.parametrize(
    ("child", "admit", "path"),
    [
        (pod(), mirror, '.spec.containers[name="main"].image'),
        (job(), lambda spec: spec.update(suspend=True), ".spec.suspend"),
    ],
    ids=["image", "suspend"],
)
@pytest.mark.full(keep=2)
def test_a_change_that_the_next_apply_reverts_is_logged_once(run_twice, write, child, admit, path, caplog):
    op = run_twice(child, write, admit)
    op.delete((f"{child['kind'].lower()}s", "web"))
    op.trigger(APP)
    op.drain()
    (warning,) = warnings(caplog)
    assert f"admission has changed {path}. " in warning and "create_only" in warning


def test_a_create_only_pod_keeps_its_mirrored_image(run_twice, caplog):
    op = run_twice(pod(), lambda cluster, child, body: cluster.sync([opkit.create_only(child)]), mirror)
    assert (main_container(op.get("pods", "web").spec)["image"], warnings(caplog)) == ("mirror.example.com/app:1", [])


def test_a_sidecar_and_a_new_image_cause_no_warning(run_twice, caplog):
    child = pod()
    proxy = {"name": "proxy", "image": "proxy:1"}
    op = run_twice(child, WRITES["sync"], lambda spec: spec.update(containers=[proxy, spec["containers"][-1]]))
    child.update(pod(image="app:2"))
    op.trigger(APP)
    op.drain()
    assert (op.get("pods", "web").spec["containers"][1]["image"], warnings(caplog)) == ("app:2", [])


def test_an_invalid_new_pod_gets_no_advice(run_twice):
    error = run_twice(pod(name="Main"), WRITES["sync"], mirror).calls("reconcile")[-1].error
    assert isinstance(error, opkit.Invalid) and "create_only" not in str(error)


@each_write
def test_a_removed_api_version_in_managed_fields_is_explained(registry, event_injector, write):
    @opkit.reconcile("apps.v1.example.com", owns=["caches.v1.example.com"], registry=registry)
    async def reconcile(body, cluster):
        await write(cluster, manifest("example.com/v1", "Cache"), body)

    op = event_injector(registry)
    message = "request to convert CR to an invalid group/version: example.com/v1alpha1"
    op.fail("apply", "caches").times(100, 500, message=message)
    op.add(*APP)
    op.advance(20)
    error = str(op.calls()[0].error)
    assert error.startswith("500") and message in error
    assert "managedFields of Cache default/web still name example.com/v1alpha1" in error
    assert "to example.com/v1 with kubectl patch" in error
