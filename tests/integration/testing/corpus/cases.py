"""Test each operator of the corpus without faults, as its author would.

Every test passes for both variants. A fault search must fail each seeded variant, and no other test.
The file is not named `test_*`, because it runs in a pytest session of its own.
"""

import fake_iam
import pytest
from manifests import deployment, pod


class FakeDns:
    def __init__(self):
        self.records = {}

    def put(self, host, owner):
        self.records[host] = owner

    def remove(self, host):
        self.records.pop(host, None)

    def hosts(self, owner):
        return [host for host, its_owner in self.records.items() if its_owner == owner]


class FakeCloud:
    def __init__(self):
        self.machines = {}
        self.keys = {}

    def rent(self, key):
        if key is None or key not in self.keys:
            self.keys[key] = f"machine-{len(self.machines) + 1}"
            self.machines[self.keys[key]] = None
        return self.keys[key]

    def resize(self, machine, size):
        self.machines[machine] = size


class FakeAlerts:
    def __init__(self):
        self.muted = set()

    def mute(self, name):
        self.muted.add(name)

    def unmute(self, name):
        self.muted.discard(name)


@pytest.fixture(params=["seeded", "correct"])
def variant(request, monkeypatch):
    monkeypatch.setenv("CORPUS_VARIANT", request.param)
    return request.param


@pytest.fixture
def dns():
    return FakeDns()


@pytest.fixture
def cloud():
    return FakeCloud()


@pytest.fixture
def alerts():
    return FakeAlerts()


@pytest.fixture
def iam(monkeypatch):
    monkeypatch.setattr(fake_iam, "keys", {})
    return fake_iam


def image_of(workload):
    return workload.spec["template"]["spec"]["containers"][0]["image"]


@pytest.mark.opkit_faults(ignore=["data.password"])
def test_intermediate_credentials(event_injector, variant):
    op = event_injector("intermediate_credentials.py")
    database = op.add("databases", "orders", spec={"version": 16})
    op.drain()
    assert op.get(database).status["phase"] == "Ready"
    assert op.get("configmaps", "orders")["data"] == {"host": "orders.default.svc"}
    op.modify(database, {"spec": {"version": 17}})
    op.drain()
    assert op.exists("secrets", "orders")


def test_intermediate_rollout(event_injector, variant):
    op = event_injector("intermediate_rollout.py")
    op.add("deployments", "edge", spec=deployment("edge", "proxy:1")["spec"])
    proxy = op.add("proxies", "edge", spec={"upstream": "blue"})
    op.settle()
    op.modify(proxy, {"spec": {"upstream": "green"}})
    op.settle()
    assert op.get("configmaps", "edge")["data"] == {"upstream": "green"}


def test_intermediate_observed_generation(event_injector, variant):
    op = event_injector("intermediate_observed_generation.py")
    worker = op.add("workers", "mail", spec={"image": "mail:1"})
    op.drain()
    assert op.get(worker).status["observedGeneration"] == 1
    op.modify(worker, {"spec": {"replicas": 3}})
    op.drain()
    assert op.get(worker).status["observedGeneration"] == 2


def test_intermediate_finally(event_injector, variant):
    op = event_injector("intermediate_finally.py")
    op.add("deployments", "api", spec=deployment("api", "api:1")["spec"])
    op.add("upgrades", "api", spec={"image": "api:2"})
    op.settle()
    assert image_of(op.get("deployments", "api")) == "api:2"


def test_intermediate_memo(event_injector, variant):
    op = event_injector("intermediate_memo.py")
    op.add("configmaps", "blog-legacy", data={"theme": "dark"})
    op.add("sites", "blog", spec={})
    op.drain()
    assert op.get("configmaps", "blog")["data"] == {"theme": "dark"}
    assert not op.exists("configmaps", "blog-legacy")


