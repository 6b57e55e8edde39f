"""Test the login, log, probes and options of `opkit run` with kopf handlers."""

import asyncio
import json

import kopf
import pytest

import opkit
from tests.integration.cli.test_run import run
from tests.integration.hosting.conftest import ELECTED, WIDGETS, http
from tests.support.client import eventually
from tests.support.internals import free_port

CREATE = """
@kopf.on.create(*WIDGETS)
def created(name, logger, **_):
    logger.info("Hello from kopf.")
    say(f"create {name}")
    return "done"
"""

RECONCILE = """
@opkit.reconcile(*WIDGETS)
def reconcile(name):
    say(f"reconcile {name}")
"""

PEERING = """
@kopf.on.startup()
def configure(settings, **_):
    settings.peering.name = "shop"
    settings.peering.mandatory = True
"""

PEERING_CRD = {
    "metadata": {"name": "clusterkopfpeerings.kopf.dev"},
    "spec": {
        "group": "kopf.dev",
        "scope": "Cluster",
        "names": {"plural": "clusterkopfpeerings", "kind": "ClusterKopfPeering"},
        "versions": [
            {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        ],
    },
}


def test_kopf_handlers_are_announced_log_with_their_object_and_write_as_kopf(api, start):
    operator = start(CREATE + RECONCILE, "--log-format", "json")
    operator.wait("<reconcile w1>")
    eventually(lambda: api.get(f"{WIDGETS}/w1").body.get("status") == {"created": "done"})
    assert operator.stop() == 0
    records = {
        one["message"]: one for one in map(json.loads, filter(lambda x: x[0] == "{", operator.output.splitlines()))
    }
    assert "Hosting 1 kopf handler: created (create)." in records
    assert records["Hello from kopf."].keys() == {"message", "timestamp", "severity", "object"}
    assert records["Hello from kopf."]["object"]["name"] == "w1"
    assert {one["severity"] for one in records.values()} == {"info"}
    assert "kopf" in {one["manager"] for one in api.get(f"{WIDGETS}/w1").body["metadata"]["managedFields"]}


def test_a_kopf_login_handler_runs_after_startup_handlers_and_serves_both(embedded_cluster, start):
    source = f"""
@kopf.on.startup()
def configure(memo, **_):
    memo.token = {embedded_cluster.token!r}

@kopf.on.login(param={embedded_cluster.url!r})
def log_in(memo, param, retry, **_):
    if not retry:
        raise kopf.TemporaryError("not yet", delay=0)
    say("login")
    return kopf.ConnectionInfo(server=param, token=memo.token)
"""
    embedded_cluster.kubeconfig.write_text(embedded_cluster.kubeconfig.read_text().replace(embedded_cluster.token, "x"))
    operator = start(source + CREATE + RECONCILE)
    operator.wait("<create w1>")
    assert operator.wait("<reconcile w1>").count("<login>") == 1


@pytest.mark.full
def test_kopf_continues_with_new_credentials_after_a_401(embedded_cluster, start):
    source = f"""
tokens = iter(["expired", {embedded_cluster.token!r}])

@kopf.on.login()
def log_in(**_):
    return kopf.ConnectionInfo(server={embedded_cluster.url!r}, token=next(tokens))
"""
    start(source + CREATE, "--standalone").wait("<create w1>")


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        (("--leader-election", "sharded", "--lease", "shop"), "sharding"),
        (("--processes", "2", "--lease", "shop"), "--processes"),
    ],
)
@pytest.mark.full(keep=1)
def test_distributing_the_objects_is_rejected_in_one_line(start, options, cause):
    operator = start(CREATE + RECONCILE, *options)
    assert operator.exit_status() == 1
    (line,) = operator.output.splitlines()
    assert cause in line and "--ignore-kopf-handlers" in line


@pytest.mark.full
def test_ignoring_kopf_handlers_allows_several_processes(api, start):
    operator = start(CREATE + RECONCILE, "--processes", "2", "--lease", "shop", "--ignore-kopf-handlers")
    operator.wait("<reconcile w1>")
    assert operator.stop() == 0
    assert "kopf" not in operator.output + str(api.get(f"{WIDGETS}/w1").body)


def test_configured_peering_is_rejected_without_a_lease(start):
    operator = start(PEERING + CREATE)
    assert operator.exit_status() == 1
    assert "peering" in operator.output.splitlines()[-1] and "--leader-election single" in operator.output
    assert "<create" not in operator.output and "Traceback" not in operator.output


@pytest.mark.full
def test_the_default_peering_object_is_rejected_without_a_lease(api, start):
    api.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", PEERING_CRD).ok(201)
    peering = {"apiVersion": "kopf.dev/v1", "kind": "ClusterKopfPeering", "metadata": {"name": "default"}}
    eventually(lambda: api.post("/apis/kopf.dev/v1/clusterkopfpeerings", peering).status == 201)
    operator = start(CREATE + RECONCILE)
    assert operator.exit_status() == 1
    assert "the ClusterKopfPeering default exists" in operator.output.splitlines()[-1]
    assert "<create" not in operator.output


