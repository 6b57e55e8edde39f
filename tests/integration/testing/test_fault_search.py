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
            "    --opkit-replay=*:500:apply:configmaps:1",
            "4 of 11 attempts failed, with 1 cause.",
            "11 attempts in 1 test: 4 failed, 0 skipped",
        ]
    )


@pytest.mark.parametrize("options", [(), pytest.param(("--opkit-interleavings", "2"), marks=pytest.mark.full)])
def test_the_replay_option_repeats_one_attempt_of_one_test(session, options):
    tests = PLAIN + f"\n    def test_other(event_injector):{BODY}"
    replay = re.search(r"pytest (--opkit-replay.*)", session(tests, "--opkit-faults", *options).stdout.str())[1].split()
    result = session(tests, *replay)
    result.assert_outcomes(failed=1, deselected=1)
    result.stdout.fnmatch_lines(["killed after creating Secret db*", "1 attempt in 1 test: 1 failed, 0 skipped"])
    session(tests, *replay, fixed=True).assert_outcomes(passed=1, deselected=1)
    session(tests, replay[0] + "0", *replay[1:]).stdout.fnmatch_lines(
        ["11 attempts in 1 test: 4 failed*", "searched in full*"]
    )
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


@pytest.mark.full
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


def operator(handler, after, before="", arguments=""):
    """Return a test with one reconcile handler of Things, which has these statements around its steps."""
    return f"""
    import opkit, pytest
    from unittest import mock

    def manifest(kind, name):
        return {{"apiVersion": "v1", "kind": kind, "metadata": {{"name": name}}}}

    def test_it(event_injector, {arguments}):
        registry = opkit.Registry()
        {before}

        @opkit.reconcile("example.com", "v1", "things", registry=registry)
        async def reconcile(name, cluster, patch):
            {handler}

        op = event_injector(registry)
        op.add("things", "a")
        op.drain()
        {after}
    """


def test_excused_assertions_are_counted_and_listed(session):
    after = 'assert notify.call_count == 1 and op.exists("things", "a") and len(op.calls()) == 1'
    tests = operator("notify(); patch.status['done'] = True", after, "notify = mock.Mock()")
    session(tests, "--opkit-faults").stdout.fnmatch_lines(["2 failed assertions excused, because *; -v lists them"])
    result = session(tests, "--opkit-faults", "-v")
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(
        [
            "  test_it.py::test_it: test_it.py:18: assert notify.call_count == 1",
            "  test_it.py::test_it: test_it.py:18: assert len(op.calls()) == 1",
        ]
    )


@pytest.mark.parametrize("name", ["buckets", "calls"])
def test_repeats_in_a_plain_list_are_reported(session, name):
    after = f'assert {name} == ["a"] and op.get("things", "a").metadata["generation"] == 1'
    result = session(
        operator(f"{name}.append(name); patch.status['id'] = name", after, f"{name} = []"), "--opkit-faults"
    )
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([f"Items repeat or change places in {name}. *opkit.testing.CallLog."])


def test_each_cause_has_a_replay_option(session):
    handler = """for kind in ("ConfigMap", "Secret"):
                try:
                    await cluster.apply(manifest(kind, name))
                except opkit.ApiError:
                    pass"""
    session(operator(handler, ""), "--opkit-faults").stdout.fnmatch_lines(
        [
            "error 500 *: ConfigMap a is never created",
            "To repeat only this attempt: *:500:apply:configmaps:1",
            "error 500 *: Secret a is never created",
            "To repeat only this attempt: *:500:apply:secrets:1",
            "2 of * attempts failed, with 2 causes.",
        ]
    )


@pytest.mark.full
def test_an_operator_that_stays_busy_is_reported_with_its_last_error(session, pytester):
    pytester.makepyfile(
        busy="""
        import kopf, pykube

        @kopf.on.create("example.com", "v1", "things", backoff=300)
        def create(name, **_):
            api = pykube.HTTPClient(pykube.KubeConfig.from_env())
            pykube.Secret(api, {"metadata": {"name": name, "namespace": "default"}}).create()

        @kopf.on.event("example.com", "v1", "things")
        def observe(**_):
            pass
        """
    )
    tests = """
    def test_it(event_injector):
        op = event_injector("busy.py")
        op.add("things", "a")
        op.drain()
    """
    session(tests, "--opkit-faults").stdout.fnmatch_lines(["*it stays busy; the last error: *already exists*"])


