"""Test the output, files and errors of `opkit generate`."""

import json
import zipfile

import pytest
import yaml

from opkit._generate.image.wheel import wheel_name
from opkit._generate.manifests.manifests import MARK

HANDLERS = """
import opkit

@opkit.reconcile("example.com", "v1", "webapps", owns=["configmaps"])
def web(body): ...
"""

TYPED = """
import opkit
from pydantic import BaseModel

class Spec(BaseModel):
    size: int = 1

@opkit.resource("example.com", "v1", "shops")
class Shop(opkit.Object):
    spec: Spec

@opkit.reconcile(Shop)
def shop(shop: Shop): ...
"""


@pytest.fixture
def generate(write, opkit_command):
    """Return a function that runs `opkit generate` in a folder with a handler file."""
    write(handlers=HANDLERS)
    return lambda *words: opkit_command("generate", *words)


def kinds(text):
    return [one["kind"] for one in yaml.safe_load_all(text)]


def files(folder):
    """List the files below a folder, except `__pycache__`."""
    found = (path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())
    return sorted(path for path in found if "__pycache__" not in path)


ACCESS = ["ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"]


@pytest.mark.parametrize(
    ("part", "expected"),
    [
        ("rbac", ["Namespace", *ACCESS]),
        ("operator", ["Namespace", "Lease", "Deployment"]),
        ("monitoring", ["Namespace", "Service", "ServiceMonitor", "PrometheusRule"]),
        ("all", ["Namespace", *ACCESS, "Lease", "Deployment"]),
    ],
)
@pytest.mark.full(keep=2)
def test_objects_are_printed_in_apply_order(generate, part, expected):
    result = generate(part, "handlers.py")
    assert (result.exit_code, kinds(result.stdout)) == (0, expected)
    if part == "all":
        assert generate().stdout == generate("handlers.py").stdout == result.stdout
        listed = json.loads(generate("-o", "json").stdout)
        assert listed["items"] == list(yaml.safe_load_all(result.stdout))


@pytest.mark.parametrize(
    "options",
    [
        *(["--operator-namespace", name] for name in ("default", "kube-system", "kube-public", "openshift-operators")),
        ["--name", "kube"],
        ["--operator-namespace", "shop", "-n", "shop", "-n", "other"],
        ["-n", "webapp-operator-system"],
        ["--operator-namespace", "monitoring", "--no-create-namespace"],
    ],
)
@pytest.mark.full(keep=2)
def test_shared_namespace_is_not_generated(generate, options):
    """It belongs to others, and the Pod Security labels would reject other pods."""
    assert kinds(generate("operator", *options).stdout) == ["Lease", "Deployment"]


@pytest.mark.parametrize("part", ["all", "operator", "rbac", "monitoring"])
@pytest.mark.parametrize(
    "options",
    [
        ["--operator-namespace", "monitoring"],
        ["--name", "flux", "--operator-namespace", "flux-system"],
        ["-n", "*-system"],
    ],
)
@pytest.mark.full(keep=2)
def test_a_namespace_that_others_may_use_gets_no_labels(generate, part, options):
    created = next(yaml.safe_load_all(generate(part, *options).stdout))
    assert (created["kind"], created["metadata"].get("labels")) == ("Namespace", None)


@pytest.mark.full
def test_two_installations_share_no_object(generate, write):
    """This includes Roles that both need in a third namespace, or that one needs in the other's."""
    nodes = 'opkit.reconcile("v1", "nodes")(lambda body: None)\n'
    write(handlers=f'{HANDLERS}\n{nodes}opkit.rbac("secrets", verbs=["get"], namespace="vault")')
    seen = set()
    for options in (
        [],
        ["--operator-namespace", "default"],
        ["--operator-namespace", "a"],
        ["--operator-namespace", "b"],
    ):
        text = generate("--name=shop", "-n", "a", "--leader-election=single", "--monitoring", *options).stdout
        objects = list(yaml.safe_load_all(text))
        keys = {(one["kind"], one["metadata"].get("namespace"), one["metadata"]["name"]) for one in objects}
        assert {("ClusterRole", None), ("Role", "default"), ("Role", "vault")} <= {key[:2] for key in keys}
        for one in objects:
            if "roleRef" in one:
                assert (one["roleRef"]["kind"], one["metadata"].get("namespace"), one["roleRef"]["name"]) in keys
        assert not seen & keys
        seen |= keys


