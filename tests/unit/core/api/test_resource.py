"""Test how resources are named, which follows kopf's syntax."""

import pytest

from opkit import Resource
from opkit._core.api.resource import ResourceSelector

WEBAPPS = Resource("example.com", "v1", "webapps", kind="WebApp", singular="webapp", shortcuts=frozenset({"wa"}))
PODS = Resource("", "v1", "pods", kind="Pod", singular="pod", shortcuts=frozenset({"po"}))
POD_METRICS = Resource("metrics.k8s.io", "v1beta1", "pods", kind="PodMetrics")


@pytest.mark.parametrize(
    "words, group, version, name",
    [
        (("example.com", "v1", "webapps"), "example.com", "v1", "webapps"),
        (("example.com/v1", "webapps"), "example.com", "v1", "webapps"),
        (("example.com", "webapps"), "example.com", None, "webapps"),
        (("v1", "configmaps"), "", "v1", "configmaps"),
        (("", "v1", "configmaps"), "", "v1", "configmaps"),
        (("webapps.v1.example.com",), "example.com", "v1", "webapps"),
        (("webapps.example.com",), "example.com", None, "webapps"),
        (("webapps",), None, None, "webapps"),
        (("WebApp",), None, None, "WebApp"),
    ],
    ids=str,
)
def test_decorator_arguments_parse_as_in_kopf(words, group, version, name):
    assert ResourceSelector.parse(*words) == ResourceSelector(name, group, version)


@pytest.mark.parametrize(
    "words", [(), ("",), (1,), (None, "v1", "pods"), ("", "pods"), ("a", "", "b"), ("a/v1",), tuple("abcd")], ids=str
)
def test_malformed_arguments_raise_a_one_line_type_error(words):
    with pytest.raises(TypeError) as caught:
        ResourceSelector.parse(*words)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("name", ["webapps", "webapp", "WebApp", "wa"])
def test_plural_singular_kind_and_short_name_all_match(name):
    assert ResourceSelector(name).select([PODS, WEBAPPS]) == [WEBAPPS]


def test_bare_name_prefers_the_core_group():
    """This matches kubectl."""
    assert ResourceSelector("pods").select([POD_METRICS, PODS]) == [PODS]
    assert ResourceSelector("pods", group="metrics.k8s.io").select([POD_METRICS, PODS]) == [POD_METRICS]


@pytest.mark.parametrize("resource", [WEBAPPS, PODS])
def test_unpacked_resource_selects_itself(resource):
    assert ResourceSelector.parse(*resource).select([WEBAPPS, PODS, POD_METRICS]) == [resource]


@pytest.mark.parametrize(
    "one, other, expected",
    [
        (("webapps",), ("example.com", "v1", "webapps"), True),
        (("example.com", "webapps"), ("example.com/v1", "webapps"), True),
        (("example.com/v1", "webapps"), ("example.com/v2", "webapps"), False),
        (("v1", "pods"), ("metrics.k8s.io", "v1beta1", "pods"), False),
        (("webapps",), ("webapp",), False),
    ],
    ids=str,
)
def test_may_equal_compares_selectors_without_discovery(one, other, expected):
    first, second = ResourceSelector.parse(*one), ResourceSelector.parse(*other)
    assert first.may_equal(second) is expected and second.may_equal(first) is expected


@pytest.mark.parametrize(
    "words, said",
    [
        (("example.com", "webapps", "v1"), '("example.com", "v1", "webapps")'),
        (("webapps", "v1"), '("v1", "webapps")'),
        (("v1", "apps", "deployments"), '("apps", "v1", "deployments")'),
        (("v1", "webapps", "example.com"), '("example.com", "v1", "webapps")'),
        (("webapps", "example.com/v1"), '("example.com/v1", "webapps")'),
        (("", "configmaps", "v1"), '("v1", "configmaps")'),
    ],
    ids=str,
)
def test_swapped_arguments_error_shows_the_correct_order(words, said):
    with pytest.raises(TypeError) as caught:
        ResourceSelector.parse(*words)
    assert "swapped" in str(caught.value) and said in str(caught.value)


@pytest.mark.parametrize(
    "words, said",
    [
        (("Example.com", "v1", "webapps"), "API group"),
        (("example.com", "V1", "webapps"), "API version"),
        (("example com", "v1", "webapps"), "API group"),
        (("example_com", "v1", "webapps"), "API group"),
        (("Example.com/v1", "webapps"), "API group"),
        (("example.com", "v1", "web apps"), "valid resource name"),
        (("example.com", "v1", "web_apps"), "valid resource name"),
        (("example.com", "v1", " webapps"), "valid resource name"),
        (("example.com", "v1", "webapps.example.com"), "valid resource name"),
        (("example.com", "v1", "webapps/status"), "subresource"),
        (("v1", "pods/log"), "subresource"),
        (("pods/status",), "subresource"),
        (("*",), "wildcard '*' is not supported"),
        (("example.com", "v1", "*"), "wildcard '*' is not supported"),
        (("*", "v1", "webapps"), "wildcard '*' is not supported"),
        (("v1",), "is a version"),
        (("v1", "v1"), "is a version"),
        (("x" * 64,), "valid resource name"),
    ],
    ids=str,
)
def test_invalid_group_version_or_name_is_rejected(words, said):
    with pytest.raises(TypeError) as caught:
        ResourceSelector.parse(*words)
    assert said in str(caught.value) and "\n" not in str(caught.value)


@pytest.mark.parametrize(
    "words",
    [
        ("deployments",),
        ("webApp",),
        ("x-k8s.io", "v1alpha1", "my-things"),
        ("pods.v1.",),
        ("example.com", "stable", "a1"),
    ],
    ids=str,
)
def test_unusual_but_valid_names_are_accepted(words):
    assert ResourceSelector.parse(*words).name == words[-1].partition(".")[0]
