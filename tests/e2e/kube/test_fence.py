"""Test on a real server that the `opkit fence` policy denies writes from pods without the Lease."""

import asyncio
import time

import click.testing
import kopf
import pytest
import yaml

from opkit._cli import main
from opkit._client.remote import RemoteCluster
from opkit._leaderelection.election_loop import LEASES
from opkit._leaderelection.lease_metadata import empty_lease
from opkit.errors import ApiError, Forbidden
from tests.support.client import APPLY, Api, eventually, unique

pytestmark = pytest.mark.full

needs_policies = pytest.mark.kube_version(">=1.30")  # ValidatingAdmissionPolicy

POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic"
PATHS = {
    "ValidatingAdmissionPolicy": f"{POLICIES}ies",
    "ValidatingAdmissionPolicyBinding": f"{POLICIES}ybindings",
}


class Shop:
    """Manage a namespace with an operator's service account and pod-bound tokens."""

    def __init__(self, kube):
        self.users = [Api(kube.url, kube.token, kube.certificate)]
        self.admin = self.users[0]
        self.name = unique("shop")
        self.core = f"/api/v1/namespaces/{self.name}"
        self.leases = f"/apis/coordination.k8s.io/v1/namespaces/{self.name}/leases"
        self.admin.post("/api/v1/namespaces", {"metadata": {"name": self.name}}).ok(201)
        for account in ("operator", "other"):
            self.admin.post(f"{self.core}/serviceaccounts", {"metadata": {"name": account}}).ok(201)
        self.admin.post(
            "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
            {
                "metadata": {"name": self.name},
                "subjects": [{"kind": "Group", "name": f"system:serviceaccounts:{self.name}"}],
                "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
            },
        ).ok(201)

    def token(self, account="operator", **spec):
        path = f"{self.core}/serviceaccounts/{account}/token"
        return self.admin.post(path, {"spec": spec}).ok(201)["status"]["token"]

    def pod(self, name, account="operator"):
        """Create a pod, and return a client with a token bound to it."""
        spec = {"serviceAccountName": account, "containers": [{"name": "main", "image": "none"}]}
        body = self.admin.post(f"{self.core}/pods", {"metadata": {"name": name}, "spec": spec}).ok(201)
        bound = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": body["metadata"]["uid"]}
        return self.user(self.token(account, boundObjectRef=bound))

    def user(self, token):
        self.users.append(Api(self.admin.url, token, self.admin.certificate))
        return self.users[-1]

    def hold(self, lease, holder, **labels):
        """Write a Lease with this holder."""
        body = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": lease, "labels": labels},
            "spec": {"holderIdentity": holder, "leaseDurationSeconds": 15},
        }
        self.admin.patch(f"{self.leases}/{lease}", body, type=APPLY, fieldManager="test", force="true").ok()

    def fence(self, *options):
        """Apply the output of `opkit fence`."""
        arguments = ["fence", "--lease", "web", "--service-account", f"{self.name}/operator", *options]
        result = click.testing.CliRunner().invoke(main, arguments, prog_name="opkit", catch_exceptions=False)
        assert result.exit_code == 0, result.output
        for body in yaml.safe_load_all(result.stdout):
            path = f"{PATHS[body['kind']]}/{body['metadata']['name']}"
            self.admin.patch(path, body, type=APPLY, fieldManager="test", force="true").ok()

    def write(self, api):
        """Create a throwaway ConfigMap with this client, and return the response."""
        return api.post(f"{self.core}/configmaps", {"metadata": {"generateName": "any-"}})

    def passes(self, api):
        return self.write(api).status == 201

    def refuses(self, api):
        answer = self.write(api)
        return answer.status == 403 and is_refused(ApiError.of_body(answer.body, http_status=403))

    def tried(self, api, timeout=1.0):
        """Probe the fence with this client."""
        return tried(api, self.name, timeout)


def is_refused(error):
    return isinstance(error, Forbidden) and "ValidatingAdmissionPolicy 'opkit-fence." in error.message