def crd(plural, scope, group="example.com"):
    names = {"plural": plural, "kind": plural.title().removesuffix("s")}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {"group": group, "scope": scope, "names": names, "versions": [{"name": "v1"}]},
    }


def granted(result):
    """Return the resources of the generated roles by namespace."""
    assert result.exit_code == 0, result.stderr
    roles = (one for one in yaml.safe_load_all(result.stdout) if "rules" in one)
    return {
        one["metadata"].get("namespace"): {name for rule in one["rules"] for name in rule["resources"]} for one in roles
    }


class TestScope:
    """Test that with `-n`, the scope of a kind decides between a Role and a ClusterRole."""

    TEXT = yaml.safe_dump(crd("webapps", "Cluster"))

    @pytest.mark.parametrize(
        ("path", "content"),
        [
            ("crd.yaml", TEXT.encode()),
            ("manifests/all.yml", f"a: {{{{ .Values.a }}}}\n---\n{TEXT}---\n".encode()),
            ("config/crds/all.json", json.dumps({"kind": "List", "items": [crd("webapps", "Cluster")]}).encode()),
            ("crd.yaml", TEXT.replace("\n", "\r\n").encode("utf-16")),
        ],
        ids=["beside", "after a template", "in a list", "UTF-16"],
    )
    @pytest.mark.full(keep=2)
    def test_a_crd_file_gives_the_scope(self, generate, folder, path, content):
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(content)
        result = generate("rbac", "-n", "a")
        primary = {"webapps", "webapps/status", "webapps/finalizers"}
        expected = {None: primary, "a": {"configmaps"}, "default": {"events"}, "webapp-operator-system": {"leases"}}
        assert (granted(result), result.stderr) == (expected, "")
        assert "apply their CRDs separately: webapps.example.com" in generate("crd").stdout

    def test_a_crd_file_in_another_encoding_is_rejected(self, generate, folder):
        (folder / "crd.yaml").write_bytes(f"# café\n{self.TEXT}".encode("latin-1"))
        result = generate("crd")
        assert (result.exit_code, result.stdout) == (1, "")
        assert "crd.yaml:1: not valid UTF-8; save the file as UTF-8" in result.stderr

    def test_scope_applies_to_owned_secondary_and_declared_kinds(self, generate, write, folder):
        crds = [crd("webapps", "Namespaced"), *(crd(name, "Cluster") for name in ("zones", "plans", "tiers"))]
        (folder / "crds.yaml").write_text(yaml.safe_dump_all([*crds, crd("services", "Cluster", "other.test")]))
        write(
            handlers=HANDLERS.replace(
                '"configmaps"', '"services", "Zone", "clusterroles", "runtimeclasses.node.k8s.io"'
            )
            + 'opkit.secondary("plans.example.com", of="webapps.v1.example.com")(lambda body: None)\n'
            + 'opkit.rbac("tiers/status", group="example.com", verbs=["get"])\n'
            + 'opkit.rbac("tokenreviews", group="authentication.k8s.io", verbs=["create"])\n'
        )
        found = granted(generate("rbac", "-n", "a"))
        assert found[None] == {"zones", "clusterroles", "runtimeclasses", "plans", "tiers/status", "tokenreviews"}
        assert {"webapps", "services", "events"} <= found["a"]

    def test_an_unknown_scope_is_reported_where_it_matters(self, generate):
        assert generate("rbac", "-n", "a").stderr.startswith("webapps.example.com is assumed to be namespaced; if it")
        assert generate("rbac").stderr == generate("rbac", "-n", "team-*").stderr == ""

    @pytest.mark.parametrize("text", [f"{TEXT}a: [", TEXT.replace("scope: Cluster", "scope: Global")])
    def test_an_invalid_crd_file_is_reported(self, generate, folder, text):
        (folder / "crd.yaml").write_text(text)
        result = generate("rbac", "-n", "a")
        assert result.stderr.startswith(f"Ignoring a CRD: {folder / 'crd.yaml'}:")
        assert set(granted(result)) == {"a", "webapp-operator-system"}


