"""Leave the database sample idle for 15 minutes on a real server, whose etcd has its default progress interval."""

import os
import re
import shutil
import time
import urllib.request
from pathlib import Path

import pytest
from packaging.version import Version

from opkit.testing import KubeServer
from tests.e2e.conftest import kubectl_on_path  # noqa: F401
from tests.e2e.kube.audit import Audit
from tests.e2e.kube.installation import SAMPLES, Installed, Site
from tests.e2e.requirements import assets, kube_version
from tests.support.client import eventually

IDLE = 15 * 60

# Discovery is repeated during the first minute, because it can lag behind a new CRD.
WARM_UP = 75

# The sample owns this kind. While its CRD is missing, the operator polls discovery.
SERVICE_MONITORS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: servicemonitors.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {plural: servicemonitors, kind: ServiceMonitor}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


def resident_bytes(pid):
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def test_an_idle_operator_stays_live_and_quiet_and_does_not_grow(tmp_path):
    if Version(kube_version()) < Version("1.25"):
        pytest.skip(f"the sample's CRD needs kube-apiserver 1.25 or newer, found {kube_version()}")
    audit, log = Audit(tmp_path), tmp_path / "log"
    with KubeServer(assets(), options=audit.options) as server:
        site = Site(server, audit)
        site.kubectl("apply", "-f", "-", text=SERVICE_MONITORS)
        site.define("database")
        folder = shutil.copytree(SAMPLES / "database", tmp_path / "database")
        installed = Installed(site, folder)
        site.kubectl("apply", "-f", folder / "manifests/database.yaml")
        with installed.at_work(tmp_path) as process:
            health, metrics = (
                re.search(rf"--{option}=\S*:(\d+)", " ".join(process.args))[1] for option in ("liveness", "metrics")
            )

            def probe_for(seconds):
                """Probe and scrape as the kubelet and Prometheus do. A status other than 200 raises an exception."""
                for _ in range(seconds // 5):
                    time.sleep(5)
                    for url in (f"{health}/healthz", f"{health}/readyz", f"{metrics}/metrics"):
                        with urllib.request.urlopen(f"http://127.0.0.1:{url}", timeout=5) as response:
                            response.read()

            eventually(lambda: site.kubectl("get", "statefulsets", "-o", "name"), 90)
            probe_for(WARM_UP)
            memory, requests, lines = resident_bytes(process.pid), len(installed.requests), log.read_text()
            probe_for(IDLE)
            growth, idle = resident_bytes(process.pid) - memory, installed.requests[requests:]
            print(f"memory: {memory / 1e6:.1f} MB, growth: {growth / 1e6:.2f} MB, audit events: {len(idle)}")
            assert [one["requestURI"] for one in idle if "objectRef" not in one] == []  # discovery
            assert growth < 5e6
            assert log.read_text() == lines
