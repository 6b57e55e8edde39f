"""
Test dashboard and alert queries against a Prometheus that scrapes a real operator.

The operator has one healthy object, one that fails, and one that is stuck in deletion.
"""

import json
import re
import urllib.request

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from opkit._endpoints.metrics.families import FAMILIES
from tests.e2e.kube.conftest import CRDS, GROUP, Things, process
from tests.e2e.prometheus import ALERTS, DOCS, JOSDK, program, prometheus, promtool
from tests.support import ROOT
from tests.support.client import Api, eventually
from tests.support.internals import permissive_crd

HANDLERS = f"""
import opkit, prometheus_client

orders = prometheus_client.Counter("shop_orders", "Orders that were seen.")
WEBAPPS = ("{GROUP}", "v1", "webapps")

@opkit.startup()
def configure(settings):
    settings.metrics.client_durations = True

@opkit.reconcile(*WEBAPPS)
async def reconcile(spec, patch):
    orders.inc()
    if spec.get("fails"):
        raise ValueError("no such image")
    patch.status["size"] = spec.get("size")

@opkit.finalizer(*WEBAPPS, name="{GROUP}/release")
async def release(spec):
    if spec.get("stays"):
        raise opkit.TemporaryError("still in use")

@opkit.validate(*WEBAPPS)
def check():
    pass  # some metrics exist only in an operator with webhooks
"""

LABELS = {"namespace": "shop", "pod": "operator-1"}
TARGET = 'job="operator", namespace="shop"'


@pytest.fixture(scope="module")
def scraped(module_kube, tmp_path_factory):
    """Yield the operator's metrics address, and a Prometheus that scrapes it and loads all rules."""
    program("prometheus")
    folder = tmp_path_factory.mktemp("scraped")
    (folder / "handlers.py").write_text(HANDLERS)
    api = Api(module_kube.url, module_kube.token, module_kube.certificate)
    api.post(CRDS, permissive_crd("webapps", "WebApp", GROUP)).ok(201)
    eventually(lambda: api.get(f"/apis/{GROUP}/v1/webapps").status == 200)
    things, log = Things(api, "default", "webapps", "WebApp"), folder / "operator.log"
    # Create a free Lease, because some metrics exist only with leader election.
    lease = {"metadata": {"name": "operator"}, "spec": {}}
    api.post("/apis/coordination.k8s.io/v1/namespaces/default/leases", lease).ok(201)
    options = ("--metrics", "127.0.0.1:0", "--lease", "operator", "--lease-namespace", "default")
    with process(folder / "handlers.py", module_kube.kubeconfig, *options, log=log):
        address = eventually(lambda: re.search(r"Serving metrics at (\S+)\.\n", log.read_text()), 30).group(1)
        with prometheus(folder, address, LABELS, [ALERTS, JOSDK]) as server:
            # Increments before the first scrape do not show up in rates.
            eventually(lambda: server.query("opkit_objects"), 30)
            for name, spec in {"well": {}, "fails": {"fails": True}, "stays": {"stays": True}}.items():
                things.create(name, spec)
            eventually(lambda: "finalizers" in things.get("stays")["metadata"])
            things.delete("stays")
            for size in range(3):
                things.patch("well", {"spec": {"size": size}})
                eventually(lambda size=size: things.get("well").get("status") == {"size": size})
            yield address, server
    api.close()


@pytest.fixture(scope="module")
def text(scraped):
    """Return the operator's `/metrics` response."""
    address, server = scraped
    eventually(lambda: server.query("opkit_objects_terminating == 1"))
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
        return answer.read().decode()


def test_scrape_succeeds(scraped):
    _, server = scraped
    (up,) = server.query("up")
    assert up["value"][1] == "1"


def test_metrics_pass_promtool_check(text):
    promtool("check", "metrics", text=text)


def test_metric_types_labels_and_buckets_match_controller_runtime(text):
    manager = yaml.safe_load((ROOT / "tests/unit/endpoints/metrics/controller_runtime.yaml").read_text())
    compared = set()
    for metric in text_string_to_metric_families(text):
        name = metric.name + ("_total" if metric.type == "counter" else "")
        if (known := manager.get(name)) is None:
            continue
        labels = {label for sample in metric.samples for label in sample.labels} - {"le"}
        assert (name, metric.type, sorted(labels)) == (name, known["type"], known["labels"])
        bounds = dict.fromkeys(sample.labels["le"] for sample in metric.samples if "le" in sample.labels)
        assert (name, " ".join(bounds)) == (name, known.get("buckets", ""))
        compared.add(name)
    # Certificate metrics exist only with TLS.
    assert {name for name in set(manager) & set(FAMILIES) if "certwatcher" not in name} <= compared


