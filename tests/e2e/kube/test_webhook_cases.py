"""Run the shared webhook cases against kube-apiserver, which calls `opkit run --webhook` on loopback."""

import contextlib

import pytest
import yaml

from opkit import Resource, Settings
from opkit._registry.plan import webhook_manifests
from opkit.testing._loading.sources import HandlerModules
from tests.support.client import Api, eventually
from tests.support.internals import free_port
from tests.support.webhook_cases import CRD, HANDLERS, Cases, WatchCases, thing, things
from tests.support.webhook_process import AUTO, WebhookProcess

pytestmark = pytest.mark.kube_version("==1.37")


def resolve(webhook):
    named = webhook.resource
    return Resource(named.group, named.version, named.name, namespaced=named.name != "namespaces")


@pytest.fixture(scope="module")
def api(module_kube, tmp_path_factory):
    port = free_port()

    def client_config(path):
        return {"url": f"https://127.0.0.1:{port}{path}"}

    with contextlib.closing(HandlerModules.of(HANDLERS)) as code:
        plan = code.registry.compile(Settings())
    crd = yaml.safe_load(CRD.read_text())
    crd["spec"]["conversion"] = webhook_manifests.conversion(plan.conversions[0], client_config)
    with contextlib.closing(Api(module_kube.url, module_kube.token, module_kube.certificate)) as api:
        api.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd).ok()
        for body in webhook_manifests.configurations(plan, "hook", resolve, client_config):
            api.post(f"/apis/{body['apiVersion']}/{body['kind'].lower()}s", body).ok()
        folder = tmp_path_factory.mktemp("webhooks")
        with WebhookProcess(folder, module_kube.kubeconfig, str(HANDLERS), *AUTO, port=port) as operator:
            operator.wait_for()
            # The API server learns of the CA through its caches.
            probe = thing("once show", "v1alpha1")
            eventually(lambda: api.post(things("v1alpha1"), probe).status == 201)
            yield api


@pytest.mark.rule("23.17")
class TestKube(Cases, WatchCases):
    pass
