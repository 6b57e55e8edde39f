"""Test `samples/addon` with kinds that its own chart lacks."""

import json
import secrets
import shutil
import subprocess

import pytest

from tests.support import ROOT
from tests.support.drift_cases import manifest
from tests.support.immutable_cases import binding, claim, job, workload

ADDON = ("addons", "site")
KINDS = ["daemonsets.apps", "rolebindings.rbac.authorization.k8s.io", "secrets", "statefulsets.apps"]


@pytest.fixture
def install(event_injector, tmp_path, monkeypatch):
    """Return a function that runs a copy of the sample, with a function in place of Helm."""
    sample = shutil.copytree(ROOT / "samples/addon", tmp_path / "addon")
    handlers = sample / "handlers.py"
    handlers.write_text(handlers.read_text().replace("KINDS = [", f"KINDS = {KINDS} + [", 1))

    def install(chart):
        def helm(command, **_):
            return subprocess.CompletedProcess(command, 0, "\n".join(map(json.dumps, chart())), "")

        monkeypatch.setattr(subprocess, "run", helm)
        op = event_injector(handlers)
        op.apply(sample / "manifests/addon.yaml")
        op.advance(5)
        return op

    return install


def server(size):
    spec = claim("ReadWriteOnce")["spec"] | {"resources": {"requests": {"storage": size}}}
    return workload("StatefulSet", "db", volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": spec}])


def password():
    return manifest("v1", "Secret", stringData={"password": secrets.token_hex()})


def install_hook(child):
    return child | {"metadata": {**child["metadata"], "annotations": {"helm.sh/hook": "pre-install"}}}


@pytest.mark.parametrize(
    ("old", "new", "is_replaced"),
    [
        (server("1Gi"), server("50Gi"), False),
        (workload("Deployment", "a"), workload("Deployment", "b"), True),
        (workload("DaemonSet", "a"), workload("DaemonSet", "b"), True),
        (binding("admin"), binding("view"), True),
    ],
    ids=["StatefulSet", "Deployment", "DaemonSet", "RoleBinding"],
)
def test_only_a_child_without_data_is_replaced(install, old, new, is_replaced):
    chart, child = [old], (f"{old['kind'].lower()}s", "web")
    op = install(lambda: chart)
    uid = op.get(child).uid
    chart[:] = [new]
    op.trigger(ADDON)
    op.advance(60)
    assert (op.get(child).uid != uid) == is_replaced == (op.calls()[-1].error is None)


def test_a_chart_with_a_random_password_is_not_installed(install):
    op = install(lambda: [server("1Gi"), password()])
    assert "v1 Secret web differs in stringData.password" in str(op.calls()[-1].error)
    assert not op.list("secrets") and not op.list("statefulsets")


def test_the_password_of_an_install_hook_is_written_once_and_retained(install):
    op = install(lambda: [install_hook(password())])
    first = op.get("secrets", "web")["data"]
    op.trigger(ADDON)
    op.delete(ADDON)
    op.advance(60)
    assert not op.exists(ADDON) and op.get("secrets", "web")["data"] == first


def test_a_failed_install_hook_runs_again_once_it_is_deleted(install):
    op = install(lambda: [install_hook(job("seed"))])
    uid = op.get("jobs", "web").uid
    op.make_failed(("jobs", "web"))
    op.advance(60)
    assert op.get("jobs", "web").uid == uid
    op.delete(("jobs", "web"))
    op.advance(5)
    assert op.get("jobs", "web").uid != uid
