"""Test namespace patterns, which follow kopf's syntax."""

import re

import pytest

import opkit
from opkit._core.api.namespace_patterns import exact, matches, split


@pytest.mark.parametrize(
    ("pattern", "name", "expected"),
    [
        pytest.param("default", "default", True, id="name"),
        pytest.param("default", "default2", False, id="other-name"),
        pytest.param("team-*", "team-a", True, id="glob"),
        pytest.param("team-*,!team-b", "team-b", False, id="excluded"),
        pytest.param("team-*, !team-b*, team-b1", "team-b1", True, id="included-again"),
        pytest.param("team-*, other", "other", False, id="never-included"),
        pytest.param("!kube-*", "kube-system", False, id="only-exclusion-excludes"),
        pytest.param("!kube-*", "default", True, id="only-exclusion-includes-the-rest"),
        pytest.param("", "default", False, id="empty"),
    ],
)
def test_globs_apply_in_order_within_the_first_one(pattern, name, expected):
    assert matches(name, pattern) is expected


def test_exact_names_are_distinguished_from_patterns():
    """Exact names need no permission to watch namespaces."""
    assert exact(["a", "b*", "!c", "d,e", "f?"]) == {"a"}


@pytest.mark.parametrize(
    ("value", "served"),
    [
        ("a,b", "a b"),
        (" a, b,,a,", "a b"),
        ("app-*,b", "app-1 app-test b"),
        ("app-*,!app-test", "app-1"),
        ("app-*,web-*,!*-test", "app-1 web-1"),
        ("app-*,!app-test,b", "app-1 b"),
        ("app-*,!app-test,web-*,!web-1", "app-1 web-test"),
        ("app-*,!*-*,*-test", "app-test"),
        ("!*-*,app-1", "a app-1 b"),
        ("a,!a", ""),
    ],
)
@pytest.mark.full(keep=3)
def test_every_namespace_of_a_list_is_served(event_injector, value, served):
    registry, seen = opkit.Registry(), set()

    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def reconcile(namespace):
        seen.add(namespace)

    op = event_injector(registry, namespaces=[value])
    for namespace in ("a", "b", "app-1", "app-test", "web-1", "web-test"):
        op.add("configmaps", "one", namespace=namespace)
    op.settle()
    assert sorted(seen) == served.split()


def test_names_in_a_list_need_no_namespace_watch():
    assert exact(split(["a,b", "c,d-*,!d-test"])) == {"a", "b", "c"}


def test_an_operator_rejects_an_exclusion_that_widens_its_namespaces():
    registry = opkit.Registry()
    opkit.reconcile("v1", "configmaps", registry=registry)(lambda: None)
    opkit.Operator(registry=registry, namespaces=["team-*,!*-test", "shop"])
    with pytest.raises(ValueError, match=re.escape("use one value, 'team-*,!*-test'")):
        opkit.Operator(registry=registry, namespaces=["team-*", "!*-test"])
