"""Test the pytest plugin in separate pytest sessions."""

import json

import pytest

# pytester unloads the modules that a session imports, but `opkit.testing` would keep their classes.
from opkit.testing import FakeEventInjector, ReplicaGroup  # noqa: F401
from tests.support.internals import permissive_crd

pytest_plugins = ["pytester"]

HANDLERS = """
    import asyncio
    import opkit

    @opkit.reconcile("example.com", "v1", "webapps")
    async def reconcile(name, cluster):
        await asyncio.sleep(0)
        await notify(name)

    async def notify(name):
        pass
"""

TEST = """
    def test_it(event_injector):
        op = event_injector("handlers.py")
        op.add("webapps", "shop")
        op.settle()
        assert len(op.calls()) == 1
"""


@pytest.fixture
def session(pytester, monkeypatch):
    """Return a function that runs pytest in a folder with handlers. The plugin loads through its entry point."""
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    pytester.makepyfile(handlers=HANDLERS)

    def run(test, *options, apart=False):
        pytester.makepyfile(test_it=test)
        how = pytester.runpytest_subprocess if apart else pytester.runpytest_inprocess
        scope = "asyncio_default_fixture_loop_scope=function"  # else pytest-asyncio warns, which is an error here
        plain = "--assert=plain"  # an editable opkit is already imported, and pytest warns that it cannot rewrite it
        return how(plain, "-p", "no:cacheprovider", "-p", "no:hypothesispytest", "-o", scope, "-W", "error", *options)

    return run


def test_event_injector_fixture_loads_handlers_from_a_path(session):
    session(TEST).assert_outcomes(passed=1)


def test_functions_of_the_handler_module_can_be_mocked(session):
    session("""
        def test_it(event_injector, mocker):
            op = event_injector("handlers.py")
            notify = mocker.patch("handlers.notify")
            op.add("webapps", "shop")
            op.settle()
            notify.assert_called_once_with("shop")
    """).assert_outcomes(passed=1)


def test_each_test_gets_a_fresh_handler_module(session):
    session("""
        import sys

        def test_one(event_injector):
            event_injector("handlers.py")
            sys.modules["handlers"].spoilt = True

        def test_two(event_injector):
            event_injector("handlers.py")
            assert not hasattr(sys.modules["handlers"], "spoilt")
    """).assert_outcomes(passed=2)


def test_a_failing_test_shows_the_timeline_and_its_seed(session):
    result = session(TEST.replace("== 1", "== 7"), "--opkit-seed=3")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        ["*opkit timeline (reproduce with --opkit-seed=3)*", "*call reconcile for default/shop*"]
    )


def test_a_failing_teardown_shows_the_timeline(session):
    result = session("""
        import pytest

        @pytest.fixture
        def op(event_injector):
            yield event_injector("handlers.py")
            raise RuntimeError

        def test_it(op):
            op.add("webapps", "shop")
            op.settle()
    """)
    result.assert_outcomes(passed=1, errors=1)
    assert any("opkit timeline" in title for one in result.reprec.getfailures() for title, _ in one.sections)


@pytest.mark.parametrize("fixture", ["event_injector", "replicas"])
def test_a_finished_test_releases_its_cluster_and_handlers(session, fixture):
    session(f"""
        import gc, sys, weakref

        used = []

        def test_one({fixture}):
            op = {fixture}("handlers.py")
            op.add("webapps", "shop")
            op.settle()
            used.extend(map(weakref.ref, (op, op.store, sys.modules["handlers"].reconcile)))

        def test_two():
            gc.collect()
            assert [one() for one in used] == [None] * 3
    """).assert_outcomes(passed=2)


def test_interleavings_run_a_test_with_many_seeds(session):
    """Tests that do not use the fixture run once."""
    result = session(TEST + "\n    def test_other(): pass\n", "--opkit-interleavings=4", "-v")
    result.assert_outcomes(passed=5)
    result.stdout.fnmatch_lines(["*test_it?seed=0?*", "*test_it?seed=3?*"])


def test_marker_sets_the_interleavings_of_one_test(session):
    marked = "\n    import pytest\n    @pytest.mark.opkit_interleavings(3)" + TEST
    session(marked, "--strict-markers").assert_outcomes(passed=3)


def test_seed_option_overrides_interleavings(session):
    session(TEST, "--opkit-interleavings=4", "--opkit-seed=2", "-v").assert_outcomes(passed=1)


def test_each_parametrized_case_runs_with_each_seed(session):
    cases = TEST.replace("def test_it(event_injector)", "@cases\n    def test_it(event_injector, x)")
    head = """
    import pytest
    cases = pytest.mark.parametrize("x", [1, 2])
    """
    session(head + cases, "--opkit-interleavings=3").assert_outcomes(passed=6)


