"""
Run the fault search inside pytest, and report its results.

pytest has no public way to run a test again with fresh fixtures, so this uses `runtestprotocol`, as
pytest-rerunfailures does.
"""

import ast
import contextlib
import dataclasses
import faulthandler
import functools
import inspect
import re
import signal
import threading
import zlib
from collections.abc import Callable, Collection, Generator, Iterator, Sized
from types import FrameType, ModuleType, SimpleNamespace
from typing import Any

import pytest
from _pytest.faulthandler import fault_handler_stderr_fd_key
from _pytest.runner import runtestprotocol

from opkit._crd.type_caches import clear_type_caches
from opkit._registry.loader.imported import imports_of
from opkit._registry.loader.source_files import file_of, source_of
from opkit.testing._callers import is_user_code
from opkit.testing._fakes import members_of
from opkit.testing._harness import Harness
from opkit.testing._search import assertions, summary
from opkit.testing._search.run import Run
from opkit.testing._search.search import OUTLIVING, NotSearched, Search
from opkit.testing._search.views import observing_output

DEFAULT_LIMIT = 1000

_HAS_RUN = pytest.StashKey[bool]()
_NO_FIXTURE = "neither it nor its fixtures take event_injector as an argument"

_PATH = re.compile(r"[^.*\[][^*\[]*")


_SETTINGS = pytest.StashKey[Any]()


@dataclasses.dataclass(frozen=True, slots=True)
class Options:
    ignore: Collection[str] = ()
    limit: int = DEFAULT_LIMIT

    @classmethod
    def of(cls, item: pytest.Item) -> Options:
        """Return a test's options. Raises `UsageError`."""
        marker = item.get_closest_marker("opkit_faults")
        given = dict(marker.kwargs) if marker is not None else {}
        ignore, limit = given.pop("ignore", ()), given.pop("limit", DEFAULT_LIMIT)
        paths = [ignore] if isinstance(ignore, str) else ignore
        if given or (marker is not None and marker.args):
            problem = "takes only the keywords ignore and limit"
        elif not isinstance(paths, Collection) or not all(
            isinstance(one, str) and _PATH.fullmatch(one) for one in paths
        ):
            problem = f'needs paths without wildcards or indexes, as in ignore=["data.password"], not {ignore!r}'
        elif type(limit) is not int or limit < 0:
            problem = f"needs a number of attempts, as in limit=2000, not {limit!r}"
        else:
            return cls(tuple(paths), limit)
        raise pytest.UsageError(f"{item.nodeid}: the marker opkit_faults {problem}")


class _Found(AssertionError):
    """Fail a test with the report of a search."""


def _test_id(item: pytest.Item) -> str:
    """Return a short ID of a test that does not depend on the working directory."""
    name = item.path.name + item.nodeid.partition("::")[2]
    return f"{zlib.crc32(name.encode()):08x}"


