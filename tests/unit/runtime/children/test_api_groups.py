"""Test owners that have the same kind and name in different API groups."""

import pytest

import opkit

pytestmark = pytest.mark.rule("7.30", "7.37")

POSTGRES = "databases.v1.postgres.example.com"
MYSQL = "databases.v1.mysql.example.com"
KIND = "opkit/owner-kind"
WRAPPERS = {"sync": dict, "create_only": opkit.create_only, "retain": opkit.retain, "cross-namespace": dict}
each_method = pytest.mark.parametrize("method", [*WRAPPERS, "apply"])


def child_of(method, namespace="default"):
    return ("configmaps", "data", "kube-public" if method == "cross-namespace" else namespace)


@pytest.fixture
def start(event_injector, registry):
    """Return a function that starts an operator, which writes the same ConfigMap for both kinds."""

    def start(method, *, adopt=False):

        async def reconcile(body, cluster):
            _, name, namespace = child_of(method, body.namespace)
            child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": namespace}}
            if method == "apply":
                await cluster.apply(child, body, adopt=adopt)
            else:
                await cluster.sync([WRAPPERS[method](child)], adopt=adopt)

        for resource in (POSTGRES, MYSQL):
            opkit.reconcile(resource, owns=["configmaps"], cross_namespace=True, registry=registry)(reconcile)
        return event_injector(registry)

    return start


def add_database(op, resource, namespace="default"):
    """Add a Database, and return the error of its last run."""
    op.add(resource, "shop", namespace)
    op.advance(1)
    return op.calls()[-1].error


def restore_child(op, *, namespace="default", operator="opkit", kind="Database.postgres.example.com"):
    """Add a retained child of a Database that is gone."""
    annotations = {"opkit/origin": f"{operator}:default/data:Database/shop:gone", "opkit/keep": "retained"}
    labels = {"opkit/group": "reconcile", "opkit/owner": "gone"}
    op.add("configmaps", "data", namespace, labels=labels, annotations=annotations | ({KIND: kind} if kind else {}))


@each_method
@pytest.mark.parametrize("adopt", [False, None])
@pytest.mark.full(keep=2)
def test_only_an_owner_in_the_same_group_gets_an_orphan(start, method, adopt):
    op = start(method, adopt=adopt)
    add_database(op, POSTGRES)
    op.delete((POSTGRES, "shop"), propagation="orphan")
    op.settle()
    orphan = op.get(child_of(method))
    assert isinstance(add_database(op, MYSQL), opkit.AlreadyOwned)
    op.delete((MYSQL, "shop"))
    op.settle()
    assert op.get(child_of(method)) == orphan
    assert add_database(op, POSTGRES) is None


@pytest.mark.parametrize("method", ["retain", "cross-namespace"])
@pytest.mark.parametrize("adopt", [None, False, True])
def test_a_child_without_a_reference_stays_with_its_owner(start, method, adopt):
    op = start(method, adopt=adopt)
    add_database(op, POSTGRES)
    child = op.get(child_of(method))
    assert "Database.postgres.example.com" in str(add_database(op, MYSQL))
    assert op.get(child_of(method)) == child


@pytest.mark.parametrize("method", ["sync", "create_only", "apply"])
def test_adopt_moves_an_orphan_to_another_group(start, method):
    op = start(method, adopt=True)
    origin = {"opkit/origin": "opkit:default/data:Database/shop:gone", KIND: "Database.postgres.example.com"}
    child = op.add("configmaps", "data", annotations=origin)
    assert add_database(op, MYSQL) is None
    assert op.get(child).annotations[KIND] == "Database.mysql.example.com"


@pytest.mark.parametrize("namespace", ["default", "kube-public"], ids=["restored", "cloned"])
@pytest.mark.parametrize("resource", [POSTGRES, MYSQL])
def test_only_an_owner_in_the_same_group_gets_a_restored_child(start, namespace, resource):
    op = start("sync", adopt=None)
    restore_child(op, namespace=namespace)
    assert isinstance(add_database(op, resource, namespace), opkit.AlreadyOwned) == (resource == MYSQL)


@pytest.mark.parametrize(
    ("operator", "adopt", "is_rejected"),
    [("opkit", False, False), ("other", False, True), ("other", None, True), ("other", True, False)],
)
def test_without_a_recorded_group_the_operators_name_decides(start, operator, adopt, is_rejected):
    op = start("sync", adopt=adopt)
    restore_child(op, operator=operator, kind=None)
    assert isinstance(add_database(op, MYSQL), opkit.AlreadyOwned) == is_rejected


@pytest.mark.parametrize("method", WRAPPERS)
def test_a_child_without_a_recorded_group_gets_it(start, method):
    op = start(method)
    add_database(op, POSTGRES)
    op.modify(child_of(method), {"metadata": {"annotations": {KIND: None}}})
    op.restart()
    op.settle()
    assert op.get(child_of(method)).annotations[KIND] == "Database.postgres.example.com"
