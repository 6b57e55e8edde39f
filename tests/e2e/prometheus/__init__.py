"""Check metrics, rules and alerts with a real Prometheus and promtool."""

import contextlib
import json
import shutil
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

import yaml

import opkit._generate.manifests
from tests.e2e.requirements import unpacked
from tests.support import ROOT
from tests.support.client import eventually
from tests.support.internals import free_port

DOCS = ROOT / "docs"
ALERTS = Path(opkit._generate.manifests.__file__).with_name("alerts.yaml")
JOSDK = DOCS / "dashboards/josdk-rules.yaml"


def program(name):
    """Return the path of `prometheus` or `promtool`."""
    return shutil.which(name) or unpacked("prometheus") / "usr/bin" / name


def promtool(*arguments, text=None):
    """Run promtool, and fail the test with its output if it fails."""
    done = subprocess.run([program("promtool"), *arguments], input=text, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def check_rules(folder, rules, series, minute, expected):
    """
    Assert the results of rules at a given minute, for input series with one value per minute.

    `expected` maps each expression to its values, keyed by labels in Prometheus notation.
    """
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [
            {
                "expr": expression,
                "eval_time": f"{minute}m",
                "exp_samples": [{"labels": labels, "value": value} for labels, value in samples.items()],
            }
            for expression, samples in expected.items()
        ],
    }
    file = folder / "test.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(rules)], "evaluation_interval": "1m", "tests": [test]}))
    promtool("test", "rules", str(file))


class Prometheus:
    """Query a running Prometheus."""

    def __init__(self, url):
        self._url = url

    def get(self, path, **query):
        """Return the data of an API response."""
        with urllib.request.urlopen(f"{self._url}/api/v1/{path}?{urllib.parse.urlencode(query)}", timeout=10) as answer:
            return json.load(answer)["data"]

    def query(self, expression):
        """Return the current result of an expression."""
        return self.get("query", query=expression)["result"]

    def is_ready(self):
        try:
            response = urllib.request.urlopen(f"{self._url}/-/ready", timeout=5)
        except urllib.error.HTTPError as error:
            response = error
        except urllib.error.URLError, ConnectionError:
            return False
        with response:
            return response.status == 200


@contextlib.contextmanager
def prometheus(folder, target, labels, rules=(), **job):
    """Start a Prometheus that scrapes the target and evaluates the rule files every second."""
    config = {
        "global": {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"},
        "rule_files": [str(path) for path in rules],
        "scrape_configs": [
            {"job_name": "operator", "static_configs": [{"targets": [target], "labels": labels}], **job}
        ],
    }
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(config))
    address = f"127.0.0.1:{free_port()}"
    options = {"config.file": folder / "prometheus.yaml", "storage.tsdb.path": folder / "data"}
    command = [program("prometheus"), f"--web.listen-address={address}"]
    with (folder / "prometheus.log").open("wb") as log:
        started = subprocess.Popen([*command, *(f"--{key}={value}" for key, value in options.items())], stderr=log)
        try:
            server = Prometheus(f"http://{address}")
            eventually(lambda: started.poll() is not None or server.is_ready(), 30)
            assert started.poll() is None, (folder / "prometheus.log").read_text()
            yield server
        finally:
            started.kill()
            started.wait(10)
