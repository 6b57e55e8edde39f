"""Test that every argument for a label selector accepts the same forms."""

import enum

import pydantic
import pytest
from kubernetes.client import V1LabelSelector, V1LabelSelectorRequirement, V1ObjectMeta

import opkit

Operator = enum.Enum("Operator", {"IN": "In"})


class Expression(pydantic.BaseModel):
    key: str
    operator: Operator
    values: list[str]


class GeneratedSelector(pydantic.BaseModel):
    matchLabels: dict[str, str] | None = None
    matchExpressions: list[Expression] | None = None


EXPRESSION = {"key": "team", "operator": "In", "values": ["a"]}
FORMS = [
    "team=a",
    {"team": "a"},
    {"matchLabels": {"team": "a"}},
    {"matchExpressions": [EXPRESSION]},
    V1LabelSelector(match_labels={"team": "a"}),
    V1LabelSelector(match_expressions=[V1LabelSelectorRequirement(**EXPRESSION)]),
    GeneratedSelector(matchExpressions=[EXPRESSION]),
]


@pytest.mark.parametrize("selector", FORMS)
def test_declarations(registry, selector):
    owned = opkit.watch("pods", label_selector=selector)
    opkit.reconcile("secrets", label_selector=selector, owns=[owned], registry=registry)(lambda: None)
    opkit.validate(
        "secrets", name="a.example.com", label_selector=selector, namespace_selector=selector, registry=registry
    )(lambda: None)
    plan = registry.compile().as_dict()
    assert [watch["label_selector"] for watch in plan["watches"]] == ["team=a", "team=a"]
    assert plan["webhooks"][0]["label_selector"] == plan["webhooks"][0]["namespace_selector"] == "team=a"
    assert opkit.select(selector, namespace_selector=selector) == opkit.select("team=a", namespace_selector="team=a")


@pytest.mark.parametrize(
    ("selector", "names"),
    [*((form, ["a"]) for form in FORMS), *((form, ["a", "b"]) for form in ("", {}, V1LabelSelector()))],
)
@pytest.mark.full(keep=2)
def test_cluster_list(event_injector, registry, selector, names):
    @opkit.reconcile("apps.v1.example.com", registry=registry)
    def reconcile(cluster, patch):
        patch.status["names"] = [secret.name for secret in cluster.list("secrets", "default", selector)]

    op = event_injector(registry)
    for team in "ab":
        op.add("secrets", team, labels={"team": team})
    app = op.add("apps", "shop")
    op.settle()
    assert op.get(app).status["names"] == names


def test_another_model_is_not_an_empty_selector():
    with pytest.raises(ValueError, match="a model such as V1LabelSelector"):
        opkit.select(V1ObjectMeta())