async def refusal(cluster, namespace):
    """Return the fence's rejection of a dry-run create, which is the only Lease request that it evaluates."""
    try:
        await cluster.create(LEASES, empty_lease("web", namespace), namespace, dry_run=True)
    except ApiError as error:
        return error if is_refused(error) else None  # admission comes before AlreadyExists
    return None


def tried(api, namespace, timeout=1.0):
    """Probe the fence of the Lease `web`, and return the denial or None."""
    info = kopf.ConnectionInfo(server=api.url, ca_path=api.certificate, token=api.token)

    async def probe():
        cluster = RemoteCluster(logins=[lambda **_: info])
        await cluster.open()
        try:
            # API servers learn of a new holder with a delay, so only a lasting rejection counts.
            end = time.monotonic() + timeout
            while True:
                error = await refusal(cluster, namespace)
                if error is None or time.monotonic() >= end:
                    return error
                await asyncio.sleep(0.5)
        finally:
            await cluster.close()

    return asyncio.run(probe())


@pytest.fixture
def shop(module_kube):
    shop = Shop(module_kube)
    yield shop
    for api in shop.users:
        api.close()


@pytest.fixture
def pods(shop):
    """Create two pods, where one name is a prefix of the other."""
    return {name: shop.pod(name) for name in ("web-1", "web-10")}


@pytest.fixture
def fenced(shop, pods):
    """Give the Lease to the first pod and wait for the fence. The server loads new policies once a second."""
    shop.hold("web", "web-1_0123456789")
    shop.fence()
    eventually(lambda: shop.refuses(pods["web-10"]))
    return shop


@needs_policies
def test_only_the_lease_holder_can_write(fenced, pods):
    """Names must match exactly, and no pod can write while the Lease has no holder."""
    for holder, able in (("web-1_0123456789", ["web-1"]), ("web-10_0123456789", ["web-10"]), ("", [])):
        fenced.hold("web", holder)
        eventually(lambda able=able: [name for name, api in pods.items() if fenced.passes(api)] == able)
        assert all(fenced.refuses(api) for name, api in pods.items() if name not in able)


@needs_policies
def test_former_holder_is_denied_before_the_lease_expires(fenced, pods):
    took = []
    for _ in range(5):
        fenced.hold("web", "web-1_0123456789")
        eventually(lambda: fenced.passes(pods["web-1"]))
        fenced.hold("web", "web-10_0123456789")
        changed = time.perf_counter()
        while fenced.passes(pods["web-1"]):
            assert time.perf_counter() < changed + 1
        took.append(time.perf_counter() - changed)
    assert min(took) < 0.1


@needs_policies
def test_standby_can_write_leases_events_and_reviews(fenced, pods):
    standby = pods["web-10"]
    assert fenced.refuses(standby)
    standby.post(fenced.leases, {"metadata": {"name": "another"}}).ok(201)
    standby.patch(f"{fenced.leases}/web", {"spec": {"leaseDurationSeconds": 20}}).ok(200)
    about = {"apiVersion": "v1", "kind": "Pod", "name": "web-10", "namespace": fenced.name}
    event = {"metadata": {"generateName": "any-", "namespace": fenced.name}, "involvedObject": about, "reason": "Any"}
    standby.post(f"{fenced.core}/events", event).ok(201)
    asked = {"spec": {"resourceAttributes": {"verb": "get", "resource": "pods"}}}
    standby.post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", asked).ok(201)
    standby.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": {**asked["spec"], "user": "a"}}).ok(201)
    standby.post("/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": "any"}}).ok(201)


@pytest.mark.parametrize("write", ["delete", "status", "execute"])
@needs_policies
def test_standby_cannot_delete_patch_status_or_exec(fenced, pods, write):
    pod = f"{fenced.core}/pods/web-1"
    standby = pods["web-10"]
    answer = {
        "delete": lambda: standby.delete(pod),
        "status": lambda: standby.patch(f"{pod}/status", {"status": {"message": "any"}}),
        "execute": lambda: standby.post(f"{pod}/exec?command=true&stdout=1", None),
    }[write]()
    assert answer.status == 403 and "does not hold the Lease" in answer.text


