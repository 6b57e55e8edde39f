"""
The programs of other clients. Each is run unmodified, in a process of its own.

Those that have to be built or fetched are made once for a machine: they stay in `~/.cache/opkit-tests`, or where
`OPKIT_TEST_CACHE` says, under a name that changes with what they are made of.
"""

import fcntl
import hashlib
import importlib
import os
import pwd
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

FOLDER = Path(__file__).parent
KOPF = FOLDER / "kopf_handlers.py"

# The account's own, whatever HOME says: who runs all tests in a clean environment has a new one each time.
_HOME = Path(pwd.getpwuid(os.getuid()).pw_dir)
_CACHE = Path(os.environ.get("OPKIT_TEST_CACHE") or _HOME / ".cache/opkit-tests")


def module(name):
    """A client that is a Python module. In CI (`CI` is set) all of them are there: they are in the extras."""
    try:
        return importlib.import_module(name)
    except ImportError:
        (pytest.fail if os.environ.get("CI") else pytest.skip)(f"the module {name} is not installed")


def made(name, sources, make):
    """The folder in which `make(folder)` has put what it makes of these files: now, or for an earlier test."""
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(sources))).hexdigest()[:12]
    folder = _CACHE / f"{name}-{digest}"
    _CACHE.mkdir(parents=True, exist_ok=True)
    with (_CACHE / f"{folder.name}.lock").open("w") as lock:
        # Others, who run tests at the same time, wait for the one who makes it.
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            with tempfile.TemporaryDirectory(dir=_CACHE) as work:
                make(Path(work) / "made")
                (Path(work) / "made").rename(folder)
    return folder


def fetch(*command, folder):
    """Run a command that gets files from elsewhere. If it can't, the tests of this client are skipped."""
    if shutil.which(command[0]) is None:
        pytest.skip(f"{command[0]} is not installed")
    _run(command, folder, pytest.skip)


def build(*command, folder):
    """Run a command that needs only what is here. If it fails, the fault is ours, and the tests fail."""
    _run(command, folder, pytest.fail)


def _run(command, folder, refuse):
    environment = {**os.environ, "HOME": str(_HOME), "CGO_ENABLED": "0"}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    if done.returncode:
        refuse(f"{' '.join(command[:3])} fails: {(done.stdout + done.stderr)[-1000:]}")


def unpacked(package, *, is_needed=False):
    """
    The files of a package of the distribution, with all that this machine lacks for them. Nothing is installed.

    Where they can't be fetched the test is skipped; in CI (`CI` is set) it fails if they are needed.
    """

    def make(folder):
        # Lists of our own: those of a new machine are empty, and only root may fill them.
        for part in ("lists/partial", "cache/archives/partial"):
            (folder / part).mkdir(parents=True)
        options = {
            "Dir::State::lists": folder / "lists", "Dir::Cache": folder / "cache", "APT::Sandbox::User": "root",
            "Debug::NoLocking": "true",
        }  # fmt: skip
        apt = ["apt-get", "-q", "-y", *(word for name, value in options.items() for word in ("-o", f"{name}={value}"))]
        fetch(*apt, "update", folder=folder)
        fetch(*apt, "install", "--download-only", "--no-install-recommends", package, folder=folder)
        for file in (folder / "cache/archives").glob("*.deb"):
            build("dpkg-deb", "-x", str(file), "package", folder=folder)
        build("rm", "-r", "lists", "cache", folder=folder)

    try:
        return made(package, [], make) / "package"
    except pytest.skip.Exception as why:
        if is_needed and os.environ.get("CI"):
            pytest.fail(str(why))
        raise


def go_clients():
    """The program that holds all Go clients: kubectl, helm, client-go and controller-runtime."""
    sources = list((FOLDER / "go").iterdir())

    def make(folder):
        shutil.copytree(FOLDER / "go", folder)
        flags = "-s -w -X k8s.io/component-base/version.gitVersion=v1.37.2"
        fetch("go", "list", "-deps", ".", folder=folder)
        build("go", "build", "-trimpath", "-ldflags", flags, "-o", "clients", ".", folder=folder)

    return made("go", sources, make) / "clients"


def java_clients():
    """The class path and the file of the Java clients, which Java runs as it stands."""

    def make(folder):
        folder.mkdir()
        pom = str(FOLDER / "java/pom.xml")
        fetch(
            "mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}", folder=folder
        )

    if shutil.which("java") is None:
        pytest.skip("java is not installed")
    libraries = made("java", [FOLDER / "java/pom.xml"], make)
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{libraries}/*", str(FOLDER / "java/Clients.java")]


def old_kubectl():
    """kubectl 1.20, as Debian 12 has it: it is taken out of its package, and never installed."""

    def make(folder):
        folder.mkdir()
        fetch("apt-get", "download", "kubernetes-client", folder=folder)
        (package,) = folder.glob("*.deb")
        build("dpkg-deb", "-x", package.name, "package", folder=folder)

    return made("kubectl-1.20", [], make) / "package/usr/bin/kubectl"
