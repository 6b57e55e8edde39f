"""Describe the metrics, HTTP routes and log fields of an operator."""

import functools
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

import opkit
from opkit.metrics import Collector
from opkit.testing._ports import free_port
from tests.compat import ENVIRONMENT

from .python_api import RESOURCE

ROUTES = [
    "GET /healthz",
    "GET /readyz",
    "GET /metrics",
    "POST /reconcile/configmaps/default/one",
    "GET /",
    "GET /api/v1/overview",
    "GET /api/v1/objects",
    "GET /api/v1/objects/configmaps/default/one",
    "GET /api/v1/failures",
    "GET /api/v1/stream",
    "GET /api/v1/plan",
]


def metrics():
    registry = opkit.Registry()
    opkit.reconcile(*RESOURCE, registry=registry)(lambda body: None)
    return {
        one.name + "_total" * (one.type == "counter"): {"type": one.type, "labels": list(one._labelnames)}
        for one in Collector(opkit.Operator(registry=registry)).describe()
    }


def describe_response(opener, request):
    """Return the status and the JSON keys of a successful response, or else None."""
    try:
        response = opener.open(request, timeout=30)
    except urllib.error.HTTPError as error:
        error.close()
        return None
    except urllib.error.URLError:
        return None
    with response:
        is_json = response.headers.get_content_type() == "application/json"
        return {"status": response.status, "keys": sorted(json.load(response)) if is_json else []}


@functools.cache
def running():
    """Run an operator, and describe its routes and the log record of a handler."""
    health, trigger, page = (f"127.0.0.1:{free_port()}" for _ in range(3))
    token = os.urandom(16).hex()
    files = {
        "token": token,
        "one.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: one, namespace: default}}",
        "handlers.py": "import opkit\n@opkit.reconcile('v1', 'configmaps')\n"
        "def reconcile(logger): logger.info('logger=%s', logger.name)",
    }
    wanted = {
        "--apply": "one.yaml",
        "--log-format": "json",
        "--liveness": f"http://{health}/healthz",
        "--metrics": health,
        "--trigger": trigger,
        "--trigger-token": "token",
        "--page": page,
    }
    command = [
        sys.executable,
        "-m",
        "opkit",
        "run",
        "handlers.py",
        "--embedded",
        *(f"{k}={v}" for k, v in wanted.items()),
    ]
    opener, routes = urllib.request.build_opener(urllib.request.ProxyHandler({})), {}
    with tempfile.TemporaryDirectory() as folder, (log := Path(folder, "log")).open("w") as file:
        for name, text in files.items():
            Path(folder, name).write_text(text)
        process = subprocess.Popen(command, cwd=folder, env=ENVIRONMENT, stdout=file, stderr=file)
        try:
            deadline = time.monotonic() + 120
            while not (line := re.search(r"^\{.*logger=([\w.]+).*\}$", log.read_text(), re.MULTILINE)):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"the operator did not run: {log.read_text()[-500:]}")
                time.sleep(0.1)
            for method, path in map(str.split, ROUTES):
                address = trigger if method == "POST" else page if path == "/" or "/api/" in path else health
                request = urllib.request.Request(f"http://{address}{path}", method=method)
                request.add_header("Authorization", f"Bearer {token}")
                for _ in range(20):
                    if described := describe_response(opener, request):
                        routes[f"{method} {path}"] = described
                        break
                    time.sleep(0.25)
        finally:
            process.terminate()
            process.wait(60)
    return {"routes": routes, "logger of handlers": line[1], "log fields": sorted(json.loads(line[0]))}
