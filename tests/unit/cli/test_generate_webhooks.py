"""Test the manifests and notes of `opkit generate` for operators with webhooks."""

import json
import shlex
from pathlib import Path

import pytest
import yaml

from opkit._generate.rbac.usage import as_file

RECONCILE = '@opkit.reconcile("example.com", "v1", "webapps")\ndef web(body): ...\n'

CONVERT = """
@opkit.convert("example.com", "shops", from_="v1alpha1", to="v1")
def up(body): return body

@opkit.convert("example.com", "shops", from_="v1", to="v1alpha1")
def down(body): return body
"""

CLASSES = """
@opkit.resource("example.com", "v1alpha1", "shops", kind="Shop", storage=False, crd=True)
class OldShop(opkit.Object): ...

@opkit.resource("example.com", "v1", "shops", crd=True)
class Shop(opkit.Object): ...
"""

CERT_MANAGER = ("--webhook-certs", "cert-manager")
INJECT = "cert-manager.io/inject-ca-from"


def validate(arguments='"pods"'):
    return f"@opkit.validate({arguments})\ndef check(body): ...\n"


MUTATE = '@opkit.mutate("pods", on_failure="ignore")\ndef change(patch): ...\n'


@pytest.fixture
def generate(write, opkit_command):
    """Return a function that runs `opkit generate` for the source of some handlers."""

    def generate(handlers, *words, status=0):
        write(handlers=f"import opkit\n{handlers}")
        result = opkit_command("generate", *words)
        assert result.exit_code == status, result.output
        return result

    return generate


def objects(result, kind):
    return [one for one in yaml.safe_load_all(result.stdout) if one["kind"] == kind]


def pod(result):
    return objects(result, "Deployment")[0]["spec"]["template"]["spec"]


def webhook(result):
    return objects(result, "ValidatingWebhookConfiguration")[0]["webhooks"][0]


def permissions(result):
    return {
        (role["metadata"].get("namespace"), resource, *rule.get("resourceNames", ()), " ".join(rule["verbs"]))
        for role in (*objects(result, "Role"), *objects(result, "ClusterRole"))
        for rule in role["rules"]
        for resource in rule["resources"]
    }


def crd_file(folder, scope="Namespaced", patch=None):
    spec = {
        "group": "example.com",
        "scope": scope,
        "names": {"plural": "shops", "kind": "Shop"},
        "versions": [
            {"name": "v1alpha1", "served": True},
            {"name": "v1", "served": True},
            {"name": "v2", "served": False},
        ],
    }
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec, "metadata": {}}
    crd |= {key: crd[key] | value for key, value in (patch or {}).items()}
    (folder / "crd.json").write_text(json.dumps(crd))


@pytest.mark.parametrize("options", [(), CERT_MANAGER])
@pytest.mark.full(keep=1)
def test_every_client_configuration_leads_to_the_container(generate, options):
    result = generate(CLASSES + CONVERT + validate() + MUTATE, *options)
    *_, mutating, validating = yaml.safe_load_all(result.stdout)
    (crd,), (service,), (deployment,) = (
        objects(result, one) for one in ("CustomResourceDefinition", "Service", "Deployment")
    )
    (port,), (container,) = service["spec"]["ports"], pod(result)["containers"]
    address = {"namespace": "shop-operator-system", "name": service["metadata"]["name"], "port": port["port"]}
    for one, path in (
        (mutating["webhooks"][0], "/mutate/change.pods.core"),
        (validating["webhooks"][0], "/validate/check.pods.core"),
        (crd["spec"]["conversion"]["webhook"], "/convert/shops.example.com"),
    ):
        assert one["clientConfig"] == {"service": {**address, "path": path}}
    assert service["spec"]["selector"] == deployment["spec"]["template"]["metadata"]["labels"]
    assert {"name": port["targetPort"], "containerPort": 9443} in container["ports"]
    assert "--webhook=*:9443" in container["args"]
    expected = "shop-operator-system/shop-operator-webhook" if options else None
    assert [one["metadata"].get("annotations", {}).get(INJECT) for one in (crd, mutating, validating)] == [expected] * 3


