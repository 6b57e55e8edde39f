"""Test the four decorators of `opkit.filter`, with and without a resource."""

import pytest

import opkit
from opkit.filter import FilterKind

DECORATORS = [opkit.filter.add, opkit.filter.update, opkit.filter.delete, opkit.filter.generic]


@pytest.mark.parametrize("decorator", DECORATORS, ids=lambda one: one.__name__)
def test_bare_decorator_returns_a_filter_of_its_kind(decorator):

    @decorator
    def is_new(*args):
        return True

    assert isinstance(is_new, opkit.filter.Filter)
    assert (is_new.kind, str(is_new)) == (FilterKind(decorator.__name__), "is_new")


def test_decorated_filter_can_be_called():

    @opkit.filter.update
    def changed(new, old):
        return new != old

    assert changed(1, 2) is True and changed(1, 1) is False


def test_bare_decorator_returns_an_existing_filter_unchanged():
    once = opkit.filter.generic(lambda body: True)
    assert opkit.filter.update(once) is once


@pytest.mark.parametrize("decorator", DECORATORS, ids=lambda one: one.__name__)
def test_decorator_with_a_resource_registers_and_returns_the_function(decorator):
    registry = opkit.Registry()

    def function(*args):
        return True

    assert decorator("webapps", controller="x", registry=registry)(function) is function
    (declaration,) = registry.declarations
    assert (declaration.kind, declaration.resource, declaration.controller, declaration.function) == (
        FilterKind(decorator.__name__),
        ("webapps",),
        "x",
        function,
    )


def test_declaration_records_its_file():
    registry = opkit.Registry()
    opkit.filter.add("webapps", registry=registry)(lambda body: True)
    (declaration,) = registry.declarations
    assert declaration.place.file == __file__


def test_parentheses_without_a_resource_are_rejected():
    registry = opkit.Registry()
    opkit.filter.update(registry=registry)(lambda new, old: True)
    with pytest.raises(opkit.RegistrationError, match="name the resource"):
        registry.compile()