@needs_policies
def test_other_users_are_not_affected(fenced):
    others = [fenced.admin, fenced.pod("any", "other")]
    for change in (lambda: fenced.hold("web", ""), lambda: fenced.admin.delete(f"{fenced.leases}/web").ok(200)):
        change()
        assert all(fenced.passes(api) for api in others)


@needs_policies
def test_all_pods_can_write_if_the_lease_does_not_exist(fenced, pods):
    """Without the Lease, the server could only deny the writes of all users."""
    fenced.admin.delete(f"{fenced.leases}/web").ok(200)
    eventually(lambda: fenced.passes(pods["web-10"]))


@needs_policies
def test_token_that_is_not_bound_to_a_pod_is_denied(fenced):
    answer = fenced.write(fenced.user(fenced.token()))
    assert answer.status == 403 and "not bound to a pod" in answer.text


@needs_policies
def test_sharded_replica_without_its_lease_is_denied(shop, pods):
    shop.hold("web", None, **{"opkit/ring": "web"})
    for name in pods:
        shop.hold(f"web-{name}", f"{name}_0123456789", **{"opkit/ring": "web"})
    shop.hold("other-web-1", "", **{"opkit/ring": "other"})
    shop.fence("--leader-election", "sharded")
    shop.hold("web-web-10", "", **{"opkit/ring": "web"})
    eventually(lambda: shop.refuses(pods["web-10"]))
    assert shop.passes(pods["web-1"])
    shop.hold("web-web-10", "web-10_abcdefabcd", **{"opkit/ring": "web"})
    eventually(lambda: shop.passes(pods["web-10"]))


@needs_policies
def test_fence_can_be_changed_and_disabled_in_place(fenced, pods):
    """The policy is not deleted, so the server keeps watching Leases."""
    name = f"opkit-fence.{fenced.name}.web"
    path = f"{PATHS['ValidatingAdmissionPolicyBinding']}/{name}"
    fenced.admin.patch(path, {"spec": {"validationActions": ["Audit"]}}).ok(200)
    eventually(lambda: fenced.passes(pods["web-10"]))
    fenced.fence("--leader-election", "sharded")
    fenced.hold("web-web-1", "", **{"opkit/ring": "web"})
    eventually(lambda: fenced.refuses(pods["web-1"]))
    assert fenced.passes(pods["web-10"])
    fenced.fence()
    eventually(lambda: fenced.refuses(pods["web-10"]))
    assert fenced.passes(pods["web-1"])


@needs_policies
def test_probing_the_fence_reports_a_denial_without_writing(fenced, pods):
    assert fenced.tried(pods["web-1"]) is None
    assert "does not hold the Lease" in str(fenced.tried(pods["web-10"]))
    fenced.admin.delete(f"{fenced.leases}/web").ok(200)
    eventually(lambda: fenced.tried(pods["web-10"], 0) is None)
    assert fenced.admin.get(f"{fenced.leases}/web").status == 404


@needs_policies
def test_recreated_fence_uses_stale_leases_until_the_server_restarts(module_kube, fenced, pods):
    """Kubernetes behaves this way up to 1.37. The new holder can detect it by probing the fence."""
    for path in PATHS.values():
        fenced.admin.delete(path).ok(200)  # all of them: any policy on Leases keeps the server's watch open
    eventually(lambda: fenced.passes(pods["web-10"]))
    fenced.hold("web", "web-10_0123456789")
    fenced.fence()
    eventually(lambda: fenced.refuses(pods["web-10"]))
    assert is_refused(fenced.tried(pods["web-10"], 3))
    module_kube.restart()
    assert fenced.tried(pods["web-10"]) is None


@pytest.mark.smoke
def test_probe_succeeds_on_a_server_without_policies(api, namespace):
    """The server may predate ValidatingAdmissionPolicy."""
    leases = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
    assert tried(api, namespace) is None
    assert api.get(leases).ok(200)["items"] == []
    api.post(leases, {"metadata": {"name": "web"}}).ok(201)
    assert tried(api, namespace) is None
