"""Record in ConfigMaps when each Pod works on a Shop. The requests bypass opkit, so a lost Lease hides nothing."""

import json
import os
import ssl
import time
import urllib.request
import uuid
from pathlib import Path

import opkit

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")

# Longer than a new Pod needs to start, and shorter than the shutdown grace period.
RUN_SECONDS = 15


def send(method, path, body):
    request = urllib.request.Request(
        f"https://{os.environ['KUBERNETES_SERVICE_HOST']}/api/v1/namespaces/default/configmaps{path}",
        json.dumps(body).encode(),
        {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}", "Content-Type": "application/json"},
        method=method,
    )
    urllib.request.urlopen(request, timeout=10, context=ssl.create_default_context(cafile=ACCOUNT / "ca.crt")).close()


@opkit.rbac("configmaps", verbs=["create", "update"], namespace="default")
@opkit.reconcile("shops.v1.example.com")
def record(name):
    start = time.time()
    metadata = {"name": f"run-{uuid.uuid4()}", "labels": {"run-of": name}}
    data = {"pod": os.environ["POD_NAME"], "start": str(start), "end": str(start)}
    send("POST", "", {"metadata": metadata, "data": data})
    while time.time() < start + RUN_SECONDS:
        time.sleep(0.5)
        send("PUT", f"/{metadata['name']}", {"metadata": metadata, "data": {**data, "end": str(time.time())}})
    return opkit.success(requeue_after=0.1)
