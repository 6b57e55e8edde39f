"""Test that `production_rbac` denies the same requests as a real API server with the generated roles."""

import contextlib
import json

import pytest
import requests

from opkit.testing import MissingPermission
from tests.support.client import eventually

from .installation import Site, generate

pytestmark = pytest.mark.full

HANDLERS = """
import opkit, pykube

opkit.rbac("secrets", verbs=["get", "list", "watch"], names=["key"])
opkit.rbac("configmaps", verbs=["patch", "delete"])
opkit.rbac("deployments.apps/scale", verbs=["get"])
opkit.rbac("pods", verbs=["get", "list"])
opkit.rbac("services", verbs=["list"], namespace="kube-public")
opkit.rbac("namespaces", verbs=["get", "list"], namespace="kube-public")
opkit.rbac("nodes", verbs=["list"])

@opkit.reconcile("probes.v1.example.com")
def reconcile(spec, patch):
    api = pykube.HTTPClient(pykube.KubeConfig.from_env())
    with api.session.request(url=api.url + spec["path"], **spec["options"]) as response:
        patch.status["denial"] = response.json()["message"] if response.status_code == 403 else ""
"""

# HOME stands for the path of the watched namespace. A third word is the UID in an applied manifest.
REQUESTS = """
GET /apis/apps/v1
GET /api/v1/HOME/secrets/key
GET /api/v1/HOME/secrets/other
GET /api/v1/namespaces/kube-public/secrets/key
GET /api/v1/HOME/secrets
GET /api/v1/HOME/secrets?fieldSelector=metadata.name=key
GET /api/v1/HOME/secrets?fieldSelector=metadata.name!=key
GET /api/v1/HOME/secrets?fieldSelector=type=Opaque,metadata.name==key&watch=1&timeoutSeconds=1
GET /api/v1/HOME/pods
GET /api/v1/HOME/pods?watch=true
GET /api/v1/watch/HOME/pods
GET /api/v1/HOME/pods/a/log
GET /api/v1/pods
GET /api/v1/pods?fieldSelector=metadata.namespace=default
GET /api/v1/HOME/services
GET /api/v1/namespaces/kube-public/services
GET /api/v1/namespaces/kube-public
GET /api/v1/namespaces/kube-public/status
GET /api/v1/namespaces?fieldSelector=metadata.name=kube-public
GET /api/v1/HOME
GET /api/v1/nodes
GET /api/v1/nodes/a
GET /apis/apps/v1/HOME/deployments/a
GET /apis/apps/v1/HOME/deployments/a/scale
GET /apis/absent.example.com/v1/HOME/pods
PATCH /api/v1/HOME/configmaps/old?fieldManager=test
PATCH /api/v1/HOME/configmaps/new?fieldManager=test
PATCH /api/v1/HOME/configmaps/new?fieldManager=test 1234
PUT /api/v1/HOME/configmaps/old
POST /api/v1/HOME/configmaps
POST /api/v1/HOME/pods/a/eviction
POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews
POST /apis/authorization.k8s.io/v1/subjectaccessreviews
DELETE /api/v1/HOME/configmaps/new
DELETE /api/v1/HOME/configmaps
"""


def request_of(method, path, uid=None):
    options = {"method": method, "headers": {}}
    if method == "PATCH":
        metadata = {"name": path.partition("?")[0].rpartition("/")[2], **({"uid": uid} if uid else {})}
        options["data"] = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
        options["headers"] = {"Content-Type": "application/apply-patch+yaml"}
    return {"path": path.replace("HOME", "namespaces/default"), "options": options}


@pytest.mark.parametrize("watched", [[], ["default"]], ids=["ClusterRole", "Role"])
def test_the_same_requests_are_denied(own_server, event_injector, tmp_path, watched):
    handlers = tmp_path / "handlers.py"
    handlers.write_text(HANDLERS)
    (tmp_path / "pyproject.toml").write_text(
        f"[tool.opkit]\noperator-namespace = 'default'\nwatch-namespace = {watched}"
    )
    site = Site(own_server)
    site.kubectl("apply", "-f", "-", text=generate("rbac", handlers))
    site.kubectl("create", "configmap", "old")
    op = event_injector(handlers, production_rbac=True)
    op.add("configmaps", "old")

    def real_denial(path, options):
        with requests.Session() as session:
            session.trust_env = False
            session.headers["Authorization"] = f"Bearer {own_server.token}"
            session.headers["Impersonate-User"] = "system:serviceaccount:default:probe-operator"
            response = session.request(url=own_server.url + path, verify=str(own_server.certificate), **options)
        return response.json()["message"] if response.status_code == 403 else ""

    for path in ("/api/v1/nodes", "/api/v1/HOME/pods", "/api/v1/namespaces/kube-public"):
        eventually(lambda path=path: not real_denial(**request_of("GET", path)))
    real = {}
    simulated = {}
    for number, line in enumerate(REQUESTS.strip().splitlines()):
        request = request_of(*line.split())
        probe = op.add("probes", f"probe-{number}", spec=request)
        with contextlib.suppress(MissingPermission):
            op.settle()
        # The server words the denial of an apply differently from version to version.
        compared = bool if line.startswith("PATCH") else str
        simulated[line] = compared(op.get(probe).status["denial"])
        real[line] = compared(real_denial(**request))
    assert simulated == real
