"""Test that kube-apiserver accepts the statuses that `make_ready` and `make_failed` write."""

import pytest

import opkit
from tests.support.client import JSON_PATCH
from tests.support.status_cases import CASES, play

pytestmark = pytest.mark.kube_version("==1.37")


async def reconcile():
    """Do nothing, because the injector only needs some handler."""


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
@pytest.mark.full(keep=8)
def test_real_server_stores_the_same_status(api, namespace, event_injector, registry, case):
    opkit.reconcile("example.com", "v1", "things", registry=registry)(reconcile)
    op = event_injector(registry)
    handle = op.add(case.plural, "x", spec=case.spec)
    resource = handle.resource
    path = f"/{'apis' if resource.group else 'api'}/{resource.api_version}/namespaces/{namespace}/{case.plural}"
    api.post(path, {"metadata": {"name": "x"}, "spec": case.spec}).ok(201)
    for step in case.steps:
        op.advance(10)
        play(op, handle, step)
        if isinstance(step, str):
            status = op.get(handle)["status"]
            patch = [{"op": "replace", "path": "/status", "value": status}]
            stored = api.patch(f"{path}/x/status", patch, type=JSON_PATCH, fieldValidation="Strict").ok(200)
            assert stored["status"] == status
        else:
            api.patch(f"{path}/x/status" if "status" in step else f"{path}/x", step).ok(200)