@pytest.mark.parametrize("options", [(), ("-n2",)], ids=["alone", "with xdist"])
@pytest.mark.full(keep=1)
def test_rbac_option_records_the_operator_requests_of_all_tests(session, pytester, options):
    pytester.makepyfile(
        others="""
        import opkit

        @opkit.reconcile("example.com", "v1", "shops")
        async def shop(name, cluster, patch):
            patch.status["seen"] = True
            await cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}})
    """
    )
    other = """
    def test_other(event_injector):
        op = event_injector("others.py")
        op.add("shops", "corner")
        op.add("configmaps", "by-the-test")
        op.drain()
    """
    session(TEST + other, "--opkit-rbac=used.json", *options, apart=True).assert_outcomes(passed=2)
    used = {
        rule["resources"][0]: rule["verbs"] for rule in json.loads((pytester.path / "used.json").read_text())["rules"]
    }
    assert used == {
        "secrets": ["create", "patch"],
        "shops": ["list", "watch"],
        "shops/status": ["patch"],
        "webapps": ["list", "watch"],
    }


@pytest.mark.parametrize(
    ("file", "expected_text"),
    [
        (
            "test_it.py",
            "--opkit-rbac will not overwrite this file: .*test_it.py was not written by `pytest --opkit-rbac`",
        ),
        ("nowhere/used.json", "--opkit-rbac: there is no folder .*nowhere"),
    ],
)
def test_rbac_option_rejects_an_unrelated_file_or_missing_folder(session, pytester, file, expected_text):
    """If the file name is forgotten, the option consumes the next argument, which may be a test file."""
    result = session(TEST, "--opkit-rbac", file, apart=True)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.re_match_lines([f".*{expected_text}"])
    assert "def test_it" in (pytester.path / "test_it.py").read_text()


@pytest.mark.parametrize(
    ("test", "options"),
    [
        pytest.param(TEST.replace("== 1", "== 2"), [], id="failed"),
        pytest.param(TEST.replace("== 1", "== 2"), ["-n", "1"], id="failed-in-a-worker"),
        pytest.param(TEST + "    raise KeyboardInterrupt", [], id="interrupted"),
        pytest.param(TEST, ["-k", "nothing"], id="deselected"),
        pytest.param(TEST, ["--collect-only"], id="collected"),
    ],
)
@pytest.mark.full(keep=1)
def test_rbac_option_keeps_the_previous_file_after_an_incomplete_run(session, pytester, test, options):
    previous = '{"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["create"]}]}'
    (file := pytester.path / "used.json").write_text(previous)
    result = session(test, "--opkit-rbac=used.json", *options, apart=True)
    result.stdout.re_match_lines(["--opkit-rbac: used.json was not written, because"])
    assert file.read_text() == previous


def test_replicas_fixture_supports_paths_seeds_and_timelines(session):
    result = session(
        """
        def test_it(replicas):
            group = replicas("handlers.py", n=1)
            group.add("webapps", "shop")
            group.settle()
            assert len(group.calls()) == 2
    """,
        "--opkit-interleavings=3",
    )
    result.assert_outcomes(failed=3)
    result.stdout.fnmatch_lines(["*opkit timeline (reproduce with --opkit-seed=2)*", "*pod-0  call reconcile for*"])


def test_leaked_task_fails_the_test_at_teardown(session):
    result = session("""
        import asyncio
        import opkit

        def test_it(event_injector):
            registry, kept = opkit.Registry(), []

            @opkit.reconcile("example.com", "v1", "webapps", registry=registry)
            async def reconcile():
                kept.append(asyncio.create_task(asyncio.sleep(1e6), name="the forgotten one"))

            op = event_injector(registry)
            op.add("webapps", "shop")
            op.drain()
    """)
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["*LeftRunning*the forgotten one*"])


def test_exception_in_the_test_is_reported_unchanged(session):
    result = session(TEST.replace("assert len(op.calls()) == 1", "raise KeyError('of the test')"))
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*KeyError: 'of the test'*"])


def test_injector_works_inside_a_running_event_loop(session):
    session("""
        import asyncio

        def test_it(event_injector):
            async def main():
                op = event_injector("handlers.py")
                op.add("webapps", "shop")
                op.settle()
                assert len(op.calls()) == 1
            asyncio.run(main())
    """).assert_outcomes(passed=1)


ASYNC_TEST = """
    import pytest

    @pytest.mark.MARK
    async def test_it(event_injector):
        op = event_injector("handlers.py")
        op.add("webapps", "shop")
        op.settle()
        assert len(op.calls()) == 1
"""


@pytest.mark.parametrize("mark", ["asyncio", "anyio"])
@pytest.mark.full(keep=1)
def test_injector_works_with_pytest_asyncio_and_anyio(session, pytester, mark):
    pytester.makeconftest("""
        import pytest

        @pytest.fixture
        def anyio_backend():
            return "asyncio"
    """)
    session(ASYNC_TEST.replace("MARK", mark), apart=True).assert_outcomes(passed=1)


