"""Test opkit's RBAC hints against real 403 responses, which differ between Kubernetes versions."""

import asyncio

import kopf
import pytest

from opkit import Resource
from opkit._client.remote import RemoteCluster
from opkit._core.api.protocol import ApiRequest, WatchScope
from opkit.errors import ApiError, Forbidden

pytestmark = pytest.mark.smoke

MAPS = Resource("", "v1", "configmaps", kind="ConfigMap")
SECRETS = Resource("", "v1", "secrets", kind="Secret")
DEPLOYMENTS = Resource("apps", "v1", "deployments", kind="Deployment")
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces"


@pytest.fixture
def refused(kube, api, namespace):
    """Return a function that gets the 403 message for a service account that may only patch ConfigMaps."""
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    api.post(accounts, {"metadata": {"name": "op"}}).ok(201)
    token = api.post(f"{accounts}/op/token", {"spec": {}}).ok(201)["status"]["token"]
    rule = {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["patch"]}
    api.post(f"{RBAC}/{namespace}/roles", {"metadata": {"name": "op"}, "rules": [rule]}).ok(201)
    binding = {
        "metadata": {"name": "op"},
        "subjects": [{"kind": "ServiceAccount", "name": "op", "namespace": namespace}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "op"},
    }
    api.post(f"{RBAC}/{namespace}/rolebindings", binding).ok(201)

    def refused(send):
        async def main():
            info = kopf.ConnectionInfo(server=kube.url, ca_path=kube.certificate, token=token)
            cluster = RemoteCluster(logins=[lambda **_: info])
            await cluster.open()
            try:
                for _ in range(100):  # the server needs a moment to see the new role
                    try:
                        await cluster.patch(MAPS, "none", namespace, {})
                    except ApiError as error:
                        if error.status == 404:
                            break
                    await asyncio.sleep(0.05)
                with pytest.raises(Forbidden) as caught:
                    await send(cluster)
                return str(caught.value)
            finally:
                await cluster.close()

        return asyncio.run(main())

    return refused


def test_apply_without_create_permission_names_the_missing_verb(refused, namespace):
    """Older servers do not say which verb is missing."""
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "shop"}}
    message = refused(
        lambda cluster: cluster.send(ApiRequest("apply", MAPS, "shop", namespace, body=body, manager="me"))
    )
    assert "apply needs both patch and create (create is missing)" in message
    assert message.endswith(
        f'Role in the namespace {namespace}: {{apiGroups: [""], resources: [configmaps], verbs: [patch, create]}}'
    )


def test_apply_without_patch_permission_suggests_both_verbs(refused, namespace):
    body = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop"}}
    message = refused(
        lambda cluster: cluster.send(ApiRequest("apply", SECRETS, "shop", namespace, body=body, manager="me"))
    )
    assert "(patch is missing)" in message and "resources: [secrets], verbs: [patch, create]" in message


def test_forbidden_status_patch_names_the_subresource(refused, namespace):
    message = refused(lambda cluster: cluster.patch(DEPLOYMENTS, "a", namespace, {"status": {}}, subresource="status"))
    assert "{apiGroups: [apps], resources: [deployments/status], verbs: [patch]}" in message


def test_forbidden_cluster_wide_watch_suggests_a_cluster_role(refused):
    message = refused(lambda cluster: anext(cluster.watch(WatchScope(SECRETS), since="1")))
    assert message.endswith('ClusterRole: {apiGroups: [""], resources: [secrets], verbs: [list, watch]}')