@pytest.mark.parametrize(("reset", "is_named"), [("", True), ("hosts.clear()", False)])
def test_a_fake_that_outlives_an_attempt_is_named(session, reset, is_named):
    tests = operator("hosts.add(name)", 'assert hosts == {"a"}', reset, "hosts")
    result = session(
        f"{tests}\n    hosts = pytest.fixture(lambda: set(), scope='module', name='hosts')", "--opkit-faults"
    )
    result.assert_outcomes(passed=1)
    assert ("  test_it.py::test_it: hosts" in result.outlines) == is_named


def test_a_wider_fixture_that_can_not_be_inspected_is_named(session):
    fixture = """
    @pytest.fixture(scope="module")
    def folder(tmp_path_factory):
        return tmp_path_factory.mktemp("hosts")
    """
    result = session(operator("(folder / name).touch()", "", arguments="folder") + fixture, "--opkit-faults")
    result.stdout.fnmatch_lines(["these fakes outlive an attempt*", "  test_it.py::test_it: folder"])


def test_the_report_says_which_call_is_no_repeat(session):
    handler = "patch.status['id'] = name; cloud.create(name, attempt=cloud.create.call_count)"
    result = session(operator(handler, "cloud.create.assert_called_once()", "cloud = mock.Mock()"), "--opkit-faults")
    result.stdout.fnmatch_lines(["cloud.* has a call that is no repeat, with 1."])


def test_tests_that_run_an_operator_without_the_fixture_are_named(session):
    tests = """
    from opkit.testing import FakeEventInjector

    def test_own_injector():
        with FakeEventInjector("handlers.py") as op:
            op.drain()

    def test_replicas(replicas):
        replicas("handlers.py", n=1).advance(1)

    def test_other():
        pass
    """
    result = session(tests, "--opkit-faults")
    result.stdout.fnmatch_lines(["not searched, because *event_injector*", "*::test_own_injector", "*::test_replicas"])
    result.stdout.no_fnmatch_line("*::test_other")


@pytest.mark.parametrize(
    ("options", "check"),
    [
        # Each run shortens the timer, which the next one must not inherit.
        ("--timeout=600 --timeout-method=signal", "assert signal.setitimer(signal.ITIMER_REAL, 200)[0] > 200"),
        (
            "--timeout=600 --timeout-method=thread",
            "(timer,) = [t for t in threading.enumerate() if 'timeout' in t.name]; "
            "assert timer not in RUNS; RUNS += [timer]",
        ),
        (
            "-o faulthandler_timeout=600",
            "RUNS += [1]; assert faulthandler.dump_traceback_later.call_count >= len(RUNS)",
        ),
    ],
    ids=["signal", "thread", "faulthandler"],
)
def test_each_attempt_gets_a_new_timer(pytester, options, check):
    module = """
    import faulthandler, signal, threading

    RUNS = []
    faulthandler.dump_traceback_later = mock.Mock()
    """
    pytester.makepyfile(test_it=operator("patch.status['done'] = True", "", f"global RUNS; {check}") + module)
    result = pytester.runpytest_subprocess("-p", "no:asyncio", "--opkit-faults", *options.split())
    result.stdout.fnmatch_lines(["7 attempts in 1 test: 0 failed*"])


@pytest.mark.parametrize("option", ["timeout_func_only=false", "timeout_func_only=true"])
def test_a_timeout_in_a_handler_fails_the_test(pytester, option):
    handler = """try:
                await cluster.apply(manifest("Secret", name))
            except opkit.ApiError:
                import signal
                signal.raise_signal(signal.SIGALRM)"""
    pytester.makepyfile(test_it=operator(handler, "") + "\n    def test_next(): pass")
    result = pytester.runpytest_subprocess("-p", "no:asyncio", "--opkit-faults", "--timeout=600", "-o", option)
    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines(
        ["E*Timeout*", "*in the attempt: error 500 when creating Secret a*", "*--opkit-replay=*"]
    )
    result.stdout.fnmatch_lines(["not searched to the end*", "  test_it.py::test_it"])


def test_the_summary_names_an_ignored_path_that_matches_nothing(session):
    result = session(marked("opkit_faults(ignore=['type', 'metadata.genration'], limit=1)"), fixed=True)
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["*'metadata.genration' in ignore matches no field*'metadata.generation'."])
    result.stdout.no_fnmatch_line("*'type'*")
