"""Test the controller names in metrics, which have no separate resource label."""

import pytest

import opkit


def names(*controllers):
    """Return the metrics names of controllers given as (resource, function name, controller=)."""
    registry = opkit.Registry()
    for number, (resource, function, controller) in enumerate(controllers):

        def reconcile(): ...

        reconcile.__name__ = reconcile.__qualname__ = function
        # Different selectors allow two functions with the same name on one resource.
        options = {"controller": controller} if controller else {}
        opkit.reconcile(*resource, registry=registry, label_selector=f"n={number}", **options)(reconcile)
    return [one.metrics_name for resource in registry.compile().resources for one in resource.controllers]


SHOPS, OTHERS, PODS = ("example.com", "v1", "shops"), ("other.io", "v1", "shops"), ("v1", "pods")


@pytest.mark.parametrize(
    ("controllers", "expected"),
    [
        ([(SHOPS, "run", None)], ["shops"]),
        ([(SHOPS, "run", "main")], ["main"]),
        ([(SHOPS, "run", None), (SHOPS, "dns", None)], ["shops/run", "shops/dns"]),
        ([(SHOPS, "run", None), (SHOPS, "dns", "dns")], ["shops/run", "dns"]),
        ([(SHOPS, "run", None), (OTHERS, "run", None)], ["shops.example.com", "shops.other.io"]),
        ([(SHOPS, "run", "main"), (PODS, "run", "main")], ["shops/main", "pods/main"]),
        ([(SHOPS, "run", None), (PODS, "run", "shops")], ["shops.example.com", "pods/shops"]),
    ],
    ids=[
        "the resource",
        "the author's own",
        "several of a resource",
        "one of them is named",
        "two groups",
        "the same name twice",
        "a name that is a resource",
    ],
)
def test_each_controller_gets_the_shortest_unique_name(controllers, expected):
    assert names(*controllers) == expected


def test_printed_plan_shows_the_metrics_label():
    registry = opkit.Registry()

    @opkit.reconcile(*SHOPS, registry=registry)
    def run(): ...

    assert 'metrics    controller="shops"' in str(registry.compile())
