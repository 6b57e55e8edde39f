"""Check that handlers which annotate plain dicts with a TypedDict keep working."""

import sys
import typing
from typing import TypedDict

import pytest

import opkit
from opkit._registry.declarations.signature import HandlerRole, read_signature

WEBS = ("example.com", "v1", "webs")


class Spec(TypedDict):
    size: int


class Web(typing.TypedDict):
    spec: Spec


@pytest.mark.parametrize("annotation", [Spec, typing.TypedDict("Standard", {"size": int})])
def test_a_typed_dict_may_describe_a_plain_argument(event_injector, annotation):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile(*WEBS, registry=registry)
    @opkit.finalizer(*WEBS, registry=registry)
    def handler(web: Web, body: Web, spec: annotation):
        seen.extend((web["spec"], body["spec"], spec))

    op = event_injector(registry)
    web = op.add("webs", "one", spec={"size": 1})
    op.drain()
    op.delete(web)
    op.drain()
    assert seen == [{"size": 1}] * 6


def test_a_typed_dict_is_validated_only_with_pydantic(monkeypatch, caplog):
    def handler(spec: Spec): ...

    assert read_signature(handler, HandlerRole.RECONCILE).typed[0].type is Spec
    monkeypatch.setitem(sys.modules, "opkit._crd.models", None)
    assert read_signature(handler, HandlerRole.RECONCILE).arguments == {"spec"}
    assert "install pydantic" in caplog.text
