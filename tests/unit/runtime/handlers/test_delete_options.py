"""Test the grace period and the resource version of `cluster.delete`."""

import datetime

import pytest

import opkit
from opkit._apiserver import store


@pytest.fixture
def run(event_injector, registry):
    """Return a function that reconciles one object, beside the ConfigMap `c`."""

    def start(handler):
        opkit.reconcile("apps.v1.example.com", registry=registry)(handler)
        op = event_injector(registry)
        op.add("configmaps", "c")
        op.add("apps", "a")
        op.drain()
        return op

    return start


@pytest.mark.parametrize("missing_ok", [False, True])
def test_only_the_given_version_is_deleted(run, missing_ok):
    def reconcile(cluster):
        old = cluster.get("configmaps", "c").metadata["resourceVersion"]
        new = cluster.patch("configmaps", "c", None, {"data": {"a": "b"}}).metadata["resourceVersion"]
        with pytest.raises(opkit.Conflict):
            cluster.delete("configmaps", "c", resource_version=old, missing_ok=missing_ok)
        cluster.delete("configmaps", "c", resource_version=new)
        cluster.delete("configmaps", "c", resource_version=new, missing_ok=True)

    op = run(reconcile)
    assert (op.calls()[0].error, op.list("configmaps")) == (None, [])


@pytest.mark.parametrize(("given", "sent"), [(None, None), (0, 0), (0.2, 1), (datetime.timedelta(minutes=1), 60)])
def test_the_server_gets_the_grace_period_in_whole_seconds(run, mocker, given, sent):
    delete = mocker.spy(store, "delete")
    run(lambda cluster: cluster.delete("configmaps", "c", grace_period=given))
    assert delete.call_args.args[-1].as_json().get("gracePeriodSeconds") == sent


@pytest.mark.parametrize(
    ("option", "value"),
    [("grace_period", -1), ("grace_period", "5"), ("resource_version", ""), ("resource_version", 5)],
)
def test_a_bad_option_deletes_nothing(run, option, value):
    op = run(lambda cluster: cluster.delete("configmaps", "c", **{option: value}))
    assert f"cluster.delete(): {option}" in str(op.calls()[0].error)
    assert op.exists("configmaps", "c")