class FaultSearchPlugin:
    """Search the selected tests. It is registered only if a test needs it."""

    def __init__(self, config: pytest.Config, items: list[pytest.Item], injector: pytest.StashKey[Any]) -> None:
        """Select the tests to search. The `event_injector` fixture takes its class from the stash key `injector`."""
        self._injector = injector
        self._only: str | None = None
        self._run: Run | None = None
        self._sections: list[tuple[str, str]] = []
        """The captured output of the last run."""
        self._is_rerun = self._is_finishing = False
        self._timeouts = _Timeouts(self._interrupt)
        config.pluginmanager.register(self._timeouts)
        if (replay := config.getoption("--opkit-replay")) is not None:
            wanted, _, self._only = replay.partition(":")
            if not self._only or not any(_test_id(item) == wanted for item in items):
                raise pytest.UsageError(
                    f"--opkit-replay={replay} belongs to none of the collected tests; copy the options from the "
                    "report, and omit those that select other tests or seeds, such as -k and --opkit-interleavings"
                )
            config.hook.pytest_deselected(items=[item for item in items if _test_id(item) != wanted])
            items[:] = [item for item in items if _test_id(item) == wanted]
        self._is_for_all = is_for_all = config.getoption("--opkit-faults") or replay is not None
        self._options = {
            item.nodeid: Options.of(item)
            for item in items
            if item.get_closest_marker("opkit_faults") or (is_for_all and _uses_injector(item))
        }

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        options = self._options.get(item.nodeid)
        if options is None or not isinstance(item, pytest.Function):
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        search = Search(lambda run: self._rerun(item, run), options.ignore, set(_names_used_by(item)))
        reports = self._execute(item, search.first_run)
        if search.first_run.error is None and len(reports) == 3 and not reports[1].skipped:
            reports[1] = self._search(item, search, options, reports[1])
        # Tear down the wider fixtures that the next test does not use.
        self._is_finishing = True
        with self._timeouts.restarted(item):
            teardown = runtestprotocol(item, log=False, nextitem=nextitem)[-1]
        self._is_finishing = False
        for report in [*reports[:-1], teardown if teardown.failed else reports[-1]]:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _search(
        self, item: pytest.Function, search: Search, options: Options, report: pytest.TestReport
    ) -> pytest.TestReport:
        """Search a test that has passed, and return the new report of its call."""
        outcome: dict[str, Any] = {"warnings": {"not searched to the end, because of an error or a timeout": ""}}

        def call() -> None:
            try:
                if not _uses_injector(item):
                    raise NotSearched(_NO_FIXTURE)
                with assertions.guarded(item.module, self._guard):
                    result = search.search(options.limit, self._only)
            except NotSearched as reason:
                outcome["warnings"] = {f"not searched, because {reason}": ""}
                return
            if fixtures := _opaque_fixtures(item):
                result.warnings[OUTLIVING] = ", ".join(filter(None, [result.warnings.get(OUTLIVING), *fixtures]))
            outcome["totals"] = {"tests": 1, "attempts": result.attempts, "failed": len(result.findings)}
            outcome.update(skipped=summary.describe_skips(result), excused=result.excused, warnings=result.warnings)
            if result.findings:
                replay = functools.partial(_replay_options, item)
                raise _Found(summary.report(result, replay, item.config.get_verbosity() > 0))

        info = pytest.CallInfo.from_call(call, "call", reraise=(pytest.exit.Exception, KeyboardInterrupt))
        if info.excinfo is not None:
            report = item.ihook.pytest_runtest_makereport(item=item, call=info)
            report.sections = self._sections if self._only is not None else []
            if report.failed and isinstance(info.excinfo.value, _Found):
                report.longrepr = str(info.excinfo.value)
        report.duration += 0 if info.excinfo is not None else info.duration
        vars(report)["opkit_faults"] = outcome  # pytest-xdist passes it to the main process
        return report

    def _execute(self, item: pytest.Function, run: Run) -> list[pytest.TestReport]:
        """Run a test, and tear down only its own fixtures."""
        self._run, item.stash[self._injector] = run, run.make
        try:
            with self._timeouts.restarted(item), observing_output(run.observe):
                reports = runtestprotocol(item, log=False, nextitem=item.parent)  # type: ignore[arg-type]
        finally:
            self._run = None
            del item.stash[self._injector]
        if isinstance(run.interruption, KeyboardInterrupt):
            raise run.interruption
        return reports

    def _guard(self, text: str) -> contextlib.AbstractContextManager[None]:
        return contextlib.nullcontext() if self._run is None else self._run.guard(text)

    def _interrupt(self, error: BaseException) -> None:
        if self._run is not None:
            self._run.interrupt(error)

    def _rerun(self, item: pytest.Function, run: Run) -> None:
        """Run a test again, and leave nothing of that run in its report."""
        sections, properties = item._report_sections, item.user_properties
        item._report_sections, item.user_properties = [], []
        if item.cls is not None and vars(item).pop("_instance", None) is not None:
            item._obj = None  # a new instance of the class
        self._is_rerun = True
        try:
            self._sections = self._execute(item, run)[-1].sections
        finally:
            self._is_rerun = False
            item._report_sections, item.user_properties = sections, properties
        clear_type_caches()
        if (error := run.interruption) is not None:
            if (attempt := run.attempt) is not None:
                error.add_note(f"in the attempt: {attempt.fault}")
                error.add_note(f"To repeat only this attempt: pytest {_replay_options(item, attempt.name)}")
            raise error

    @pytest.hookimpl(tryfirst=True, specname="pytest_runtest_setup")
    def pytest_runtest_setup_skipped(self) -> None:
        if self._is_finishing:
            pytest.skip()

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_setup(self) -> Generator[None]:
        try:
            return (yield)
        except BaseException:
            self._end_tracing()
            raise

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        if self._is_rerun and "subtests" in (fixtures := getattr(item, "funcargs", {})):
            # The real fixture would report each attempt's subtests.
            fixtures["subtests"] = SimpleNamespace(test=lambda *_, **__: contextlib.nullcontext())
        runs = Harness.runs
        try:
            return (yield)
        finally:
            self._end_tracing()
            item.stash[_HAS_RUN] = Harness.runs > runs

    def _end_tracing(self) -> None:
        if self._run is not None:
            self._run.end_tracing()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, Any]:
        self._keep_error(call)
        is_replay = self._only is not None and self._run is not None and self._run.repeats_finding
        if self._is_rerun and not is_replay and call.excinfo is not None:
            # pytest would format the traceback and start the debugger, even for an error that is no finding.
            call.excinfo = pytest.CallInfo.from_call(pytest.skip, call.when).excinfo
        report = yield
        self._keep_error(call)  # that of a unittest.TestCase appears only now
        if call.when == "call" and self._is_for_all and self._run is None and item.stash.get(_HAS_RUN, False):
            vars(report).setdefault("opkit_faults", {"warnings": {f"not searched, because {_NO_FIXTURE}": ""}})
        return report

    def _keep_error(self, call: pytest.CallInfo[None]) -> None:
        if self._run is not None and self._run.error is None and call.excinfo is not None:
            self._run.error = call.excinfo.value


