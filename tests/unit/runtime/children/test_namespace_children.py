"""Test children whose Namespace or CRD is a child too."""

import pytest

import opkit

NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key", "namespace": "shop"}}
WIDGET = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "key", "namespace": "default"}}
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True}],
    },
}


@pytest.fixture
def start(registry, event_injector):
    def start(*groups, cross_namespace=False, adopt=None):
        owns = ["namespaces", "secrets", "customresourcedefinitions", "widgets.v1.example.com"]

        @opkit.resource("teams.v1.example.com", namespaced=False, registry=registry)
        class Team(opkit.Object): ...

        @opkit.reconcile(Team, owns=owns, cross_namespace=cross_namespace, registry=registry)
        async def reconcile(cluster):
            for number, children in enumerate(groups):
                await cluster.sync(children, group=f"group-{number}", adopt=adopt)

        op = event_injector(registry)
        op.add("teams", "shop")
        return op

    return start


@pytest.mark.rule("7.30")
@pytest.mark.parametrize(
    ("groups", "container"),
    [
        ([[NAMESPACE, opkit.retain(SECRET)]], "Namespace shop"),
        ([[NAMESPACE], [opkit.retain(opkit.create_only(SECRET))]], "Namespace shop"),
        ([[CRD, opkit.retain(WIDGET)]], "CRD widgets.example.com"),
        ([[opkit.retain(WIDGET)], [CRD]], "CRD widgets.example.com"),
    ],
)
def test_a_retained_child_in_an_ordinary_one_is_rejected(start, groups, container):
    op = start(*groups, adopt=True)  # the injector has installed the CRD
    op.drain()
    assert f"would be deleted with its {container}; wrap that in opkit.retain too" in str(op.calls()[-1].error)
    assert not op.list("secrets")


@pytest.mark.rule("7.30")
def test_a_child_in_a_retained_namespace_outlives_its_owner(start):
    op = start([opkit.retain(NAMESPACE), opkit.retain(SECRET)])
    op.settle()
    op.delete(("teams", "shop"))
    op.settle()
    assert op.exists("secrets", "key", "shop")


@pytest.mark.rule("13.30")
def test_nothing_is_written_into_a_namespace_that_is_someone_elses(start):
    op = start([NAMESPACE, SECRET, WIDGET], cross_namespace=True)
    op.add("namespaces", "shop")
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    assert not op.list("secrets")
    assert op.exists("widgets", "key")


@pytest.mark.rule("13.30")
def test_no_object_is_written_for_a_crd_that_is_someone_elses(start):
    op = start([CRD, WIDGET, NAMESPACE, SECRET], cross_namespace=True)  # the injector has installed the CRD
    op.drain()
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    assert not op.list("widgets")
    assert op.exists("secrets", "key", "shop")
