"""Test `opkit generate` for files with kopf handlers."""

import json

import pytest
import yaml

from tests.support.internals import permissive_crd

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
LEASES = {"leases": ["create", "get", "list", "update", "watch"]}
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
    assert roles(result) == {
        None: {**everywhere, **SHOPS, "secrets": ["list", "watch"]},
        "shop-operator-system": LEASES,
    }
    assert deployment(result)["metadata"]["name"] == "shop-operator"
    assert "apply their CRDs separately: shops.example.com" in result.stdout
    assert "clients with `pytest --opkit-rbac FILE` and pass --observed FILE" in result.stderr


def test_with_namespaces_kopf_still_watches_crds_and_namespaces(generate):
    result = generate(KOPF, "-n", "a")
    watched = {**SHOPS, "secrets": ["list", "watch"], "events": ["create"]}
    assert roles(result) == {None: CRDS, "a": watched, "shop-operator-system": LEASES}
    assert "retries a 403 for about a minute" in result.stderr


def test_events_of_cluster_scoped_objects_are_allowed_in_the_operators_namespace(generate):
    found = roles(generate("import kopf\nkopf.on.event('nodes')(lambda **_: None)", "-n", "a"))
    assert found["node-operator-system"] == {"events": ["create"], **LEASES} and "patch" in found[None]["nodes"]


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
@pytest.mark.full(keep=2)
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
    sharded = ("--leader-election", "sharded")
    result = generate(OPKIT + KOPF, *sharded)
    assert (result.exit_code, result.stdout) == (1, "") and len(result.stderr.splitlines()) == 1
    assert "pass --ignore-kopf-handlers" in result.stderr
    assert generate(OPKIT + KOPF, "crd", *sharded).exit_code == 0
    result = generate(OPKIT + KOPF, *sharded, "--ignore-kopf-handlers")
    assert "--ignore-kopf-handlers" in deployment(result)["spec"]["template"]["spec"]["containers"][0]["args"]


def test_ignoring_all_handlers_is_rejected(generate):
    result = generate(KOPF, "--ignore-kopf-handlers")
    assert (result.exit_code, result.stdout) == (1, "") and "reconcile" in result.stderr


def tenants(scope="Cluster", **names):
    crd = permissive_crd("tenants", "Tenant", "example.com")
    crd["spec"]["scope"] = scope
    crd["spec"]["names"] |= {"singular": "tenant", "shortNames": ["tn"], "categories": ["platform"], **names}
    return yaml.safe_dump(crd)


def on_create(arguments):
    return f"import kopf\n@kopf.on.create({arguments})\ndef handle(**_): ...\n"


class TestNamedCrds:
    """Test `--crds`, for CRDs that are not beside the handlers."""

    OPTIONS = ("--crds", "deploy", "-n", "a", "--name", "shop")

    @pytest.fixture(autouse=True)
    def chart(self, write):
        write({"deploy/chart/crds/tenants.yaml": tenants()})

    @pytest.mark.parametrize(
        "arguments",
        [
            "'example.com', 'v1', 'tenant'",
            "'tenant'",
            "'tn.example.com'",
            "kind='Tenant'",
            "group='example.com', singular='tenant'",
            "shortcut='tn'",
            "category='platform'",
            "'example.com', kopf.EVERYTHING",
        ],
    )
    @pytest.mark.full(keep=2)
    def test_any_name_gives_the_plural_and_the_scope(self, generate, arguments):
        result = generate(on_create(arguments), *self.OPTIONS)
        assert roles(result)[None]["tenants"] == ["list", "patch", "watch"]
        assert "assumed" not in result.stderr and "no RBAC rules" not in result.stderr
        assert "kind: CustomResourceDefinition" not in result.stdout

    def test_names_in_opkits_decorators_are_resolved(self, generate):
        handlers = OPKIT.replace('"webapps"', '"webapps", owns=["Tenant"]')
        handlers += 'opkit.rbac("tenant/status", group="example.com", verbs=["update"])'
        found = roles(generate(handlers, *self.OPTIONS))[None]
        assert "create" in found["tenants"] and found["tenants/status"] == ["update"]

    def test_a_named_crd_wins_over_one_beside_the_handlers(self, generate, write):
        write({"old.yaml": tenants("Namespaced")})
        assert "tenants" in roles(generate(on_create("'tenants'"), "-n", "a"))["a"]
        assert "tenants" in roles(generate(on_create("'tenants'"), *self.OPTIONS))[None]

    def test_check_notes_a_version_that_the_crd_lacks(self, write, opkit_command):
        write(handlers=on_create("'example.com', 'v2', 'tenants'"))
        assert opkit_command("check").stderr == ""
        assert "does not serve v2" in opkit_command("check", "--crds", "deploy/chart/crds/tenants.yaml").stderr

    @pytest.mark.parametrize("command", ["check", "generate", "rbac-check"])
    def test_a_missing_path_is_a_usage_error(self, write, opkit_command, command):
        write(handlers=KOPF)
        result = opkit_command(command, "--crds", "deploy", "--crds", "nowhere")
        assert result.exit_code == 2 and result.stderr.startswith("Error: --crds nowhere: ")

    @pytest.mark.parametrize(
        ("arguments", "note"),
        [
            ("'example.com', 'v1', 'tenant'", "tenant.example.com is assumed to be a plural"),
            ("'example.com', 'v1', 'tenantclass'", "tenantclass.example.com is assumed to be a plural"),
            ("group='example.com', shortcut='tns'", "tns is not a plural"),
        ],
    )
    def test_without_its_crd_a_singular_gets_a_warning(self, generate, arguments, note):
        (line,) = (one for one in generate(on_create(arguments)).stderr.splitlines() if note in one)
        assert "--crds" in line


