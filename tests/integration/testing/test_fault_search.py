"""Test how the fault search works with pytest: its options, its reports, and the fixtures of its attempts."""

import re
import signal

import pytest

pytest_plugins = ["pytester"]

HANDLERS = """
    import opkit

    def manifest(kind, name):
        return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}

    IS_FIXED = %s

    @opkit.reconcile("example.com", "v1", "databases")
    async def reconcile(name, cluster):
        if IS_FIXED or await cluster.get("secrets", name, missing_ok=True) is None:
            await cluster.apply(manifest("Secret", name))
            await cluster.apply(manifest("ConfigMap", name))
"""

BODY = """
        op = event_injector("handlers.py")
        op.add("databases", "db")
        op.drain()
        assert op.exists("configmaps", "db")
"""

PLAIN = f"""
    import pytest

    def test_it(event_injector):{BODY}"""


def marked(marker="opkit_faults"):
    return PLAIN.replace("    def test_it", f"    @pytest.mark.{marker}\n    def test_it")


@pytest.fixture
def session(pytester, monkeypatch):
    """Return a function that runs pytest in a folder with an operator that has a bug, unless it is `fixed`."""
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)

    def run(test, *options, fixed=False):
        pytester.makepyfile(handlers=HANDLERS % fixed, test_it=test)
        how = pytester.runpytest_subprocess if "-n" in options else pytester.runpytest_inprocess
        plugins = ("-p", "no:cacheprovider", "-p", "no:hypothesispytest", "-p", "no:asyncio")
        return how("--assert=plain", "--strict-markers", *plugins, "-W", "error", *options)

    return run


def test_nothing_is_searched_without_the_marker_or_the_option(session):
    result = session(PLAIN)
    result.assert_outcomes(passed=1)
    result.stdout.no_fnmatch_line("*opkit faults*")


@pytest.mark.parametrize(
    ("test", "options"),
    [(marked(), ()), (PLAIN, ("--opkit-faults",)), (marked(), ("-n", "2"))],
    ids=["marker", "option", "xdist"],
)
def test_the_report_names_the_fault_and_shows_the_timeline(session, test, options):
    result = session(test, *options)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        [
            "killed after creating Secret db (handlers.py:11): ConfigMap db is never created",
            "*assert op.exists*",
            "*write: apply secrets default/db*",
            "*FAULT: killed after creating Secret db*",
            "*call reconcile for default/db*success",
            "*--opkit-replay=*",
            "  error 500 when creating ConfigMap db (handlers.py:12): ConfigMap db is never created",
            "11 attempts in 1 test: 4 failed, 0 skipped",
        ]
    )


@pytest.mark.parametrize("options", [(), ("--opkit-interleavings", "2")])
def test_the_replay_option_repeats_one_attempt_of_one_test(session, options):
    tests = PLAIN + f"\n    def test_other(event_injector):{BODY}"
    replay = re.search(r"pytest (--opkit-replay.*)", session(tests, "--opkit-faults", *options).stdout.str())[1].split()
    result = session(tests, *replay)
    result.assert_outcomes(failed=1, deselected=1)
    result.stdout.fnmatch_lines(["killed after creating Secret db*", "1 attempt in 1 test: 1 failed, 0 skipped"])
    session(tests, *replay, fixed=True).assert_outcomes(passed=1, deselected=1)
    session(tests, replay[0] + "0", *replay[1:]).stdout.fnmatch_lines(["11 attempts in 1 test: 4 failed*"])
    session(tests, "--opkit-replay=other").stderr.fnmatch_lines(["*belongs to none of the collected tests*"])


def test_the_limit_is_reported(session):
    result = session(marked("opkit_faults(limit=2)"))
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["2 attempts in 1 test*", "*test_it: the limit left out 9 of 11 attempts*limit=11*"])


@pytest.mark.parametrize(
    "arguments", ["3", "ignore=3", "ignore=[None]", "ignore=['a.*']", "limit=-1", "limit='9'", "ignored=['a']"]
)
def test_invalid_arguments_are_rejected(session, arguments):
    result = session(marked(f"opkit_faults({arguments})"))
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*test_it: the marker opkit_faults *"])


def test_ignore_excludes_a_field_from_the_comparison(session):
    tests = """
    import itertools, opkit, pytest

    @pytest.mark.parametrize("_", [1, pytest.param(2, marks=pytest.mark.opkit_faults(ignore=["status.runs"]))])
    def test_it(event_injector, _):
        registry, runs = opkit.Registry(), itertools.count()

        @opkit.reconcile("example.com", "v1", "things", registry=registry)
        async def reconcile(patch):
            patch.status["runs"] = next(runs)

        op = event_injector(registry)
        op.add("things", "a")
        op.drain()
    """
    result = session(tests, "--opkit-faults")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(
        ["*Thing a: status.runs is 1 instead of 0", "*ignore=*status.runs*", "FAILED*test_it?1?*"]
    )