def test_intermediate_kopf_create(event_injector, variant):
    op = event_injector("intermediate_kopf_create.py")
    op.add("caches", "pages", spec={"memory": "64Mi"})
    op.settle()
    assert op.exists("deployments", "pages")
    op.add("caches", "images", spec={"memory": "1Gi"})
    op.settle()
    assert [child.name for child in op.list("deployments")] == ["images", "pages"]


def test_unobserved_delete_handler(event_injector, variant, dns, mocker):
    op = event_injector("unobserved_delete_handler.py")
    mocker.patch("unobserved_delete_handler.dns", dns)
    record = op.add("endpointrecords", "shop", spec={"host": "shop.example.com"})
    op.settle()
    assert list(dns.records) == ["shop.example.com"]
    op.delete(record)
    op.settle()
    assert not op.exists(record)
    assert not dns.records


def test_unobserved_global(event_injector, variant, dns, monkeypatch):
    op = event_injector("unobserved_global.py")
    monkeypatch.setattr("unobserved_global.dns", dns)
    route = op.add("routes", "shop", spec={"host": "old.example.com"})
    op.drain()
    assert op.get(route).status["host"] == "old.example.com"
    op.modify(route, {"spec": {"host": "new.example.com"}})
    op.drain()
    assert list(dns.records) == ["new.example.com"]


def test_unobserved_recreated_source(event_injector, variant):
    op = event_injector("unobserved_recreated_source.py")
    source = op.add("configmaps", "roots", data={"issuer": "first"}, immutable=True)
    op.add("mirrors", "trust", spec={"source": "roots"})
    op.settle()
    assert op.get("configmaps", "trust")["data"] == {"issuer": "first"}
    op.delete(source)
    op.settle()
    op.add("configmaps", "roots", data={"issuer": "second"}, immutable=True)
    op.settle()
    assert op.get("configmaps", "trust")["data"] == {"issuer": "second"}


def test_unobserved_scale_down(event_injector, variant):
    op = event_injector("unobserved_scale_down.py")
    ring = op.add("rings", "kv", spec={"members": 3})
    op.drain()
    assert len(op.list("pods")) == 3
    for members in (2, 1):
        op.modify(ring, {"spec": {"members": members}})
        op.drain()
    assert op.get(ring).status["members"] == 1


def test_unobserved_pod_phase(event_injector, variant):
    op = event_injector("unobserved_pod_phase.py")
    task = op.add("tasks", "report", spec={"image": "report:1"})
    op.advance(5)
    op.modify_status(("pods", "report"), {"phase": "Running"})
    op.advance(30)
    op.modify_status(("pods", "report"), {"phase": "Succeeded"})
    op.advance(5)
    assert op.get(task).status["phase"] == "Complete"


def test_unobserved_transient_phase(event_injector, variant):
    op = event_injector("unobserved_transient_phase.py")
    task = op.add("tasks", "report", spec={"phase": "Queued"})
    op.drain()
    for phase in ("Running", "Done"):
        op.modify(task, {"spec": {"phase": phase}})
        op.drain()


def test_unobserved_first_generation(event_injector, variant):
    op = event_injector("unobserved_first_generation.py")
    shop = op.add("shops", "books", spec={"color": "blue"})
    op.drain()
    op.modify(shop, {"spec": {"color": "green"}})
    op.drain()
    assert op.exists("secrets", "books")


def test_unobserved_last_replica(event_injector, variant):
    op = event_injector("unobserved_last_replica.py")
    ring = op.add("rings", "kv", spec={"members": 2})
    op.drain()
    for members in (3, 4):
        op.modify(ring, {"spec": {"members": members}})
        op.drain()
    assert op.get(ring).status["members"] == 4


def test_unobserved_kopf_update(event_injector, variant):
    op = event_injector("unobserved_kopf_update.py")
    shop = op.add("shops", "books", spec={"image": "shop:1"})
    op.settle()
    op.modify(shop, {"spec": {"suspended": True}})
    op.settle()
    assert op.get("deployments", "books").spec["replicas"] == 0


