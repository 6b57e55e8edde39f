"""Test that a real API server reaches the webhooks of every replica while their certificates change."""

import base64
import contextlib
import datetime
import threading

import pytest
import yaml
from cryptography.hazmat.primitives.serialization import Encoding

from opkit._core.timing.clock import time_of_day
from opkit._endpoints.webhooks import pki
from tests.support.client import Api, eventually, unique
from tests.support.internals import free_port, permissive_crd
from tests.support.webhook_process import AUTO, WebhookProcess

pytestmark = pytest.mark.full

# The file `days` moves the clock, and the waits are short.
HANDLERS = """
import datetime, pathlib
import opkit
from opkit._core.timing import clock
from opkit._endpoints.server import certificates
from opkit._endpoints.webhooks import rotation, routes

real = clock.time_of_day
clock.time_of_day = lambda: real() + datetime.timedelta(days=int(pathlib.Path("days").read_text()))
rotation._INTERVAL = certificates._INTERVAL = 0.3
rotation._PROPAGATION, rotation._OVERLAP = 2, 6

# The API server verifies a certificate only when it connects.
handle = routes._Route.handle

async def handle_and_close(self, request):
    response = await handle(self, request)
    response.force_close()
    return response

routes._Route.handle = handle_and_close

@opkit.mutate("v1", "configmaps", name="mutate.example.com")
def mutate(warn):
    warn("mutate")

@opkit.validate("v1", "configmaps", name="validate.example.com")
def validate(warn):
    warn("validate")

@opkit.convert("example.com", "widgets", from_="v1", to="v2")
@opkit.convert("example.com", "widgets", from_="v2", to="v1")
def convert(body):
    return body
"""

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
CONFIGMAPS = "/api/v1/namespaces/default/configmaps"
SECRET = "/api/v1/namespaces/default/secrets/hook"
RBAC = "/apis/rbac.authorization.k8s.io/v1"


@pytest.fixture
def api(module_kube):
    with contextlib.closing(Api(module_kube.url, module_kube.token, module_kube.certificate)) as api:
        yield api
        for kind in ("mutating", "validating"):
            api.delete(f"{ADMISSION}/{kind}webhookconfigurations").ok()


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)
    move_clock(tmp_path, 0)
    return tmp_path


def move_clock(folder, days):
    (folder / "days.new").write_text(str(days))
    (folder / "days.new").rename(folder / "days")


def configuration(verb, port, **config):
    """Return the path and the body of a webhook configuration."""
    webhook = {
        "name": f"{verb}.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"url": f"https://127.0.0.1:{port}/{verb}/{verb}.example.com", **config},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}],
        "objectSelector": {"matchLabels": {"checked": "yes"}},
    }
    return f"{ADMISSION}/{verb[:-1]}ingwebhookconfigurations", {"metadata": {"name": "hook"}, "webhooks": [webhook]}


def write(api):
    return api.post(CONFIGMAPS, {"metadata": {"generateName": "a-", "labels": {"checked": "yes"}}})


def is_admitted(answer, *verbs):
    return answer.status == 201 and sorted(answer.warnings) == list(verbs)


@contextlib.contextmanager
def repeating(api, check):
    """Call `check` in a loop during the block, and assert that it never fails. Yield a function that awaits a call."""
    done, results = threading.Event(), []

    def run():
        with contextlib.closing(api.clone()) as own:
            while not done.wait(0.01):
                try:
                    results.append(check(own))
                except Exception as error:
                    results.append(error)

    def again():
        count = len(results)
        eventually(lambda: len(results) > count + 1)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        again()
        yield again
        again()
    finally:
        done.set()
        thread.join()
    assert not any(results), next(filter(None, results))


def restricted_kubeconfig(server, folder):
    """Return a kubeconfig that acts as the user `hook`, who has no permissions yet."""
    config = yaml.safe_load(server.kubeconfig.read_text())
    config["users"][0]["user"]["as"] = "hook"
    (folder / "kubeconfig").write_text(yaml.safe_dump(config))
    return folder / "kubeconfig"


def grant(api, group, resources, verbs, name=None):
    rule = {"apiGroups": [group], "resources": resources, "verbs": verbs, "resourceNames": [name] if name else []}
    meta = {"name": unique("hook")}
    api.post(f"{RBAC}/clusterroles", {"metadata": meta, "rules": [rule]}).ok(201)
    binding = {"roleRef": {"kind": "ClusterRole", **meta}, "subjects": [{"kind": "User", "name": "hook"}]}
    api.post(f"{RBAC}/clusterrolebindings", {"metadata": meta, **binding}).ok(201)


