"""Test one operator with an external service, in the styles that authors use for mocks and fakes.

Each test passes without faults. A fault search must pass the correct variant, and fail the one with the bug.
The file is not named `test_*`, because it runs in a pytest session of its own.
"""

import json
import time
import types
import unittest
import uuid
from unittest import mock

import httpx
import prometheus_client
import pydantic
import pytest
import requests
import responses
from helpers import check_records
from manifests import config_map

import opkit
from opkit.testing import CallLog

SITES = "sites.v1.example.com"
URL = "http://dns.invalid"


def bugs(*names):
    return pytest.mark.parametrize("bug", ["correct", *names])


@pytest.fixture
def run(event_injector, bug):
    """Return a function that creates and deletes Sites with a DNS client, and returns the injector."""

    def run(dns, names="a", deletes=True):
        registry = opkit.Registry()

        @opkit.reconcile(SITES, registry=registry)
        def reconcile(name, cluster, patch):
            try:
                cluster.get("configmaps", "zone")
            except opkit.ApiError:
                if bug == "forbidden":
                    dns.delete("zone")
                if bug == "different":
                    dns.create("fallback")
                if bug != "skipped":
                    raise
            else:
                dns.create(name)
            patch.status["ready"] = True

        @(opkit.delete if bug == "lost" else opkit.finalizer)(SITES, registry=registry)
        def release(name):
            dns.delete(name)

        op = event_injector(registry)
        op.add("configmaps", "zone")
        sites = [op.add("sites", name) for name in names]
        op.settle()
        if deletes:
            op.delete(sites[0])
            op.settle()
        return op

    return run


class Dns:
    """Record calls in a list with any name."""

    def __init__(self, name="calls", kind=list):
        kind = opkit.testing.CallLog if name == "calls" else kind
        self.record = vars(self).setdefault(name, kind()).append

    def create(self, name):
        self.record(("create", name))

    def delete(self, name):
        self.record(("delete", name))


def client(create, delete=lambda name: None):
    return types.SimpleNamespace(create=create, delete=delete)


@bugs("lost", "different")
def test_mock_called_once(run):
    run(dns := mock.Mock())
    dns.create.assert_called_once_with("a")
    dns.delete.assert_called_once_with("a")


@bugs("forbidden")
def test_mock_not_called(run):
    run(dns := mock.MagicMock(), deletes=False)
    assert dns.create.call_count == 1 and not dns.delete.called


@bugs("skipped")
def test_mock_order_of_two_objects(run):
    run(dns := mock.Mock(), names="ab", deletes=False)
    assert dns.mock_calls == [mock.call.create("a"), mock.call.create("b")]


@bugs("skipped")
def test_equal_calls_of_two_objects(run):
    notify = mock.Mock()
    run(client(lambda name: notify()), names="ab", deletes=False)
    assert notify.call_count == 2


@bugs("different")
def test_autospec_and_unpacking(run):
    run(dns := mock.create_autospec(Dns, instance=True), deletes=False)
    (call,) = dns.create.call_args_list
    assert call.args == ("a",)


@bugs("skipped")
def test_autospec_of_a_function(run):
    create = mock.create_autospec(lambda name: None)
    run(client(create), deletes=False)
    create.assert_called_once_with("a")
    assert create.call_count == 1


@bugs("lost")
def test_helper_in_another_module(run):
    run(dns := mock.Mock())
    check_records(dns)


@bugs("lost", "different")
def test_nested_helpers_in_this_module(run):
    def check_count(method):
        assert method.call_count == 1

    def check(dns):
        check_count(dns.create)
        check_count(dns.delete)

    run(dns := mock.Mock())
    check(dns)


@bugs("skipped")
def test_arguments_with_a_time(run):
    put = mock.Mock()
    run(client(lambda name: put(name, at=time.time())), deletes=False)
    put.assert_called_once()


@bugs("random")
def test_arguments_with_an_idempotency_key(run, bug):
    put, key = mock.Mock(), uuid.uuid4()
    run(client(lambda name: put(name, key=uuid.uuid4() if bug == "random" else key)), deletes=False)
    put.assert_called_once()


@bugs("lost")
def test_mock_that_is_reset(run):
    dns = mock.Mock()
    op = run(dns, names="ab", deletes=False)
    dns.reset_mock()
    op.delete(("sites", "a"))
    op.settle()
    dns.create.assert_not_called()
    dns.delete.assert_called_once_with("a")


