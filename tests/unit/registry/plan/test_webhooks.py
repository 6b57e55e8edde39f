"""Test how webhook declarations compile, and how mistakes in them are reported."""

import json

import pydantic
import pytest

import opkit
from opkit.errors import RegistrationError

WEB = ("example.com", "v1", "webapps")


class Spec(pydantic.BaseModel):
    image: str


@pytest.fixture
def registry():
    with opkit.Registry().as_default() as registry:
        yield registry


def check_image(spec): ...


def same(body):
    return body


def problem(registry):
    with pytest.raises(RegistrationError) as caught:
        registry.compile()
    (found,) = caught.value.problems
    assert found.file == __file__
    return found.message


def convert(source, target):
    opkit.convert("example.com", "webapps", from_=source, to=target)(same)


@pytest.mark.parametrize(
    ("resource", "name"),
    [(WEB, "check-image.webapps.example.com"), (("v1", "pods"), "check-image.pods.core")],
)
def test_webhook_is_named_after_its_function_and_resource(registry, resource, name):
    opkit.validate(*resource)(check_image)
    assert f"validating webhook {name}\n" in str(registry.compile())


def test_plan_lists_webhooks_as_text_and_as_json(registry):
    opkit.mutate(*WEB, operations="CREATE", label_selector="a=b", match="true", on_failure="ignore")(check_image)
    convert("v1", "v2")
    convert("v2", "v1")
    plan = registry.compile()
    for line in ("create of", "a=b", "the write is allowed after an error or 5 s", "v2 to v1: same", "2 webhooks"):
        assert line in str(plan)
    data = json.loads(json.dumps(plan.as_dict()))
    assert data["webhooks"][0]["operations"] == ["create"]
    assert [(one["from"], one["to"]) for one in data["conversions"]] == [("v1", "v2"), ("v2", "v1")]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("decorator", [opkit.validate, opkit.mutate])
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"operations": ["patch"]}, 'a patch or an apply is a "create" or an "update"'),
        ({"operations": ["connect"]}, "operations must be a list of"),
        ({"operations": []}, "operations must be a list of"),
        ({"name": "check.example"}, "at least two dots"),
        ({"name": "Check.example.com"}, "lowercase DNS name"),
        ({"name": "../a.b.c"}, "not a valid webhook name"),
        ({"timeout": 0}, "timeout"),
        ({"timeout": 31}, "from 1 to 30"),
        ({"timeout": 1.5}, "whole number"),
        ({"on_failure": "retry"}, 'must be "fail" or "ignore"'),
        ({"subresource": "exec"}, "CONNECT"),
        ({"subresource": "*"}, "the name of one subresource"),
        ({"match": [check_image]}, "use when="),
        ({"match": ["true"] * 65}, "allows 64"),
        ({"label_selector": "a>1"}, "don't support < and >"),
        ({"namespace_selector": "a in ("}, "namespace_selector"),
        ({"all_namespaces": "yes"}, "all_namespaces"),
        ({"dry_run_safe": "no"}, "dry_run_safe"),
    ],
)
def test_invalid_option_is_a_problem(registry, decorator, options, message):
    decorator(*WEB, **options)(check_image)
    assert message in problem(registry)


def test_deletion_cannot_be_mutated(registry):
    opkit.mutate(*WEB, operations=["delete"])(check_image)
    assert "use @opkit.validate" in problem(registry)


def test_two_webhooks_cannot_share_a_name(registry):
    opkit.validate(*WEB)(check_image)
    opkit.validate(*WEB, operations=["delete"])(check_image)
    assert "name this one with name=" in problem(registry)


@pytest.mark.parametrize("argument", ["patch", "secondary"])
def test_validating_webhook_lacks_the_arguments_of_other_handlers(registry, argument):
    functions = {
        "patch": lambda body, patch: None,
        "secondary": lambda body, secondary: None,
    }
    opkit.validate(*WEB, name="a.b.c")(functions[argument])
    assert repr(argument) in problem(registry)


def test_typed_parameter_of_a_deletion_must_accept_none(registry):
    @opkit.validate(*WEB, operations=["delete"])
    def protect(spec: Spec): ...

    assert "must remain deletable" in problem(registry)


def test_typed_old_object_must_accept_none(registry):
    @opkit.resource(*WEB)
    class WebApp(opkit.Object):
        spec: Spec

    @opkit.validate(WebApp)
    def check(app: WebApp, old: WebApp): ...

    assert "| None" in problem(registry)


def test_conversion_needs_both_directions(registry):
    convert("v1alpha1", "v1")
    assert 'from_="v1", to="v1alpha1"' in problem(registry)


def test_every_declared_version_needs_a_conversion(registry):
    for version in ("v1", "v2", "v3"):
        declare(version, Spec, storage=version == "v3")
    convert("v1", "v2")
    convert("v2", "v1")
    assert "nothing converts webapps.example.com from" in problem(registry)


@pytest.mark.parametrize(
    ("resource", "versions", "message"),
    [
        (WEB, {"from_": "v1", "to": "v2"}, "the group and the plural"),
        (("pods",), {"from_": "v1", "to": "v2"}, "of a custom resource"),
        (("webapps.example.com",), {"from_": "v1"}, "both versions"),
        (("webapps.example.com",), {"from_": "v1", "to": "v1"}, "two different versions"),
        (("webapps.example.com",), {"from_": "example.com/v1", "to": "v2"}, 'a version such as "v1"'),
    ],
)
def test_invalid_conversion_is_a_problem(registry, resource, versions, message):
    opkit.convert(*resource, **versions)(same)
    assert message in problem(registry)


def test_direction_has_one_conversion_function(registry):
    for source, target in (("v1", "v2"), ("v2", "v1"), ("v1", "v2")):
        convert(source, target)
    assert "same() already converts webapps from v1 to v2" in problem(registry)


@pytest.mark.parametrize("arguments", [{"status": 200}, {"status": 500}, {"causes": ["spec.image"]}])
def test_denied_rejects_invalid_arguments(arguments):
    with pytest.raises((TypeError, ValueError), match=r"opkit\.Denied"):
        opkit.Denied("no", **arguments)


def declare(version, spec, **options):
    cls = type("WebApp", (opkit.Object,), {"__annotations__": {"spec": spec}, "__module__": __name__})
    opkit.resource("example.com", version, "webapps", **options)(cls)


def test_webhook_for_a_version_that_is_not_served_is_a_problem(registry):
    declare("v2", Spec)
    opkit.validate(*WEB)(check_image)
    assert "not served as v1, so the webhook would never be called; use v2" in problem(registry)


def test_versions_with_different_fields_get_a_note_until_they_are_converted(registry):
    declare("v1", pydantic.create_model("Old", container=(str, ...)), storage=False, crd=True)
    declare("v2", Spec, crd=True)
    opkit.validate(*WEB)(check_image)
    assert "writes in v1 lose spec.container, which the storage version v2 lacks" in str(registry.compile())
    convert("v1", "v2")
    convert("v2", "v1")
    assert registry.compile().notes == ()
