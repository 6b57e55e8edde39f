"""Report the paths in the `ignore` of `check_schema` and `check_converges` that match nothing."""

import pytest

from .schema_check.operators import FLAG, TEXT, config_map, fields, shop, start

pytestmark = pytest.mark.filterwarnings("error")


async def reconcile(name, spec, cluster):
    await cluster.sync([config_map(name, **({"certificate": "a"} if spec.get("tls") else {}))])


def check_schema(op, ignore):
    return op.check_schema(shop(), ignore=ignore, allow="collision")


def check_converges(op, ignore):
    op.add(shop(tls=True))
    op.check_converges(ignore=ignore)


@pytest.mark.parametrize("check", [check_schema, check_converges])
def test_an_unused_path_is_an_error(event_injector, check):
    op = start(event_injector, fields(tls=FLAG), reconcile)
    with pytest.raises(ValueError, match=r"'data\.cert' in ignore .* is 'data\.certificate'"):
        check(op, "data.cert")


@pytest.mark.parametrize("check", [check_schema, check_converges])
@pytest.mark.full
def test_a_childs_field_and_its_parent_are_used(event_injector, check):
    op = start(event_injector, fields(tls=FLAG), reconcile)
    check(op, ["data", "data.certificate", "metadata.uid"])


@pytest.mark.full
def test_a_field_that_only_the_schema_has_is_used(event_injector):
    labels = {"type": "object", "additionalProperties": TEXT}
    schema = fields(labels=labels, hosts={"type": "array", "items": fields(tls=FLAG)})
    op = start(event_injector, schema, reconcile)
    check_schema(op, ["spec.labels.example.com/team", "spec.hosts[0].tls", "spec.hosts.tls", "status"])