@bugs("skipped")
def test_mock_after_a_missed_change(run):
    dns = mock.Mock()
    op = run(dns, deletes=False)
    for size in (1, 2):
        op.modify(("sites", "a"), {"spec": {"size": size}})
        op.settle()
    assert dns.create.call_count == 3


@bugs("lost", "different")
@responses.activate
def test_responses(run):
    responses.put(f"{URL}/a")
    responses.put(f"{URL}/fallback")
    deletion = responses.delete(f"{URL}/a")
    run(client(lambda name: requests.put(f"{URL}/{name}"), lambda name: requests.delete(f"{URL}/{name}")))
    assert len(responses.calls) == 2 and deletion.call_count == 1
    responses.assert_call_count(f"{URL}/a", 2)


@bugs("lost", "different")
def test_respx(run, respx_mock):
    creation, deletion = respx_mock.put(URL), respx_mock.delete(URL)
    with httpx.Client(base_url=URL, verify=False) as http:
        run(client(lambda name: http.put("", json={"host": name}), lambda name: http.delete("")))
    assert creation.call_count == 1
    assert deletion.called


@bugs("lost", "different")
def test_call_log(run):
    run(dns := Dns("history", CallLog))
    assert dns.history == [("create", "a"), ("delete", "a")]


@bugs("plain")
def test_plain_list(run, bug):
    run(dns := Dns("history", list if bug == "plain" else CallLog))
    assert len(dns.history) == 2


@bugs("lost")
def test_membership_in_a_plain_list(run):
    run(dns := Dns("history"))
    assert ("delete", "a") in dns.history


@bugs("lost", "different")
def test_list_named_calls(run):
    run(dns := Dns())
    count = len(dns.calls)
    assert count == 2


@bugs("skipped")
def test_filtered_copy_named_calls(run):
    run(dns := Dns("history", opkit.testing.CallLog))
    calls = [name for verb, name in dns.history if verb == "create"]
    assert calls == ["a"]


@pytest.mark.parametrize("bug", ["undeclared"])
def test_a_name_declares_no_repeats(run):
    calls = []
    run(client(calls.append), deletes=False)
    assert calls == ["a"]


@bugs("skipped")
def test_the_call_count_of_a_mock(run):
    run(client(spy := mock.Mock()), deletes=False)
    assert spy.call_count == 1


@bugs("duplicate")
def test_duplicate_beside_harmless_differences(run, bug, caplog):
    records, dns = [], Dns()

    def create(name):
        dns.create(name)
        if bug == "duplicate" or name not in records:
            records.append(name)

    op = run(client(create), deletes=False)
    version = op.get("sites", "a").metadata["resourceVersion"]
    assert (len(dns.calls), records, caplog.text, version[-1] < "x") == (1, ["a"], "", True)


@bugs()
def test_logs_output_metrics_and_versions(run, caplog, capsys):
    metrics = prometheus_client.CollectorRegistry()
    counter = prometheus_client.Counter("records", "Records.", registry=metrics)
    op = run(client(lambda name: (print(name), counter.inc())), names="ab")
    for record in caplog.records:
        assert record.levelname not in ("WARNING", "ERROR")
    assert capsys.readouterr().out == "a\nb\n"
    assert metrics.get_sample_value("records_total") == 2
    before = op.get("sites", "b").metadata["resourceVersion"]
    op.advance(60)
    assert op.get("sites", "b").metadata["resourceVersion"] == before


@bugs()
def test_expected_assertion_error(run):
    run(dns := mock.Mock(), deletes=False)
    with pytest.raises(AssertionError):
        dns.delete.assert_called()


@bugs("lost")
def test_unittest_assertions(run):
    run(dns := mock.Mock())
    case = unittest.TestCase()
    case.assertEqual(dns.create.call_count, 1)
    case.assertEqual(dns.delete.call_args_list, [mock.call("a")])


@bugs("stale")
def test_calls_after_a_missed_state(event_injector, bug):
    registry, disks = opkit.Registry(), Dns()

    @opkit.reconcile(SITES, registry=registry)
    def reconcile(name, spec, patch):
        disks.create(name)
        patch.status["keep"] = spec["keep"]

    @opkit.finalizer(SITES, registry=registry)
    def release(name, spec, status):
        if not (status if bug == "stale" else spec)["keep"]:
            disks.wipe(name)

    disks.wipe = mock.Mock()
    op = event_injector(registry)
    site = op.add("sites", "a", spec={"keep": False})
    op.settle()
    op.modify(site, {"spec": {"keep": True}})
    op.settle()
    op.delete(site)
    op.settle()
    disks.wipe.assert_not_called()
    assert len(disks.calls) == 2


