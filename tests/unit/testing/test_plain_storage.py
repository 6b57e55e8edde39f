"""Test the built-in kinds that the simulated server only stores, and the CRDs that have their names."""

import pytest

import opkit
from opkit._crd.placeholders import as_placeholder
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES
from tests.support.internals import permissive_crd

SHOPS = "shops.v1.example.com"
DRIVER = {"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "disks"}, "spec": {"a": 1}}
ADDRESS = {"apiVersion": "networking.k8s.io/v1", "kind": "IPAddress", "metadata": {"name": "fd00::1"}}


@pytest.fixture
def registry():
    return opkit.Registry()


def marking(registry, *resources):
    """Return a registry whose controllers write the API version that they see into the status."""
    for number, resource in enumerate(resources):

        @opkit.reconcile(resource, controller=f"mark{number}", registry=registry)
        async def mark(body, patch):
            patch.status["seenAs"] = body["apiVersion"]

    return registry


def test_each_kind_is_stored_updated_and_deleted(event_injector, registry):
    op = event_injector(marking(registry, SHOPS))
    resources = [one for one in BUILTIN_RESOURCES if one.is_plain_storage]
    assert {"APIService", "CSIDriver", "RuntimeClass", "ValidatingAdmissionPolicy"} <= {one.kind for one in resources}
    for one in resources:
        manifest = {"apiVersion": f"{one.group}/v1", "kind": one.kind, "metadata": {"name": "v1."}}
        op.apply({**manifest, "spec": {"old": 1}})
        op.apply({**manifest, "spec": {"new": 2}})
        stored = op.get(one.plural, "v1.")
        assert (stored.spec, stored.namespace) == ({"new": 2}, "default" if one.namespaced else None)
        op.delete((one.plural, "v1."))
        assert not op.list(one.plural)


@pytest.mark.parametrize("owns", ["*", ["csidrivers.storage.k8s.io"], ["csidrivers"]], ids=str)
def test_a_child_is_written_once_repaired_and_deleted_with_its_owner(event_injector, registry, owns):
    @opkit.reconcile(SHOPS, owns=owns, cross_namespace=True, registry=registry)
    async def install(cluster):
        await cluster.sync([DRIVER])

    op = event_injector(registry)
    shop = op.add("shops", "a")
    op.settle()
    op.modify(("csidrivers", "disks"), {"spec": {"a": 2}})
    op.settle()
    driver = op.get("csidrivers", "disks")
    assert (driver["kind"], driver.namespace, driver.spec) == ("CSIDriver", None, {"a": 1})
    op.check_idempotent(shop)
    op.delete(shop)
    op.settle()
    assert not op.list("csidrivers")


@pytest.mark.parametrize("names", [["csidrivers"], ["csidrivers.v1.storage.k8s.io"]], ids=str)
def test_a_controller_gets_the_objects(event_injector, registry, names):
    op = event_injector(marking(registry, *names))
    driver = op.add(DRIVER)
    op.settle()
    assert op.get(driver).status["seenAs"] == "storage.k8s.io/v1"


def test_a_crd_in_the_same_group_may_take_a_short_name(event_injector, registry):
    crd = as_placeholder(permissive_crd("ippools", "IPPool", "networking.k8s.io"))
    crd["spec"]["names"]["shortNames"] = ["ip"]
    op = event_injector(marking(registry, SHOPS))
    op.apply(crd)
    assert op.get(op.add("ip", "a"))["kind"] == "IPPool"


def test_a_controller_may_use_the_short_name(event_injector, registry):
    op = event_injector(marking(registry, "csr"))
    request = op.add(
        {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"name": "a"}}
    )
    op.settle()
    assert op.get(request).status["seenAs"] == "certificates.k8s.io/v1"


def test_handlers_may_name_a_kind_both_with_and_without_its_group(event_injector, registry):
    marking(registry, "csidrivers.v1.storage.k8s.io")

    @opkit.reconcile(SHOPS, owns=["csidrivers"], registry=registry)
    async def count(cluster, patch):
        patch.status["drivers"] = len(await cluster.list("csidrivers"))

    op = event_injector(registry)
    driver, shop = op.add(DRIVER), op.add("shops", "a")
    op.settle()
    assert (op.get(driver).status["seenAs"], op.get(shop).status["drivers"]) == ("storage.k8s.io/v1", 1)


@pytest.mark.parametrize("name", ["ipaddresses", "IPAddress", "ipaddresses.v1.example.com"])
@pytest.mark.parametrize("has_crd", [False, True])
def test_a_custom_resource_keeps_a_name_that_kubernetes_has_too(event_injector, registry, name, has_crd):
    op = event_injector(marking(registry, name))
    if has_crd:
        op.apply(permissive_crd("ipaddresses", "IPAddress", "example.com"))
    op.add("ipaddresses", "a", namespace="shop")
    builtin = op.add(ADDRESS)
    op.settle()
    assert op.get("ipaddresses", "a", "shop").status["seenAs"] == "example.com/v1"
    assert "status" not in op.get(builtin)


@pytest.mark.parametrize("is_late", [False, True])
def test_a_controller_keeps_its_kind_beside_a_crd_of_the_same_name(event_injector, registry, is_late):
    others = [] if is_late else ["ipaddresses.v1.example.com"]
    op = event_injector(marking(registry, "ipaddresses.v1.networking.k8s.io", *others))
    op.settle()
    op.apply(permissive_crd("ipaddresses", "IPAddress", "example.com"))
    address = op.add(ADDRESS)
    op.settle()
    assert op.get(address).status["seenAs"] == "networking.k8s.io/v1"


@pytest.mark.parametrize("name", ["csidrivers", "csidrivers.storage.k8s.io"])
@pytest.mark.parametrize("scope", ["Namespaced", "Cluster"])
def test_a_crd_that_stands_in_for_the_kind_gets_its_objects(event_injector, registry, name, scope):
    op = event_injector(marking(registry, name))
    driver = op.add(DRIVER)
    crd = as_placeholder(permissive_crd("csidrivers", "CSIDriver", "storage.k8s.io"))
    op.apply({**crd, "spec": {**crd["spec"], "scope": scope}})
    op.settle()
    assert op.get(driver).status["seenAs"] == "storage.k8s.io/v1"
    assert op.get(driver).namespace == ("default" if scope == "Namespaced" else None)


@pytest.mark.parametrize(
    "name", ["flowschemas.v1beta3.flowcontrol.apiserver.k8s.io", "flowschemas.flowcontrol.apiserver.k8s.io"]
)
def test_a_kind_that_a_handler_names_may_have_a_beta_version(event_injector, registry, name):
    op = event_injector(marking(registry, name))
    schema = op.add(
        {"apiVersion": "flowcontrol.apiserver.k8s.io/v1beta3", "kind": "FlowSchema", "metadata": {"name": "a"}}
    )
    op.settle()
    assert op.get(schema).status["seenAs"].startswith("flowcontrol.apiserver.k8s.io/")


def test_the_status_of_a_kind_without_a_generation_triggers_a_run(event_injector, registry):
    seen = []

    @opkit.reconcile("certificatesigningrequests.v1.certificates.k8s.io", registry=registry)
    def sign(meta, status):
        seen.append((meta.get("generation"), len(status.get("conditions", []))))

    op = event_injector(registry)
    request = op.add("certificatesigningrequests", "web", spec={"signerName": "example.com/web"})
    op.drain()
    op.modify_status(request, {"conditions": [{"type": "Approved", "status": "True"}]})
    op.drain()
    assert seen == [(None, 0), (None, 1)]