def test_auto_gets_permissions_only_for_its_own_objects(generate):
    result = generate(CONVERT + validate() + 'opkit.rbac("configmaps", verbs=["get"])')
    assert pod(result)["containers"][0]["args"][-2:] == [
        "--webhook-certs=auto",
        "--webhook-service=shop-operator-system/shop-operator-webhook",
    ]
    assert permissions(result) == {
        (None, "configmaps", "get"),
        (None, "customresourcedefinitions", "shops.example.com", "get patch"),
        (None, "validatingwebhookconfigurations", "shop-operator-webhook", "get patch"),
        ("shop-operator-system", "secrets", "create"),
        ("shop-operator-system", "secrets", "shop-operator-webhook", "get update"),
    }


def test_cert_manager_issues_the_mounted_certificate_from_a_lasting_ca(generate):
    result = generate(validate(), *CERT_MANAGER)
    assert permissions(result) == set()
    issuers = {one["metadata"]["name"]: one["spec"] for one in objects(result, "Issuer")}
    ca, leaf = (one["spec"] for one in objects(result, "Certificate"))
    assert issuers[ca["issuerRef"]["name"]] == {"selfSigned": {}}
    assert issuers[leaf["issuerRef"]["name"]] == {"ca": {"secretName": ca["secretName"]}}
    assert (ca["isCA"], ca["privateKey"]["rotationPolicy"]) == (True, "Never")
    assert "pod-operator-webhook.pod-operator-system.svc" in leaf["dnsNames"]
    (container,) = pod(result)["containers"]
    volume, mount = pod(result)["volumes"][-1], container["volumeMounts"][-1]
    assert volume == {"name": mount["name"], "secret": {"secretName": leaf["secretName"]}}
    assert container["args"][-1] == f"--webhook-certs={mount['mountPath']}"


@pytest.mark.parametrize("options", [(), ("--leader-election", "sharded"), ("--lease", "pods")])
@pytest.mark.full(keep=1)
def test_operator_with_only_webhooks_has_two_replicas_and_no_election(generate, options):
    result = generate(MUTATE, *options)
    (deployment,) = objects(result, "Deployment")
    assert (deployment["spec"]["replicas"], deployment["spec"]["strategy"]["type"]) == (2, "RollingUpdate")
    assert "lease" not in result.stdout.lower()
    assert ("leader election is omitted" in result.stderr) == bool(options)


def test_option_has_no_effect_without_webhooks(generate):
    assert generate(RECONCILE, *CERT_MANAGER).output == generate(RECONCILE).output
    assert "webhook" not in generate(RECONCILE).output


@pytest.mark.parametrize("name", ["shop", "s" * 63])
@pytest.mark.full(keep=1)
def test_installations_in_two_namespaces_have_their_own_configurations(generate, name):
    results = [generate(validate(), "--name", name, "--operator-namespace", one) for one in ("a", "b")]
    names = {objects(one, "ValidatingWebhookConfiguration")[0]["metadata"]["name"] for one in results}
    assert names == {objects(one, "Service")[0]["metadata"]["name"] for one in results}
    assert (len(names), max(map(len, names)) <= 63) == (2, True)


def test_name_must_be_valid_for_a_service(generate):
    assert "must start with a letter" in generate(validate(), "--name", "3scale", status=2).stderr


