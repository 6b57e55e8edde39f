"""Test the viewer and editor roles and the NetworkPolicy of `opkit generate`."""

import pytest
import yaml

HANDLERS = """
import opkit
from pydantic import BaseModel

class Size(BaseModel):
    replicas: int = 1

@opkit.resource("example.com", "v1", "shops")
class Shop(opkit.Object):
    spec: Size
    status: Size

@opkit.resource("example.com", "v1", "plans")
class Plan(opkit.Object):
    spec: Size

@opkit.resource("example.com", "v1", "foreigns", crd=False)
class Foreign(opkit.Object):
    spec: Size

@opkit.reconcile(Shop, owns=["configmaps"])
def shop(): ...

@opkit.reconcile("example.com", "v1", "things")
def thing(): ...

@opkit.validate(Shop)
def check(): ...
"""

STATUS = {"status": {}}
OWN_THINGS = "--own-crd=things.example.com"


def crd(*subresources, plural="things", scope="Namespaced"):
    """Return the text of a CRD that has a version for each set of subresources."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [
        {"name": f"v{number}", "served": True, "storage": number == 1, "schema": schema, "subresources": found}
        for number, found in enumerate(subresources, 1)
    ]
    names = {"plural": plural, "kind": plural[:-1].title()}
    spec = {"group": "example.com", "scope": scope, "names": names, "versions": versions}
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return yaml.safe_dump({**head, "metadata": {"name": f"{plural}.example.com"}, "spec": spec})


@pytest.fixture
def generate(write, opkit_command):
    write({"things.yaml": crd(STATUS), "foreigns.yaml": crd(STATUS, plural="foreigns")}, handlers=HANDLERS)

    def generate(*words, status=0):
        result = opkit_command("generate", *words)
        assert result.exit_code == status, result.output
        return result

    return generate


def roles(text):
    """Return the user roles by short names, such as `shops-editor`."""
    named = {body["metadata"]["name"].partition(":")[2]: body for body in yaml.safe_load_all(text)}
    return {name.replace(".example.com", ""): body for name, body in named.items() if name}


def verbs(role):
    return {resource: rule["verbs"] for rule in role["rules"] for resource in rule["resources"]}


@pytest.mark.parametrize("words", [(), ("--plain",)])
def test_a_new_project_has_roles_that_are_not_aggregated(opkit_command, folder, words):
    assert opkit_command("init", "cafe", *words).exit_code == 0
    text = (folder / "cafe/config/user-roles.yaml").read_text()
    assert verbs(roles(text)["cafes-viewer"]) == {"cafes": ["get", "list", "watch"], "cafes/status": ["get"]}
    editor = roles(text)["cafes-editor"]
    assert "create" in verbs(editor)["cafes"]
    assert verbs(editor)["cafes/status"] == ["get"]
    assert "aggregate" not in text
    assert "user-roles.yaml" in (folder / "cafe/config/kustomization.yaml").read_text()
    assert editor["metadata"]["name"] in (folder / "cafe/README.md").read_text()


def test_an_existing_project_gets_neither_roles_nor_a_policy(generate):
    text = generate().stdout
    assert not roles(text)
    assert "NetworkPolicy" not in text


def test_only_own_kinds_get_roles(generate):
    result = generate("rbac", "--user-roles=auto", "--own-crd=foreigns.example.com,configmaps")
    assert set(roles(result.stdout)) == {"shops-viewer", "shops-editor", "plans-viewer", "plans-editor"}
    assert result.stderr.count("gets no user roles") == 2


@pytest.mark.parametrize("subresources", [[{}], [{"status": None}], [STATUS, {}]])
def test_there_is_no_editor_who_could_write_the_status(generate, write, subresources):
    write({"things.yaml": crd(*subresources)})
    result = generate("rbac", "--user-roles=auto", OWN_THINGS)
    assert [name for name in roles(result.stdout) if "things" in name] == ["things-viewer"]
    assert "things.example.com gets no editor role" in result.stderr


def test_a_cluster_scoped_kind_can_be_scaled_but_is_not_aggregated(generate, write):
    write({"things.yaml": crd({**STATUS, "scale": {}}, scope="Cluster")})
    found = roles(generate("rbac", "--aggregate-roles", OWN_THINGS).stdout)
    assert verbs(found["things-editor"])["things/scale"] == ["get", "patch", "update"]
    assert verbs(found["things-viewer"])["things/scale"] == ["get"]
    assert [name for name, role in found.items() if "aggregate" not in str(role)] == ["things-viewer", "things-editor"]


def test_a_namespaced_installation_has_its_roles_in_a_separate_file(generate, folder):
    assert not roles(generate("--user-roles=auto", "-n", "a").stdout)
    assert roles(generate("--user-roles=always", "-n", "a").stdout)
    assert "apply -f config/user-roles.yaml" in generate("--user-roles=auto", "-n", "a", "--out=config").stderr
    assert "user-roles" not in (folder / "config/kustomization.yaml").read_text()


def test_the_policy_admits_replicas_probes_and_the_api_server(generate):
    def spec(*words):
        objects = yaml.safe_load_all(generate("--network-policy", *words).stdout)
        return next(body["spec"] for body in objects if body["kind"] == "NetworkPolicy")

    def sources(policy):
        return {rule.get("ports", [{}])[0].get("port"): rule.get("from") for rule in policy["ingress"]}

    default = spec()
    assert default["policyTypes"] == ["Ingress"]
    replicas = [{"podSelector": default["podSelector"]}]
    assert sources(default) == {None: replicas, 8081: None, 8080: [{"podSelector": {}}], 9443: None}
    narrowed = sources(spec("--metrics-from=watchers", "--webhook-from=10.0.0.0/28,fd00::/64"))
    assert narrowed[8080][1] == {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "watchers"}}}
    assert narrowed[9443] == [{"ipBlock": {"cidr": "10.0.0.0/28"}}, {"ipBlock": {"cidr": "fd00::/64"}}]


@pytest.mark.parametrize(
    ("source", "error"),
    [("10.0.0.1", "10.0.0.1/32"), ("10.0.0.1/8", "host bits"), ("", "neither"), ("a", "with --network-policy")],
)
def test_an_unusable_source_is_rejected(generate, source, error):
    assert error in generate("--webhook-from", source, status=2).stderr


@pytest.mark.parametrize("part", ["all", pytest.param("helm", marks=pytest.mark.full)])
def test_dropped_options_are_reported(generate, folder, part):
    options = ["--user-roles=auto", "--aggregate-roles", "--network-policy", "--webhook-from=10.0.0.0/8"]
    generate(part, "--out=out", OWN_THINGS, *options)
    notes = generate(part, "--out=out", *options).stderr
    assert "things.example.com-editor" in notes
    assert "the operator now" not in notes
    generate(part, "--out=out", "--check", status=1)
    notes = generate(part, "--out=out").stderr
    assert [notes.count(f"generate again with {option},") for option in options] == [1, 1, 1, 1]
    if part == "all":
        assert "kubectl delete networkpolicy shop-operator-ports -n shop-operator-system" in notes
        assert not (folder / "out/user-roles.yaml").exists()


def test_listed_files_and_those_of_the_user_are_not_deleted(generate, write, folder):
    write({"config/network-policy.yaml": "kind: NetworkPolicy\n"})
    generate("--out=config", "--user-roles=auto")
    generate("rbac", "--out=config")
    assert (folder / "config/user-roles.yaml").exists()
    assert (folder / "config/network-policy.yaml").read_text() == "kind: NetworkPolicy\n"


@pytest.mark.full
def test_leftover_values_of_the_users_policy_do_not_enable_another(generate, write, folder):
    write(
        {
            "chart/values.yaml": "networkPolicy: {enabled: true}",
            "chart/templates/mine.yaml": "{{ .Values.networkPolicy }}",
        }
    )
    generate("helm", "--out=chart")
    (folder / "chart/templates/mine.yaml").unlink()
    assert "--network-policy has no effect" in generate("helm", "--out=chart", "--network-policy").stderr
    assert not (folder / "chart/templates/network-policy.yaml").exists()