def test_each_attempt_gets_new_fixtures_but_shares_the_wider_ones(session):
    tests = f"""
    import pytest

    events = []

    @pytest.fixture(scope="module")
    def wide():
        events.append("wide")
        yield
        print("EVENTS", events.count("wide"), events.count("up"), events.count("down"))

    @pytest.fixture
    def narrow(wide, tmp_path):
        events.append("up")
        yield list(tmp_path.iterdir())
        (tmp_path / "used").touch()
        events.append("down")

    class TestIt:
      def test_it(self, event_injector, narrow):
        assert not narrow and not hasattr(self, "used")
        narrow.append(1)
        self.used = True{BODY}"""
    result = session(tests, "--opkit-faults", "-s", fixed=True)
    result.assert_outcomes(passed=1)
    wide, up, down = map(int, re.search(r"EVENTS (\d+) (\d+) (\d+)", result.stdout.str()).groups())
    assert wide == 1 and up == down > 10
    result.stdout.fnmatch_lines(["10 attempts in 1 test: 0 failed*"])


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ('op.fail("get").once()', "it has a fault of its own"),
        ("op.restart()", "it has a fault of its own"),
        ("with op.burst(): pass", "it has a fault of its own"),
        ("SEEN.append(1); assert len(SEEN) == 1", "it fails when it is repeated without a fault*"),
    ],
)
def test_a_test_that_can_not_be_searched_runs_once_and_is_named(session, line, reason):
    result = session(f"{marked()}        {line}\n    SEEN = []")
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines([f"not searched, because {reason}*", "  test_it.py::test_it"])


def test_a_test_that_fails_without_a_fault_is_reported_as_usual(session):
    result = session(f"{marked()}        assert 1 == 2")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([">*assert 1 == 2", "*opkit timeline*"])
    result.stdout.no_fnmatch_line("*FAULT*")


def test_a_known_bug_can_be_an_expected_failure(session):
    test = marked("opkit_faults\n    @pytest.mark.xfail(strict=True, raises=AssertionError)")
    session(test).assert_outcomes(xfailed=1)
    session(test, fixed=True).assert_outcomes(failed=1)


def test_an_operator_that_keeps_failing_does_not_recover(session):
    tests = """
    import opkit

    def test_it(event_injector):
        registry = opkit.Registry()

        @opkit.reconcile("example.com", "v1", "things", registry=registry)
        def reconcile(name, cluster):
            cluster.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}})

        op = event_injector(registry)
        op.add("things", "a")
        op.drain()
    """
    result = session(tests, "--opkit-faults")
    result.stdout.fnmatch_lines(["killed after creating Secret a (test_it.py:8): *does not recover*exists*"])


def test_a_mock_that_is_never_called_is_a_finding(session):
    tests = """
    import opkit

    def test_it(event_injector, mocker):
        registry, cleanup = opkit.Registry(), mocker.Mock()
        opkit.reconcile("example.com", "v1", "things", registry=registry)(lambda: None)

        @opkit.delete("example.com", "v1", "things", registry=registry)
        def deleted():
            cleanup()

        op = event_injector(registry)
        thing = op.add("things", "a")
        op.drain()
        op.delete(thing)
        op.drain()
        assert cleanup.call_count == 1
    """
    session(tests, "--opkit-faults").stdout.fnmatch_lines(["down while the test deletes Thing a (test_it.py:14)*"])


def test_the_second_injector_of_a_test_is_searched_too(session):
    result = session(f"{marked()}{BODY}", fixed=True)
    result.stdout.fnmatch_lines(["20 attempts in 1 test: 0 failed*"])


def test_an_assertion_about_calls_is_evaluated_once(session):
    tests = """
    import types

    def test_it(event_injector):
        reads = []

        def service():
            reads.append(1)
            return types.SimpleNamespace(calls=["create"])

        op = event_injector("handlers.py")
        op.add("databases", "db")
        op.drain()
        assert service().calls == ["create"]
        assert reads == [1]
    """
    session(tests, "--opkit-faults", fixed=True).stdout.fnmatch_lines(["10 attempts in 1 test: 0 failed*"])


def test_ctrl_c_in_a_handler_ends_the_session(session, request):
    # A shell starts its background jobs with SIGINT ignored.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, previous))
    tests = """
    import itertools, signal, opkit

    calls = itertools.count()

    def test_it(event_injector):
        registry = opkit.Registry()

        @opkit.reconcile("example.com", "v1", "things", registry=registry)
        async def reconcile(patch):
            if next(calls) == 6:
                signal.raise_signal(signal.SIGINT)
            patch.status["done"] = True

        op = event_injector(registry)
        op.add("things", "a")
        op.drain()
    """
    with pytest.raises(KeyboardInterrupt):
        session(tests, "--opkit-faults")


def test_a_leak_into_a_wider_fake_is_reported_and_ends_the_search(session):
    tests = """
    import opkit

    records = []

    def test_it(event_injector):
        registry = opkit.Registry()

        @opkit.reconcile("example.com", "v1", "things", registry=registry)
        async def reconcile(status, patch):
            if not status:
                records.append("record")
            patch.status["done"] = True

        op = event_injector(registry)
        op.add("things", "a")
        op.drain()
        records.pop()
        assert not records
    """
    result = session(tests, "--opkit-faults")
    result.stdout.fnmatch_lines(["killed before writing the status*", "*has left state behind"])