@pytest.mark.parametrize(
    ("arguments", "version", "resource", "scope"),
    [
        ('"Deployment", subresource="scale"', "v1", "deployments/scale", "Namespaced"),
        ('"hpa"', "v2", "horizontalpodautoscalers", "Namespaced"),
        ('"nodes"', "v1", "nodes", "Cluster"),
        ('"Shop"', "v1", "shops", "Cluster"),
        ('"shops.v1alpha1.example.com"', "v1alpha1", "shops", "Cluster"),
        ('"example.com", "v3", "unknowns"', "v3", "unknowns", "*"),
    ],
)
@pytest.mark.full(keep=2)
def test_rule_has_the_version_and_scope_of_the_resource(generate, folder, arguments, version, resource, scope):
    crd_file(folder, "Cluster")
    (rule,) = webhook(generate(validate(arguments)))["rules"]
    assert (rule["apiVersions"], rule["resources"], rule["scope"]) == ([version], [resource], scope)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ('"unknowns"', "the API group of unknowns is unknown"),
        ('"example.com", "unknowns"', "the API version of unknowns.example.com is unknown"),
        ('"example.com", "v2", "shops"', "would never be called; use v1 or v1alpha1"),
    ],
)
def test_webhook_that_would_match_nothing_is_an_error(generate, arguments, message):
    result = generate(CLASSES + validate(arguments), status=1)
    assert ("handlers.py:" in result.stderr, message in result.stderr, result.stdout) == (True, True, "")


@pytest.mark.parametrize(
    ("options", "operator", "values", "note"),
    [
        (
            (),
            "NotIn",
            ["kube-system", "pod-operator-system"],
            "label namespace kube-system kubernetes.io/metadata.name",
        ),
        (("-n", "b,a"), "In", ["a", "b"], "on Kubernetes 1.20, the webhooks are not called until"),
        (("-n", "a,b-*"), "NotIn", ["kube-system", "pod-operator-system"], "can't select namespaces by a pattern"),
    ],
)
@pytest.mark.full(keep=1)
def test_webhooks_apply_in_the_watched_namespaces(generate, options, operator, values, note):
    result = generate(validate(), *options)
    (expression,) = webhook(result)["namespaceSelector"]["matchExpressions"]
    assert expression == {"key": "kubernetes.io/metadata.name", "operator": operator, "values": values}
    assert objects(result, "Namespace")[0]["metadata"]["labels"][expression["key"]] == "pod-operator-system"
    assert note in result.stderr


@pytest.mark.parametrize(
    ("handlers", "options", "note", "is_printed"),
    [
        (validate(), (), "requests to create or update pods fail, which can stop the cluster", True),
        (validate('"pods", on_failure="ignore"'), (), "stop the cluster", False),
        (CLASSES + validate("Shop"), (), "stop the cluster", False),
        (validate(), (), "unable to start again", False),
        (validate(), ("--operator-namespace", "a", "-n", "a"), "unable to start again", True),
        (validate('"pods", all_namespaces=True'), (), "unable to start again", True),
        (validate('"pods", namespace_selector="!skip"'), (), "unable to start again", False),
        (validate(), (), "narrow it with label_selector= or namespace_selector=,", True),
        (validate('"deployments", subresource="scale"'), (), "label_selector", False),
        (validate('"pods", subresource="eviction"'), (), "label_selector", False),
        (validate('"nodes"'), (), "namespace_selector", False),
        (validate('"pods", namespace_selector="checked"'), (), "unable to start again", False),
        (RECONCILE + validate(), (), "--leader-election single for two replicas", True),
        (RECONCILE + CLASSES + CONVERT, (), "reads and writes that need conversion fail", True),
        (RECONCILE + validate(), ("--leader-election", "single"), "two replicas", False),
        (RECONCILE + MUTATE, (), "two replicas", False),
        (validate('"pods", match=["true"]'), (), "match= needs Kubernetes 1.28", True),
        (validate('"example.com", "v1", "webapp"'), (), "assumed to be a plural", True),
    ],
)
@pytest.mark.full(keep=3)
def test_notes(generate, handlers, options, note, is_printed):
    assert (note in generate(handlers, *options).stderr) == is_printed


def test_version_that_a_crd_file_does_not_serve_is_noted(generate, folder):
    crd_file(folder)
    assert "as its file defines it, does not serve v2" in generate(validate('"shops.v2.example.com"')).stderr


