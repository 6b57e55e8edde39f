"""Produce a state file of `opkit apiserver --data`."""

import contextlib
import copy
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

from tests.compat import ENVIRONMENT
from tests.support.client import Api

CORE = "/api/v1/namespaces/shop"
WIDGETS = "/apis/example.com/v1/namespaces/shop/widgets"
GADGET = "/apis/example.com/v1/namespaces/shop/gadgets/old"
GADGETS_CRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/gadgets.example.com"
DEPLOYMENT = "/apis/apps/v1/namespaces/shop/deployments/web"

MANIFESTS = yaml.safe_load(Path(__file__).with_name("manifests.yaml").read_bytes())


@contextlib.contextmanager
def serving(state):
    """Run the server on a state file, and yield a client."""
    with tempfile.TemporaryDirectory() as folder:
        options = ["--port=0", f"--data={state}", "--write-kubeconfig=config"]
        command = [sys.executable, "-m", "opkit", "apiserver", *options]
        with subprocess.Popen(command, cwd=folder, env=ENVIRONMENT, stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout.readline(), "the server did not start"
                config = yaml.safe_load(Path(folder, "config").read_text())
                api = Api(config["clusters"][0]["cluster"]["server"], config["users"][0]["user"]["token"])
                with contextlib.closing(api):
                    yield api
            finally:
                process.terminate()
                process.communicate()


def apply(api, path, body):
    return api.patch(path, body, type="application/apply-patch+yaml", fieldManager="test").ok()


def store_in_former_version(api):
    """Leave the gadget stored as v1alpha1, although the storage version of its CRD is v1."""
    former = copy.deepcopy(MANIFESTS[GADGETS_CRD])
    for version in former["spec"]["versions"]:
        version["storage"] = not version["storage"]
    apply(api, GADGETS_CRD, former)
    api.patch(GADGET, {"spec": {"color": "red"}}).ok(200)
    apply(api, GADGETS_CRD, MANIFESTS[GADGETS_CRD])


def record_state(state):
    """Write the state file, and return the objects by their paths."""
    with serving(state) as api:
        for path, body in MANIFESTS.items():
            apply(api, path, body)
        uid = api.get(f"{CORE}/secrets/owner").ok(200)["metadata"]["uid"]
        owner = {"apiVersion": "v1", "kind": "Secret", "name": "owner", "uid": uid}
        api.patch(f"{WIDGETS}/child", {"metadata": {"ownerReferences": [owner]}}).ok(200)
        api.patch(f"{WIDGETS}/child/status", {"status": {"phase": "Ready"}}).ok(200)
        api.delete(f"{WIDGETS}/terminating").ok(200)
        store_in_former_version(api)
        return {path: api.get(path).ok(200) for path in MANIFESTS}
