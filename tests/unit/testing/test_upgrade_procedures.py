"""Follow the manual's procedures that take several releases."""

import pytest

from opkit._apiserver.embedded.manifests import ManifestError

CRD = ("customresourcedefinitions", "webapps.example.com")
NEW = "webapps.v1.example.com"

OLD_CLASS = """
from pydantic import BaseModel

class OldSpec(BaseModel):
    size: int = 1

@opkit.resource("webapps.v1alpha1.example.com", kind="WebApp", storage={storage})
class WebAppV1Alpha1(opkit.Object):
    spec: OldSpec
"""
NEW_CLASS = """
from pydantic import BaseModel

class Spec(BaseModel):
    replicas: int = 1

@opkit.resource("webapps.v1.example.com", storage={storage})
class WebApp(opkit.Object):
    spec: Spec
"""
CONVERTERS = """
@opkit.convert("webapps.example.com", from_="v1alpha1", to="v1")
def to_v1(body):
    if "size" in body.spec:
        body.spec["replicas"] = body.spec.pop("size")
    return body

@opkit.convert("webapps.example.com", from_="v1", to="v1alpha1")
def to_v1alpha1(body):
    if "replicas" in body.spec:
        body.spec["size"] = body.spec.pop("replicas")
    return body
"""
HANDLER = """
@opkit.reconcile({kind}, owns=["configmaps"])
async def reconcile(name, spec: {spec}, cluster):
    data = {{"count": str(spec.{field}), "by": "{kind}"}}
    await cluster.sync([{{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {{"name": name}}, "data": data}}])
"""
OLD_HANDLER = HANDLER.format(kind="WebAppV1Alpha1", spec="OldSpec", field="size")
NEW_HANDLER = HANDLER.format(kind="WebApp", spec="Spec", field="replicas")


@pytest.fixture
def versions(handlers):
    """Return the first release, those of the two steps that add `v1`, and one without `v1alpha1`."""
    old, new = OLD_CLASS.format, NEW_CLASS.format
    return (
        handlers(old(storage=True), OLD_HANDLER, name="first"),
        handlers(old(storage=True), new(storage=False), CONVERTERS, OLD_HANDLER, name="step_1"),
        handlers(old(storage=False), new(storage=True), CONVERTERS, NEW_HANDLER, name="step_2"),
        handlers(new(storage=True), NEW_HANDLER, name="last"),
    )


def test_adding_an_api_version(event_injector, versions):
    op = event_injector(versions[0], production_rbac=True)
    shop = op.add("webapps", "shop", spec={"size": 2})
    op.settle()
    child = op.get("configmaps", "shop")

    op.restart(handlers=versions[1])
    op.settle()
    assert op.get(NEW, "shop").spec == {"replicas": 2}
    assert op.get(CRD).status["storedVersions"] == ["v1alpha1"]

    op.restart(handlers=versions[2])
    op.modify(shop, {"spec": {"size": 3}})
    op.settle()
    assert op.get("webapps", "shop").spec == {"replicas": 3}
    assert op.get(CRD).status["storedVersions"] == ["v1alpha1", "v1"]
    assert op.get("configmaps", "shop")["data"] == {"count": "3", "by": "WebApp"}
    assert op.get("configmaps", "shop").uid == child.uid
    op.check_converges()


def test_adding_an_api_version_in_rolling_updates(replicas, versions):
    group = replicas(versions[0], n=2)
    shop = group.add("webapps", "shop", spec={"size": 1})
    group.settle()
    for release in versions[1:3]:
        for replica in group:
            replica.restart(handlers=release)
            size = group.get(shop).spec["size"] + 1
            group.modify(shop, {"spec": {"size": size}})
            group.check_reconciled()
            assert group.get(NEW, "shop").spec == {"replicas": size}
            assert group.get("configmaps", "shop")["data"]["count"] == str(size)
    assert group.get("configmaps", "shop")["data"] == {"count": "5", "by": "WebApp"}


def test_a_version_can_be_removed_only_after_its_migration(event_injector, versions):
    op = event_injector(versions[0])
    shop = op.add("webapps", "shop", spec={"size": 2})
    op.settle()
    op.restart(handlers=versions[2])
    with pytest.raises(ManifestError, match="storedVersions"):
        op.restart(handlers=versions[3])
    op.modify((NEW, "shop"), {"spec": {"replicas": 3}})
    op.modify_status(CRD, {"storedVersions": ["v1"]})
    op.settle()
    op.restart(handlers=versions[3])
    op.webhooks.down()  # nothing is converted any longer
    op.modify(shop, {"spec": {"replicas": 4}})
    op.settle()
    assert op.get("configmaps", "shop")["data"]["count"] == "4"
    op.check_converges()


RECONCILE = """
@opkit.reconcile(*THINGS)
def reconcile(): ...
"""
FINALIZER = """
@opkit.finalizer(*THINGS, name="example.com/dns"{when})
def clean_up(name):
    notes.append(name)
"""


def test_retiring_a_finalizer(event_injector, handlers, notes):
    op = event_injector(handlers(RECONCILE, FINALIZER.format(when=""), name="first"))
    old = op.add("things", "old")
    op.settle()

    op.restart(handlers=handlers(RECONCILE, FINALIZER.format(when=", when=lambda body: False"), name="second"))
    new = op.add("things", "new")
    op.settle()
    assert op.get(old)["metadata"]["finalizers"] == ["example.com/dns"]
    assert "finalizers" not in op.get(new)["metadata"]
    op.delete(old)
    op.delete(new)
    op.settle()
    assert set(notes) == {"old"}
    assert op.list("things") == []
    op.check_converges()


def test_a_finalizer_that_is_dropped_without_retiring_it_stays(event_injector, handlers, notes):
    op = event_injector(handlers(RECONCILE, FINALIZER.format(when=""), name="first"))
    thing = op.add("things", "a")
    op.settle()
    op.restart(handlers=handlers(RECONCILE, name="second"))
    op.delete(thing)
    op.settle()
    assert op.exists(thing)
    assert notes == []
