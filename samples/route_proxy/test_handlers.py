"""Test the route proxy in virtual time, with the other project's real CRD."""

import json
from pathlib import Path

import pytest

HERE = Path(__file__).parent
PUBLIC = {"example.com/public": "true"}
EDGE = {"proxy": "edge"}
OFFERED = {"labels": EDGE, "annotations": {"example.com/proxy-namespaces": "default"}}
SPEC = {"routeSelector": {"matchLabels": EDGE}, "namespaceSelector": {"matchLabels": PUBLIC}}
CART = ("routes", "cart", "shop")

THEIRS = {"controller": "example.org/mesh", "namespace": "default", "name": "edge", "message": "Accepted"}
OURS = {"controller": "example.com/route-proxy", "namespace": "default", "name": "edge", "path": "/shop/cart"}


@pytest.fixture
def op(event_injector):
    op = event_injector(HERE / "handlers.py", crds=[HERE / "manifests/route-crd.yaml"])
    op.add("namespaces", "shop", labels=PUBLIC)
    op.add("routes", "cart", namespace="shop", **OFFERED, spec={"service": "cart"}, status={"parents": [THEIRS]})
    op.add("proxies", "edge", spec=SPEC)
    op.settle()
    return op


def backends(op):
    return json.loads(op.get("configmaps", "edge-routes")["data"]["routes.json"])


def parents(op):
    return op.get(CART).status["parents"]


def test_serves_the_routes_of_selected_namespaces(op):
    op.add("namespaces", "blog")
    op.add("routes", "posts", namespace="blog", **OFFERED, spec={"service": "posts", "port": 8080})
    op.settle()
    assert backends(op) == {"/shop/cart": "cart.shop.svc:80"}
    assert parents(op) == [THEIRS, OURS]

    op.modify(("namespaces", "blog"), {"metadata": {"labels": PUBLIC}})
    op.settle()
    assert backends(op) == {"/blog/posts": "posts.blog.svc:8080", "/shop/cart": "cart.shop.svc:80"}


def test_another_teams_proxy_neither_reads_nor_changes_a_route(op):
    op.add("routes", "posts", namespace="blog", spec={"service": "posts"})
    op.add("proxies", "all", "blog", spec={"routeSelector": {}, "namespaceSelector": {}})
    op.settle()
    assert list(json.loads(op.get("configmaps", "all-routes", "blog")["data"]["routes.json"])) == ["/blog/posts"]
    assert parents(op) == [THEIRS, OURS]


def test_a_route_can_withdraw_its_consent(op):
    op.modify(CART, {"metadata": {"annotations": None}})
    op.settle()
    assert backends(op) == {}
    assert parents(op) == [THEIRS]


def test_follows_a_route(op):
    op.modify(CART, {"spec": {"port": 81}})
    op.settle()
    assert backends(op) == {"/shop/cart": "cart.shop.svc:81"}
    op.delete(CART)
    op.settle()
    assert backends(op) == {}


@pytest.mark.parametrize("unlabeled", [CART, ("namespaces", "shop")], ids=["route", "namespace"])
def test_removes_its_entry_from_a_former_match(op, unlabeled):
    op.modify(unlabeled, {"metadata": {"labels": None}})
    op.settle()
    assert backends(op) == {}
    assert parents(op) == [THEIRS]


def test_restores_an_erased_entry(op):
    op.modify_status(CART, {"parents": [THEIRS]})
    op.settle()
    assert parents(op) == [THEIRS, OURS]


def test_removes_only_its_own_entry_when_it_is_deleted(op):
    op.add("proxies", "spare", spec=SPEC)
    op.settle()
    op.delete(("proxies", "edge"))
    op.settle()
    assert parents(op) == [THEIRS, {**OURS, "name": "spare"}]
    assert not op.exists("proxies", "edge")


def test_reports_a_malformed_selector(op):
    proxy = op.add("proxies", "broken", spec={"routeSelector": {"matchLabels": {"two words": "a"}}})
    op.advance(1)
    ready = next(condition for condition in op.get(proxy).status["conditions"] if condition["type"] == "Ready")
    assert "'two words' is not a label key" in ready["message"]


def test_a_route_that_rejects_the_entry_does_not_block_the_others(op):
    full = {"parents": [{**THEIRS, "name": f"mesh-{number}"} for number in range(32)]}
    op.add("routes", "busy", namespace="shop", **OFFERED, spec={"service": "busy"}, status=full)
    op.modify(CART, {"metadata": {"labels": None}})
    op.advance(5)
    assert parents(op) == [THEIRS]
    op.delete(("routes", "busy", "shop"))
    op.settle()