@pytest.mark.parametrize("options", [(), CERT_MANAGER])
@pytest.mark.full(keep=1)
def test_conversion_settings_for_a_crd_file_are_printed_until_it_has_them(generate, folder, options):
    (generated,) = objects(generate(CLASSES + CONVERT, "crd", *options), "CustomResourceDefinition")
    crd_file(folder)
    options = (*options, "--no-disruption-budget")
    _, *fields, command = generate(CONVERT, *options).stderr.splitlines()
    patch = yaml.safe_load("\n".join(fields))
    assert patch == json.loads(shlex.split(command)[-1])
    assert patch["spec"] == {"conversion": generated["spec"]["conversion"]}
    assert patch.get("metadata", {}).get("annotations", {}).get(INJECT) == generated["metadata"]["annotations"].get(
        INJECT
    )
    crd_file(folder, patch=patch)
    assert generate(CONVERT, *options).stderr == ""
    assert "add these fields" in generate(CONVERT, *options, "--operator-namespace", "other").stderr


def test_removed_webhooks_are_reported_and_their_file_is_deleted(generate, folder):
    generate(RECONCILE + validate() + MUTATE, "--out", "config")
    assert yaml.safe_load((folder / "config/kustomization.yaml").read_text())["resources"][-1] == "webhooks.yaml"
    generate(RECONCILE + validate() + MUTATE, "--check")
    stderr = generate(RECONCILE + MUTATE, "--out", "config").stderr
    assert stderr.endswith("kubectl delete validatingwebhookconfiguration webapp-operator-webhook\n")
    assert "mutating" not in stderr
    generate(RECONCILE, "rbac", "--out", "config")
    assert "--- config/webhooks.yaml\n+++ /dev/null" in generate(RECONCILE, "--check", status=1).stdout
    assert "kubectl delete mutatingwebhookconfiguration" in generate(RECONCILE, "--out", "config").stderr
    assert not (folder / "config/webhooks.yaml").exists()
    (folder / "config/webhooks.yaml").write_text("# the user's own file\n")
    generate(RECONCILE, "--check")


def test_removing_conversion_is_a_breaking_change(generate):
    generate(CLASSES + CONVERT, "crd", "--out", "config")
    result = generate(CLASSES + RECONCILE, "crd", "--out", "config", status=1)
    assert "shops.example.com: its versions are no longer converted" in result.stderr


REMOVAL = """kubectl patch crd shops.example.com --type merge -p '{"spec": {"conversion": {"strategy": "None", """


@pytest.mark.full
def test_removal_of_a_generated_conversion_webhook_is_explained_once(generate):
    assert REMOVAL not in generate(CLASSES + CONVERT, "--out", "config").stderr
    assert REMOVAL not in generate(CLASSES + CONVERT, "--check").stderr
    handlers = CLASSES.partition("...")[2] + "@opkit.reconcile(Shop)\ndef shop(): ...\n"
    assert generate(handlers, "--check", status=1).stderr.count(REMOVAL) == 1
    assert generate(handlers, "--out", "config", "--allow-breaking").stderr.count(REMOVAL) == 1
    assert REMOVAL not in generate(handlers, "--out", "config").stderr


def test_crd_file_that_still_calls_removed_conversion_functions_is_noted(generate, folder):
    (generated,) = objects(generate(CLASSES + CONVERT, "crd"), "CustomResourceDefinition")
    crd_file(folder, patch={"spec": {"conversion": generated["spec"]["conversion"]}})
    assert REMOVAL in generate(RECONCILE, "--name", "shop-operator").stderr
    assert REMOVAL not in generate(RECONCILE, "--name", "other").stderr


NAME = "kubernetes.io/metadata.name"


def selecting(selector, resource='"pods"', more=""):
    return validate(f'{resource}, on_failure="ignore", namespace_selector="{selector}"{more}')


