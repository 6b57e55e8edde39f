"""Test which names refer to the same resource."""

import itertools

import pytest

from opkit._registry.plan.resources import distinct, named


def names(*words):
    """Return the deduplicated names for every ordering of the input."""
    orders = itertools.permutations(words)
    return {tuple(sorted(str(one) for one in distinct(named(word) for word in order))) for order in orders}


@pytest.mark.rule("14.3")
@pytest.mark.parametrize(
    "words, expected",
    [
        pytest.param(["webapps", ("example.com", "v1", "webapps")], ["webapps.v1.example.com"], id="bare-joins"),
        pytest.param(
            [("example.com", "webapps"), "webapps", ("example.com/v1", "webapps")],
            ["webapps.v1.example.com"],
            id="all-that-is-said",
        ),
        pytest.param(
            [("example.com/v1", "webapps"), ("example.com/v2", "webapps")],
            ["webapps.v1.example.com", "webapps.v2.example.com"],
            id="versions-are-two",
        ),
        pytest.param(
            [("a.com", "v1", "webapps"), ("b.com", "v1", "webapps"), "webapps"],
            ["webapps.v1.a.com", "webapps.v1.b.com"],
            id="ambiguous-adds-none",
        ),
        pytest.param(["apples", "pears"], ["apples", "pears"], id="other-names"),
        pytest.param(
            ["pods", ("metrics.k8s.io", "v1beta1", "pods")],
            ["pods", "pods.v1beta1.metrics.k8s.io"],
            id="bare-core-name-is-core",
        ),
        pytest.param(["Pod", ("v1", "Pod")], ["Pod.v1"], id="core-with-version"),
        pytest.param(
            ["Endpoint", ("example.com", "v1", "Endpoint")], ["Endpoint.v1.example.com"], id="endpoint-is-not-endpoints"
        ),
    ],
)
def test_names_of_one_resource_merge_in_any_order(words, expected):
    assert names(*words) == {tuple(expected)}


def test_resources_keep_the_order_of_first_mention():
    words = ["zebras", ("example.com", "v1", "apes"), "bears", ("example.com", "v1", "zebras")]
    assert [one.name for one in distinct(named(word) for word in words)] == ["zebras", "apes", "bears"]