def test_builtin_metrics_have_no_created_series(text):
    """They would add one series per label set."""
    assert not [name for name in re.findall(r"^(\w+)_created\b", text, re.MULTILINE) if name != "shop_orders"]


def test_user_metrics_are_scraped(scraped):
    _, server = scraped
    assert eventually(lambda: server.query("shop_orders_total > 0"))


def quantiles(metric):
    """Return the quantile queries that dashboards use."""
    return [
        f"histogram_quantile({share}, sum(rate({metric}_bucket{{{TARGET}}}[5m])) by (instance, name, le))"
        for share in ("0.50", "0.90", "0.99")
    ]


# The queries of kubebuilder's two dashboards (plugin grafana/v1-alpha).
KUBEBUILDER = [
    f"controller_runtime_active_workers{{{TARGET}}}",
    f"sum(rate(controller_runtime_reconcile_total{{{TARGET}}}[5m])) by (instance, pod)",
    f"sum(rate(controller_runtime_reconcile_errors_total{{{TARGET}}}[5m])) by (instance, pod)",
    f"workqueue_depth{{{TARGET}}}",
    *quantiles("workqueue_queue_duration_seconds"),
    f"sum(rate(workqueue_adds_total{{{TARGET}}}[5m])) by (instance, name)",
    f"rate(workqueue_unfinished_work_seconds{{{TARGET}}}[5m])",
    *quantiles("workqueue_work_duration_seconds"),
    f"sum(rate(workqueue_retries_total{{{TARGET}}}[5m])) by (instance, name)",
    f'rate(process_cpu_seconds_total{{{TARGET}, pod="operator-1"}}[5m]) * 100',
    f'process_resident_memory_bytes{{{TARGET}, pod="operator-1"}}',
]

# The queries of the Java Operator SDK's dashboard, which use the recording rules.
JAVA = [
    *(
        f'sum(rate({name}_total{{service_name="josdk"}}[5m])) by (controller_name)'
        for name in (
            "reconciliations_started",
            "reconciliations_success",
            "reconciliations_failure",
            "reconciliations_retries",
        )
    ),
    'sum(rate(events_received_total{service_name="josdk"}[5m])) by (event, action)',
    *(f'sum({name}{{service_name="josdk"}})' for name in ("reconciliations_active", "reconciliations_queue")),
    'custom_resources{service_name="josdk"}',
    "histogram_quantile(0.95, sum(rate(reconciliations_execution_duration_milliseconds_bucket"
    '{service_name="josdk"}[5m])) by (le, controller_name))',
]


def of_our_dashboard():
    """Yield the queries of opkit's dashboard, with its variables substituted."""
    values = {"$namespace": "shop", "$job": "operator", "$controller": ".*", "$__rate_interval": "1m"}
    for panel in json.loads((DOCS / "dashboards/opkit.json").read_text())["panels"]:
        for target in panel.get("targets", ()):
            yield re.sub(r"\$\w+", lambda found: values[found.group()], target["expr"])


def of_alerts():
    """Yield the alert expressions without their thresholds, except those that need replicas or a shared queue."""
    for rule in yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]:
        if not re.search("leader_election|opkit_slots|opkit_backlog_up", rule["expr"]):
            yield from re.sub(r" (==|>|<) [\d.]+", "", rule["expr"]).split("unless")


@pytest.mark.parametrize("expression", [*KUBEBUILDER, *JAVA, *of_our_dashboard(), *of_alerts()])
def test_dashboard_and_alert_queries_return_numbers(scraped, expression):
    _, server = scraped
    assert eventually(lambda: [one for one in server.query(expression) if one["value"][1] != "NaN"], 15)


@pytest.mark.parametrize("label", ["namespace", "job", "pod"])
def test_labels_for_dashboard_variables_exist(scraped, label):
    _, server = scraped
    series = server.query("controller_runtime_reconcile_total")
    assert series and all(one["metric"][label] for one in series)


def test_all_rules_can_be_evaluated(scraped):
    """This includes rules whose series do not exist."""
    _, server = scraped
    eventually(lambda: all(group["lastEvaluation"] > "1" for group in server.get("rules")["groups"]))
    rules = [rule for group in server.get("rules")["groups"] for rule in group["rules"]]
    assert len(rules) > 30
    assert [rule["name"] for rule in rules if rule["health"] != "ok"] == []
