"""Test `--ui-token kubernetes` with real TokenReviews and SubjectAccessReviews."""

import asyncio

import kopf
import pytest

from opkit._client.remote import RemoteCluster
from opkit._endpoints.status.token_review import Reviewer
from opkit.errors import not_leading

pytestmark = pytest.mark.smoke

RBAC = "/apis/rbac.authorization.k8s.io/v1"


class Standby:
    """Fake a standby operator, which may not write."""

    cluster = None


def fence():
    raise not_leading(in_doubt=False)


def token_of(api, namespace, account):
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    api.post(path, {"metadata": {"name": account}}).ok(201)
    return api.post(f"{path}/{account}/token", {"spec": {}}).ok(201)["status"]["token"]


def allow(api, namespace, account, role):
    api.post(
        f"{RBAC}/clusterrolebindings",
        {
            "metadata": {"name": f"{namespace}-{account}"},
            "subjects": [{"kind": "ServiceAccount", "namespace": namespace, "name": account}],
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
        },
    ).ok(201)


def test_api_server_authorizes_access_to_the_status_api(kube, api, namespace, caplog):
    """Reviews work on a standby, and a missing permission to create them is logged."""
    operator, viewer, stranger = (token_of(api, namespace, name) for name in ("operator", "viewer", "stranger"))
    rule = {"nonResourceURLs": ["/opkit"], "verbs": ["get"]}
    api.post(f"{RBAC}/clusterroles", {"metadata": {"name": namespace}, "rules": [rule]}).ok(201)
    allow(api, namespace, "viewer", namespace)

    def login(**_):
        return kopf.ConnectionInfo(server=kube.url, ca_path=str(kube.certificate), token=operator)

    async def main():
        standby = Standby()
        standby.cluster = RemoteCluster(logins=[login], fence=fence)
        await standby.cluster.open()
        review = Reviewer(standby)
        try:
            assert (await review(viewer))[0] == 500
            allow(api, namespace, "operator", "system:auth-delegator")
            async with asyncio.timeout(10):
                while (found := await review(viewer)) is not None:
                    assert found[0] == 500  # the server needs a moment to see the new role
                    await asyncio.sleep(0.05)
            return [await review(token) for token in (stranger, "nobody's")]
        finally:
            await standby.cluster.close()

    denied, unknown = asyncio.run(main())
    assert denied[0] == 403 and f"system:serviceaccount:{namespace}:stranger is not authorized" in denied[1]
    assert unknown == (401, "invalid token")
    assert "tokenreviews" in caplog.text and "create" in caplog.text
