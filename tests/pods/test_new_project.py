"""Deploy a new project as the tutorial says, and then evict, break and update its Pods."""

import json
import re
import shlex
import shutil

import pytest

from tests.integration.cli.test_tutorial import edit_as_in_the_tutorial
from tests.support import ROOT
from tests.support.client import eventually

from .cluster import NAME, NAMESPACE, OPKIT

IMAGE = "example.com/shop-operator:new"


@pytest.fixture(scope="module")
def built_project(empty_cluster, tmp_path_factory):
    project = empty_cluster.init(tmp_path_factory.mktemp("new"))
    empty_cluster.run(*OPKIT, "generate", "dockerfile", "handlers.py", "checks.py", "--force", cwd=project)
    empty_cluster.build(IMAGE, project)
    return project


@pytest.fixture
def project(built_project, tmp_path):
    return shutil.copytree(built_project, tmp_path / "shop")


def install(cluster, project, *handlers):
    cluster.run(*OPKIT, "generate", *handlers, "--image", IMAGE, "--out", "config", cwd=project)
    cluster.kubectl("apply", "-f", "config/namespace.yaml", "-f", "config/crds", cwd=project)
    cluster.kubectl("apply", "-k", "config", cwd=project)
    cluster.kubectl("apply", "-f", "config/disruption-budget.yaml", cwd=project)
    cluster.wait_for_rollout()


@pytest.fixture
def installed(cluster, project):
    install(cluster, project, "handlers.py", "recording.py")
    cluster.add_shop()


def add_argument(cluster, argument):
    patch = [{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": argument}]
    cluster.kubectl("patch", f"deployment/{NAME}", "-n", NAMESPACE, "--type=json", "-p", json.dumps(patch))


def test_the_tutorial_deploys_an_operator_that_reaps_orphans_and_has_uvloop(cluster, tmp_path):
    cluster.run(*OPKIT, "init", "shop", cwd=tmp_path)
    edit_as_in_the_tutorial(tmp_path / "shop")
    section = (ROOT / "docs/tutorial.md").read_text().partition("## Deploy it")[2]
    commands = re.search(r"```sh\n(.*?)```", section, re.DOTALL)[1]
    functions = f"""
        opkit() {{ {shlex.join(OPKIT)} "$@"; }}
        docker() {{ [ "$1" = push ] || {shlex.join(cluster.builder)} "$3" "$4"; }}
    """
    cluster.run("bash", "-euc", functions + commands, cwd=tmp_path / "shop")
    eventually(lambda: cluster.attempt("kubectl", "get", "service/first", "-n", "default").returncode == 0, 30)

    script = "for n in 1 2 3; do sh -c 'sleep 0.1 &'; done; python -c 'import uvloop'; sleep 1; cat /proc/*/status"
    statuses = cluster.kubectl("exec", cluster.leader(), "-n", NAMESPACE, "--", "sh", "-ec", f"{script} || true")
    assert "opkit" in statuses
    assert "zombie" not in statuses


def test_a_shop_is_healthy_only_with_an_image_that_runs(cluster, project, tmp_path):
    install(cluster, project, "handlers.py")
    chart = tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 0.1.0}")
    sample = (project / "sample.yaml").read_text()
    helm = ("helm", "--kubeconfig", cluster.environment["KUBECONFIG"], "-n", NAMESPACE)
    # Helm 3 does not wait for custom resources.
    has_kstatus = not cluster.run(*helm, "version", "--short").stdout.startswith("v3")

    def health_reports(manifest, timeout):
        (chart / "templates/shop.yaml").write_text(manifest)
        upgrade = cluster.attempt(*helm, "upgrade", "--install", "shop", chart, "--wait", timeout)
        wait = cluster.attempt("kubectl", "wait", "shop/first", "-n", "default", "--for=condition=Ready", timeout)
        print(f"{has_kstatus=}", upgrade.stderr, wait.stderr)  # shown if the test fails
        return {command.returncode == 0 for command in ([upgrade, wait] if has_kstatus else [wait])}

    assert health_reports(sample, "--timeout=2m") == {True}
    # The kubelet rejects this name without contacting a registry.
    assert health_reports(f"{sample}  image: Not-An-Image\n", "--timeout=15s") == {False}
    assert cluster.kubectl("get", "shop/first", "-n", "default", "--no-headers").split()[1:3] == ["False", "RollingOut"]


def test_evicting_the_leader_during_a_run_starts_no_second_run(cluster, installed):
    leader = cluster.wait_for_run()
    (standby,) = cluster.ready_pods() - {leader}
    assert eventually(lambda: cluster.evict(leader), 30)
    assert not cluster.evict(standby)
    cluster.wait_for_rollout()
    assert cluster.wait_for_run() != leader
    assert cluster.overlaps() == []


def test_a_stuck_rollout_keeps_a_ready_leader_and_blocks_no_drain(cluster, installed):
    healthy = cluster.ready_pods()
    add_argument(cluster, "/app/forbidden.py")
    (broken,) = eventually(lambda: {pod["metadata"]["name"] for pod in cluster.pods()} - healthy, 30)
    eventually(lambda: "Waiting for leader" in cluster.attempt("kubectl", "logs", broken, "-n", NAMESPACE).stdout, 90)
    leader = cluster.leader()
    assert cluster.evict(leader)
    eventually(lambda: cluster.leader() not in ("", leader), 60)
    assert cluster.leader() != broken
    assert cluster.evict(broken)
    assert cluster.overlaps() == []


def test_only_the_log_shows_why_the_operator_crashed(cluster, installed):
    healthy = cluster.ready_pods()
    add_argument(cluster, "/app/misspelled.py")
    (broken,) = eventually(lambda: {pod["metadata"]["name"] for pod in cluster.pods()} - healthy, 30)
    reason, log = "no such file or folder", ("kubectl", "logs", "--previous", broken, "-n", NAMESPACE)
    eventually(lambda: reason in cluster.attempt(*log).stdout, 90)
    assert reason not in cluster.kubectl("describe", "pod", broken, "-n", NAMESPACE)


def test_a_chart_with_webhooks_changes_its_election_and_is_updated_under_writes(cluster, project):
    def upgrade(*values):
        options = [f"--set={value}" for value in values]
        command = ("helm", "upgrade", "--install", NAME, "chart", "-n", NAMESPACE, "--create-namespace")
        cluster.run(*command, "--kubeconfig", cluster.environment["KUBECONFIG"], *options, cwd=project)
        cluster.wait_for_rollout()
        if cluster.runs():
            cluster.wait_for_run()

    handlers = ("handlers.py", "recording.py", "checks.py")
    cluster.run(*OPKIT, "generate", "helm", *handlers, "--image", IMAGE, "--out", "chart", cwd=project)
    upgrade("replicaCount=1", "leaderElection.mode=none")
    cluster.add_shop(NAMESPACE)
    assert cluster.is_validated(NAMESPACE)
    cluster.wait_for_run()
    upgrade("leaderElection.mode=sharded")
    upgrade("leaderElection.mode=single")
    before = cluster.ready_pods()
    with cluster.writing(NAMESPACE):
        upgrade("podAnnotations.revision=second")
        assert cluster.evict(cluster.leader())
        cluster.wait_for_rollout()
    assert cluster.ready_pods().isdisjoint(before)
    cluster.kubectl("exec", cluster.leader(), "-n", NAMESPACE, "--", "opkit", "rbac-check", *handlers)
    assert cluster.is_validated(NAMESPACE)
    assert cluster.overlaps() == []