def test_resource_without_a_class_is_named_instead_of_generated(generate):
    assert generate("crd").stdout.startswith("# No @opkit.resource class defines these resources")
    assert "webapps.example.com" in generate("crd").stdout


class TestFiles:
    """Test writing files with `--out` and comparing them with `--check`."""

    def test_each_part_is_written_once_and_the_dockerfile_is_kept(self, generate, folder):
        (folder / "Dockerfile").write_text("FROM scratch\n")
        assert generate("--out", "config").exit_code == 0
        made = [f"config/{name}.yaml" for name in ("kustomization", "monitoring", "namespace", "operator", "rbac")]
        assert files(folder) == [".dockerignore", "Dockerfile", *made, "handlers.py"]
        assert (folder / "Dockerfile").read_text() == "FROM scratch\n"
        again = generate("--out", "config")
        assert (again.exit_code, again.stdout) == (0, "")
        assert (generate("--check").exit_code, generate("--check").stdout) == (0, "")

    @pytest.mark.parametrize(
        ("change", "expected_text"),
        [
            (lambda config: (config / "rbac.yaml").unlink(), "--- /dev/null\n+++ config/rbac.yaml\n"),
            (lambda config: (config / "operator.yaml").write_text("a: 1\n"), "-a: 1\n"),
            (lambda config: (config / "rbac.yaml").write_bytes(b"\xff"), "--- config/rbac.yaml\n"),
        ],
        ids=["missing", "different", "no text"],
    )
    @pytest.mark.full(keep=1)
    def test_check_shows_a_diff_and_writes_nothing(self, generate, folder, change, expected_text):
        generate("--out", "config")
        change(folder / "config")
        before = {path: path.read_bytes() for path in folder.rglob("*.yaml")}
        result = generate("--check")
        assert result.exit_code == 1 and expected_text in result.stdout
        assert {path: path.read_bytes() for path in folder.rglob("*.yaml")} == before

    def test_check_ignores_line_endings_and_a_bom(self, generate, write, folder):
        write(handlers=TYPED)
        generate("--out", "config")
        for path in folder.rglob("*.yaml"):
            path.write_bytes(path.read_text().replace("\n", "\r\n").encode("utf-8-sig"))
        assert generate("--check").exit_code == 0

    @pytest.mark.parametrize("text", ["<<<<<<< HEAD\na: [", "a: 1", "- 1"])
    @pytest.mark.full(keep=1)
    def test_a_damaged_crd_is_replaced_only_on_request(self, generate, write, folder, text):
        text = MARK + text
        write(handlers=TYPED)
        generate("crd", "--out", "config")
        (file := folder / "config/crds/shops.example.com.yaml").write_text(text)
        result = generate("crd", "--out", "config")
        assert result.exit_code == 1 and "cannot be compared" in result.stderr and file.read_text() == text
        assert generate("crd", "--out", "config", "--allow-breaking").exit_code == 0

    def test_crd_of_a_removed_class_is_deleted_only_with_allow_breaking(self, generate, write, folder):
        """CRD files that opkit did not generate are kept."""
        write(handlers=TYPED)
        generate("--out", "config")
        (folder / "config/crds/mine.yaml").write_text("kind: CustomResourceDefinition\n")
        write(handlers=HANDLERS)
        result = generate("crd", "--check")
        assert result.exit_code == 1 and "+++ /dev/null" in result.stdout and "mine" not in result.stdout
        result = generate("crd", "--out", "config")
        assert result.exit_code == 1 and "shops.example.com: no longer defined by any class" in result.stderr
        result = generate("crd", "--out", "config", "--allow-breaking")
        assert result.stdout == "deleted config/crds/shops.example.com.yaml\n"
        assert files(folder / "config/crds") == ["mine.yaml"]

    def test_breaking_crd_change_is_written_only_with_allow_breaking(self, generate, write, folder):
        write(handlers=TYPED)
        generate("crd", "--out", "config")
        file = folder / "config/crds/shops.example.com.yaml"
        before = file.read_text()
        write(handlers=TYPED.replace("size: int = 1", "size: str = 'm'"))
        expected_text = "shops.example.com: v1: spec.size changed from integer to string, so stored objects may"
        for option in ("--check", "--out=config"):
            result = generate("crd", option)
            assert result.exit_code == 1 and expected_text in result.stderr and file.read_text() == before
        result = generate("crd", "--out", "config", "--allow-breaking")
        assert (result.exit_code, result.stderr) == (0, "") and file.read_text() != before


