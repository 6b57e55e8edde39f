"""Provide one embedded server for all examples."""

import logging

import kubernetes
import pytest

from opkit.testing import EmbeddedCluster

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: webapps.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: webapps, singular: webapp, kind: WebApp, listKind: WebAppList}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


@pytest.fixture(scope="package")
def quiet():
    """Silence kopf, which logs the URLs of interrupted requests at shutdown. They contain the server's token."""
    logger = logging.getLogger("kopf")
    before = logger.level
    logger.setLevel(logging.CRITICAL)
    yield
    logger.setLevel(before)


@pytest.fixture(scope="package")
def cluster(tmp_path_factory, quiet):
    """Start a server with the WebApp CRD, and make it the default for all clients."""
    definition = tmp_path_factory.mktemp("definitions") / "webapps.yaml"
    definition.write_text(DEFINITION)
    with EmbeddedCluster([definition]) as running, pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", str(running.kubeconfig))
        # The library has read the variable at import.
        patch.setattr(kubernetes.config.kube_config, "KUBE_CONFIG_DEFAULT_LOCATION", str(running.kubeconfig))
        patch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
        kubernetes.config.load_kube_config()
        yield running
        kubernetes.client.Configuration.set_default(None)
