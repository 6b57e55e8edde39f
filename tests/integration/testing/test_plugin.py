"""The pytest plugin, in test sessions of its own."""

import json

import pytest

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
    """Run a session in a folder with handlers; the plugin comes as it does for everybody, by its entry point."""
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    pytester.makepyfile(handlers=HANDLERS)

    def run(test, *options, apart=False):
        pytester.makepyfile(test_it=test)
        how = pytester.runpytest_subprocess if apart else pytester.runpytest_inprocess
        scope = "asyncio_default_fixture_loop_scope=function"  # else pytest-asyncio warns, which is an error here
        plain = "--assert=plain"  # an editable opkit is already imported, and pytest warns that it cannot rewrite it
        return how(plain, "-p", "no:cacheprovider", "-p", "no:hypothesispytest", "-o", scope, "-W", "error", *options)

    return run


def test_the_fixture_makes_injectors(session):
    """From a path, in a plain test."""
    session(TEST).assert_outcomes(passed=1)


def test_handlers_are_looked_up_when_they_are_called(session):
    """So pytest-mock works on the module."""
    session("""
        def test_it(event_injector, mocker):
            op = event_injector("handlers.py")
            notify = mocker.patch("handlers.notify")
            op.add("webapps", "shop")
            op.settle()
            notify.assert_called_once_with("shop")
    """).assert_outcomes(passed=1)


def test_each_test_has_a_module_of_its_own(session):
    """What one test does to it is not seen by the next."""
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
    """What happened when, and how to repeat it."""
    result = session(TEST.replace("== 1", "== 7"), "--opkit-seed=3")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*opkit timeline (repeat with --opkit-seed=3)*", "*call reconcile for default/shop*"])


def test_interleavings_run_a_test_with_many_seeds(session):
    """And only those that use the fixture."""
    result = session(TEST + "\n    def test_other(): pass\n", "--opkit-interleavings=4", "-v")
    result.assert_outcomes(passed=5)
    result.stdout.fnmatch_lines(["*test_it?seed=0?*", "*test_it?seed=3?*"])


def test_a_marker_asks_for_interleavings_of_one_test(session):
    """With strict markers."""
    marked = "\n    import pytest\n    @pytest.mark.opkit_interleavings(3)" + TEST
    session(marked, "--strict-markers").assert_outcomes(passed=3)


def test_one_seed_overrules_the_interleavings(session):
    """To repeat the one that failed."""
    session(TEST, "--opkit-interleavings=4", "--opkit-seed=2", "-v").assert_outcomes(passed=1)


def test_a_parametrized_test_is_multiplied(session):
    """Each of its cases with each seed."""
    cases = TEST.replace("def test_it(event_injector)", "@cases\n    def test_it(event_injector, x)")
    head = """
    import pytest
    cases = pytest.mark.parametrize("x", [1, 2])
    """
    session(head + cases, "--opkit-interleavings=3").assert_outcomes(passed=6)


@pytest.mark.parametrize("options", [(), ("-n2",)], ids=["alone", "with xdist"])
def test_what_was_used_is_written_down(session, pytester, options):
    """By all tests together, as rules. What the test itself does is not among it."""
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
    ("file", "told"),
    [
        (
            "test_it.py",
            "--opkit-rbac will not overwrite this file: .*test_it.py was not written by `pytest --opkit-rbac`",
        ),
        ("nowhere/used.json", "--opkit-rbac: there is no folder .*nowhere"),
    ],
)
def test_nothing_else_is_written_over(session, pytester, file, told):
    """As if the file was forgotten after the option, and a test comes next."""
    result = session(TEST, "--opkit-rbac", file, apart=True)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.re_match_lines([f".*{told}"])
    assert "def test_it" in (pytester.path / "test_it.py").read_text()


def test_towns_are_made_in_the_same_way(session):
    """With the handlers beside the test, its seed, and the timeline of one that failed."""
    result = session(
        """
        def test_it(replicas):
            town = replicas("handlers.py", n=1)
            town.add("webapps", "shop")
            town.settle()
            assert len(town.calls()) == 2
    """,
        "--opkit-interleavings=3",
    )
    result.assert_outcomes(failed=3)
    result.stdout.fnmatch_lines(["*opkit timeline (repeat with --opkit-seed=2)*", "*pod-0  call reconcile for*"])


def test_what_goes_wrong_unnoticed_fails_the_test_that_caused_it(session):
    """At its end: a task that was left running, by its name."""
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


def test_an_error_of_the_test_is_its_own(session):
    """No story of tools around it."""
    result = session(TEST.replace("assert len(op.calls()) == 1", "raise KeyError('of the test')"))
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*KeyError: 'of the test'*"])


def test_it_works_inside_of_an_async_test(session):
    """Whoever runs it."""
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
def test_it_works_beside_the_plugins_for_async_tests(session, pytester, mark):
    """Their loop runs the test; the injector's own runs the operator, apart from it."""
    pytester.makeconftest("""
        import pytest

        @pytest.fixture
        def anyio_backend():
            return "asyncio"
    """)
    session(ASYNC_TEST.replace("MARK", mark), apart=True).assert_outcomes(passed=1)


def test_it_works_beside_xdist(session):
    """Seeds multiply tests in the same order in each worker, and what failed is told across."""
    several = TEST + TEST.replace("test_it", "test_that").replace("== 1", "== 2")
    result = session(several, "-n", "2", "--opkit-interleavings", "3", apart=True)
    result.assert_outcomes(passed=3, failed=3)
    result.stdout.fnmatch_lines(["*opkit-seed*"])


def test_it_costs_nothing_where_it_is_not_used(session):
    """Nothing of opkit but the plugin itself is loaded, and nothing optional."""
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


def test_a_session_without_a_real_server_skips_what_needs_one(session, monkeypatch):
    """With what to set."""
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    result = session("def test_it(kube_cluster): pass", "-rs")
    result.assert_outcomes(skipped=1)
    result.stdout.fnmatch_lines(["*KUBEBUILDER_ASSETS*"])


def test_the_embedded_server_is_a_fixture(session):
    """Over HTTP, for the time of a test."""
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