def _uses_injector(item: pytest.Item) -> bool:
    return "event_injector" in getattr(item, "fixturenames", ())


def _opaque_fixtures(item: pytest.Function) -> list[str]:
    """Return the user's wider fixtures whose state can't be inspected, such as a directory or a connection."""
    return [
        name
        for name, (*_, fixture) in item._fixtureinfo.name2fixturedefs.items()
        if fixture.scope != "function" and is_user_code(file_of(inspect.getmodule(fixture.func)) or "")
        if fixture.cached_result and not isinstance(value := fixture.cached_result[0], Sized | float | int | None)
        if not inspect.isroutine(value) and not members_of(value)
    ]


def _names_used_by(item: pytest.Function) -> Iterator[str]:
    """Yield the modules that a test's file and the conftest.py files import, and the globals that they use."""
    plugins = item.config.pluginmanager.get_plugins()
    conftests = [one for one in plugins if isinstance(one, ModuleType) and one.__name__.endswith("conftest")]
    for module in (item.module, *conftests):
        imported = set(imports_of(module))
        yield from imported
        for node in ast.walk(source_of(module)):
            if isinstance(node, ast.Attribute):
                owner = getattr(node.value, "id", None)
                yield from (f"{name}.{node.attr}" for name in imported if name.rpartition(".")[2] == owner)
                if node.attr.isupper():  # the module may come from a fixture
                    yield f"*.{node.attr}"


def _replay_options(item: pytest.Item, attempt: str) -> str:
    seed = getattr(getattr(item, "callspec", None), "params", {}).get("_opkit_seed")
    return f"--opkit-replay={_test_id(item)}:{attempt}" + ("" if seed is None else f" --opkit-seed={seed}")


class _Timeouts:
    """Restart a test's timers, and report the error of a signal that the operator may take for a handler's failure."""

    def __init__(self, on_error: Callable[[BaseException], None]) -> None:
        self._on_error = on_error

    @pytest.hookimpl(wrapper=True, optionalhook=True)
    def pytest_timeout_set_timer(self, item: pytest.Item, settings: Any) -> Generator[None, Any, Any]:
        if not settings.func_only:  # otherwise each run sets its own timer
            item.stash[_SETTINGS] = settings
        result = yield
        if settings.method == "signal":
            self._watch(signal.SIGALRM)
        return result

    @contextlib.contextmanager
    def restarted(self, item: pytest.Item) -> Iterator[None]:
        """Restart the timers for a block, and report Ctrl-C in it too."""
        config = item.config
        if _SETTINGS in item.stash:
            config.hook.pytest_timeout_cancel_timer(item=item)
            config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[_SETTINGS])
        if fault_handler_stderr_fd_key in config.stash and (
            seconds := float(config.getini("faulthandler_timeout") or 0)
        ):
            exits = pytest.version_tuple >= (9,) and config.getini("faulthandler_exit_on_timeout")
            faulthandler.dump_traceback_later(seconds, file=config.stash[fault_handler_stderr_fd_key], exit=exits)
        before = self._watch(signal.SIGINT)
        try:
            yield
        finally:
            if before is not None:
                signal.signal(signal.SIGINT, before)

    def _watch(self, number: int) -> Any:
        """Report the errors of a signal's handler. Return that handler, if there is one."""
        handler = signal.getsignal(number)
        if not callable(handler) or threading.current_thread() is not threading.main_thread():
            return None

        def handle(number: int, frame: FrameType | None) -> None:
            try:
                handler(number, frame)
            except BaseException as error:
                self._on_error(error)
                raise

        return signal.signal(number, handle)
