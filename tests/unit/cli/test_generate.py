"""`opkit generate`: what it writes, what it leaves alone, and what it says."""

import json

import pytest
import yaml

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
    """Run `opkit generate` beside a file of handlers."""
    write(handlers=HANDLERS)
    return lambda *words: opkit_command("generate", *words)


def kinds(text):
    return [one["kind"] for one in yaml.safe_load_all(text)]


def files(folder):
    """What is in a folder, but for what Python keeps there."""
    found = (path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())
    return sorted(path for path in found if "__pycache__" not in path)


ACCESS = ["ServiceAccount", "ClusterRole", "ClusterRoleBinding"]


@pytest.mark.parametrize(
    ("part", "expected"),
    [
        ("rbac", ["Namespace", *ACCESS]),
        ("operator", ["Namespace", "Deployment"]),
        ("monitoring", ["Namespace", "Service", "ServiceMonitor", "PrometheusRule"]),
        ("all", ["Namespace", *ACCESS, "Deployment"]),
    ],
)
def test_objects_are_printed_in_an_order_in_which_they_can_be_applied(generate, part, expected):
    """Without a part, or a path, all of the current folder."""
    result = generate(part, "handlers.py")
    assert (result.exit_code, kinds(result.stdout)) == (0, expected)
    if part == "all":
        assert generate().stdout == generate("handlers.py").stdout == result.stdout
        listed = json.loads(generate("--format", "json").stdout)
        assert listed["items"] == list(yaml.safe_load_all(result.stdout))


@pytest.mark.parametrize("options", [["--namespace", "default"], ["--namespace", "shop", "-n", "shop", "-n", "other"]])
def test_a_namespace_of_others_is_left_alone(generate, options):
    """It would be deleted with the operator, and would refuse their pods before that."""
    assert kinds(generate("operator", *options).stdout) == ["Deployment"]


def test_what_has_no_class_is_named(generate):
    """Its definition is the author's."""
    assert generate("crd").stdout.startswith("# Not defined by a class of the handlers")
    assert "webapps.example.com" in generate("crd").stdout


class TestFiles:
    """What `--out` writes, `--check` holds against."""

    def test_each_part_has_its_file(self, generate, folder):
        """Written once; the Dockerfile stands beside the handlers, and stays as it is."""
        (folder / "Dockerfile").write_text("FROM scratch\n")
        assert generate("--out", "config").exit_code == 0
        made = [f"config/{name}.yaml" for name in ("kustomization", "monitoring", "operator", "rbac")]
        assert files(folder) == [".dockerignore", "Dockerfile", *made, "handlers.py"]
        assert (folder / "Dockerfile").read_text() == "FROM scratch\n"
        again = generate("--out", "config")
        assert (again.exit_code, again.stdout) == (0, "")
        assert (generate("--check").exit_code, generate("--check").stdout) == (0, "")

    @pytest.mark.parametrize(
        ("change", "told"),
        [
            (lambda config: (config / "rbac.yaml").unlink(), "--- /dev/null\n+++ config/rbac.yaml\n"),
            (lambda config: (config / "operator.yaml").write_text("a: 1\n"), "-a: 1\n"),
            (lambda config: (config / "rbac.yaml").write_bytes(b"\xff"), "--- config/rbac.yaml\n"),
        ],
        ids=["missing", "different", "no text"],
    )
    def test_a_difference_is_shown(self, generate, folder, change, told):
        """And nothing is written."""
        generate("--out", "config")
        change(folder / "config")
        before = {path: path.read_bytes() for path in folder.rglob("*.yaml")}
        result = generate("--check")
        assert result.exit_code == 1 and told in result.stdout
        assert {path: path.read_bytes() for path in folder.rglob("*.yaml")} == before

    def test_a_definition_without_its_class_is_left_over(self, generate, write, folder):
        """One that somebody else has put there is none of ours."""
        write(handlers=TYPED)
        generate("--out", "config")
        (folder / "config/crds/mine.yaml").write_text("kind: CustomResourceDefinition\n")
        write(handlers=HANDLERS)
        result = generate("crd", "--check")
        assert result.exit_code == 1 and "+++ /dev/null" in result.stdout and "mine" not in result.stdout
        result = generate("crd", "--out", "config")
        assert result.exit_code == 1 and "shops.example.com: no class defines it any more" in result.stderr
        result = generate("crd", "--out", "config", "--allow-breaking")
        assert result.stdout == "deleted config/crds/shops.example.com.yaml\n"
        assert files(folder / "config/crds") == ["mine.yaml"]

    def test_a_definition_that_breaks_objects_in_use_is_not_written(self, generate, write, folder):
        """Unless that is what is wanted."""
        write(handlers=TYPED)
        generate("crd", "--out", "config")
        file = folder / "config/crds/shops.example.com.yaml"
        before = file.read_text()
        write(handlers=TYPED.replace("size: int = 1", "size: str = 'm'"))
        told = "shops.example.com: v1: spec.size is string, and was integer\n"
        for option in ("--check", "--out=config"):
            result = generate("crd", option)
            assert result.exit_code == 1 and told in result.stderr and file.read_text() == before
        result = generate("crd", "--out", "config", "--allow-breaking")
        assert (result.exit_code, result.stderr) == (0, "") and file.read_text() != before


