"""Test the options `production_pruning` and `installation`."""

import pytest

import opkit
from opkit.testing import FakeEventInjector

pytest_plugins = ["pytester"]

CLAIM = ("persistentvolumeclaims", "shop")
CONFIG = ("configmaps", "shop")
OPTIONS = [({}, False), ({"production_pruning": True}, True), ({"installation": "old"}, False)]


def handlers():
    registry = opkit.Registry()

    @opkit.startup(registry=registry)
    def configure(settings):
        settings.name = "opkit"

    @opkit.reconcile("widgets.v1.example.com", owns=["persistentvolumeclaims", "configmaps"], registry=registry)
    async def reconcile(name, spec, cluster):
        common = {"apiVersion": "v1", "metadata": {"name": name}}
        volume = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        children = [{**common, "kind": "PersistentVolumeClaim", "spec": volume}, {**common, "kind": "ConfigMap"}]
        await cluster.sync(children if spec["enabled"] else [])

    return registry


def create_children(op):
    op.add("widgets", "shop", spec={"enabled": True})
    op.settle()


def drop_children(op):
    op.modify(("widgets", "shop"), {"spec": {"enabled": False}})


@pytest.fixture(params=["injector", "replicas"])
def start(request, event_injector, replicas):
    """Return a function that starts an operator with children, and returns it with a function that restarts it."""

    def start_injector(**options):
        op = event_injector(handlers(), **options)
        create_children(op)
        return op, lambda **changes: op.restart(kill=True, **changes)

    def start_group(**options):
        group = replicas(handlers(), n=1, **options)
        create_children(group)
        return group, group[0].restart

    return start_injector if request.param == "injector" else start_group


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(("options", "is_kept"), OPTIONS)
def test_options_decide_on_a_claim_dropped_across_a_restart(start, options, is_kept, monkeypatch):
    monkeypatch.setenv("OPKIT_INSTALLATION", "ignored")
    op, restart = start(**options)
    assert op.get(*CLAIM).labels.get("opkit/installation") == options.get("installation")
    restart()
    drop_children(op)
    op.settle()
    assert op.exists(CLAIM) == is_kept
    assert not op.exists(CONFIG)


@pytest.mark.parametrize("installation", ["new", ""])
def test_another_installation_keeps_unlisted_children(start, installation):
    op, restart = start(installation="old")
    restart(installation=installation)
    drop_children(op)
    op.settle()
    assert op.exists(CLAIM)
    assert op.exists(CONFIG)


def test_a_new_installation_applies_to_later_restarts(start):
    op, restart = start(installation="old")
    restart(installation="new")
    restart()
    op.settle()
    assert op.get(*CONFIG).labels["opkit/installation"] == "new"


def test_replays_use_production_pruning(event_injector):
    op = event_injector(handlers(), production_pruning=True)
    create_children(op)
    drop_children(op)
    with pytest.raises(AssertionError, match="PersistentVolumeClaim shop"):
        op.check_converges()


@pytest.mark.full
def test_replays_repeat_a_reinstallation(event_injector):
    op = event_injector(handlers(), installation="old")
    create_children(op)
    op.delete(("widgets", "shop"), propagation="orphan")
    op.restart(installation="new")
    op.add("widgets", "blog", spec={"enabled": True})
    op.check_converges()
    assert {child.labels["opkit/installation"] for child in op.list("configmaps")} == {"old", "new"}


def test_a_subclass_keeps_its_own_installation_attribute():
    class Installed(FakeEventInjector):
        def __init__(self):
            self.installation = "own"
            super().__init__(handlers())

    with Installed() as op:
        assert op.installation == "own"


@pytest.mark.opkit_faults
@pytest.mark.full
def test_the_fault_search_uses_the_installation(event_injector):
    op = event_injector(handlers(), production_pruning=True, installation="old")
    create_children(op)
    drop_children(op)
    op.settle()
    assert not op.exists(CLAIM)


@pytest.mark.full
def test_the_ini_option_is_the_default_also_in_the_fault_search(pytester, monkeypatch):
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    pytester.makeini("[pytest]\nopkit_production_pruning = true")
    pytester.makepyfile(f"""
        import pytest
        from {__name__} import create_children, drop_children, handlers

        @pytest.mark.parametrize("options", [{{}}, dict(production_pruning=False)], ids=["default", "off"])
        def test_prunes(event_injector, options):
            op = event_injector(handlers(), **options)
            create_children(op)
            drop_children(op)
            op.settle()
    """)
    result = pytester.runpytest("--opkit-faults", "--assert=plain", "-p", "no:asyncio", "-p", "no:hypothesispytest")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*PersistentVolumeClaim shop*", "FAILED *test_prunes?default?*"])
