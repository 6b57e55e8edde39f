"""Decode the protobuf responses of a real server."""

import json

import pytest

from opkit._apiserver.http.protobuf import decoding
from tests.support.client import Api

DEPLOYMENT = {
    "metadata": {"name": "web", "annotations": {"empty": ""}},
    "spec": {
        "replicas": 0,
        "selector": {"matchLabels": {"a": "b"}},
        "strategy": {"rollingUpdate": {"maxSurge": "25%", "maxUnavailable": 1}},
        "template": {
            "metadata": {"labels": {"a": "b"}},
            "spec": {
                "automountServiceAccountToken": False,
                "volumes": [
                    {"name": "v", "emptyDir": {"sizeLimit": "1Gi"}},
                    {"name": "w", "secret": {"secretName": "x"}},
                ],
                "containers": [
                    {
                        "name": "c",
                        "image": "i",
                        "env": [{"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
                        "resources": {"limits": {"cpu": "100m"}},
                        "livenessProbe": {"httpGet": {"port": "http", "path": "/"}},
                        "securityContext": {"runAsUser": 0, "privileged": False},
                    }
                ],
            },
        },
    },
}
LEASE = {"metadata": {"name": "l"}, "spec": {"acquireTime": "2026-01-02T03:04:05.000006Z", "leaseDurationSeconds": 15}}


def without_zeros(value):
    """Remove zero values, because protobuf doesn't distinguish them from absent fields."""
    if isinstance(value, dict):
        return {key: kept for key, item in value.items() if (kept := without_zeros(item)) not in ({}, [], None, "", 0)}
    return [without_zeros(item) for item in value] if isinstance(value, list) else value


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize(
    ("path", "made"),
    [
        pytest.param("/apis/apps/v1/namespaces/default/deployments", DEPLOYMENT, id="deployment"),
        pytest.param("/apis/coordination.k8s.io/v1/namespaces/default/leases", LEASE, id="lease"),
        pytest.param("/apis/rbac.authorization.k8s.io/v1/clusterroles", {"metadata": {"name": "admin"}}, id="role"),
        pytest.param("/api/v1/namespaces/default/services", {"metadata": {"name": "kubernetes"}}, id="service"),
    ],
)
def test_protobuf_response_decodes_to_the_same_object_as_json(kube, path, made):
    api = Api(kube.url, kube.token, kube.certificate)
    try:
        api.post(path, made)  # it may already exist
        item = f"{path}/{made['metadata']['name']}"
        api.get(item).ok()
        connection = api.connect()
        connection.request("GET", item, headers=api.headers(accept="application/vnd.kubernetes.protobuf"))
        written = connection.getresponse().read()
        connection.close()
        assert without_zeros(decoding.decode(written)) == without_zeros(json.loads(api.get(item).text))
    finally:
        api.close()
