"""Provide the cluster that the caller has named. The default kubeconfig is never used."""

import os
from pathlib import Path

import pytest

from .cluster import NAMESPACE, Cluster


def required(variable):
    return os.environ.get(variable) or pytest.fail(f"set {variable}; see docs/maintainers/tests.md", pytrace=False)


@pytest.fixture(scope="session")
def empty_cluster():
    kubeconfig = Path(required("OPKIT_PODS_KUBECONFIG")).resolve(strict=True)
    if kubeconfig == Path("~/.kube/config").expanduser().resolve():
        pytest.fail("OPKIT_PODS_KUBECONFIG must name a disposable cluster, not the default kubeconfig", pytrace=False)
    cluster = Cluster(kubeconfig, required("OPKIT_PODS_BUILD"))
    # The tests delete these, so they must not be someone's.
    found = cluster.kubectl(
        "get", "crd/shops.example.com", f"namespace/{NAMESPACE}", "--ignore-not-found", "-o", "name"
    )
    if found:
        pytest.fail(f"the cluster already has {' and '.join(found.split())}; use a new cluster", pytrace=False)
    return cluster


@pytest.fixture
def cluster(empty_cluster):
    yield empty_cluster
    # pytest shows this only for a test that has failed.
    for words in (("get", "pods", "-o", "wide"), ("logs", "--prefix", "--tail=40", "-l", "app.kubernetes.io/name")):
        print(empty_cluster.attempt("kubectl", *words, "-n", NAMESPACE).stdout)
    empty_cluster.clean()


@pytest.fixture(scope="session")
def released_opkit():
    """Return the command of the last release of opkit."""
    return (required("OPKIT_PODS_RELEASE"),)
