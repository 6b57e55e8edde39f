"""Test `opkit generate` for files with kopf handlers."""

import pytest
import yaml

from opkit.testing._crds import permissive_crd

KOPF = """
import kopf

@kopf.index("v1", "secrets")
def secrets(**_): ...

@kopf.on.create("example.com", "v1", "shops")
def create(**_): ...
"""

OPKIT = """
import opkit

@opkit.reconcile("example.com", "v1", "webapps")
def web(body): ...
"""

CRDS = {"customresourcedefinitions": ["list", "watch"], "namespaces": ["list", "watch"]}
SHOPS = {"shops": ["list", "patch", "watch"], "shops/status": ["patch"], "shops/finalizers": ["update"]}


@pytest.fixture
def generate(write, opkit_command):
    def generate(handlers, *words):
        write(handlers=handlers)
        return opkit_command("generate", *words)

    return generate


def roles(result):
    """Return the verbs by resource, for each namespace that has a role."""
    assert result.exit_code == 0, result.output
    return {
        one["metadata"].get("namespace"): {name: rule["verbs"] for rule in one["rules"] for name in rule["resources"]}
        for one in yaml.safe_load_all(result.stdout)
        if one["kind"] in ("Role", "ClusterRole")
    }


def deployment(result):
    return next(one for one in yaml.safe_load_all(result.stdout) if one["kind"] == "Deployment")


def test_a_file_with_only_kopf_handlers(generate):
    result = generate(KOPF)
    everywhere = {"customresourcedefinitions": ["get", "list", "watch"], "events": ["create"]}
    assert roles(result) == {None: {**everywhere, **SHOPS, "secrets": ["list", "watch"]}}
    assert deployment(result)["metadata"]["name"] == "shop-operator"
    assert "apply their CRDs separately: shops.example.com" in result.stdout
    assert "declare those of your kopf handlers' clients with opkit.rbac" in result.stderr


def test_with_namespaces_kopf_still_watches_crds_and_namespaces(generate):
    result = generate(KOPF, "-n", "a")
    assert roles(result) == {None: CRDS, "a": {**SHOPS, "secrets": ["list", "watch"], "events": ["create"]}}
    assert "retries a 403 for about a minute" in result.stderr


def test_events_of_cluster_scoped_objects_are_allowed_in_the_operators_namespace(generate):
    found = roles(generate("import kopf\nkopf.on.event('nodes')(lambda **_: None)", "-n", "a"))
    assert found["node-operator-system"] == {"events": ["create"]} and "patch" in found[None]["nodes"]


def test_a_mixed_file_keeps_its_name_and_its_rules(generate):
    before, after = generate(OPKIT + KOPF, "--ignore-kopf-handlers"), generate(OPKIT + KOPF)
    assert deployment(after)["metadata"]["name"] == "webapp-operator"
    assert roles(after)[None] == {**roles(before)[None], **SHOPS, "secrets": ["list", "watch"]}
    assert "shops" not in before.stdout and "kopf" not in before.stderr


@pytest.mark.parametrize(
    ("decorator", "note"),
    [
        ("event(category='all')", "it selects the category all; declare list, watch and patch"),
        ("event(kopf.EVERYTHING)", "it selects all resources"),
        ("create('things')", "the API group of things is unknown"),
        ("create(group='example.com', kind='Thing')", "Thing is a kind"),
        ("validate('example.com', 'v1', 'things')", "admission webhooks need a Service"),
    ],
)
def test_what_cannot_be_derived_gets_a_note(generate, decorator, note):
    result = generate(f"{OPKIT}\nimport kopf\n@kopf.on.{decorator}\ndef handle(**_): ...")
    assert "things" not in roles(result)[None] and note in result.stderr


def test_a_crd_beside_the_handlers_completes_a_short_name(generate, write):
    write({"crd.yaml": yaml.safe_dump(permissive_crd("things", "Thing", "example.com"))})
    result = generate("import kopf\nkopf.timer('things', interval=1)(lambda **_: None)")
    assert "things" in roles(result)[None] and "no RBAC rules" not in result.stderr


def test_a_name_is_required_if_no_handler_names_a_resource(generate):
    handlers = "import kopf\nkopf.on.event(kopf.EVERYTHING)(lambda **_: None)"
    assert "pass --name" in generate(handlers).stderr
    assert generate(handlers, "--name", "all").exit_code == 0


def test_sharding_needs_the_kopf_handlers_to_be_ignored(generate):
    sharded = ("--leader-election", "scoped")
    result = generate(OPKIT + KOPF, *sharded)
    assert (result.exit_code, result.stdout) == (1, "") and len(result.stderr.splitlines()) == 1
    assert "pass --ignore-kopf-handlers" in result.stderr
    assert generate(OPKIT + KOPF, "crd", *sharded).exit_code == 0
    result = generate(OPKIT + KOPF, *sharded, "--ignore-kopf-handlers")
    assert "--ignore-kopf-handlers" in deployment(result)["spec"]["template"]["spec"]["containers"][0]["args"]


def test_ignoring_all_handlers_is_rejected(generate):
    result = generate(KOPF, "--ignore-kopf-handlers")
    assert (result.exit_code, result.stdout) == (1, "") and "reconcile" in result.stderr
