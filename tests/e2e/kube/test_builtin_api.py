"""Compare what `opkit check` and `opkit generate` claim about Kubernetes with a real server."""

import contextlib
import json
import re

import click.testing
import pytest

from opkit._apiserver.kinds.builtin_kinds import builtin_kinds, plain_storage_kinds
from opkit._cli import main
from opkit._generate import builtin_api
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES
from tests.support.client import Api, eventually
from tests.support.internals import free_port

from .installation import Site

pytestmark = pytest.mark.full

RBAC = "rbac.authorization.k8s.io"


def served(api):
    groups = [one["groupVersion"] for group in api.get("/apis").ok()["groups"] for one in group["versions"]]
    for path in ("/api/v1", *(f"/apis/{one}" for one in groups)):
        found = api.get(path).ok()
        group, _, version = found["groupVersion"].rpartition("/")
        yield from ((group, version, one) for one in found["resources"])


@pytest.fixture
def admin(own_server):
    with contextlib.closing(Api(own_server.url, own_server.token, own_server.certificate)) as api:
        yield api


@pytest.mark.smoke
def test_nothing_that_the_server_serves_is_reported_as_missing(admin, tmp_path):
    lines = ["import opkit"]
    for number, (group, version, one) in enumerate(served(admin)):
        plural, _, subresource = one["name"].partition("/")
        operations = [verb for verb in ("create", "update", "delete") if verb in one["verbs"]]
        is_sent = group != "admissionregistration.k8s.io" and plural not in builtin_api.REVIEWS
        if operations and is_sent and subresource not in ("attach", "exec", "portforward", "proxy"):
            options = f"operations={operations}, subresource={subresource or None!r}, name='n{number}.a.b'"
            lines.append(f"opkit.validate(*{group, version, plural}, {options})(lambda: None)")
        if "watch" in one["verbs"]:
            for name in (plural, one["kind"], *one.get("shortNames", ())):
                lines.append(f"opkit.secondary(*{group, version, name}, of='a.b.c')(lambda: None)")
    (tmp_path / "handlers.py").write_text("\n".join([*lines, "opkit.reconcile('a.b.c')(lambda: None)"]))
    result = click.testing.CliRunner().invoke(main, ["check", str(tmp_path), "-o", "json"])
    assert (result.exit_code, len(lines) > 200) == (0, True), result.output
    assert json.loads(result.stdout)["notes"] == []


@pytest.mark.kube_version("==1.37")
def test_the_simulated_server_has_each_kind_that_is_stored(admin):
    stored = {
        (group, version, one["name"], one["kind"], one["namespaced"])
        for group, version, one in served(admin)
        if "watch" in one["verbs"]
    }
    kinds = (*builtin_kinds(), *plain_storage_kinds())
    resources = [one for kind in kinds for one in kind.resources if "watch" in one.verbs]
    assert {(one.group, one.version, one.plural, one.kind, one.namespaced) for one in resources} == stored


@pytest.mark.kube_version("==1.37")
def test_the_kinds_with_a_status_are_known(admin):
    names = {(group, one["name"]) for group, _, one in served(admin)}
    known = [one for one in BUILTIN_RESOURCES if (one.group, one.plural) in names]
    assert [one.plural for one in known if one.has_status != ((one.group, f"{one.plural}/status") in names)] == []


@pytest.mark.kube_version("==1.37")
def test_reviews_and_webhook_configurations_bypass_webhooks(admin):
    configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
    unreachable = {
        "name": "a.b.c",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"url": f"https://127.0.0.1:{free_port()}/"},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]}],
    }
    admin.post(configurations, {"metadata": {"name": "a"}, "webhooks": [unreachable]}).ok()
    eventually(lambda: admin.post("/api/v1/namespaces", {"metadata": {"name": "a"}}, dryRun="All").status == 500)
    admin.post(configurations, {"metadata": {"name": "b"}}).ok()
    admin.post("/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": "a"}}).ok()
    spec = {"user": "a", "resourceAttributes": {"verb": "get", "resource": "pods"}}
    admin.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": spec}).ok()


def test_suggested_verbs_let_the_operator_write_roles_and_bindings(own_server, tmp_path):
    site, rules = Site(own_server), [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]
    binding = {"roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": "ROLE"}}
    fields = {"Role": {"rules": rules}, "ClusterRole": {"rules": rules}}
    fields |= {"RoleBinding": binding, "ClusterRoleBinding": binding}
    handlers = tmp_path / "handlers.py"
    handlers.write_text(f"import opkit\nopkit.reconcile('pods', owns={list(fields)})(lambda: None)\n")
    site.kubectl("create", "clusterrole", "ROLE", "--verb=get", "--resource=secrets")

    def install():
        result = click.testing.CliRunner().invoke(main, ["generate", "rbac", str(handlers), "-n", "default"])
        site.kubectl("apply", "-f", "-", text=result.stdout)
        return result.stderr

    notes = install()
    token = site.kubectl("create", "token", "pod-operator", "-n", "pod-operator-system").strip()
    with contextlib.closing(Api(own_server.url, token, own_server.certificate)) as api:

        def create(kind):
            path = f"/apis/{RBAC}/v1{'' if kind.startswith('Cluster') else '/namespaces/default'}/{kind.lower()}s"
            return api.post(path, {"metadata": {"name": "a"}, **fields[kind]}, dryRun="All")

        eventually(lambda: all("not currently held" in create(kind).body["message"] for kind in fields))
        handlers.write_text(handlers.read_text() + "\n".join(re.findall(r"opkit\.rbac\(.*?\)", notes)))
        assert install() == ""
        eventually(lambda: all(create(kind).status == 201 for kind in fields))
