"""
Prometheus scrapes an operator beside a real API server: dashboards and alerts find what they ask for.

The operator has something of everything to do: an object that is well, one that fails, and one stuck in deletion.
"""

import json
import re
import urllib.request

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from opkit._endpoints.metrics.families import FAMILIES
from opkit.testing._crds import permissive
from tests.e2e.kube.conftest import CRDS, GROUP, Things, process
from tests.e2e.prometheus import ALERTS, DOCS, JOSDK, program, prometheus, promtool
from tests.support import ROOT
from tests.support.client import Api, eventually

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
"""

LABELS = {"namespace": "shop", "pod": "operator-1"}
TARGET = 'job="operator", namespace="shop"'


@pytest.fixture(scope="module")
def scraped(module_kube, tmp_path_factory):
    """The address of a running operator, and the Prometheus that scrapes it and knows all rules."""
    program("prometheus")
    folder = tmp_path_factory.mktemp("scraped")
    (folder / "handlers.py").write_text(HANDLERS)
    api = Api(module_kube.url, module_kube.token, module_kube.certificate)
    api.post(CRDS, permissive("webapps", "WebApp", GROUP)).ok(201)
    eventually(lambda: api.get(f"/apis/{GROUP}/v1/webapps").status == 200)
    things, log = Things(api, "default", "webapps", "WebApp"), folder / "operator.log"
    # A Lease that is free: some of the metrics are only there where replicas take turns.
    lease = {"metadata": {"name": "operator"}, "spec": {}}
    api.post("/apis/coordination.k8s.io/v1/namespaces/default/leases", lease).ok(201)
    options = ("--metrics", "127.0.0.1:0", "--lease", "operator", "--lease-namespace", "default")
    with process(folder / "handlers.py", module_kube.kubeconfig, *options, log=log):
        address = eventually(lambda: re.search(r"Serving metrics at (\S+)\.\n", log.read_text()), 30).group(1)
        with prometheus(folder, address, LABELS, [ALERTS, JOSDK]) as server:
            # What happens before the first scrape is no increase.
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
    """The metrics as the operator writes them."""
    address, server = scraped
    eventually(lambda: server.query("opkit_objects_terminating == 1"))
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
        return answer.read().decode()


def test_the_operator_is_up(scraped):
    """Prometheus takes all that it says."""
    _, server = scraped
    (up,) = server.query("up")
    assert up["value"][1] == "1"


def test_promtool_finds_no_fault(text):
    """Neither in the format nor in the names."""
    promtool("check", "metrics", text=text)


def test_metrics_are_as_in_controller_runtime(text):
    """Each that both have: its type, its labels and the spelling of its buckets."""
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
    # Certificates are only there with TLS.
    assert {name for name in set(manager) & set(FAMILIES) if "certwatcher" not in name} <= compared


def test_no_time_of_creation_is_a_series(text):
    """Of opkit's own metrics: it would be one more for each set of labels."""
    assert not [name for name in re.findall(r"^(\w+)_created\b", text, re.MULTILINE) if name != "shop_orders"]


def test_the_authors_own_metrics_are_there(scraped):
    """What handlers count with prometheus_client is served, too."""
    _, server = scraped
    assert eventually(lambda: server.query("shop_orders_total > 0"))


def quantiles(metric):
    """As dashboards ask for them."""
    return [
        f"histogram_quantile({share}, sum(rate({metric}_bucket{{{TARGET}}}[5m])) by (instance, name, le))"
        for share in ("0.50", "0.90", "0.99")
    ]


# What the two dashboards ask for that kubebuilder generates (its plugin grafana/v1-alpha).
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

# And that of the Java Operator SDK, of the metrics that the rules make.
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
    """Each query, with the values of the dashboard's variables."""
    values = {"$namespace": "shop", "$job": "operator", "$controller": ".*", "$__rate_interval": "1m"}
    for panel in json.loads((DOCS / "dashboards/opkit.json").read_text())["panels"]:
        for target in panel.get("targets", ()):
            yield re.sub(r"\$\w+", lambda found: values[found.group()], target["expr"])


def of_alerts():
    """What each alert looks at, without the limits. Those of elections are left out: there is none here."""
    for rule in yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]:
        if "leader_election" not in rule["expr"] and "opkit_slots" not in rule["expr"]:
            yield from re.sub(r" (==|>|<) [\d.]+", "", rule["expr"]).split("unless")


@pytest.mark.parametrize("expression", [*KUBEBUILDER, *JAVA, *of_our_dashboard(), *of_alerts()])
def test_queries_find_something(scraped, expression):
    """A number, for each query of a dashboard or an alert."""
    _, server = scraped
    assert eventually(lambda: [one for one in server.query(expression) if one["value"][1] != "NaN"], 15)


@pytest.mark.parametrize("label", ["namespace", "job", "pod"])
def test_dashboards_find_their_variables(scraped, label):
    """They offer for choice what this metric has."""
    _, server = scraped
    assert all(one["metric"][label] for one in server.query("controller_runtime_reconcile_total"))


def test_all_rules_can_be_evaluated(scraped):
    """Also those whose series are not there."""
    _, server = scraped
    eventually(lambda: all(group["lastEvaluation"] > "1" for group in server.get("rules")["groups"]))
    rules = [rule for group in server.get("rules")["groups"] for rule in group["rules"]]
    assert len(rules) > 30
    assert [rule["name"] for rule in rules if rule["health"] != "ok"] == []