class TestObserved:
    """Test that `--observed` grants the requests that kopf handlers can't declare."""

    @pytest.fixture
    def observed(self, generate, write):
        def observed(handlers, requests, *words):
            rules = [
                {"apiGroups": [group], "resources": [resource], "verbs": verbs.split()}
                for group, resource, verbs in requests
            ]
            write({"used.json": json.dumps({"rules": rules})})
            return generate(handlers, "--observed", "used.json", *words)

        return observed

    def test_each_request_is_granted_in_the_scope_of_its_resource(self, observed, write):
        write({"deploy/crds/tenants.yaml": tenants()})
        requests = [("apps", "deployments/scale", "patch"), ("example.com", "tenants", "get"), ("", "nodes", "list")]
        result = observed(KOPF, [*requests, ("", "secrets", "get list")], "-n", "a", "--crds", "deploy")
        found = roles(result)
        assert found[None] == {**CRDS, "tenants": ["get"], "nodes": ["list"]}
        assert (found["a"]["deployments/scale"], found["a"]["secrets"]) == (["patch"], ["get", "list", "watch"])
        assert [line.partition(": ")[2] for line in result.stderr.splitlines() if line.startswith("granted")] == [
            "list on nodes cluster-wide",
            "get on tenants.example.com cluster-wide",
            "get on secrets in a",
            "patch on deployments.apps/scale in a",
        ]

    def test_check_passes_once_the_files_have_the_rules(self, observed):
        requests = [("", "pods", "create")]
        assert observed(KOPF, requests, "rbac", "--out", "config").exit_code == 0
        assert observed(KOPF, requests, "rbac", "--check").exit_code == 0
        assert observed(KOPF, [("", "pods", "create delete")], "rbac", "--check").exit_code == 1

    @pytest.mark.parametrize("limit", ["names=['one']", "namespace='other'"])
    def test_a_narrowed_rule_is_not_widened(self, observed, limit):
        handlers = f"{KOPF}\nimport opkit\nopkit.rbac('pods', verbs=['get'], {limit})"
        assert observed(handlers, [("", "pods", "get")]).stdout == observed(handlers, []).stdout

    def test_the_rule_for_the_lease_does_not_hide_other_leases(self, observed):
        found = roles(observed(KOPF, [("coordination.k8s.io", "leases", "get")], "-n", "a", "--lease", "shop"))
        assert found["a"]["leases"] == ["get"]

    def test_recorded_writes_of_bindings_get_the_note_about_bind(self, observed):
        result = observed(KOPF, [("rbac.authorization.k8s.io", "rolebindings", "create")])
        assert "the operator writes rolebindings" in result.stderr

    def test_nothing_is_granted_if_the_kopf_handlers_are_ignored(self, observed):
        result = observed(OPKIT + KOPF, [("", "pods", "get")], "--ignore-kopf-handlers")
        assert "pods" not in roles(result)[None] and 'add opkit.rbac("pods"' in result.stderr