def test_a_dockerfile_is_replaced_only_by_force(generate, folder):
    assert "wrote" in generate("dockerfile").stdout
    (folder / "Dockerfile").write_text("mine\n")
    result = generate("dockerfile")
    assert result.exit_code == 1 and "pass --force to replace it" in result.stderr
    assert (folder / "Dockerfile").read_text() == "mine\n"
    assert generate("dockerfile", "--force").exit_code == 0
    assert (folder / "Dockerfile").read_text() == generate("dockerfile", "--out", "-").stdout


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("file", "line"),
    [
        (None, '.whl[metrics]"]'),
        ("pyproject.toml", '"install", "--no-cache-dir", "-r", "dependencies.txt", "./_vendor/'),
        ("requirements.txt", '"install", "--no-cache-dir", "-r", "requirements.txt", "./_vendor/'),
        ("uv.lock", 'RUN ["uv", "sync", "--frozen", "--no-dev", "--no-editable", "--no-install-local"]'),
    ],
)
def test_dockerfile_installs_from_the_projects_dependency_file(generate, folder, file, line):
    """uv.lock takes precedence over requirements.txt, and that over pyproject.toml."""
    for other in ("uv.lock", "requirements.txt", "pyproject.toml"):
        if file is not None:
            (folder / other).touch()
        if other == file:
            break
    for other in {"uv.lock", "requirements.txt", "pyproject.toml"} - {file}:
        if file != "uv.lock":
            (folder / other).unlink(missing_ok=True)
    assert line in generate("dockerfile", "--out", "-").stdout


def test_dockerfile_installs_the_extras_that_the_handlers_need(generate, write):
    client = "import kubernetes.client\n" + HANDLERS.replace("(body)", "(body, api: kubernetes.client.ApiClient)")
    write(handlers=client)
    assert '.whl[kubernetes,metrics]"' in generate("dockerfile", "--out", "-").stdout
    write(handlers=TYPED)
    assert '.whl[metrics,models]"' in generate("dockerfile", "--out", "-").stdout


@pytest.mark.parametrize(
    ("words", "command"),
    [
        (["handlers.py"], ["run", "/app/handlers.py"]),
        (["shop"], ["run", "/app/shop"]),
        (["handlers.py", "shop/other.py"], ["run", "/app/handlers.py", "/app/shop/other.py"]),
        (["-m", "shop.other"], ["run", "--module=shop.other"]),
        ([], ["run", "/app/handlers.py"]),
    ],
    ids=["file", "package", "files", "module", "folder"],
)
@pytest.mark.full(keep=2)
def test_dockerfile_command_uses_the_handler_paths_in_the_image(generate, write, words, command):
    write({f"shop/{name}.py": HANDLERS.replace("webapps", name.strip("_")) for name in ("__init__", "other")})
    dockerfile = generate("dockerfile", *words, "--out", "-").stdout
    assert json.loads(dockerfile.split("CMD ")[1]) == command


