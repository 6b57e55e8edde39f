"""Test how `opkit.watch` and `@opkit.references` are compiled, printed and turned into RBAC rules."""

import pytest

import opkit
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.rbac.rules import rules_for
from opkit._generate.rbac.usage import Usage

APPS = ("example.com", "v1", "apps")


@pytest.fixture
def registry():
    return opkit.Registry()


def names(spec): ...


async def async_names(spec): ...


@pytest.fixture
def plan(registry):
    owns = [opkit.watch("secrets", label_selector={"app": "db"}), "secrets"]
    opkit.reconcile(*APPS, owns=owns, error_condition="Ready", registry=registry)(lambda: None)
    opkit.references(opkit.watch("v1", "configmaps", metadata_only=True), of=APPS, registry=registry)(names)
    opkit.secondary(opkit.watch("pods", field_selector="spec.nodeName=n"), of=APPS, registry=registry)(names)
    return registry.compile()


def test_check_shows_the_options(plan):
    for text in (
        "secrets (labels app=db), secrets",
        "references configmaps.v1 (metadata only): names",
        "secondary pods (fields spec.nodeName=n): names",
        "set the condition Ready to False",
        "5 watches",
    ):
        assert text in str(plan)
    data = plan.as_dict()
    assert data["resources"][0]["controllers"][0]["owns"] == ["secrets"]
    assert [one["resource"] for one in data["watches"] if one["metadata_only"]] == ["configmaps.v1"]


def test_references_are_read_only_and_children_can_be_pruned(plan):
    verbs = {
        rule.resource: rule.verbs
        for rule in rules_for(plan, Installation(name="op", namespace="op", image="op", handlers=("handlers.py",)))[
            None
        ]
    }
    assert verbs["configmaps"] == verbs["pods"] == ("get", "list", "watch")
    assert verbs["secrets"] == ("create", "delete", "get", "list", "patch", "watch")


def test_the_error_condition_can_be_written_even_if_no_test_fails(plan):
    installation = Installation(name="op", namespace="op", image="op", handlers=("handlers.py",))
    verbs = {rule.resource: rule.verbs for rule in rules_for(plan, installation, Usage({}))[None]}
    assert "patch" in verbs["apps/status"] and "patch" not in verbs["secrets"]


@pytest.mark.parametrize(
    ("decorator", "arguments", "options", "function", "message"),
    [
        ("references", ["secrets"], {}, names, "of must be a resource"),
        (
            "references",
            ["secrets"],
            {"of": "others"},
            names,
            "a references function for others",
        ),
        ("references", ["secrets"], {"of": APPS}, async_names, "must be synchronous"),
        ("references", ["secrets"], {"of": APPS, "metadata_only": True}, names, "pass it to opkit.watch"),
        ("references", [opkit.watch("secrets", label_selector="a in")], {"of": APPS}, names, "label_selector='a in'"),
        ("secondary", [opkit.watch("secrets", field_selector="a")], {"of": APPS}, names, "is not PATH=VALUE"),
        ("secondary", [opkit.watch()], {"of": APPS}, names, "name the resource"),
        ("secondary", ["secrets"], {"of": opkit.watch(*APPS)}, names, "name the resource directly"),
        ("reconcile", [opkit.watch("pods", metadata_only=1)], {}, names, "True or False"),
        ("reconcile", ["pods"], {"owns": [opkit.watch("secrets", metadata_only="yes")]}, names, "True or False"),
        ("reconcile", ["pods"], {"error_condition": True}, names, "error_condition must be the type"),
    ],
)
def test_mistakes_are_reported(registry, decorator, arguments, options, function, message):
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    getattr(opkit, decorator)(*arguments, **options, registry=registry)(function)
    with pytest.raises(opkit.RegistrationError) as raised:
        registry.compile()
    (problem,) = raised.value.problems
    assert message in problem.message
