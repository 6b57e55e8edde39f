"""Test signing in to the web UI with the token in a file, and with a cluster token."""

import contextlib

from playwright.sync_api import expect

from tests.e2e.dashboard.shop import address_of
from tests.e2e.kube.conftest import process
from tests.e2e.kube.test_reviews import RBAC, allow, token_of
from tests.support.client import Api, eventually, unique
from tests.support.tokens import replace_token

HANDLERS = """
import opkit

@opkit.reconcile("v1", "configmaps", label_selector="app=shop")
async def reconcile(): ...
"""


@contextlib.contextmanager
def web_ui(page, folder, kubeconfig, *options):
    """Run an operator, and open its web UI."""
    (folder / "handlers.py").write_text(HANDLERS)
    with process(folder / "handlers.py", kubeconfig, "--ui", "127.0.0.1:0", *options, log=folder / "log") as operator:
        address = address_of(operator, folder / "log")
        eventually(lambda: "Caches synced" in (folder / "log").read_text(), 60)
        page.goto(f"http://{address}")
        yield
        page.goto("about:blank")  # or the browser logs errors when the operator exits


def sign_in(page, token):
    page.get_by_label("Token").fill(token)
    page.get_by_role("button", name="Sign in").click()


def test_replacing_the_token_file_signs_the_browser_out(page, complaints, tmp_path):
    controllers = page.get_by_role("heading", name="Controllers")
    replace_token(tmp_path / "token", "old")
    with web_ui(page, tmp_path, "", "--embedded", "--ui-token", str(tmp_path / "token")):
        sign_in(page, "old")
        expect(controllers).to_be_visible()
        replace_token(tmp_path / "token", "new")
        expect(page.get_by_role("button", name="Sign in")).to_be_visible(timeout=15_000)
        expect(controllers).to_be_hidden()
        sign_in(page, "old")
        expect(page.get_by_text("Invalid token")).to_be_visible()
        sign_in(page, "new")
        expect(controllers).to_be_visible()
    assert all("401 (Unauthorized)" in complaint for complaint in complaints)
    complaints.clear()


def may_view(api, user):
    spec = {"user": user, "nonResourceAttributes": {"path": "/opkit", "verb": "get"}}
    return api.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec}).ok(201)["status"]["allowed"]


def test_a_cluster_token_needs_permission_to_sign_in(page, complaints, kube, tmp_path):
    namespace = unique("test")
    with contextlib.closing(Api(kube.url, kube.token, kube.certificate)) as api:
        api.post("/api/v1/namespaces", {"metadata": {"name": namespace}}).ok(201)
        viewer, stranger = (token_of(api, namespace, name) for name in ("viewer", "stranger"))
        rule = {"nonResourceURLs": ["/opkit"], "verbs": ["get"]}
        api.post(f"{RBAC}/clusterroles", {"metadata": {"name": namespace}, "rules": [rule]}).ok(201)
        allow(api, namespace, "viewer", namespace)
        # The server needs a moment to see the new role, and the operator would cache a denial.
        eventually(lambda: may_view(api, f"system:serviceaccount:{namespace}:viewer"))

    controllers = page.get_by_role("heading", name="Controllers")
    with web_ui(page, tmp_path, kube.kubeconfig, "--watch-namespace", namespace, "--ui-token", "kubernetes"):
        sign_in(page, stranger)
        expect(page.get_by_text(f"system:serviceaccount:{namespace}:stranger is not authorized")).to_be_visible()
        expect(controllers).to_be_hidden()
        sign_in(page, viewer)
        expect(controllers).to_be_visible()
    assert all("401 (Unauthorized)" in complaint or "403 (Forbidden)" in complaint for complaint in complaints)
    complaints.clear()