class TestOpkitSource:
    """Test that the Dockerfile never installs opkit from a package index."""

    WHEEL = f"_vendor/{wheel_name()}"
    URL = "git+https://example.com/team/opkit.git@v1"

    @pytest.mark.full(keep=2)
    @pytest.mark.parametrize(
        "words", [["dockerfile"], ["dockerfile", "--out=-"], ["dockerfile", "--out=a"], ["--out=b"]]
    )
    def test_the_wheel_is_written_into_the_build_context(self, generate, folder, words):
        result = generate(*words)
        assert result.exit_code == 0 and ".dockerignore excludes" not in result.stderr
        assert zipfile.is_zipfile(folder / self.WHEEL)

    def test_the_wheel_is_replaced_only_by_force(self, generate, folder):
        generate("dockerfile")
        for path in (self.WHEEL, "Dockerfile"):
            (folder / path).write_text("mine")
        generate("--out=config")
        generate("dockerfile", "--out=-")
        assert (folder / self.WHEEL).read_text() == "mine"
        generate("dockerfile", "--out=-", "--force")
        assert zipfile.is_zipfile(folder / self.WHEEL) and (folder / "Dockerfile").read_text() == "mine"

    def test_a_url_is_used_as_it_is(self, generate, folder):
        dockerfile = generate("dockerfile", "--out=-", "--opkit-source", self.URL).stdout
        assert dockerfile.index("apt-get install") < dockerfile.index(f'"opkit-k8s[metrics] @ {self.URL}"]')
        assert files(folder) == ["handlers.py"]

    @pytest.mark.parametrize(
        ("file", "text", "is_listed"),
        [
            ("requirements.txt", "opkit-k8s[metrics]>=0.1", False),
            ("requirements.txt", f"# opkit-k8s @ {URL}", False),
            ("requirements.txt", f"opkit-k8s[metrics] @ {URL}", True),
            ("requirements.txt", URL, True),
            ("requirements.txt", "./wheels/opkit_k8s-1.0-py3-none-any.whl[metrics]", True),
            ("pyproject.toml", 'dependencies = ["opkit-k8s[metrics]"]', False),
            ("pyproject.toml", f'dependencies = ["opkit_k8s@{URL}"]', True),
            ("uv.lock", 'name = "opkit-k8s"\nversion = "1"\nsource = { editable = "../opkit" }', False),
            ("uv.lock", 'name = "opkit-k8s"\nversion = "1"\nsource = { git = "https://example.com/o.git" }', True),
            (
                "uv.lock",
                'name = "opkit-k8s"\nversion = "1"\nsource = { path = "w/opkit_k8s-1-py3-none-any.whl" }',
                True,
            ),
        ],
    )
    @pytest.mark.full(keep=2)
    def test_a_source_in_the_project_is_respected(self, generate, folder, file, text, is_listed):
        (folder / file).write_text(text)
        dockerfile = generate("dockerfile", "--out=-").stdout
        assert (self.WHEEL in dockerfile) is (folder / self.WHEEL).exists() is (not is_listed)
        result = generate("dockerfile", "--out=-", "--opkit-source", self.URL)
        assert (f"{file} already says where to install opkit from" in result.stderr) is is_listed

    @pytest.mark.full(keep=2)
    @pytest.mark.parametrize(
        ("text", "is_hidden"),
        [("**/*.whl", True), ("_*", True), ("*\n!*.py", True), ("*\n!_vendor/", False), ("*.whl\n# _vendor", False)],
    )
    def test_an_ignore_file_that_hides_the_wheel_is_reported(self, generate, folder, text, is_hidden):
        (folder / ".dockerignore").write_text(text)
        assert (f"add the line !{self.WHEEL}" in generate("dockerfile").stderr) is is_hidden


class TestObserved:
    """Test `--observed`, which reads the file written by `pytest --opkit-rbac`."""

    def test_undeclared_usage_is_reported_and_fails_check(self, generate, folder):
        rules = [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]
        (folder / "used.json").write_text(json.dumps({"rules": rules}))
        result = generate("--observed", "used.json", "--out", "config")
        assert result.exit_code == 0 and 'add opkit.rbac("secrets", verbs=["get"])' in result.stderr
        assert generate("--observed", "used.json", "--check").exit_code == 1

    @pytest.mark.parametrize("text", [None, "{", "[]", '{"rules": [1]}'])
    def test_missing_or_invalid_usage_file_is_rejected(self, generate, folder, text):
        if text is not None:
            (folder / "used.json").write_text(text)
        result = generate("--observed", "used.json")
        assert result.exit_code == 1 and result.stderr.startswith(
            ("Error: used.json ", "Error: cannot read used.json: ")
        )
        assert result.stderr.count("\n") == 1


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["-n", "a", "-A"], "either --watch-namespace or --all-namespaces"),
        (["--name", "My operator"], "--name 'My operator' is not a valid name"),
        (["-o", "json", "--out", "config"], "-o json only works on standard output"),
        (["--check", "--out", "-"], "--check compares the manifests in --out"),
        (["dockerfile", "--opkit-source", "."], ". is a directory, which an image build cannot read"),
        (["dockerfile", "--opkit-source", "opkit-k8s"], "opkit-k8s is neither a URL nor an existing wheel"),
        (["rback", "handlers.py"], "no such file or folder: rback"),
    ],
)
def test_invalid_arguments_are_a_usage_error(generate, folder, words, message):
    result = generate(*words)
    assert result.exit_code == 2 and message in result.stderr and not result.stdout
    assert files(folder) == ["handlers.py"]


