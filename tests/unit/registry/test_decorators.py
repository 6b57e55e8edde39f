"""Test that decorators record their arguments, return the function and never raise."""

import inspect

import pytest

import opkit
from opkit._registry.declarations.declarations import (
    FROM_SETTINGS,
    ActivityDeclaration,
    DeleteDeclaration,
    FinalizerDeclaration,
    PollDeclaration,
    ReconcileDeclaration,
    SecondaryDeclaration,
)
from opkit._registry.registry import default_registry

FORMS = [
    pytest.param(opkit.reconcile, ("webapps",), ReconcileDeclaration, id="reconcile"),
    pytest.param(opkit.delete, ("webapps",), DeleteDeclaration, id="delete"),
    pytest.param(opkit.finalizer, ("webapps",), FinalizerDeclaration, id="finalizer"),
    pytest.param(opkit.secondary, ("webapps",), SecondaryDeclaration, id="secondary"),
    pytest.param(opkit.poll, (), PollDeclaration, id="poll"),
    pytest.param(opkit.startup, (), ActivityDeclaration, id="startup"),
    pytest.param(opkit.shutdown, (), ActivityDeclaration, id="shutdown"),
    pytest.param(opkit.login, (), ActivityDeclaration, id="login"),
    pytest.param(opkit.probe, (), ActivityDeclaration, id="probe"),
]


def handler(body):
    """Stand in for a user's handler."""


def problems(registry):
    return [problem.message for problem in _error(registry).problems]


def _error(registry):
    with pytest.raises(opkit.RegistrationError) as caught:
        registry.compile()
    return caught.value


@pytest.mark.parametrize("decorator, words, form", FORMS)
def test_returns_the_function_unchanged(decorator, words, form):
    registry = opkit.Registry()
    assert decorator(*words, registry=registry)(handler) is handler
    (declaration,) = registry.declarations
    assert type(declaration) is form and declaration.function is handler


@pytest.mark.parametrize("decorator, words, form", FORMS)
def test_uses_the_process_wide_registry(decorator, words, form):
    with opkit.Registry().as_default() as registry:
        decorator(*words)(handler)
        assert default_registry() is registry
    assert len(registry.declarations) == 1
    assert default_registry() is not registry


@pytest.mark.parametrize("decorator, words, form", FORMS)
def test_missing_parentheses_are_reported_at_compile_time(decorator, words, form):
    with opkit.Registry().as_default() as registry:
        assert decorator(handler) is handler
    (problem,) = problems(registry)
    assert f"@opkit.{decorator.__name__} needs parentheses" in problem


def test_declaration_records_the_line_of_its_decorator():
    registry = opkit.Registry()
    finalizer = "@opkit.finalizer(\n    'a',\n    registry=r,\n)\n"
    source = f"\n\n@opkit.reconcile('a', registry=r)\n{finalizer}def f(body): ...\n"
    exec(compile(source, "some/handlers.py", "exec"), {"opkit": opkit, "r": registry})
    places = {type(one).__name__: str(one.place) for one in registry.declarations}
    assert places == {
        "ReconcileDeclaration": "some/handlers.py:3",
        "FinalizerDeclaration": "some/handlers.py:4",
    }


@pytest.mark.parametrize(
    "options, message",
    [
        pytest.param({"label_selectors": "a=b"}, "did you mean 'label_selector'?", id="misspelled"),
        pytest.param({"labels": {}}, "looking for label_selector=", id="known-from-kopf"),
        pytest.param({"xyz": 1}, "the options are: controller, label_selector", id="unheard-of"),
    ],
)
def test_unknown_option_is_reported_with_a_suggestion(options, message):
    registry = opkit.Registry()
    opkit.reconcile("webapps", registry=registry, **options)(handler)
    (problem,) = problems(registry)
    assert f"@opkit.reconcile has no option {next(iter(options))!r}" in problem and message in problem


def test_unknown_option_causes_no_follow_up_errors():
    registry = opkit.Registry()
    opkit.reconcile("example.com", "v1", "webapps", registry=registry, nope=1)(handler)
    opkit.finalizer("webapps", registry=registry)(handler)
    assert len(problems(registry)) == 1


def test_lifecycle_decorator_rejects_a_resource():
    registry = opkit.Registry()
    opkit.startup("webapps", registry=registry)(handler)
    assert any("takes only keyword arguments" in problem for problem in problems(registry))


def test_invalid_registry_is_reported_by_the_default_registry():
    with opkit.Registry().as_default() as registry:
        opkit.reconcile("webapps", registry="mine")(handler)
    assert problems(registry) == ["registry= must be an opkit.Registry(), not 'mine'"]


@pytest.mark.parametrize("given", [42, None, "f", [], classmethod(handler)], ids=lambda given: type(given).__name__)
def test_decorating_a_non_function_is_reported(given):
    registry = opkit.Registry()
    assert opkit.reconcile("webapps", registry=registry)(given) is given
    assert any("is not a function" in problem for problem in problems(registry))


@pytest.mark.parametrize(
    "resync, value",
    [
        pytest.param({}, FROM_SETTINGS, id="not-given"),
        pytest.param({"resync": None}, None, id="turned-off"),
        pytest.param({"resync": 5}, 5, id="given"),
    ],
)
def test_resync_none_differs_from_omitted_resync(resync, value):
    registry = opkit.Registry()
    opkit.reconcile("webapps", registry=registry, **resync)(handler)
    (declaration,) = registry.declarations
    assert declaration.resync == value


@pytest.mark.parametrize("decorator, words, form", FORMS)
def test_decorator_keeps_its_signature_and_docstring(decorator, words, form):
    assert "registry" in inspect.signature(decorator).parameters
    assert inspect.getdoc(decorator)
