"""
The pytest plugin: fixtures and options. Imports nothing optional, and costs nothing where it is not used.

    event_injector      makes fake event injectors: `op = event_injector("handlers.py")`
    replicas            makes towns of several replicas: `town = replicas("handlers.py", n=3)`
    embedded_cluster    an embedded API server for the test, over HTTP
    kube_cluster        a real kube-apiserver for the session (needs KUBEBUILDER_ASSETS)

    --opkit-seed N              run every injector and every town with this seed
    --opkit-interleavings N     run every test of these two with the seeds 0 to N-1
    --opkit-rbac FILE           write what operators have asked of these two, for `opkit generate --observed FILE`
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import pytest

if TYPE_CHECKING:
    from opkit.testing._embedded import EmbeddedCluster
    from opkit.testing._injector import FakeEventInjector
    from opkit.testing._kube import KubeServer
    from opkit.testing._replicas.group import ReplicaGroup

T = TypeVar("T")

# Moments of a timeline that are shown when a test fails.
_LAST = 100

_SEED = "_opkit_seed"
_MADE = pytest.StashKey[list[Any]]()
_MAKERS = frozenset({"event_injector", "replicas"})


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("opkit")
    group.addoption("--opkit-seed", type=int, default=None, help="seed of every event injector and town")
    group.addoption(
        "--opkit-interleavings",
        type=int,
        default=None,
        metavar="N",
        help="run each test that uses event_injector or replicas with N seeds, in N interleavings",
    )
    group.addoption(
        "--opkit-rbac",
        metavar="FILE",
        help="write the verbs and resources that operators under test have used",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "opkit_interleavings(n): run this test with the seeds 0 to n-1")
    if config.getoption("--opkit-rbac"):
        from opkit.testing._usage import REQUESTS

        _check_file(config.invocation_params.dir / config.getoption("--opkit-rbac"))
        REQUESTS.is_on = True


def _check_file(file: Path) -> None:
    """Refuse to write over what is somebody else's: a test, if the file was forgotten after the option."""
    from opkit._cli.manifests.usage import UnusableUsage, Usage

    if not file.parent.is_dir():
        raise pytest.UsageError(f"--opkit-rbac: there is no folder {file.parent}")
    if file.exists():
        try:
            Usage.read(str(file))
        except UnusableUsage as error:
            raise pytest.UsageError(f"--opkit-rbac would write over it: {error}") from None


def pytest_sessionfinish(session: pytest.Session) -> None:
    file = session.config.getoption("--opkit-rbac")
    if not file:
        return
    from opkit._cli.manifests.usage import as_file
    from opkit.testing._usage import REQUESTS

    # A worker of pytest-xdist hands over what it has seen; the main process ends after all of them, and writes it.
    output = getattr(session.config, "workeroutput", None)
    if output is not None:
        output["opkit_rbac"] = sorted(REQUESTS.seen)
    else:
        (session.config.invocation_params.dir / file).write_text(as_file(REQUESTS.seen), encoding="utf-8")


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """A worker of pytest-xdist has ended."""
    if seen := getattr(node, "workeroutput", {}).get("opkit_rbac"):
        from opkit.testing._usage import REQUESTS

        REQUESTS.merge(seen)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if _MAKERS.isdisjoint(metafunc.fixturenames):
        return
    seeds = _seeds(metafunc)
    if seeds is not None:
        metafunc.fixturenames.append(_SEED)
        metafunc.parametrize(_SEED, seeds, ids=[f"seed={seed}" for seed in seeds])


def _seeds(metafunc: pytest.Metafunc) -> list[int] | None:
    seed = metafunc.config.getoption("--opkit-seed")
    if seed is not None:
        return [seed]
    count = metafunc.config.getoption("--opkit-interleavings")
    marker = metafunc.definition.get_closest_marker("opkit_interleavings")
    if count is None and marker is not None:
        count = marker.args[0]
    return list(range(count)) if count is not None else None


@pytest.fixture
def event_injector(request: pytest.FixtureRequest) -> Iterator[Callable[..., FakeEventInjector]]:
    """Makes fake event injectors, and ends them with the test. Prints their timelines when it fails."""
    from opkit.testing._injector import FakeEventInjector

    with _maker(request, FakeEventInjector) as make:
        yield make


@pytest.fixture
def replicas(request: pytest.FixtureRequest) -> Iterator[Callable[..., ReplicaGroup]]:
    """Makes towns of several replicas, and ends them with the test. Prints their timelines when it fails."""
    from opkit.testing._replicas.group import ReplicaGroup

    with _maker(request, ReplicaGroup) as make:
        yield make


@contextlib.contextmanager
def _maker(request: pytest.FixtureRequest, kind: Callable[..., T]) -> Iterator[Callable[..., T]]:
    """What makes these from handlers beside the test, with its seed."""
    from opkit.testing._sources import Code

    callspec = getattr(request.node, "callspec", None)
    seed = callspec.params.get(_SEED, 0) if callspec is not None else 0
    made: list[Any] = []
    shown = request.node.stash.setdefault(_MADE, [])

    def make(handlers: Any, *args: Any, **options: Any) -> T:
        options.setdefault("seed", seed)
        one = kind(Code.of(handlers, beside=[request.path.parent]), *args, **options)
        made.append(one)
        shown.append(one)
        return one

    yield make
    errors: list[BaseException] = []
    for one in reversed(made):
        try:
            one.close()
        except BaseException as error:
            errors.append(error)
    if errors:
        raise errors[0]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    for one in item.stash.get(_MADE, []) if report.failed else ():
        report.sections.append((f"opkit timeline (repeat with --opkit-seed={one.seed})", one.timeline(_LAST)))
    return report


@pytest.fixture
def embedded_cluster() -> Iterator[EmbeddedCluster]:
    """An embedded API server on loopback, in a thread of its own: `.url`, `.token`, `.kubeconfig`, `.store`."""
    from opkit.testing._embedded import EmbeddedCluster

    with EmbeddedCluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def kube_cluster() -> Iterator[KubeServer]:
    """A real kube-apiserver with etcd, shared by the session: `.url`, `.token`, `.kubeconfig`."""
    from opkit.testing._kube import KubeServer, assets_from_environment

    assets = assets_from_environment()
    if assets is None:
        pytest.skip("set KUBEBUILDER_ASSETS to a folder with kube-apiserver and etcd, as for envtest")
    with KubeServer(assets) as server:
        yield server
