#!/usr/bin/env python3
"""
Download and build the programs that the e2e tier needs, unless they are already available.

Nothing is installed on the system. The programs go to ~/.cache/opkit-tests, or to the directory in OPKIT_TEST_CACHE.
"""

import argparse
import dataclasses
import fcntl
import functools
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("OPKIT_TEST_CACHE") or "~/.cache/opkit-tests").expanduser().resolve()
CONDA_KUBERNETES = "1.34.3"
CONDA_HELM = {"helm": "4.2.0", "helm3": "3.19.0"}
GO_CLIENTS = HERE / "clients/programs/go"
GO_TYPES = HERE / "kube/builtin_types"
POM = HERE / "clients/programs/java/pom.xml"


class PrepareError(Exception):
    """A download or build failed."""


def run(*command: str | Path, cwd: Path) -> None:
    """Run a command, and report its output only if it fails."""
    if shutil.which(command[0]) is None:
        raise PrepareError(f"{command[0]} is not on PATH")
    done = subprocess.run(command, cwd=cwd, env={**os.environ, "CGO_ENABLED": "0"}, capture_output=True, text=True)
    if done.returncode:
        raise PrepareError(f"{command[0]} failed:\n{(done.stdout + done.stderr)[-2000:]}")


def from_conda(packages: list[str], folder: Path) -> None:
    """Create a conda environment. It is moved afterwards, which Go programs tolerate."""
    tool = next(filter(shutil.which, ("micromamba", "mamba", "conda")), "micromamba")
    run(tool, "create", "-qy", "-p", folder / "env", "--override-channels", "-c", "conda-forge", *packages, cwd=folder)


def from_debian(package: str, folder: Path, *, with_dependencies: bool = True) -> None:
    """Unpack a Debian package, with the dependencies that this machine lacks."""
    # Private package lists: those of a new machine are empty, and only root may update them.
    lists, archives = folder / "apt/lists", folder / "apt/archives"
    for path in (lists, archives):
        (path / "partial").mkdir(parents=True)
    options = [
        f"Dir::State::lists={lists}",
        f"Dir::Cache={folder}/apt",
        "APT::Sandbox::User=root",
        "Debug::NoLocking=1",
    ]
    apt = ["apt-get", "-qy", *(word for option in options for word in ("-o", option))]
    run(*apt, "update", cwd=folder)
    action = ["install", "--download-only", "--reinstall", "--no-install-recommends"]
    run(*apt, *(action if with_dependencies else ["download"]), package, cwd=archives)
    for file in archives.glob("*.deb"):
        run("dpkg-deb", "-x", file, "package", cwd=folder)
    shutil.rmtree(folder / "apt")


def from_go(source: Path, name: str, folder: Path) -> None:
    """Build a Go program."""
    flags = "-s -w -X k8s.io/component-base/version.gitVersion=v1.37.2"
    run("go", "build", "-buildvcs=false", "-trimpath", "-ldflags", flags, "-o", folder / name, ".", cwd=source)


def from_maven(folder: Path) -> None:
    """Download the libraries of the Java clients."""
    shutil.copy(POM, folder)
    run("mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={folder}", cwd=folder)


def installed_postgres() -> Path | None:
    """Return the directory of this machine's PostgreSQL programs, which Debian keeps off PATH."""
    initdb = shutil.which("initdb") or next(Path("/usr/lib/postgresql").glob("*/bin/initdb"), None)
    return Path(initdb).resolve().parent if initdb else None


def installed_pgbouncer() -> str | None:
    """Return this machine's PgBouncer, which Debian puts into /usr/sbin."""
    return shutil.which("pgbouncer") or shutil.which("pgbouncer", path="/usr/sbin")


def configured_controller_manager() -> str | None:
    """Return kube-controller-manager from KUBEBUILDER_ASSETS, if it is there."""
    folder = configured_assets()
    return shutil.which("kube-controller-manager", path=folder) if folder else None


def installed_kubectl() -> str | None:
    """Return the kubectl on PATH, or the one that comes with the envtest binaries."""
    return shutil.which("kubectl") or shutil.which("kubectl", path=os.environ.get("KUBEBUILDER_ASSETS", ""))


def configured_assets() -> Path | None:
    """Return the directory in KUBEBUILDER_ASSETS, if the variable is set."""
    if not (value := os.environ.get("KUBEBUILDER_ASSETS")):
        return None
    for name in ("kube-apiserver", "etcd"):
        if not os.access(Path(value, name), os.X_OK):
            raise PrepareError(f"KUBEBUILDER_ASSETS is {value!r}, which contains no {name}")
    return Path(value).resolve()