def test_stale_snapshot(event_injector, variant):
    op = event_injector("stale_snapshot.py")
    settings = op.add("configmaps", "settings", data={"color": "blue"})
    op.drain()
    op.modify(settings, {"data": {"color": "green"}})
    op.add("releases", "spring", spec={"source": "settings"})
    op.drain()
    assert op.get("configmaps", "spring")["immutable"]


def test_stale_terminal_phase(event_injector, variant):
    op = event_injector("stale_terminal_phase.py")
    op.add("secrets", "source", stringData={"user": "reader"})
    customers = op.add("imports", "customers", spec={"secretName": "source"})
    op.settle()
    assert op.get(customers).status["phase"] == "Started"


def test_stale_in_use(event_injector, variant):
    op = event_injector("stale_in_use.py")
    dataset = op.add("datasets", "clicks", spec={})
    op.settle()
    assert op.get(dataset).status["readers"] == 0
    op.add("pods", "trainer", labels={"dataset": "clicks"}, spec=pod("trainer", "trainer:1")["spec"])
    op.settle()
    op.modify(dataset, {"spec": {"retired": True}})
    op.settle()
    assert op.get(dataset).status["readers"] == 1


def test_stale_primary(event_injector, variant):
    op = event_injector("stale_primary.py")
    builder = op.add("pods", "builder", spec=pod("builder", "builder:1")["spec"])
    build = op.add("builds", "nightly", spec={"podName": "builder"})
    op.drain()
    op.modify(build, {"spec": {"keepPod": True}})
    op.modify_status(builder, {"phase": "Succeeded"})
    op.drain()
    assert op.exists(builder)


def test_stale_kopf_index(event_injector, variant):
    op = event_injector("stale_kopf_index.py")
    prices = op.add("configmaps", "prices", data={"tea": "3"})
    op.settle()
    op.modify(prices, {"data": {"tea": "4"}})
    op.settle()
    order = op.add("orders", "first", spec={"item": "tea"})
    op.settle()
    assert op.get(order).annotations["example.com/price"] == "4"


def test_swallowed_write(event_injector, variant):
    op = event_injector("swallowed_write.py")
    tenant = op.add("tenants", "sales", spec={"pods": 10})
    op.drain()
    assert op.get(tenant).status["conditions"][0]["status"] == "True"
    op.modify(tenant, {"spec": {"pods": 20}})
    op.drain()
    assert op.get("configmaps", "sales")["data"] == {"pods": "20"}


@pytest.mark.opkit_faults(ignore=["data.password"])
def test_swallowed_read(event_injector, variant):
    op = event_injector("swallowed_read.py")
    broker = op.add("brokers", "mq", spec={"replicas": 1})
    op.drain()
    password = op.get("secrets", "mq")["data"]["password"]
    op.modify(broker, {"spec": {"replicas": 3}})
    op.drain()
    assert op.get("deployments", "mq").spec["replicas"] == 3
    assert op.get("secrets", "mq")["data"]["password"] == password


def test_swallowed_conflict(event_injector, variant):
    op = event_injector("swallowed_conflict.py")
    op.add("configmaps", "peers")
    east = op.add("peers", "east", spec={"address": "east.example.com"})
    op.settle()
    assert op.get(east).status["registered"]
    west = op.add("peers", "west", spec={"address": "west.example.com"})
    op.settle()
    assert op.get(west).status["registered"]


def test_swallowed_generate_name(event_injector, variant):
    op = event_injector("swallowed_generate_name.py")
    backup = op.add("backups", "monday", spec={"keepDays": 7})
    op.settle()
    op.modify(backup, {"spec": {"keepDays": 30}})
    op.settle()
    assert op.exists("jobs", op.get(backup).status["job"])


