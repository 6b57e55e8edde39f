"""Scrape an operator that is installed with `--metrics-token kubernetes`, with a real Prometheus and API server."""

import base64
import contextlib
import json
import subprocess
import urllib.error
import urllib.request

import pytest
import yaml

from tests.e2e import requirements
from tests.e2e.kube.conftest import process
from tests.e2e.kube.installation import Installed, Site
from tests.support.client import eventually, unique
from tests.support.internals import free_port, permissive_crd

from . import prometheus


@pytest.fixture(scope="module")
def site(module_kube):
    """Add the Prometheus Operator's kinds, and the controller that writes tokens into Secrets."""
    site = Site(module_kube)
    for kind in ("ServiceMonitor", "PrometheusRule"):
        crd = json.dumps(permissive_crd(f"{kind.lower()}s", kind, "monitoring.coreos.com"))
        site.kubectl("apply", "-f", "-", text=crd)
        site.kubectl("wait", "--for=condition=Established", "-f", "-", text=crd)
    command = [
        *requirements.controller_manager(module_kube, "serviceaccount-token"),
        f"--service-account-private-key-file={module_kube.directory / 'service-accounts.key'}",
    ]
    with subprocess.Popen(command) as manager:
        yield site
        manager.kill()


@pytest.fixture
def installed(site, tmp_path):
    (tmp_path / "handlers.py").write_text('import opkit\n@opkit.reconcile("v1", "configmaps")\ndef reconcile(): ...\n')
    options = ("--metrics-token=kubernetes", "--monitoring", "--watch-namespace=default", "--leader-election=sharded")
    return Installed(site, tmp_path, *options, "--operator-namespace", unique("operator"))


def scrape_config(installed):
    """Translate the ServiceMonitor's endpoint, in place of the Prometheus Operator."""
    (endpoint,) = installed.object("ServiceMonitor")["spec"]["endpoints"]
    secret = endpoint["authorization"]["credentials"]
    read = ("get", "secret", secret["name"], "-n", installed.namespace, f"-ojsonpath={{.data.{secret['key']}}}")
    token = base64.b64decode(eventually(lambda: installed.site.kubectl(*read), 60)).decode()
    return {
        "scheme": endpoint["scheme"],
        "tls_config": {"insecure_skip_verify": endpoint["tlsConfig"]["insecureSkipVerify"]},
        "authorization": {"type": endpoint["authorization"]["type"], "credentials": token},
    }


def status_of(url, token=None):
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})
    with contextlib.suppress(urllib.error.URLError):
        try:
            response = urllib.request.urlopen(request, timeout=10)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status


def test_prometheus_scrapes_only_with_the_reader_role(site, installed, tmp_path):
    bindings = [body for body in installed.objects if body["kind"] == "ClusterRoleBinding"]
    operator_binding, reader_binding = map(yaml.safe_dump, bindings)
    # Start without the permissions, because an accepted token is cached for a minute.
    for binding in (operator_binding, reader_binding):
        site.kubectl("delete", "-f", "-", text=binding)
    with installed.at_work(tmp_path) as operator:
        options = dict(word.split("=", 1) for word in operator.args if "=" in word)
        with prometheus(tmp_path, options["--metrics"], {}, **scrape_config(installed)) as server:

            def last_error():
                return "".join(target["lastError"] for target in server.get("targets")["activeTargets"])

            eventually(lambda: "tokenreviews" in (tmp_path / "log").read_text() and "status 500" in last_error(), 60)
            assert status_of(options["--liveness"]) == 200
            site.kubectl("apply", "-f", "-", text=operator_binding)
            eventually(lambda: "status 403" in last_error(), 60)
            assert not server.query('{__name__=~"opkit_.+"}')
            site.kubectl("apply", "-f", "-", text=reader_binding)
            eventually(lambda: server.query("up == 1") and server.query('{__name__=~"opkit_.+"}'), 60)


@pytest.mark.full
@pytest.mark.parametrize("processes", [1, 2])
def test_each_endpoint_on_a_shared_port_has_its_own_permission(site, installed, tmp_path, processes):
    name = installed.namespace
    site.kubectl("create", "serviceaccount", "viewer", "-n", name)
    site.kubectl("create", "clusterrole", name, "--verb=get", "--non-resource-url=/opkit")
    site.kubectl("create", "clusterrolebinding", name, f"--clusterrole={name}", f"--serviceaccount={name}:viewer")
    viewer = site.kubectl("create", "token", "viewer", "-n", name).strip()
    tokens = (None, "wrong", "\xff", viewer, scrape_config(installed)["authorization"]["credentials"])
    address = f"127.0.0.1:{free_port()}"
    options = [f"--liveness=http://{address}/healthz", f"--metrics={address}", f"--ui={address}"]
    options += ["--metrics-token=kubernetes", "--ui-token=kubernetes", f"--processes={processes}"]
    options += ["--watch-namespace=default", f"--lease={installed.name}", f"--lease-namespace={name}"]
    kubeconfig = site.account(name, installed.name, tmp_path)
    with process(tmp_path / "handlers.py", kubeconfig, *options, log=tmp_path / "log"):
        eventually(lambda: status_of(f"http://{address}/readyz") == 200, 60)
        assert [status_of(f"http://{address}/metrics", token) for token in tokens] == [401, 401, 401, 403, 200]
        assert [status_of(f"http://{address}/api/v1/plan", token) for token in tokens] == [401, 401, 401, 200, 403]
        assert {status_of(f"http://{address}/healthz", token) for token in tokens} == {200}
