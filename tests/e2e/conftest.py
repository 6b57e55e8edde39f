"""Provide the real API server, and skip the tests that need another version of it."""

import os
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

from opkit.testing import KubeServer
from tests.e2e.prepare import RECIPES, installed_kubectl
from tests.e2e.requirements import assets, kube_version


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """With `--dist loadgroup`, send the tests that share a package's or a module's server to one worker."""
    here = Path(__file__).parent
    for item in items:
        if here in item.path.parents:
            shared = "behaviour" if here / "behaviour" in item.path.parents else item.path.stem
            item.add_marker(pytest.mark.xdist_group(shared))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    for marker in item.iter_markers("kube_version"):
        if kube_version() not in SpecifierSet(marker.args[0]):
            pytest.skip(f"needs kube-apiserver {marker.args[0]}, found {kube_version()}")


@pytest.fixture(scope="package", autouse=True)
def kubectl_on_path():
    kubectl = Path(installed_kubectl() or RECIPES["kubectl"].folder / "env/bin/kubectl")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", f"{os.environ['PATH']}{os.pathsep}{kubectl.absolute().parent}")
        yield


@pytest.fixture(scope="session")
def kube_assets():
    """Set KUBEBUILDER_ASSETS, which `KubeServer()` reads."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBEBUILDER_ASSETS", str(assets()))
        yield assets()


@pytest.fixture(scope="session")
def kube(kube_assets):
    """Start a kube-apiserver that all tests share."""
    with KubeServer() as server:
        yield server


@pytest.fixture(scope="module")
def module_kube(kube_assets):
    """Start a kube-apiserver for a module that restarts it or changes cluster-wide state."""
    with KubeServer() as server:
        yield server


@pytest.fixture(scope="session")
def server_class(kube_assets):
    """Run the conformance suite against the real server: `behaviour` is a link to the integration tier's folder."""
    return KubeServer