def test_a_dockerfile_is_replaced_only_by_force(generate, folder):
    assert "wrote" in generate("dockerfile").stdout
    (folder / "Dockerfile").write_text("mine\n")
    result = generate("dockerfile")
    assert result.exit_code == 1 and "--force replaces it" in result.stderr
    assert (folder / "Dockerfile").read_text() == "mine\n"
    assert generate("dockerfile", "--force").exit_code == 0
    assert (folder / "Dockerfile").read_text() == generate("dockerfile", "--out", "-").stdout


@pytest.mark.parametrize(
    ("file", "line"),
    [
        (None, '"opkit-k8s[metrics]"]'),
        ("pyproject.toml", '"install", "--no-cache-dir", "."]'),
        ("requirements.txt", '"install", "--no-cache-dir", "-r", "requirements.txt"]'),
        ("uv.lock", 'RUN ["uv", "sync", "--frozen", "--no-dev", "--no-editable"]'),
    ],
)
def test_the_image_has_what_the_project_lists(generate, folder, file, line):
    """By the first of these files that is there; a lock says more than what it was made of."""
    for other in ("uv.lock", "requirements.txt", "pyproject.toml"):
        if file is not None:
            (folder / other).touch()
        if other == file:
            break
    for other in {"uv.lock", "requirements.txt", "pyproject.toml"} - {file}:
        if file != "uv.lock":
            (folder / other).unlink(missing_ok=True)
    assert line in generate("dockerfile", "--out", "-").stdout


def test_the_image_has_what_the_handlers_ask_for(generate, write):
    """Where no file lists it."""
    client = "import kubernetes.client\n" + HANDLERS.replace("(body)", "(body, api: kubernetes.client.ApiClient)")
    write(handlers=client)
    assert '"opkit-k8s[kubernetes,metrics]"' in generate("dockerfile", "--out", "-").stdout
    write(handlers=TYPED)
    assert '"opkit-k8s[metrics,models]"' in generate("dockerfile", "--out", "-").stdout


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
def test_handlers_are_found_in_the_image(generate, write, words, command):
    """Where they are in the folder that becomes the image."""
    write({f"shop/{name}.py": HANDLERS.replace("webapps", name.strip("_")) for name in ("__init__", "other")})
    dockerfile = generate("dockerfile", *words, "--out", "-").stdout
    assert json.loads(dockerfile.split("CMD ")[1]) == command


class TestObserved:
    """The file of `pytest --opkit-rbac` on the command line."""

    def test_what_is_not_declared_is_told(self, generate, folder):
        """A reason for `--check` to fail."""
        rules = [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]}]
        (folder / "used.json").write_text(json.dumps({"rules": rules}))
        result = generate("--observed", "used.json", "--out", "config")
        assert result.exit_code == 0 and 'add opkit.rbac("secrets", verbs=["get"])' in result.stderr
        assert generate("--observed", "used.json", "--check").exit_code == 1

    @pytest.mark.parametrize("text", [None, "{", "[]", '{"rules": [1]}'])
    def test_another_file_is_refused(self, generate, folder, text):
        if text is not None:
            (folder / "used.json").write_text(text)
        result = generate("--observed", "used.json")
        assert result.exit_code == 1 and result.stderr.startswith("Error: used.json ")
        assert result.stderr.count("\n") == 1


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["-n", "a", "-A"], "either -n or --all-namespaces can be used, not both"),
        (["--name", "My operator"], "--name 'My operator' can't be a name"),
        (["--format", "json", "--out", "config"], "--format json is for the standard output"),
        (["--check", "--out", "-"], "--check is for the files in --out"),
        (["rback", "handlers.py"], "no such file or folder: rback"),
    ],
)
def test_a_command_that_makes_no_sense_is_refused(generate, folder, words, message):
    result = generate(*words)
    assert result.exit_code == 2 and message in result.stderr and not result.stdout
    assert files(folder) == ["handlers.py"]


def test_what_may_be_no_plural_is_told(generate, write):
    """An operator runs with any name of a resource, but rules hold for its plural alone."""
    assert generate("rbac").stderr == ""
    write(handlers=HANDLERS.replace("webapps", "webapp"))
    result = generate("rbac")
    assert result.exit_code == 0 and result.stderr.startswith("webapp.example.com is taken for a plural")


def test_problems_are_those_of_check(generate, write):
    """With their lines."""
    write(handlers=HANDLERS.replace('"configmaps"', '"gadgets"'))
    result = generate("rbac")
    assert result.exit_code == 1 and "handlers.py:4: name the group of gadgets" in result.stderr


@pytest.mark.parametrize(
    ("image", "expected"),
    [
        ("shop", {"name": "shop", "newTag": "latest"}),
        ("example.com:5000/team/shop", {"name": "example.com:5000/team/shop", "newTag": "latest"}),
        ("example.com:5000/shop:1.0", {"name": "example.com:5000/shop", "newTag": "1.0"}),
        ("example.com/shop:1.0@sha256:ab", {"name": "example.com/shop", "digest": "sha256:ab"}),
    ],
)
def test_a_release_changes_the_image_at_one_place(generate, folder, image, expected):
    """As kustomize knows it."""
    generate("--image", image, "--out", "config")
    assert yaml.safe_load((folder / "config/kustomization.yaml").read_text())["images"] == [expected]


@pytest.mark.parametrize("out", ["crd.yaml", "there"])
def test_a_file_in_the_place_of_a_folder(opkit_command, write, folder, out):
    """What is meant is told, and nothing is written."""
    write(handlers=HANDLERS)
    (folder / "there").write_text("")
    result = opkit_command("generate", "crd", "--out", out)
    assert result.exit_code == 2
    assert result.stderr == f"Error: --out names a folder; for one file, write `opkit generate ... > {out}`\n"