@pytest.mark.parametrize(
    ("options", "more", "installed"),
    [
        ((), "", [{"key": NAME, "operator": "NotIn", "values": ["kube-system", "pod-operator-system"]}]),
        (("-n", "a-*"), "", [{"key": NAME, "operator": "NotIn", "values": ["kube-system", "pod-operator-system"]}]),
        (("-n", "a,b"), "", [{"key": NAME, "operator": "In", "values": ["a", "b"]}]),
        (("-n", "a,b"), ", all_namespaces=True", []),
    ],
)
@pytest.mark.full(keep=2)
def test_namespace_selector_narrows_the_namespaces_of_the_installation(generate, options, more, installed):
    found = webhook(generate(selecting("!skip", more=more), *options))["namespaceSelector"]["matchExpressions"]
    assert found == [*installed, {"key": "skip", "operator": "DoesNotExist"}]


WIDE = ", all_namespaces=True"


@pytest.mark.parametrize(
    ("handlers", "options", "note", "is_printed"),
    [
        (selecting(f"{NAME}=kube-system"), (), "is never called, because namespace_selector", True),
        (selecting(f"{NAME}=pod-operator-system"), (), "pass all_namespaces=True", True),
        (selecting(f"{NAME}=kube-system"), ("-n", "kube-system"), "all_namespaces", False),
        (selecting(f"{NAME}!=a"), ("-n", "a"), "is never called", True),
        (selecting(f"{NAME} in (a,b,c)"), ("-n", "a"), "is not called in b, c, because", True),
        (selecting(""), (), "is not called in all namespaces", True),
        (selecting(f"{NAME}!=b,checked"), ("-n", "a"), "all_namespaces", False),
        (selecting("checked"), ("-n", "a"), "on Kubernetes 1.20, the webhooks are not called", True),
        (selecting("checked"), ("-n", "a-*"), "can't select namespaces by a pattern", True),
        (selecting("checked", '"namespaces"'), ("-n", "a"), "only for the Namespaces after", True),
        (selecting("", more=WIDE), (), "also called in kube-system and pod-operator-system, where", True),
        (selecting("checked", more=WIDE), (), "pod-operator-system, if the labels match", True),
        (selecting("", more=WIDE), (), "no Roles", False),
        (selecting("", more=WIDE), ("-n", "a"), "outside a, where the operator has no Roles", True),
        (selecting(f"{NAME}=b", more=WIDE), ("-n", "a"), "kube-system", False),
        (validate(f'"nodes"{WIDE}'), ("-n", "a"), "all_namespaces", False),
    ],
)
@pytest.mark.full(keep=2)
def test_notes_about_namespaces(generate, handlers, options, note, is_printed):
    assert (note in generate(handlers, *options).stderr) == is_printed


@pytest.mark.parametrize(
    ("before", "after", "options", "where"),
    [
        (selecting("!skip", more=WIDE), selecting("!skip"), (), "kube-system, pod-operator-system"),
        (selecting("", more=WIDE), validate(), ("-n", "a"), "the others"),
        (selecting("!skip", more=WIDE), selecting("!skip").replace("check", "renamed"), ("-n", "a"), "the others"),
        (validate(), selecting("checked"), (), "the others"),
        (selecting("tier in (a,b)"), selecting("tier=a"), (), "the others"),
        (selecting(f"{NAME} in (a,b)"), validate(), ("-n", "a"), "b"),
        (selecting("", '"namespaces"', WIDE), validate('"namespaces"'), (), "kube-system, pod-operator-system"),
        (selecting("tier=a"), selecting("tier"), (), None),
        (selecting(f"{NAME}=a", more=WIDE), selecting(f"{NAME}=a"), (), None),
        (validate(), selecting("", more=WIDE), (), None),
        (selecting("", '"nodes"', WIDE), validate('"nodes"'), ("-n", "a"), None),
    ],
)
@pytest.mark.full(keep=2)
def test_regeneration_reports_a_webhook_that_loses_namespaces(generate, before, after, options, where):
    command = ("operator", "--name", "pod-operator", "--out", "config")
    generate(before, *command)
    for result in (generate(after, *command, *options, "--check", status=1), generate(after, *command, *options)):
        assert ("fewer namespaces" in result.stderr) == (where is not None)
        assert where is None or f"no longer enforced in {where};" in result.stderr
    assert "fewer namespaces" not in generate(after, *command, *options).stderr


