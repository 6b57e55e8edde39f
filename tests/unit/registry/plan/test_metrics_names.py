"""How controllers are called in metrics, where no resource stands beside them."""

import pytest

import opkit


def names(*controllers):
    """Those of controllers that are given as (resource, function's name, controller=)."""
    registry = opkit.Registry()
    for number, (resource, function, controller) in enumerate(controllers):

        def reconcile(): ...

        reconcile.__name__ = reconcile.__qualname__ = function
        # Otherwise two of one name over the same objects would be one too many.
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
def test_no_two_controllers_have_one_name(controllers, expected):
    """The shortest one that means only this controller."""
    assert names(*controllers) == expected


def test_check_shows_it():
    """As it stands in a query."""
    registry = opkit.Registry()

    @opkit.reconcile(*SHOPS, registry=registry)
    def run(): ...

    assert 'metrics    controller="shops"' in str(registry.compile())
