"""Restrict the names of a typed resource."""

import pydantic
import pytest

import opkit
from opkit.schema import metadata_name


def test_a_subclass_adds_to_the_limits_of_its_base_class(event_injector):
    @metadata_name(max_length=5)
    class Base(opkit.Object):
        pass

    @metadata_name(pattern="^a")
    @opkit.resource("shops.v1.example.com")
    class Shop(Base):
        pass

    registry = opkit.Registry()
    opkit.reconcile(Shop, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.add("shops", "abcde")
    for name in ("abcdef", "b"):
        with pytest.raises(opkit.Invalid, match=r"metadata\.name"):
            op.add("shops", name)


@pytest.mark.parametrize("max_length", [0, 254, "52"])
def test_an_impossible_length_is_rejected(max_length):
    with pytest.raises(ValueError, match="from 1 to 253"):
        metadata_name(max_length=max_length)


def test_a_spec_has_no_name():
    with pytest.raises(TypeError, match=r"decorates the opkit\.Object subclass, not Spec"):
        metadata_name(max_length=5)(pydantic.create_model("Spec"))


def test_a_second_limit_does_not_silently_replace_the_first():
    limited = metadata_name(max_length=5)(type("Shop", (opkit.Object,), {}))
    with pytest.raises(TypeError, match="twice; put both arguments into one call"):
        metadata_name(max_length=9)(limited)
