"""Run an operator with `--webhook` in a subprocess, and query its listeners."""

import contextlib
import json
import os
import ssl
import subprocess
import sys

from tests.support.client import Api, eventually
from tests.support.internals import free_port

AUTO = ("--webhook-certs", "auto", "--webhook-service", "default/hook")


class WebhookProcess:
    """Run `opkit run handlers.py` in a folder. Use it as a context manager."""

    def __init__(self, folder, kubeconfig, *options, port=None):
        self.port, self.probes = port or free_port(), f"127.0.0.1:{free_port()}"
        self.url = f"https://127.0.0.1:{self.port}"
        self._log = folder / f"{self.port}.log"
        listeners = ["--webhook", f":{self.port}", "--liveness", f"http://{self.probes}", "--metrics", self.probes]
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "opkit", "run", *listeners, *options],
                cwd=folder,
                env={**os.environ, "KUBECONFIG": str(kubeconfig), "POD_NAME": f"pod-{self.port}"},
                stdout=log,
                stderr=log,
            )

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        # The second signal skips the shutdown delay.
        for timeout in (0.3, 60):
            self.process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(timeout)
        print(self.log)
        assert kind is not None or "Traceback" not in self.log

    @property
    def log(self):
        return self._log.read_text()

    def get(self, path):
        with contextlib.closing(Api(f"http://{self.probes}", "")) as api:
            return api.get(path)

    def wait_for(self, phase=None, ready=True):
        """Wait until `/readyz` has this result, and return its body."""

        def check():
            assert self.process.poll() is None, self.log
            with contextlib.suppress(OSError):
                answer = self.get("/readyz")
                assert answer.status == (200 if answer.body["ready"] else 503)
                return answer.body["ready"] == ready and phase in (None, answer.body["phase"]) and answer.body

        return eventually(check, 90)

    def certificate(self):
        return ssl.get_server_certificate(("127.0.0.1", self.port))

    def review(self, path, ca_file):
        """Send an AdmissionReview over a new, verified connection. Return the headers and the review's response."""
        resource = {"group": "", "version": "v1", "resource": "configmaps"}
        request = {"uid": "1", "operation": "CREATE", "resource": resource, "kind": {"kind": "ConfigMap"}, "object": {}}
        body = json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request})
        with contextlib.closing(Api(self.url, "", ca_file).connect()) as connection:
            connection.request("POST", path, body, {"Content-Type": "application/json"})
            with connection.getresponse() as response:
                return response.headers, json.load(response)["response"]
