"""Run the buckets sample with its real client and service, on the embedded server."""

import contextlib
import os
import subprocess
import sys
import time

import pytest
import yaml

from tests.support import ROOT
from tests.support.client import Api

SAMPLE = ROOT / "samples/buckets"


@pytest.mark.full
def test_a_burst_beyond_the_rate_limit_causes_no_failure_or_duplicate(tmp_path):
    head = {"apiVersion": "example.com/v1", "kind": "Bucket", "spec": {"provider": "default"}}
    burst = tmp_path / "burst.yaml"
    burst.write_text(yaml.safe_dump_all({**head, "metadata": {"name": f"b{n}"}} for n in range(8)))
    manifests = [SAMPLE / "manifests/crd.yaml", SAMPLE / "manifests/provider.yaml", burst]
    command = [sys.executable, "-m", "opkit", "run", SAMPLE / "handlers.py", "--embedded", "--until-idle"]
    command += [f"--apply={path}" for path in manifests]
    with subprocess.Popen([sys.executable, SAMPLE / "service.py", "--port=0"], stdout=subprocess.PIPE) as service:
        try:
            url = service.stdout.readline().decode().strip()
            environment = {**os.environ, "STORAGE_URL": url}
            done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=90)
            time.sleep(1)  # the test's own request counts toward the limit
            with contextlib.closing(Api(url, "first-sample-key")) as storage:
                tags = [one["tag"] for one in storage.get("/buckets").ok(200)]
        finally:
            service.kill()
    print(done.stdout, done.stderr)
    assert done.returncode == 0 and done.stdout.count(" success") == 8
    assert "resume gradually" in done.stderr and "reconcile failed" not in done.stderr
    assert len(tags) == len(set(tags)) == 8