@pytest.mark.parametrize("options", [ELECTED, ("--standalone",)], ids=["lease", "standalone"])
@pytest.mark.full(keep=1)
def test_peering_is_replaced_by_a_lease_or_by_standalone(start, options):
    assert "settings.kopf.peering.name has no effect" in start(PEERING + CREATE, *options).wait("<create w1>")


def test_the_probes_include_kopfs_handlers_and_watches(start):
    source = """
@kopf.on.startup()
def configure(memo, **_):
    memo.zone = "west"
    while not os.path.exists("started"):
        time.sleep(0.02)

@kopf.on.probe(id="zone")
def show(memo, **_):
    if os.path.exists("broken"):
        raise RuntimeError("no zone")
    return memo.zone
"""
    port = free_port()
    operator = start(source + CREATE, "--liveness", f"http://127.0.0.1:{port}/healthz")
    assert eventually(lambda: http(port, "/healthz"))[0] == 200
    assert http(port, "/readyz")[0] == 503
    (operator.folder / "started").touch()
    eventually(lambda: http(port, "/readyz")[0] == 200)
    assert http(port, "/healthz")[1]["probes"] == {"zone": "west"}
    (operator.folder / "broken").touch()
    status, body = http(port, "/healthz")
    assert (
        status == 503 and "RuntimeError" in body["checks"]["kopf probe zone"]["detail"] and "no zone" not in str(body)
    )
    (operator.folder / "broken").unlink()
    assert http(port, "/healthz")[0] == 200


def test_status_explain_and_the_probe_show_a_failing_kopf_handler(start, tmp_path):
    port, probe = free_port(), free_port()
    source = "@kopf.on.create(*WIDGETS)\ndef created(**_): raise kopf.TemporaryError('no database', delay=600)"
    start(source, "--ui", f"127.0.0.1:{port}", "--liveness", f"http://127.0.0.1:{probe}/healthz").wait("no database")
    output = run(tmp_path, "status", "--url", f"http://127.0.0.1:{port}").stdout
    assert "It hosts 1 kopf handler." in output and "kopf (created)" in output and "no database" in output
    output = run(tmp_path, "explain", "widget", "w1", "--url", f"http://127.0.0.1:{port}").stdout
    assert "the kopf handler created will be retried in 9 min" in output
    assert http(probe, "/healthz")[1]["failing"] == 1


@pytest.mark.full
def test_until_idle_waits_for_kopfs_retries_but_not_for_timers_or_daemons(start):
    source = """
@kopf.on.create(*WIDGETS)
def created(retry, **_):
    if not retry:
        raise kopf.TemporaryError("not yet", delay=1)

@kopf.timer(*WIDGETS, interval=600)
def tick(**_): ...

@kopf.daemon(*WIDGETS)
def daemon(stopped, **_):
    stopped.wait()
"""
    operator = start(source, "--until-idle")
    assert operator.exit_status() == 0
    assert ["kopf", "default/w1", "created", "2", "success"] in [line.split() for line in operator.output.splitlines()]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("@kopf.on.create(*WIDGETS)\ndef created(**_): 1 / 0", "kopf is waiting to retry default/w1"),
        ("@kopf.on.create('example.com', 'v1', 'gadgets')\ndef created(**_): ...", "does not serve gadgets"),
    ],
    ids=["failing", "no-crd"],
)
@pytest.mark.full
def test_until_idle_fails_if_kopf_cannot_finish(start, source, expected):
    operator = start(source, "--until-idle")
    assert operator.exit_status() == 1
    assert expected in operator.output


def test_kopf_serves_its_admission_webhooks(start):
    port = free_port()
    source = f"""
@kopf.on.startup()
def configure(settings, **_):
    settings.admission.server = kopf.WebhookServer(addr="127.0.0.1", port={port}, insecure=True)

@kopf.on.validate(*WIDGETS)
def small(spec, **_):
    raise kopf.AdmissionError(f"{{spec['n']}} is too large")
"""
    assert "Only the leader serves kopf's admission webhooks" in start(source, *ELECTED).wait("Acquired leader lease")
    request = {
        "uid": "1",
        "operation": "CREATE",
        "userInfo": {},
        "resource": {"group": "example.com", "version": "v1", "resource": "widgets"},
        "object": {"metadata": {"name": "w2"}, "spec": {"n": 9}},
    }
    _, review = eventually(lambda: http(port, "/small", {"request": request}))
    assert review["response"]["status"]["message"] == "9 is too large"


@pytest.mark.parametrize("is_added", [True, False])
def test_an_operator_in_code_hosts_kopf_handlers_only_if_they_are_added(api, embedded_cluster, is_added):
    registry, before = opkit.Registry(), kopf.get_default_registry()
    kopf.set_default_registry(kopf.OperatorRegistry())
    seen = []
    try:
        kopf.on.startup()(lambda **_: seen.append("kopf"))
        opkit.reconcile("example.com", "v1", "widgets", registry=registry)(lambda: operator.stop())
        for _ in range(2 * is_added):
            registry.add_kopf_handlers()
        operator = opkit.Operator(registry=registry, kubeconfig=embedded_cluster.kubeconfig)
        asyncio.run(asyncio.wait_for(operator.run(), 30))
    finally:
        kopf.set_default_registry(before)
    assert seen == ["kopf"] * is_added
