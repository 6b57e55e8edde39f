"""Run the handlers for several accounts from the reference on external services."""

import re

import pytest

import opkit
from tests.support import ROOT
from tests.unit.runtime.external.support import Service

PAGE = (ROOT / "docs/reference/external-services.md").read_text()
SOURCE = re.search(r"## Several accounts\n.*?```python\n(.*?)```", PAGE, re.DOTALL)[1]


class Account(Service):
    async def delete(self, bucket_id):
        self.tokens.pop(bucket_id, None)


@pytest.mark.parametrize("loses_response", [False, True])
def test_a_changed_provider_neither_leaks_a_bucket_nor_deletes_another(event_injector, loses_response):
    accounts = {"first": Account(), "second": Account()}
    accounts["first"].faults = [(TimeoutError(), True)] if loses_response else []
    accounts["second"].create("foreign")
    with opkit.Registry().as_default() as registry:
        exec(compile(SOURCE, "<guide>", "exec"), {"opkit": opkit, "Storage": lambda secret: accounts[secret.name]})
    op = event_injector(registry)
    for name in accounts:
        op.add("secrets", name)
        op.add("providerconfigs", name, spec={"credentials": {"namespace": "default", "name": name}})
    bucket = op.add("buckets", "photos", spec={"provider": "first"})
    op.drain()
    op.modify(bucket, {"spec": {"provider": "second"}})
    op.delete(("providerconfigs", "first"))
    op.advance(200)
    assert "set spec.provider back to first" in str(op.calls()[-1].error)
    op.delete(bucket)
    op.advance(200)
    assert not op.exists(bucket)
    assert (accounts["first"].created, accounts["first"].tokens) == (1, {})
    assert accounts["second"].tokens == {"r1": "foreign"}