def test_damaged_previous_configuration_is_replaced(generate, folder):
    generate(validate(), "operator", "--out", "config")
    file = folder / "config/webhooks.yaml"
    text = file.read_text()
    for damage in ("<<<<<<< ours\n: [", "---\nwebhooks: [1]\n"):
        file.write_text(text + damage)
        generate(validate(), "operator", "--out", "config")
        assert file.read_text() == text


POETRY_LOCK = """
[[package]]
name = "cryptography"
version = "50.0"
groups = ["GROUP"]
"""


@pytest.mark.parametrize(
    ("files", "is_missing"),
    [
        ({"Dockerfile": 'RUN ["pip", "install", "/vendor/opkit_k8s-9-py3-none-any.whl[metrics,models]"]'}, False),
        ({"requirements.txt": "opkit-k8s [ models, Metrics ] >= 9"}, False),
        ({"requirements.txt": "-r base.txt", "base.txt": "cryptography"}, False),
        ({"pyproject.toml": '[project]\ndependencies = ["opkit-k8s[metrics]"]'}, False),
        ({"pyproject.toml": '[tool.poetry.dependencies]\nopkit-k8s = { version = "9", extras = ["metrics"] }'}, False),
        ({"pyproject.toml": "", "poetry.lock": POETRY_LOCK.replace("GROUP", "main")}, False),
        ({"pyproject.toml": "", "poetry.lock": POETRY_LOCK.replace("GROUP", "dev")}, True),
        ({"requirements.txt": "opkit-k8s[models]\nother[metrics]"}, True),
        ({"requirements.txt": "opkit-k8s  # without [metrics]"}, True),
    ],
)
def test_an_extra_is_asked_for_only_if_the_image_lacks_its_package(generate, files, is_missing):
    for name, text in {"Dockerfile": "FROM python", **files}.items():
        Path(name).write_text(f"{text}\n")
    assert ("needs opkit's extra `webhooks`" in generate(MUTATE).stderr) == is_missing


def test_image_gets_the_extra_that_auto_needs(generate):
    installed = "# the image installs only opkit; list any other dependencies in requirements.txt\n"
    assert generate(MUTATE, "dockerfile", *CERT_MANAGER).stderr == installed
    Path("Dockerfile").write_text(Path("Dockerfile").read_text().replace("[metrics]", ""))
    assert "needs opkit's extra `webhooks`" in generate(MUTATE, "--out", "config").stderr
    assert "needs opkit's extra `webhooks`" in generate(MUTATE).stderr
    assert "[metrics,webhooks]" in generate(MUTATE, "dockerfile", "--out", "-").stdout
    assert generate(MUTATE, "dockerfile", "--force").stderr == installed


def test_rule_for_the_certificate_does_not_hide_an_undeclared_read(generate, folder):
    (folder / "used.json").write_text(as_file([("", "secrets", "get")]))
    assert 'add opkit.rbac("secrets", verbs=["get"])' in generate(MUTATE, "--observed", "used.json").stderr


@pytest.mark.parametrize(
    ("resource", "home", "excluded"),
    [
        ('"webapps.v1.example.com"', "default", ["kube-system"]),
        ('"webapps.v1.example.com"', "kube-system", []),
        ('"configmaps"', "default", ["default", "kube-system"]),
        ('"certificates.v1.cert-manager.io"', "default", ["default", "kube-system"]),
    ],
)
@pytest.mark.full(keep=2)
def test_the_operators_namespace_is_skipped_only_for_kinds_that_it_needs(generate, resource, home, excluded):
    selector = webhook(generate(validate(resource), "--operator-namespace", home)).get("namespaceSelector", {})
    assert [name for requirement in selector.get("matchExpressions", ()) for name in requirement["values"]] == excluded
