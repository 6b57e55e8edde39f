"""Test that `opkit generate` reports each CRD change after which the server prunes or rejects stored data."""

import pytest

from opkit._generate.crds.breaking import breaking_changes
from tests.support.client import GROUP, JSON_PATCH, eventually, unique
from tests.support.sizes import exhaustive, seeds

from . import definitions
from .conftest import Collection
from .upgrades import Upgrade, is_kept

pytestmark = pytest.mark.rule("18.7")


@pytest.mark.kube_version(">=1.30")
@pytest.mark.parametrize("version", ["v1", "v2"], ids=["same version", "new storage version"])
@pytest.mark.parametrize("seed", exhaustive(seeds(8), keep=slice(2)))
@pytest.mark.full(keep=1)
def test_harmful_change_of_a_random_model_is_reported(api, namespace, seed, version):
    outcomes = Upgrade(api, namespace, f"{seed} {version}", 60, version=version).run().values()
    assert [one for one in outcomes if one.harm and not one.reports] == []
    harmful = sum(bool(one.harm) for one in outcomes)
    false_alarms = sum(bool(one.reports) and not one.harm for one in outcomes)
    silent = sum(not one.reports for one in outcomes)
    # Neither a search that finds nothing nor a check that reports everything may pass.
    assert harmful >= 10 and silent > false_alarms


def upgraded(api, namespace, old, new, **fields):
    """Store an object under the version `old`, and replace that with `new`. Return the collection and the report."""
    plural = unique("up").replace("-", "x")
    kind = plural.capitalize()
    before, after = (definitions.definition(plural, kind, version) for version in (old, new))
    # The default shows when the server has loaded the new CRD.
    after["spec"]["versions"] = [with_properties(new, loaded={"type": "boolean", "default": True})]
    things = Collection(api, plural, kind, namespace)
    api.post(definitions.CRDS, before).ok(201)
    eventually(lambda: api.post(things.path, things.body("stored", **fields)).status == 201)
    replace = [{"op": "replace", "path": "/spec", "value": after["spec"]}]
    api.patch(f"{definitions.CRDS}/{plural}.{GROUP}", replace, type=JSON_PATCH).ok(200)
    eventually(lambda: things.get("stored").get("loaded"))
    return things, list(breaking_changes(before, after))


def with_properties(version, **properties):
    schema = version["schema"]["openAPIV3Schema"]
    return {**version, "schema": {"openAPIV3Schema": {**schema, "properties": schema["properties"] | properties}}}


def spec_with(**properties):
    return {"type": "object", "properties": properties}


PLAIN = definitions.version("v1", spec_with(replicas={"type": "integer"}), status=False)
OPEN = {**PLAIN, "schema": {"openAPIV3Schema": {**definitions.SPEC, **PLAIN["schema"]["openAPIV3Schema"]}}}


@pytest.mark.parametrize(
    ("old", "new", "fields", "expected_text"),
    [
        (OPEN, PLAIN, {"extra": 1}, "the object no longer keeps unknown fields"),
        (PLAIN, with_properties(PLAIN, status=spec_with()), {"status": {"id": 1}}, "status no longer keeps unknown"),
        (PLAIN, {**PLAIN, "subresources": {"status": {}}}, {"status": {"id": 1}}, "status is now a subresource"),
        (
            PLAIN,
            {**PLAIN, "subresources": {"scale": definitions.SCALE}},
            {"spec": {"replicas": -1}},
            "spec.replicas must now be an integer from 0",
        ),
    ],
    ids=["root", "status", "status subresource", "scale subresource"],
)
def test_harmful_change_outside_the_spec_is_reported(api, namespace, old, new, fields, expected_text):
    things, report = upgraded(api, namespace, old, new, **fields)
    restored = api.post(things.path, things.body("restored", **fields))
    assert restored.status == 422 or not is_kept(fields, restored.ok(201))
    assert any(line.startswith(f"v1: {expected_text}") for line in report), report


@pytest.mark.kube_version(">=1.30")
@pytest.mark.parametrize("schema", [{"type": "number"}, {"type": "string", "format": "byte"}])
def test_stored_value_that_a_rule_cannot_read_does_not_block_other_fields(api, namespace, schema):
    rules = {"x-kubernetes-validations": [{"rule": "self.size > 0"}]}
    old = definitions.version("v1", spec_with(a={"type": "string"}, size={"type": "integer"}))
    new = definitions.version("v1", spec_with(a=schema, size={"type": "integer"}) | rules)
    things, _ = upgraded(api, namespace, old, new, spec={"a": "x", "size": 1})
    assert things.patch("stored", {"spec": {"size": 2}})["spec"] == {"a": "x", "size": 2}
    api.patch(things.at("stored"), {"spec": {"size": 0}}).refused(422)


@pytest.mark.kube_version(">=1.30")
def test_stored_items_of_another_type_can_be_replaced_in_a_keyed_list(api, namespace):
    item = spec_with(name={"type": "string", "default": "a"}) | {"x-kubernetes-validations": [{"rule": "true"}]}
    keyed = {"type": "array", "items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    old = definitions.version("v1", spec_with(a={"type": "array", "items": {"type": "integer"}}))
    things, _ = upgraded(api, namespace, old, definitions.version("v1", spec_with(a=keyed)), spec={"a": [1]})
    assert things.patch("stored", {"spec": {"a": [{"name": "b"}]}})["spec"] == {"a": [{"name": "b"}]}
