"""Delete protected and unselected objects in each deletion mode, on a real server with the garbage collector."""

import pytest

import opkit
from opkit._runtime.writer.field_managers import finalizer_manager, managers_of_finalizer
from tests.support.client import eventually, unique

from .collector import server_with_collector
from .conftest import GROUP, Running, Things

pytestmark = pytest.mark.parametrize("propagation", ["Background", "Foreground", "Orphan"])

THINGS = (GROUP, "v1", "things")
CLEANUP = "example.com/cleanup"


class Scenario:
    """Run installations for Things that can have a child in a second namespace, and can refer to the Thing `used`."""

    def __init__(self, server, api):
        self.server = server
        self.things = Things(api, unique("owner"))
        self.children = Things(api, unique("child"))
        self.namespaces = [self.things.namespace, self.children.namespace]
        self.cleaned = []
        for namespace in self.namespaces:
            api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)

    def installation(self, team):
        registry = opkit.Registry()

        @opkit.reconcile(*THINGS, label_selector={"team": team}, owns=[THINGS], cross_namespace=True, registry=registry)
        async def reconcile(spec, cluster):
            if "child" in spec:
                meta = {"name": "child", "namespace": self.children.namespace}
                await cluster.sync(
                    [{"apiVersion": f"{GROUP}/v1", "kind": "Thing", "metadata": meta, "spec": spec["child"]}]
                )
            else:
                await cluster.sync([])

        @opkit.references(*THINGS, of=THINGS, protect=True, registry=registry)
        def used(spec):
            return [(self.things.namespace, "used")] if spec.get("refers") else []

        @opkit.finalizer(*THINGS, name=CLEANUP, registry=registry)
        async def cleanup(name):
            self.cleaned.append((team, name))

        return Running(registry, self.server.kubeconfig, None, self.namespaces)

    def delete(self, name, propagation):
        self.things.api.delete(f"{self.things.path}/{name}?propagationPolicy={propagation}").ok()


@pytest.fixture(scope="module")
def site(kube_assets, tmp_path_factory):
    with server_with_collector(tmp_path_factory.mktemp("collector")) as started:
        yield started


@pytest.mark.rule("13.26")
def test_a_cleanup_waits_for_users_but_not_for_a_child_that_it_deletes(site, propagation):
    scenario = Scenario(*site)
    things = scenario.things
    with scenario.installation("red") as running:
        things.create("used", {"child": {"refers": True}}, labels={"team": "red"})
        things.create("user", {"refers": True})
        eventually(lambda: len(things.get("used")["metadata"].get("finalizers", ())) == 4)
        scenario.delete("used", propagation)
        eventually(lambda: len(things.get("used")["metadata"]["finalizers"]) == 4, 60)
        running.quiet()
        assert scenario.cleaned == []
        things.delete("user")
        if propagation == "Orphan":
            running.quiet()
            assert scenario.cleaned == []
            scenario.children.delete("child")
        eventually(lambda: not things.exists("used"))
    assert (scenario.cleaned, scenario.children.exists("child")) == ([("red", "used")], False)


@pytest.mark.rule("8.12")
def test_the_last_installation_cleans_up_an_unselected_object(site, propagation):
    scenario = Scenario(*site)
    things = scenario.things
    manager = finalizer_manager("opkit", "reconcile", "team=blue", None)
    with scenario.installation("red"), scenario.installation("blue") as blue:
        things.create("moved", {"child": {}}, labels={"team": "red"})
        eventually(lambda: scenario.children.exists("child"))
        things.patch("moved", {"metadata": {"labels": {"team": "blue"}}})
        eventually(lambda: blue.watcher.ended("reconcile"))
        assert managers_of_finalizer(things.get("moved"), CLEANUP) == {manager}
        things.patch("moved", {"metadata": {"labels": None}})
        blue.quiet()
        scenario.delete("moved", propagation)
        eventually(lambda: not things.exists("moved"), 60)
    assert (scenario.cleaned, scenario.children.exists("child")) == ([("blue", "moved")], propagation == "Orphan")


@pytest.mark.rule("13.27")
def test_the_finalizer_and_the_anchor_come_and_go_with_the_child(site, propagation):
    scenario = Scenario(*site)
    things = scenario.things
    anchors = f"/apis/apps/v1/namespaces/{things.namespace}/controllerrevisions"
    with scenario.installation("red"):
        things.create("owner", {"child": {}}, labels={"team": "red"})
        eventually(lambda: scenario.children.exists("child"))
        things.patch("owner", {"spec": {"child": None}})
        eventually(lambda: not things.api.get(anchors).ok()["items"])
        assert things.get("owner")["metadata"]["finalizers"] == [CLEANUP]
        things.patch("owner", {"spec": {"child": {}}})
        eventually(lambda: scenario.children.exists("child"))
        scenario.delete("owner", propagation)
        eventually(lambda: not things.exists("owner") and not things.api.get(anchors).ok()["items"], 60)
    assert scenario.children.exists("child") == (propagation == "Orphan")


def test_a_pod_is_deleted_with_a_grace_period_and_a_version(site, propagation):
    scenario = Scenario(*site)
    registry = opkit.Registry()
    periods = []

    @opkit.reconcile(*THINGS, registry=registry)
    async def reconcile(cluster):
        spec = {"nodeName": "node", "containers": [{"name": "main", "image": "work:1"}]}
        meta = {"name": "pod", "finalizers": [CLEANUP]}
        pod = await cluster.create({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})
        version = pod.metadata["resourceVersion"]
        await cluster.delete("pods", "pod", propagation=propagation.lower(), grace_period=20, resource_version=version)
        with pytest.raises(opkit.Conflict):
            await cluster.delete("pods", "pod", grace_period=0, resource_version=version, missing_ok=True)
        periods.append((await cluster.get("pods", "pod")).metadata["deletionGracePeriodSeconds"])
        await cluster.delete("pods", "pod", grace_period=0)
        periods.append((await cluster.get("pods", "pod")).metadata["deletionGracePeriodSeconds"])

    with Running(registry, scenario.server.kubeconfig, None, scenario.namespaces):
        scenario.things.create("drainer", {})
        eventually(lambda: periods == [20, 0])
