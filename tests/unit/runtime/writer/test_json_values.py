"""Test that an aware datetime is stored as a timestamp, and that a value that is not JSON is named by its field."""

import datetime
import decimal

import pytest

import opkit
from opkit.testing import WebhookFailed
from tests.unit.runtime.conftest import WEBAPPS, nothing

pytestmark = pytest.mark.rule("7.3")

NOON = datetime.datetime(2030, 1, 1, 14, tzinfo=datetime.timezone(datetime.timedelta(hours=2)))

# A value, and how the error continues after the path of its field.
NOT_JSON = {
    "set": ({"swordfish"}, ""),
    "bytes": (b"swordfish", ""),
    "decimal": (decimal.Decimal(1), ""),
    "nan": (float("nan"), ""),
    "infinity": ([1, float("-inf")], "[1]"),
    "naive": (NOON.replace(tzinfo=None), ""),
    "key": ({("swordfish",): 1}, ""),
    "in a list": ([{"a": 1}, {"at": NOON.date()}], "[1].at"),
}


@pytest.mark.parametrize(("value", "rest"), NOT_JSON.values(), ids=NOT_JSON)
def test_a_patch_names_the_field_and_stores_the_others(webapps, value, rest, caplog):
    op = webapps(lambda patch: patch.status.update(snapshot="s1", backup={"bad": value}), error_condition="Ready")
    app = op.add("webapps", "a")
    op.drain()
    status = op.get(app).status
    assert status["snapshot"] == "s1" and "backup" not in status
    assert f"status.backup.bad{rest}: " in status["conditions"][0]["message"]
    assert "swordfish" not in caplog.text


@pytest.mark.parametrize("verb", ["create", "apply", "sync", "patch"])
@pytest.mark.parametrize(("value", "rest"), NOT_JSON.values(), ids=NOT_JSON)
@pytest.mark.full(keep=8)
def test_a_request_names_the_field_without_its_value(webapps, verb, value, rest, caplog):
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": {"password": value}}
    arguments = {"sync": ([secret],), "patch": ("secrets", "db", "default", secret)}.get(verb, (secret,))

    async def reconcile(cluster):
        await getattr(cluster, verb)(*arguments)

    op = webapps(reconcile, owns=["secrets"])
    if verb == "patch":
        op.add("secrets", "db")
    op.add("webapps", "a")
    op.drain()
    assert f"data.password{rest} of Secret " in caplog.text
    assert "data.password" in str(op.calls()[0].error)
    assert "swordfish" not in caplog.text


def test_a_mutating_webhook_names_the_field(registry, webapps):
    opkit.mutate(*WEBAPPS, registry=registry)(lambda patch: patch.spec.update(zones={"a"}))
    with pytest.raises(WebhookFailed, match=r"spec\.zones: Object of type set"):
        webapps(nothing).add("webapps", "a")


def test_an_aware_datetime_is_stored_in_utc_and_only_once(webapps):
    async def reconcile(patch, cluster):
        patch.status.update(at=NOON, history=[{"at": NOON.replace(microsecond=500)}])
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"at": NOON}}])

    op = webapps(reconcile, owns=["configmaps"])
    app = op.add("webapps", "a")
    op.settle()
    assert op.get(app).status == {"at": "2030-01-01T12:00:00Z", "history": [{"at": "2030-01-01T12:00:00.000500Z"}]}
    assert op.get("configmaps", "a")["data"] == {"at": "2030-01-01T12:00:00Z"}
    writes = len(op.writes())
    op.trigger(app)
    op.settle()
    assert len(op.writes()) == writes and op.calls()[-1].outcome == "success"