def test_two_replicas_rotate_generated_certificates_without_a_failed_request(module_kube, api, folder):
    # Each write goes through both replicas: one mutates, and the other validates.
    ports = free_port(), free_port()
    configurations = configuration("mutate", ports[0]), configuration("validate", ports[1])
    for path, body in configurations:
        api.post(path, body).ok(201)
    crd = permissive_crd("widgets", "Widget", "example.com")
    crd["spec"]["versions"].append({**crd["spec"]["versions"][0], "name": "v2", "storage": False})
    config = {"url": f"https://127.0.0.1:{ports[1]}/convert/widgets.example.com"}
    webhook = {"clientConfig": config, "conversionReviewVersions": ["v1"]}
    crd["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    api.post(CRDS, crd).ok(201)
    widgets = "/apis/example.com/{}/namespaces/default/widgets".format
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one"}}
    eventually(lambda: api.post(widgets("v1"), widget).status == 201)

    grant(api, "", ["secrets"], ["get", "update"], "hook")
    kinds = ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"]
    grant(api, "admissionregistration.k8s.io", kinds, ["get", "patch"], "hook")
    grant(api, "apiextensions.k8s.io", ["customresourcedefinitions"], ["get", "patch"], "widgets.example.com")
    kubeconfig = restricted_kubeconfig(module_kube, folder)

    def failure(api):
        written, converted = write(api), api.get(f"{widgets('v2')}/one")
        return None if is_admitted(written, "mutate", "validate") and converted.status == 200 else (written, converted)

    def chain():
        answer = api.get(SECRET)
        return pki.Chain.from_data(answer.body["data"]) if answer.status == 200 else None

    def settled(is_new):
        """Wait until the Secret has changed and has one CA, and both replicas serve its certificate."""
        found = eventually(lambda: (now := chain()) and is_new(now) and not now.previous and now, 60)
        pem = found.leaf.certificate.public_bytes(Encoding.PEM).decode()
        eventually(lambda: first.certificate() == second.certificate() == pem)
        eventually(lambda: api.get(f"{CRDS}/widgets.example.com").text.count(found.bundle))
        return found

    with (
        WebhookProcess(folder, kubeconfig, *AUTO, port=ports[0]) as first,
        WebhookProcess(folder, kubeconfig, *AUTO, port=ports[1]) as second,
    ):
        for replica in (first, second):
            missing = 'add to a Role in the namespace default: {apiGroups: [""], resources: [secrets], verbs: [create]}'
            eventually(lambda: missing in replica.wait_for(ready=False)["reason"])  # noqa: B023
        grant(api, "", ["secrets"], ["create"])
        first.wait_for(), second.wait_for()
        original = settled(lambda now: True)
        eventually(lambda: not failure(api))

        with repeating(api, failure) as again:
            move_clock(folder, 61)
            renewed = settled(lambda now: now.leaf != original.leaf)
            assert renewed.ca == original.ca
            again()
            move_clock(folder, 420)
            settled(lambda now: now.leaf != renewed.leaf)
            # The certificate from day 420 is due by now, but still valid.
            move_clock(folder, 490)
            rotated = settled(lambda now: now.ca != original.ca)
            again()
            api.delete(SECRET).ok()
            settled(lambda now: now.ca != rotated.ca)

        # As `kubectl replace` does.
        path, body = configurations[1]
        body["metadata"] = api.get(f"{path}/hook").ok()["metadata"]
        assert "caBundle" not in api.put(f"{path}/hook", body).ok()["webhooks"][0]["clientConfig"]
        eventually(lambda: chain().bundle in api.get(f"{path}/hook").text)
        eventually(lambda: not failure(api))
        assert "PRIVATE KEY" not in first.log + second.log


def test_certificate_files_are_reloaded_without_a_failed_request(module_kube, api, folder):
    ca, certs = pki.new_ca(time_of_day()), folder / "certs"
    certs.mkdir()

    def issue():
        leaf = pki.new_leaf(ca, ["127.0.0.1"], time_of_day() - datetime.timedelta(days=1))
        return leaf.certificate.public_bytes(Encoding.PEM).decode(), leaf.key_pem().decode()

    def mount(certificate, key):
        """Replace the files as the kubelet does, by swapping a symbolic link to their directory."""
        (data := certs / unique("..data")).mkdir()
        (data / "tls.crt").write_text(certificate)
        (data / "tls.key").write_text(key)
        (certs / "..new").symlink_to(data.name)
        (certs / "..new").rename(certs / "..data")

    def errors():
        text = replica.get("/metrics").text
        return float(text.split("\ncertwatcher_read_certificate_errors_total ")[1].split()[0])

    def failure(api):
        return None if is_admitted(answer := write(api), "validate") else answer

    old, new = issue(), issue()
    mount(*old)
    for name in ("tls.crt", "tls.key"):
        (certs / name).symlink_to(f"..data/{name}")
    with WebhookProcess(folder, module_kube.kubeconfig, "--webhook-certs", "certs") as replica:
        replica.wait_for()
        bundle = base64.b64encode(ca.certificate.public_bytes(Encoding.PEM)).decode()
        api.post(*configuration("validate", replica.port, caBundle=bundle)).ok(201)
        eventually(lambda: not failure(api))
        with repeating(api, failure) as again:
            for broken in ((new[0], old[1]), (new[0][:300], new[1]), (new[0], "")):
                mount(*broken)
                before = errors()
                eventually(lambda: errors() > before)  # noqa: B023
                again()
                assert replica.certificate() == old[0]
            mount(*new)
            eventually(lambda: replica.certificate() == new[0])