@bugs()
def test_other_calls_after_a_missed_state(event_injector, bug):
    registry, cloud, sizes = opkit.Registry(), mock.Mock(), {}

    @opkit.reconcile(SITES, registry=registry)
    def reconcile(name, spec):
        if sizes.get(name) != spec["size"]:
            verb = "resize" if name in sizes else "create"
            getattr(cloud, verb)(name, spec["size"])
            sizes[name] = spec["size"]

    op = event_injector(registry)
    site = op.add("sites", "a", spec={"size": 1})
    op.settle()
    op.modify(site, {"spec": {"size": 2}})
    op.settle()
    cloud.create.assert_called_once_with("a", 1)
    cloud.resize.assert_called_once_with("a", 2)


@bugs("lost")
def test_async_mock_with_uids_and_bodies(event_injector, bug):
    registry, cloud = opkit.Registry(), mock.AsyncMock()

    @opkit.reconcile(SITES, registry=registry)
    async def reconcile(site, uid, annotations, cluster):
        if bug == "lost" and annotations:
            return
        await cluster.patch(SITES, site.name, "default", {"metadata": {"annotations": {"seen": "true"}}})
        await cloud.ensure(uid, site)

    op = event_injector(registry)
    op.add("sites", "a")
    op.add("sites", "b")
    op.settle()
    assert cloud.ensure.await_count == 2


@bugs()
def test_periodic_calls(event_injector, bug):
    registry, poll = opkit.Registry(), mock.Mock()

    @opkit.reconcile(SITES, registry=registry)
    def reconcile(name, cluster):
        cluster.list("configmaps")
        poll(name)
        return opkit.success(requeue_after=10)

    op = event_injector(registry)
    op.add("sites", "a")
    op.drain()
    op.advance(30)
    assert poll.call_count == 4


@bugs("postponed")
def test_order_of_one_handlers_calls(event_injector, bug):
    registry, database = opkit.Registry(), mock.Mock()

    @opkit.reconcile(SITES, registry=registry)
    def reconcile(cluster, patch):
        try:
            cluster.list("configmaps")
            database.back_up()
        except opkit.ApiError:
            if bug == "postponed":
                database.upgrade()
            raise
        database.upgrade()
        patch.status["ready"] = True

    op = event_injector(registry)
    op.add("sites", "a")
    op.settle()
    assert database.mock_calls == [mock.call.back_up(), mock.call.upgrade()]


@bugs()
@pytest.mark.parametrize("part", ["typed", "metadata", "json"])
def test_a_stored_object_as_an_argument(event_injector, bug, part):
    registry, publish = opkit.Registry(), mock.Mock()

    class Spec(pydantic.BaseModel):
        size: int = 0

    @opkit.resource(SITES, registry=registry)
    class Site(opkit.Object):
        spec: Spec

    @opkit.reconcile(Site, registry=registry)
    def reconcile(site, body, cluster):
        publish({"typed": site, "metadata": body.metadata, "json": json.dumps(body)}[part])
        cluster.patch(SITES, body.name, "default", {"metadata": {"annotations": {"seen": "true"}}})

    op = event_injector(registry)
    op.add("sites", "a", spec={})
    op.settle()
    publish.assert_called_once()


@bugs("key")
@responses.activate
def test_random_headers_and_boundaries(run, bug):
    responses.post(URL)
    header = "Idempotency-Key" if bug == "key" else "X-Request-ID"
    run(client(lambda name: requests.post(URL, files={"zone": name}, headers={header: uuid.uuid4().hex})))
    assert len(responses.calls) == 1


@bugs("skipped")
def test_spy(run, mocker):
    dns = Dns("history")
    spy = mocker.spy(dns, "create")
    run(dns, deletes=False)
    assert spy.call_count == len(spy.spy_return_list) == 1


def check_size(op, size):
    data = op.get("configmaps", "a")["data"]
    assert data == {"size": size}


@bugs("edge")
def test_helper_that_fails_while_the_operator_is_down(event_injector, bug):
    registry = opkit.Registry()

    @opkit.reconcile(SITES, registry=registry)
    def reconcile(name, spec, status, cluster, patch):
        cluster.apply(config_map(name, size=spec["size"] if status or bug == "correct" else "1"))
        patch.status["created"] = True

    op = event_injector(registry)
    site = op.add("sites", "a", spec={"size": "1"})
    op.settle()
    check_size(op, "1")
    with pytest.raises(opkit.NotFound):
        op.get("configmaps", "b")
    op.modify(site, {"spec": {"size": "2"}})
    op.settle()
    check_size(op, "2")
