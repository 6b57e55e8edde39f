"""Test how an upgrade in a test works with pytest's options and with the fault search."""

import json

import pytest

from tests.support.internals import permissive_crd

pytest_plugins = ["pytester"]

OLD = """
    import opkit

    @opkit.reconcile("databases.v1.example.com")
    async def reconcile(name, cluster):
        await cluster.apply({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}})
"""
NEW = """
    import opkit

    @opkit.reconcile("databases.v1.example.com")
    async def reconcile(name, cluster):
        if %s or await cluster.get("secrets", name, missing_ok=True) is None:
            await cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}})
            await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
"""
TEST = """
    def test_it(event_injector):
        op = event_injector("old/handlers.py", real_io=%s)
        op.add("databases", "db")
        op.settle()
        op.restart(handlers="new/handlers.py")
        op.settle()
        assert op.exists("serviceaccounts", "db")
        assert op.exists("configmaps", "db")
"""


@pytest.fixture
def session(pytester, monkeypatch):
    """Return a function that runs pytest in a folder whose new release has a bug, unless it is `fixed`."""
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)

    def run(test, *options, fixed=True):
        pytester.makepyfile(**{"old/handlers": OLD, "new/handlers": NEW % fixed, "test_it": test})
        plugins = ("-p", "no:cacheprovider", "-p", "no:hypothesispytest", "-p", "no:asyncio")
        return pytester.runpytest_inprocess("--assert=plain", *plugins, "-W", "error", *options)

    return run


@pytest.mark.parametrize("real_io", [False, True])
@pytest.mark.full(keep=1)
def test_the_fault_search_accepts_a_correct_upgrade(session, real_io):
    result = session(TEST % real_io, "--opkit-faults")
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["* attempts in 1 test: 0 failed*"])


def test_the_fault_search_finds_a_bug_in_the_new_release(session):
    result = session(TEST % False, "--opkit-faults", fixed=False)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["killed after creating Secret db (*handlers.py:6): ConfigMap db is never created"])


def test_the_crds_of_the_ini_file_belong_to_each_release(session, pytester):
    crd = permissive_crd("databases", "Database", "example.com")
    pytester.makefile(".json", **{"previous/crd": json.dumps(crd)})
    crd["spec"]["names"]["shortNames"] = ["db"]
    pytester.makefile(".json", **{"chart/crd": json.dumps(crd)})
    pytester.makeini("[pytest]\nopkit_crds = chart")
    test = """
        def test_it(event_injector):
            op = event_injector("old/handlers.py", crds="previous")
            assert "shortNames" not in op.get("crds", "databases.example.com").spec["names"]
            op.restart(handlers="new/handlers.py")
            assert op.list("db") == []
    """
    session(test).assert_outcomes(passed=1)