@pytest.mark.full
def test_interleavings_and_failure_reports_work_with_xdist(session):
    several = TEST + TEST.replace("test_it", "test_that").replace("== 1", "== 2")
    result = session(several, "-n", "2", "--opkit-interleavings", "3", apart=True)
    result.assert_outcomes(passed=3, failed=3)
    result.stdout.fnmatch_lines(["*opkit-seed*"])


def test_unused_plugin_imports_no_heavy_modules(session):
    session(
        """
        import sys

        def test_it():
            heavy = ("kopf", "aiohttp", "kubernetes", "opkit._runtime", "opkit._apiserver", "opkit._cli")
            heavy += ("opkit._registry.loader",)
            assert not [name for name in sys.modules if name.startswith(heavy)]
    """,
        apart=True,
    ).assert_outcomes(passed=1)


def test_pytest_rewrites_only_the_assertions_that_users_read(session, pytester):
    pytester.makeconftest("import opkit.errors")
    session(
        """
        import sys
        import opkit.testing

        def is_rewritten(module):
            return type(sys.modules[module].__loader__).__module__.startswith("_pytest")

        def test_it(event_injector):
            assert not is_rewritten("opkit.errors")
            assert not is_rewritten(type(event_injector("handlers.py")).__module__)
            assert is_rewritten(opkit.testing.QueueConformance.__module__)
            assert is_rewritten(opkit.testing.QueueBackendConformance.__module__)
    """,
        "--assert=rewrite",
        apart=True,
    ).assert_outcomes(passed=1)


def test_kube_cluster_fixture_skips_without_kubebuilder_assets(session, monkeypatch):
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    result = session("def test_it(kube_cluster): pass", "-rs")
    result.assert_outcomes(skipped=1)
    result.stdout.fnmatch_lines(["*KUBEBUILDER_ASSETS*"])


def test_embedded_cluster_fixture_serves_http(session):
    session("""
        import urllib.request

        def test_it(embedded_cluster):
            request = urllib.request.Request(
                embedded_cluster.url + "/version", headers={"Authorization": f"Bearer {embedded_cluster.token}"}
            )
            with urllib.request.urlopen(request) as answer:
                assert answer.status == 200
    """).assert_outcomes(passed=1)


def test_requests_of_replicas_are_recorded_for_rbac(session, pytester):
    """Leader election requests are omitted."""
    test = """
    def test_it(replicas):
        group = replicas("handlers.py", n=2)
        group.add("webapps", "shop")
        group.settle()
    """
    session(test, "--opkit-rbac=used.json", apart=True).assert_outcomes(passed=1)
    rules = json.loads((pytester.path / "used.json").read_text())["rules"]
    used = {rule["resources"][0]: rule["verbs"] for rule in rules}
    assert {"list", "watch"} <= set(used["webapps"]) and "leases" not in used


@pytest.mark.parametrize("text", ['{"kind": "ClusterRole", "rules": []}', "rules: []  # mine"])
def test_rbac_option_keeps_a_users_rules(session, pytester, text):
    (pytester.path / "role").write_text(text)
    assert session(TEST, "--opkit-rbac", "role", apart=True).ret == pytest.ExitCode.USAGE_ERROR
    assert (pytester.path / "role").read_text() == text


def test_crds_of_the_ini_file_serve_all_tests_and_the_fault_search(session, pytester, monkeypatch):
    crd = permissive_crd("webapps", "WebApp", "example.com")
    crd["spec"]["scope"] = "Cluster"
    pytester.makefile(".json", **{"my chart/deep/crds/web": json.dumps(crd)})
    pytester.makeini('[pytest]\nopkit_crds = "my chart"')
    monkeypatch.chdir(pytester.mkdir("elsewhere"))
    test = """
        def test_injector(event_injector):
            op = event_injector("handlers.py")
            assert op.add("webapps", "shop").namespace is None
            op.settle()

        def test_replicas(replicas):
            assert replicas("handlers.py").add("webapps", "shop").namespace is None
    """
    session(test, "--opkit-faults", "..").assert_outcomes(passed=2)


@pytest.mark.parametrize("step", ["pass", "op.settle()"])
@pytest.mark.full(keep=1)
def test_the_fault_search_follows_a_crd_that_replaces_a_guess(session, step):
    crd = permissive_crd("webapps", "WebApp", "example.com")
    crd["spec"]["scope"] = "Cluster"
    test = f"""
        def test_it(event_injector):
            op = event_injector("handlers.py")
            old = op.add("webapps", "old")
            {step}
            op.add({crd!r})
            op.add("webapps", "shop")
            op.modify(old, {{"spec": {{"a": 1}}}})
            op.settle()
            assert "namespace" not in op.get(old)["metadata"]
    """
    result = session(test, "--opkit-faults")
    result.assert_outcomes(passed=1)
    result.stdout.re_match_lines([r"[1-9]\d* attempts? in 1 test: 0 failed"])