def test_swallowed_cleanup(event_injector, variant):
    op = event_injector("swallowed_cleanup.py")
    op.add("namespaces", "monitoring")
    dashboard = op.add("dashboards", "latency", spec={"title": "Latency"})
    op.settle()
    assert op.get("configmaps", "default-latency", "monitoring")["data"] == {"title": "Latency"}
    op.delete(dashboard)
    op.settle()
    assert not op.exists(dashboard)


def test_external_duplicate(event_injector, variant, cloud, mocker):
    op = event_injector("external_duplicate.py")
    mocker.patch("external_duplicate.cloud", cloud)
    server = op.add("servers", "web", spec={"size": "small"})
    op.drain()
    op.modify(server, {"spec": {"size": "large"}})
    op.drain()
    assert cloud.machines == {op.get(server).status["machine"]: "large"}


def test_external_rotation(event_injector, variant, iam):
    op = event_injector("external_rotation.py")
    account = op.add("accounts", "ci", spec={"revision": 1})
    op.advance(60)
    assert iam.list_keys("ci") == ["ci-1"]
    op.modify(account, {"spec": {"revision": 2}})
    op.advance(60)
    assert iam.list_keys("ci") == ["ci-2"]


def test_external_finally(event_injector, variant, alerts, monkeypatch):
    op = event_injector("external_finally.py")
    monkeypatch.setattr("external_finally.alerts", alerts)
    gateway = op.add("gateways", "public", spec={"image": "gateway:1"})
    op.settle()
    op.modify(gateway, {"spec": {"image": "gateway:2"}})
    op.settle()
    assert image_of(op.get("deployments", "public")) == "gateway:2"
    assert not alerts.muted


def test_external_kopf_charge(event_injector, variant, mocker):
    op = event_injector("external_kopf_charge.py")
    charge = mocker.patch("external_kopf_charge.charge")
    basic = op.add("subscriptions", "basic", spec={"amount": 5})
    op.settle()
    assert op.get(basic).annotations["example.com/paid"] == "true"
    op.add("subscriptions", "premium", spec={"amount": 20})
    op.settle()
    # The provider charges once for each key.
    charged = {call.kwargs["key"]: call.args[0] for call in charge.call_args_list}
    assert sum(charged.values()) == 25


def test_prevented_own_write(event_injector):
    op = event_injector("prevented_own_write.py")
    pool = op.add("pools", "ci", spec={"size": 1})
    op.drain()
    assert len(op.list("pods")) == 1
    op.modify(pool, {"spec": {"size": 3}})
    op.drain()
    assert len(op.list("pods")) == op.get(pool).status["size"] == 3


def test_prevented_restart(event_injector):
    op = event_injector("prevented_restart.py")
    store = op.add("stores", "kv", spec={"shards": 1, "version": 1})
    op.settle()
    op.modify(store, {"spec": {"shards": 2}})
    op.settle()
    claim = op.get("persistentvolumeclaims", "kv-1")
    op.modify(store, {"spec": {"version": 2}})
    op.settle()
    assert op.get(store).status["version"] == 2
    assert op.get("persistentvolumeclaims", "kv-1").uid == claim.uid


def test_prevented_recreated(event_injector):
    op = event_injector("prevented_recreated.py")
    first = op.add("sandboxes", "demo", spec={"report": "first-report"})
    op.drain()
    op.delete(first)
    second = op.add("sandboxes", "demo", spec={"report": "second-report"})
    op.add("configmaps", "first-report", data={"result": "passed"})
    op.advance(10)
    assert op.exists(second)


def test_prevented_prune(event_injector):
    op = event_injector("prevented_prune.py")
    branch = op.add("configmaps", "redesign", data={"state": "open"})
    preview = op.add("previews", "redesign", spec={"branch": "redesign"})
    op.settle()
    running = op.get("deployments", "redesign")
    op.modify(preview, {"spec": {"pinned": True}})
    op.modify(branch, {"data": {"state": "closed"}})
    op.settle()
    assert op.get("deployments", "redesign").uid == running.uid
