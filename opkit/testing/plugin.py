"""
Provide opkit's pytest fixtures and options. Everything else is imported only when a fixture or option is used.

    event_injector      creates a FakeEventInjector: `op = event_injector("handlers.py")`
    replicas            creates a ReplicaGroup: `group = replicas("handlers.py", n=3)`
    embedded_cluster    a simulated API server over HTTP, per test
    kube_cluster        a real kube-apiserver, per session (needs KUBEBUILDER_ASSETS)

    --opkit-seed N              run event_injector and replicas tests with this seed
    --opkit-interleavings N     run them with each of the seeds 0 to N-1
    --opkit-faults              run event_injector tests again for each kill, failed request and delayed watch
    --opkit-replay ATTEMPT      repeat one of those attempts
    --opkit-rbac FILE           record their API requests, for `opkit generate --observed FILE`

    opkit_crds = PATH ...       an ini option: CRD files and directories for all event_injector and replicas tests
    opkit_production_pruning    an ini option: if true, those tests need names and prune children as in a cluster
    opkit_production_rbac       an ini option: if true, those tests fail on a request that the generated RBAC denies
    opkit_real_io               an ini option: if true, their handlers can await sockets, subprocesses and threads
    opkit_real_timeout          an ini option: the real seconds for which a handler may wait or block its thread
    opkit_load_once = NAME ...  an ini option: the modules that no restart or later test executes again
"""

import contextlib
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any

import pytest

from opkit import testing
from opkit.testing._rewriting import plain_assertions

# pytest reads a plugin's attributes and its fixtures' annotations, which would resolve lazy imports in every session.
# So the functions import what they use, and the annotations are quoted.
# ruff: noqa: UP037


# The number of timeline entries shown when a test fails.
_LAST = 100

_SEED = "_opkit_seed"
_MADE = pytest.StashKey[list[Any]]()
_INJECTOR = pytest.StashKey[Callable[..., Any]]()
_NOT_WRITTEN = pytest.StashKey[str]()
_MAKERS = frozenset({"event_injector", "replicas"})


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    stack = contextlib.ExitStack()
    stack.enter_context(plain_assertions())
    early_config.add_cleanup(stack.close)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("opkit")
    group.addoption(
        "--opkit-seed",
        type=int,
        default=None,
        help="the random seed for task order and jitter in tests that use the event_injector or replicas fixture",
    )
    group.addoption(
        "--opkit-interleavings",
        type=int,
        default=None,
        metavar="N",
        help="run each test that uses the event_injector or replicas fixture N times, with different task "
        "orders (seeds 0 to N-1)",
    )
    group.addoption(
        "--opkit-faults",
        action="store_true",
        help="run each test that uses the event_injector fixture again for each kill, failed request and delayed "
        "watch that the operator could meet",
    )
    group.addoption(
        "--opkit-replay", metavar="ATTEMPT", help="repeat only one attempt of --opkit-faults, as named in its report"
    )
    group.addoption(
        "--opkit-rbac",
        metavar="FILE",
        help="record the API requests of operators under test in FILE, from which `opkit generate --observed "
        "FILE` derives RBAC rules",
    )
    parser.addini(
        "opkit_crds",
        type="paths",
        help="files and directories with the CRDs for the event_injector and replicas fixtures, relative to this file",
    )
    parser.addini(
        "opkit_production_pruning",
        type="bool",
        default=False,
        help="the default of production_pruning for the event_injector and replicas fixtures",
    )
    parser.addini(
        "opkit_production_rbac",
        type="bool",
        default=False,
        help="the default of production_rbac for the event_injector and replicas fixtures",
    )
    parser.addini(
        "opkit_real_io",
        type="bool",
        default=False,
        help="the default of real_io for the event_injector and replicas fixtures",
    )
    # pytest's native TOML table rejects a number for a string option.
    number: Any = "float" if pytest.version_tuple >= (8, 4) else "string"
    parser.addini(
        "opkit_real_timeout",
        type=number,
        default=None,
        help="the default of real_timeout for the event_injector and replicas fixtures, in seconds",
    )
    parser.addini(
        "opkit_load_once",
        type="args",
        help="modules and packages that the event_injector and replicas fixtures never execute again",
    )


def _real_timeout(config: pytest.Config) -> float | None:
    try:
        seconds = config.getini("opkit_real_timeout")
        return None if seconds is None else float(seconds)
    except (TypeError, ValueError) as error:
        raise pytest.UsageError(f"opkit_real_timeout must be a number of seconds, such as 60: {error}") from None


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "opkit_interleavings(n): run this test n times, with different task orders (seeds 0 to n-1)"
    )
    config.addinivalue_line(
        "markers",
        "opkit_faults(ignore=(), limit=1000): run this test again for each kill, failed request and delayed watch that "
        "the operator could meet, without comparing the field paths in ignore",
    )
    if config.getoption("--opkit-rbac"):
        from opkit.testing._requests.usage import REQUESTS

        _check_file(config.invocation_params.dir / config.getoption("--opkit-rbac"))
        REQUESTS.is_on = True


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    is_asked = config.getoption("--opkit-faults") or config.getoption("--opkit-replay") is not None
    if is_asked or any(item.get_closest_marker("opkit_faults") for item in items):
        from opkit.testing._search.plugin import FaultSearchPlugin

        config.pluginmanager.register(FaultSearchPlugin(config, items, _INJECTOR))


