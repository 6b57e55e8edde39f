"""Find what `prepare.py` has prepared. Tests never download or build anything themselves."""

import functools
import os
import re
import subprocess

import pytest

from tests.e2e.prepare import RECIPES, PrepareError, configured_assets, configured_controller_manager


def missing(reason):
    """Skip the test, or fail it in CI, where a skip would go unnoticed."""
    if os.environ.get("CI"):
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


def cached(name):
    """Return the cache directory of a program."""
    folder = RECIPES[name].folder
    if not folder.exists():
        missing(f"{name} is not prepared: run `python3 tests/e2e/prepare.py {name}`")
    return folder


def unpacked(package):
    """Return the root of an unpacked Debian package."""
    return cached(package) / "package"


def assets():
    """Return the directory with kube-apiserver and etcd."""
    try:
        return configured_assets() or cached("kubernetes") / "env/bin"
    except PrepareError as error:
        reason = f"{error}. {RECIPES['kubernetes'].remedy}"
    pytest.fail(reason, pytrace=False)


def controller_manager(server, controllers):
    """Return the command that runs these controllers of kube-controller-manager for `server`, without a listener."""
    program = configured_controller_manager() or cached("kubernetes") / "env/bin/kube-controller-manager"
    options = ["--secure-port=0", "--leader-elect=false", f"--controllers={controllers}"]
    if int(subprocess.check_output([program, "--version"], text=True).split(".")[1]) < 24:
        options.append("--port=0")  # otherwise, it listens on a fixed port of all interfaces
    return [program, f"--kubeconfig={server.kubeconfig}", *options]


def helm(name="helm"):
    """Return the path of Helm, or of `helm3`."""
    return RECIPES[name].installed() or cached(name) / "env/bin/helm"


@functools.cache
def kube_version():
    """Return the major and minor version of kube-apiserver, such as "1.37"."""
    output = subprocess.check_output([assets() / "kube-apiserver", "--version"], text=True)
    return re.search(r"v?(\d+\.\d+)", output)[1]