@dataclasses.dataclass(frozen=True)
class Recipe:
    """Describe how to obtain one program."""

    name: str
    make: Callable[[Path], None]
    remedy: str
    installed: Callable[[], str | Path | None] = lambda: None
    sources: tuple[Path, ...] = ()
    version: str = ""

    @property
    def folder(self) -> Path:
        """Return the cache directory, whose name changes with the version or the sources."""
        digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(self.sources))).hexdigest()
        return CACHE / f"{self.name}-{self.version or digest[:12]}"

    def prepare(self) -> str | Path:
        """Return the program's location, after downloading or building it if necessary."""
        if found := self.installed():
            return found
        CACHE.mkdir(parents=True, exist_ok=True)
        with open(f"{self.folder}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not self.folder.exists():
                # Renamed at the end, so that an interrupted build never counts as complete.
                with tempfile.TemporaryDirectory(dir=CACHE) as work:
                    (made := Path(work, "made")).mkdir()
                    self.make(made)
                    made.rename(self.folder)
        return self.folder


def debian(package: str, installed: Callable[[], str | Path | None]) -> Recipe:
    """Return the recipe of a program that Debian packages."""
    return Recipe(package, functools.partial(from_debian, package), f"Install {package} and put it on PATH.", installed)


def go(name: str, source: Path, program: str) -> Recipe:
    """Return the recipe of one of our Go programs."""
    sources = (*source.glob("*.go"), *source.glob("go.*"))
    return Recipe(name, functools.partial(from_go, source, program), "This needs Go 1.27 or newer.", sources=sources)


def helm(name: str) -> Recipe:
    """Return the recipe of one major version of Helm."""
    version = CONDA_HELM[name]
    make = functools.partial(from_conda, [f"kubernetes-helm={version}"])
    return Recipe(
        name, make, f"Install micromamba, or put {name} on PATH.", lambda: shutil.which(name), version=version
    )


RECIPES = {
    recipe.name: recipe
    for recipe in (
        Recipe(
            "kubernetes",
            functools.partial(from_conda, [f"kubernetes-server={CONDA_KUBERNETES}", "etcd"]),
            "Set KUBEBUILDER_ASSETS to a directory with etcd, kube-apiserver and kube-controller-manager, or install "
            "micromamba.",
            configured_controller_manager,
            version=CONDA_KUBERNETES,
        ),
        Recipe(
            "kubectl",
            functools.partial(from_conda, [f"kubernetes-client={CONDA_KUBERNETES}"]),
            "Install kubectl or micromamba.",
            installed_kubectl,
            version=CONDA_KUBERNETES,
        ),
        Recipe(
            "kubectl-debian",
            functools.partial(from_debian, "kubernetes-client", with_dependencies=False),
            "This needs Debian; Debian 12 has kubectl 1.20.",
        ),
        *map(helm, CONDA_HELM),
        debian("postgresql", installed_postgres),
        debian("pgbouncer", installed_pgbouncer),
        debian("redis-server", lambda: shutil.which("redis-server")),
        debian("prometheus", lambda: shutil.which("promtool") and shutil.which("prometheus")),
        debian("chromium", lambda: shutil.which("chromium")),
        go("go", GO_CLIENTS, "clients"),
        go("go-types", GO_TYPES, "types"),
        Recipe("java", from_maven, "This needs Maven and JDK 25 or newer.", sources=(POM,)),
    )
}


def main() -> str | None:
    """Prepare as many of the requested programs as possible, and return an error that names the others."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"any of {', '.join(RECIPES)} (default: all)")
    names = parser.parse_args().names or list(RECIPES)
    if unknown := [name for name in names if name not in RECIPES]:
        parser.error(f"unknown program {unknown[0]!r}; choose from {', '.join(RECIPES)}")
    failed = []
    for name in names:
        print(f"{name}: ", end="", flush=True)
        try:
            print(RECIPES[name].prepare())
        except PrepareError as error:
            print(f"{error}\n  {RECIPES[name].remedy}")
            failed.append(name)
        except OSError as error:
            return f"{error}\nSet OPKIT_TEST_CACHE to a writable directory with 2 GB of free space."
    return f"Not prepared: {', '.join(failed)}. The other e2e tests can run." if failed else None


if __name__ == "__main__":
    sys.exit(main())