def test_resource_name_that_may_not_be_a_plural_causes_a_warning(generate, write):
    """The operator accepts any name of a resource, but RBAC rules match only the plural."""
    assert generate("rbac").stderr == ""
    write(handlers=HANDLERS.replace("webapps", "webapp"))
    result = generate("rbac")
    assert result.exit_code == 0 and result.stderr.startswith("webapp.example.com is assumed to be a plural")


def test_problems_are_reported_with_file_and_line(generate, write):
    write(handlers=HANDLERS.replace('"configmaps"', '"gadgets"'))
    result = generate("rbac")
    assert result.exit_code == 1 and "handlers.py:4: the API group of gadgets is unknown" in result.stderr


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("shop", {"name": "shop", "newTag": "latest"}),
        ("example.com:5000/team/shop", {"name": "example.com:5000/team/shop", "newTag": "latest"}),
        ("example.com:5000/shop:1.0", {"name": "example.com:5000/shop", "newTag": "1.0"}),
        ("example.com/shop:1.0@sha256:ab", {"name": "example.com/shop", "digest": "sha256:ab"}),
    ],
)
@pytest.mark.full(keep=2)
def test_image_is_set_in_the_kustomization(generate, folder, image, expected):
    generate("--image", image, "--out", "config")
    assert yaml.safe_load((folder / "config/kustomization.yaml").read_text())["images"] == [expected]


@pytest.mark.parametrize("out", ["crd.yaml", "there"])
def test_out_must_be_a_directory(opkit_command, write, folder, out):
    write(handlers=HANDLERS)
    (folder / "there").write_text("")
    result = opkit_command("generate", "crd", "--out", out)
    assert result.exit_code == 2
    assert result.stderr == f"Error: --out must be a directory; for a single file, use `opkit generate ... > {out}`\n"


@pytest.mark.parametrize("options", [("--lease", "Bad_"), ("--lease", "good", "--lease-namespace", "Bad_")])
def test_an_invalid_lease_is_rejected(generate, options):
    result = generate(*options)
    assert result.exit_code != 0 and "Bad_" in result.stderr


@pytest.mark.parametrize("is_page_format", [False, True])
@pytest.mark.parametrize(
    "omitted", ["--watch-namespace a,b", "--operator-namespace ops", "--leader-election sharded", "--image a:1"]
)
@pytest.mark.full(keep=2)
def test_an_option_that_a_regeneration_omits_is_named(generate, folder, omitted, is_page_format):
    words = "--out config --watch-namespace a,b --operator-namespace ops --leader-election sharded --image a:1"
    for _ in range(2):
        assert "as before" not in generate(*words.split()).stderr
    if is_page_format:
        text = (folder / "config/operator.yaml").read_text()
        for current, stored in {
            "--ui=": "--page=",
            "--watch-namespace=": "--namespace=",
            "=sharded": "=scoped",
        }.items():
            assert current in text
            text = text.replace(current, stored)
        (folder / "config/operator.yaml").write_text(text)
    result = generate(*words.replace(omitted, "").split())
    if omitted.startswith("--watch-namespace"):
        assert result.exit_code == 1 and f"was generated with {omitted}," in result.stderr
        return
    assert result.exit_code == 0 and result.stderr.count("as before") == 1
    assert f"generate again with {omitted}, as before" in result.stderr


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("values", [("team-*", "!*-test"), ("!*-test", "team-*"), ("shop", "!*-test"), ("!a", "!b")])
def test_an_exclusion_that_would_widen_the_namespaces_is_rejected(generate, values):
    result = generate(*(f"--watch-namespace={value}" for value in values))
    joined = result.stderr.split("'")[-2]
    assert result.exit_code == 2
    assert joined.split(",") == sorted(values, key=lambda value: value.startswith("!"))
    assert generate("-n", joined).exit_code == 0


def test_names_can_follow_an_exclusion(generate):
    assert "--watch-namespace=kube-system" in generate("-n", "!kube-*", "-n", "kube-system").stdout
