"""
Freeze the names of handler arguments.

A parameter with any other name receives the object, so a new name would break the handlers that already use it.
"""

import pytest

import opkit
from opkit._registry.declarations.arguments import ArgumentGroup, names
from opkit._registry.declarations.signature import HandlerRole
from tests.compat import RELEASES, read_json
from tests.compat.surface.python_api import handler_arguments

# Never move this to a later release.
FROZEN = read_json(RELEASES / "745c0c48/surface.json")["surface"]["handler arguments"]
FROZEN_NAMES = {name for kind in FROZEN if kind != "names for the object" for name in FROZEN[kind]}

REMEDY = 'Let handlers request it by its annotation; see "Adding a handler argument" in the architecture page.'


def test_no_name_is_added():
    # A name in any group is also taken from webhooks, which reject the arguments of other handlers.
    declared = names(*ArgumentGroup).union(*(role.known for role in HandlerRole))
    assert declared == FROZEN_NAMES, REMEDY


def test_no_kind_of_handler_gains_the_argument_of_another():
    accepted = handler_arguments(sorted(FROZEN_NAMES))
    assert {kind: accepted[kind] for kind in FROZEN} == FROZEN, REMEDY


@pytest.mark.parametrize("parameter", ["owner", "parent", "user", "operation"])
def test_any_other_name_receives_the_object(event_injector, parameter):
    received = []
    scope = {"__name__": __name__, "received": received}
    exec(f"def reconcile({parameter}, cluster): received.append({parameter})", scope)
    registry = opkit.Registry()
    opkit.reconcile("widgets.v1.example.com", registry=registry)(scope["reconcile"])

    op = event_injector(registry)
    op.add("widgets", "shop")
    op.drain()
    assert received == [op.get("widgets", "shop")], REMEDY