def _check_file(file: Path) -> None:
    """Stop `--opkit-rbac` from overwriting an unrelated file, such as a test path taken as the option's value."""
    from opkit._generate.rbac.usage import is_recorded

    if not file.parent.is_dir():
        raise pytest.UsageError(f"--opkit-rbac: there is no folder {file.parent}")
    if file.exists() and not is_recorded(file):
        raise pytest.UsageError(
            f"--opkit-rbac will not overwrite this file: {file} was not written by `pytest --opkit-rbac`; "
            "name a new file, as in --opkit-rbac used.json"
        )


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    file = session.config.getoption("--opkit-rbac")
    if not file:
        return
    from opkit._generate.rbac.usage import as_file
    from opkit.testing._requests.usage import REQUESTS

    # pytest-xdist workers pass their requests to the main process, which finishes last and writes the file.
    output = getattr(session.config, "workeroutput", None)
    if output is not None:
        output["opkit_rbac"] = sorted(REQUESTS.seen)
    elif exitstatus == pytest.ExitCode.OK and REQUESTS.seen:
        (session.config.invocation_params.dir / file).write_text(as_file(REQUESTS.seen), encoding="utf-8")
    else:
        # An incomplete record would make `opkit generate --observed` drop permissions that the operator needs.
        session.config.stash[_NOT_WRITTEN] = (
            "no test ran an operator with event_injector or replicas"
            if exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)
            else "the tests did not all pass, so the recorded requests may be incomplete"
        )


def pytest_terminal_summary(terminalreporter: Any, config: pytest.Config) -> None:
    reports = [report for group in terminalreporter.stats.values() for report in group]
    if searches := {report.nodeid: report.opkit_faults for report in reports if hasattr(report, "opkit_faults")}:
        from opkit.testing._search.summary import write_summary

        write_summary(terminalreporter, searches)
    if reason := config.stash.get(_NOT_WRITTEN, ""):
        file = config.getoption("--opkit-rbac")
        terminalreporter.write_line(f"--opkit-rbac: {file} was not written, because {reason}", yellow=True)


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """Merge the API requests that a pytest-xdist worker recorded for `--opkit-rbac`."""
    if seen := getattr(node, "workeroutput", {}).get("opkit_rbac"):
        from opkit.testing._requests.usage import REQUESTS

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
def event_injector(request: pytest.FixtureRequest) -> "Iterator[Callable[..., testing.FakeEventInjector]]":
    """
    Return a factory of `FakeEventInjector`s, which run an operator against a simulated cluster.

    They are closed after the test. If the test fails, their logs of handler calls and writes are printed.
    """
    from opkit.testing._schema_check import progress

    injector_class = request.node.stash.get(_INJECTOR, testing.FakeEventInjector)
    with pytest.MonkeyPatch.context() as patch, _factory(request, injector_class) as make:
        if capture := request.config.pluginmanager.get_plugin("capturemanager"):
            patch.setattr(progress, "without_capture", capture.global_and_fixture_disabled)
        yield make


@pytest.fixture
def replicas(request: pytest.FixtureRequest) -> "Iterator[Callable[..., testing.ReplicaGroup]]":
    """
    Return a factory of `ReplicaGroup`s, which run several replicas of an operator against a simulated cluster.

    They are closed after the test. If the test fails, their logs of handler calls and writes are printed.
    """
    with _factory(request, testing.ReplicaGroup) as make:
        yield make


@contextlib.contextmanager
def _factory[T: testing.FakeEventInjector | testing.ReplicaGroup](
    request: pytest.FixtureRequest, kind: Callable[..., T]
) -> Iterator[Callable[..., T]]:
    """Yield a factory of `kind` objects that uses the test's directory and random seed, and the ini options."""
    from opkit.testing._loading.load_once import module_names
    from opkit.testing._loading.sources import HandlerModules, locate, reject_further_handlers

    callspec = getattr(request.node, "callspec", None)
    seed = callspec.params.get(_SEED, 0) if callspec is not None else 0
    made: list[Any] = []
    shown = request.node.stash.setdefault(_MADE, [])

    def make(handlers: Any, *args: Any, **options: Any) -> T:
        reject_further_handlers(*args)
        options.setdefault("seed", seed)
        options.setdefault("production_pruning", request.config.getini("opkit_production_pruning"))
        options.setdefault("production_rbac", request.config.getini("opkit_production_rbac"))
        options.setdefault("real_io", request.config.getini("opkit_real_io"))
        options.setdefault("real_timeout", _real_timeout(request.config))
        load_once = module_names(options.pop("load_once", ())) | module_names(request.config.getini("opkit_load_once"))
        options["crds"] = [*locate(options.get("crds"), [request.path.parent]), *request.config.getini("opkit_crds")]
        code = HandlerModules.of(
            handlers, beside=[request.path.parent], start=options.get("start"), load_once=load_once
        )
        one = kind(code, *args, **options)
        one._project_crds = request.config.getini("opkit_crds")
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
        report.sections.append((f"opkit timeline (reproduce with --opkit-seed={one.seed})", one.timeline(_LAST)))
        error = call.excinfo.value if call.excinfo is not None else None
        if hints := [hint for hint in one._hints(error) if hint not in report.longreprtext]:
            report.sections.append(("opkit hints", "\n".join(hints)))
    if call.when == "teardown" and _MADE in item.stash:
        del item.stash[_MADE]  # pytest keeps each item until the session ends
    return report


@pytest.fixture
def embedded_cluster() -> "Iterator[testing.EmbeddedCluster]":
    """Run a simulated API server on loopback for one test. It has `.url`, `.token`, `.kubeconfig` and `.store`."""
    with testing.EmbeddedCluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def kube_cluster() -> "Iterator[testing.KubeServer]":
    """Run a real kube-apiserver and etcd for the session. It has `.url`, `.token` and `.kubeconfig`."""
    from opkit.testing._servers.kube import assets_from_environment

    assets = assets_from_environment()
    if assets is None:
        pytest.skip("set KUBEBUILDER_ASSETS to a folder with kube-apiserver and etcd, as for envtest")
    with testing.KubeServer(assets) as server:
        yield server
