"""Test what `opkit check` and `opkit generate` say about `health=True`."""

import json

import pytest
import yaml

from opkit._core.api.patches import merged
from tests.support import ROOT

CRD = ROOT / "opkit/_generate/scaffold/plain/config/crds/shops.example.com.yaml"
PRESERVE = "x-kubernetes-preserve-unknown-fields"
HANDLERS = """
import opkit

@opkit.reconcile("shops.v1.example.com", health=True, {options})
def reconcile({parameters}): ...
"""


@pytest.fixture
def notes(write, opkit_command):
    def check(*patches, options="", parameters="conditions"):
        """Return the notes for a CRD with one version for each merge patch of the template's version."""
        write(handlers=HANDLERS.format(options=options, parameters=parameters))
        if patches:
            crd = yaml.safe_load(CRD.read_text())
            crd["spec"]["versions"] = [merged(crd["spec"]["versions"][0], patch) for patch in patches]
            write({"crd.yaml": yaml.safe_dump(crd)})
        return json.loads(opkit_command("check", "-o", "json").stdout)["notes"]

    return check


def root(**schema):
    return {"schema": {"openAPIV3Schema": schema}}


def status(**schema):
    return root(properties={"status": schema})


def condition(**schema):
    return status(properties={"conditions": {"items": schema}})


@pytest.mark.parametrize(
    "patch",
    [
        {},
        status(properties=None, **{PRESERVE: True}),
        status(default={"observedGeneration": None}),
        status(default={"observedGeneration": 0}, properties={"observedGeneration": {"minimum": 0, "default": None}}),
        status(required=["observedGeneration"]),
        condition(properties=None, **{PRESERVE: True}),
    ],
)
def test_ordinary_variants_are_accepted(notes, patch):
    assert notes(patch) == []


@pytest.mark.parametrize(
    ("patch", "text"),
    [
        ({"subresources": None}, "add `subresources: {status: {}}`"),
        ({"additionalPrinterColumns": [{"name": "Ready"}]}, "no column Reason; add"),
        (root(properties=None, **{PRESERVE: True}), f"add `status: {{type: object, {PRESERVE}: true, default"),
        (status(default=None), "add `default: {observedGeneration: -1}`"),
        (status(default={"observedGeneration": 1}), "a new object looks healthy"),
        (status(required=["replicas"]), "the status requires replicas"),
        (status(properties={"observedGeneration": None}), "status.observedGeneration would be dropped"),
        (status(properties={"observedGeneration": {"type": "string"}}), "does not accept every generation"),
        (status(properties={"conditions": None}), "status.conditions would be dropped"),
        (status(properties=["conditions"]), "is malformed"),
        (condition(properties={"message": None}), "declare `message: {type: string}`"),
        (condition(properties={"type": {"enum": ["Ready"]}}), 'excludes "Stalled"'),
        (condition(properties={"status": {"enum": ["True", "False"]}}), 'excludes "Unknown"'),
        (condition(properties={"reason": {"enum": ["Open"]}}), "remove the enum"),
        (condition(required=["severity"]), "requires severity"),
    ],
)
@pytest.mark.full(keep=3)
def test_each_gap_of_a_served_version_has_one_note(notes, patch, text):
    (note,) = notes({}, {**patch, "name": "v2"}, {**patch, "name": "v3", "served": False})
    assert "v2 of the CRD shops.example.com" in note
    assert text in note


def test_an_unknown_crd_is_not_taken_for_a_complete_one(notes):
    assert "could not be checked; pass it with --crds" in notes()[0]


def test_a_handler_that_cannot_set_ready(notes):
    assert "can't set Ready" in notes({}, parameters="spec")[0]


def test_an_update_filter(notes):
    assert "can't reject a new generation" in notes({}, options="on_update=lambda old, new: False")[0]


TYPED = """
import opkit, pydantic

@opkit.schema.rule("self.replicas >= {minimum}")
class Status(pydantic.BaseModel):
    replicas: int = 0
    {field}

@opkit.resource("shops.v1.example.com")
class Shop(opkit.Object):
    status: Status

@opkit.reconcile(Shop, health={health})
def reconcile(conditions): ...
"""


def test_only_a_change_to_the_declared_rule_is_breaking(write, opkit_command):
    def generate(health=True, field="", minimum=0):
        write(handlers=TYPED.format(health=health, field=field, minimum=minimum))
        return opkit_command("generate", "--out", "config")

    assert generate(health=False).exit_code == 0
    assert generate().exit_code == 0
    assert generate(field="url: str").exit_code == 0
    assert "has the new rule `self.replicas >= 10`" in generate(field="url: str", minimum=10).output
