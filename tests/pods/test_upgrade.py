"""Upgrade an operator that the last release of opkit has generated and built."""

import shutil

import pytest

from .cluster import OPKIT

OLD_IMAGE = "example.com/shop-operator:released"
NEW_IMAGE = "example.com/shop-operator:upgraded"


@pytest.fixture(scope="module")
def released_project(empty_cluster, released_opkit, tmp_path_factory):
    """Return a project of the last release, after building its image before and after the documented upgrade."""
    project = empty_cluster.init(tmp_path_factory.mktemp("released"), released_opkit)
    upgraded = shutil.copytree(project, project.with_name("upgraded"))
    # The release would choose 3.13, and the tier needs only one base image.
    (project / ".python-version").write_text("3.15\n")
    for folder, opkit, image in ((project, released_opkit, OLD_IMAGE), (upgraded, OPKIT, NEW_IMAGE)):
        empty_cluster.run(*opkit, "generate", "dockerfile", "handlers.py", "checks.py", "--force", cwd=folder)
        empty_cluster.build(image, folder)
    return project


@pytest.fixture
def project(released_project, tmp_path):
    return shutil.copytree(released_project, tmp_path / "shop")


def generate(cluster, project, opkit, image, *words):
    command = ("generate", "handlers.py", "recording.py", *words, "--image", image, "--out", "config")
    return cluster.run(*opkit, *command, cwd=project).stderr


def apply(cluster, project):
    cluster.kubectl("apply", "-f", "config/namespace.yaml", "-f", "config/crds", cwd=project)
    cluster.kubectl("apply", "-k", "config", cwd=project)
    cluster.wait_for_rollout()


def test_a_project_without_a_lease_gets_one_and_then_a_standby(cluster, project, released_opkit):
    pyproject = project / "pyproject.toml"
    with_lease = pyproject.read_text()
    pyproject.write_text(with_lease.replace('leader-election = "single"\n', ""))
    generate(cluster, project, released_opkit, OLD_IMAGE)
    apply(cluster, project)
    cluster.add_shop()
    cluster.wait_for_run()

    generate(cluster, project, OPKIT, NEW_IMAGE)
    apply(cluster, project)
    assert len(cluster.ready_pods()) == 1
    assert cluster.wait_for_run() == cluster.leader()

    pyproject.write_text(with_lease)
    generate(cluster, project, OPKIT, NEW_IMAGE)
    apply(cluster, project)
    assert cluster.wait_for_run() == cluster.leader()
    assert len(cluster.ready_pods()) == 2
    assert cluster.overlaps() == []


def test_replicas_with_webhooks_are_upgraded_under_writes(cluster, project, released_opkit):
    generate(cluster, project, released_opkit, OLD_IMAGE, "checks.py")
    apply(cluster, project)
    cluster.add_shop()
    released_leader = cluster.wait_for_run()
    with cluster.writing():
        generate(cluster, project, OPKIT, NEW_IMAGE, "checks.py")
        apply(cluster, project)
        assert cluster.wait_for_run() != released_leader
    assert {pod["spec"]["containers"][0]["image"] for pod in cluster.pods()} == {NEW_IMAGE}
    assert cluster.is_validated()
    assert cluster.overlaps() == []
