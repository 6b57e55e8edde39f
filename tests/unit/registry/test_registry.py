"""Test the order of declarations and the process-wide default registry."""

import pytest

import opkit
from opkit._registry.registry import default_registry


def handler(body):
    """Stand in for a user's handler."""


def test_declarations_keep_their_order():
    registry = opkit.Registry()
    for name in ("a", "b", "c"):
        opkit.reconcile(name, registry=registry)(handler)
    assert [one.resource for one in registry.declarations] == [("a",), ("b",), ("c",)]


def test_registry_can_be_compiled_again_after_more_declarations():
    registry = opkit.Registry()
    opkit.reconcile("a", registry=registry)(handler)
    assert len(registry.compile().resources) == 1
    opkit.reconcile("b", registry=registry)(handler)
    assert len(registry.compile().resources) == 2


def test_default_registry_is_restored_after_an_exception():
    before = default_registry()
    with pytest.raises(ValueError), opkit.Registry().as_default():
        raise ValueError
    assert default_registry() is before


def test_repr_shows_the_number_of_declarations():
    registry = opkit.Registry()
    opkit.reconcile("a", registry=registry)(handler)
    assert repr(registry) == "<Registry of 1 declarations>"
